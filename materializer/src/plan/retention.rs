//! Decides how far the floor may move: by time, and by bytes of the log. A step that is too small for a record is not
//! made (FOLD-B3, FOLD-C2).
use crate::read::{moment_of, resolve_time};
use crate::state::keys::{self, letter};
use crate::state::walk::store_failed;
use crate::state::{bytes_before, copying, floor, log_bytes, pins, retention_lsn};
use crate::view::{Keyspace, Read, Snapshot, ViewError};
use dfs_wire::Refusal;

/// How much of the past remains readable. If one of the two limits is exceeded, the floor moves.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Retention {
    /// The time in µs. 0 means that there is no limit.
    pub time_us: u64,
    /// The bytes of the log. 0 means that there is no limit.
    pub bytes: u64,
}

/// The floor moves through the retention time in this many steps. Each step needs a record, and a sweep of every
/// replica's store.
const STEPS: u64 = 64;
/// The maximum number of log times that are read for one step by bytes. The rest is part of the next step.
const LOOKED_AT_MAX: usize = 4096;

/// Returns the new floor, or `None` if the step would be too small. `now_us` is the earlier one of log time and the
/// planner's own clock (FOLD-C2).
///
/// # Errors
/// The store cannot be read.
pub fn next_floor(
    folded: &Snapshot,
    retention: Retention,
    now_us: u64,
) -> Result<Option<u64>, Refusal> {
    let known = retention_lsn(folded).map_err(store_failed)?;
    let by_time = by_time(folded, retention.time_us, known, now_us)?;
    let by_bytes = by_bytes(folded, retention.bytes, known).map_err(store_failed)?;
    let copied = copying::oldest_lsn(folded).map_err(store_failed)?;
    let next = by_time.max(by_bytes);
    let next = next.map(|next| next.min(copied.unwrap_or(next)));
    match next.filter(|next| *next > known) {
        None => after_pins(folded, known, copied).map_err(store_failed),
        next => Ok(next),
    }
}

/// Returns `wanted` if range pins have held the floor back, and have moved since (FOLD-K3). A step covers at least a quarter
/// of the distance, so that a pin that advances every second does not cause a sweep every second.
fn after_pins(
    folded: &Snapshot,
    wanted: u64,
    copied: Option<u64>,
) -> Result<Option<u64>, ViewError> {
    let floor = floor(folded)?;
    if wanted <= floor {
        return Ok(None);
    }
    let reached = pins::oldest_cursor(folded)?.min(copied.unwrap_or(wanted));
    Ok((reached >= floor + (wanted - floor).div_ceil(4)).then_some(wanted))
}

fn by_time(
    folded: &Snapshot,
    time_us: u64,
    known: u64,
    now_us: u64,
) -> Result<Option<u64>, Refusal> {
    let deadline = now_us.checked_sub(time_us).filter(|_| time_us > 0);
    let Some(deadline) = deadline else {
        return Ok(None);
    };
    let next = resolve_time(folded, deadline)?;
    let known = moment_of(folded, known)?;
    let step = next.log_time_us.saturating_sub(known.log_time_us);
    Ok((next.lsn > 0 && step >= time_us / STEPS).then_some(next.lsn))
}

fn by_bytes(folded: &Snapshot, bytes: u64, known: u64) -> Result<Option<u64>, ViewError> {
    let all = log_bytes(folded)?;
    if bytes == 0 || all <= bytes.saturating_add(bytes / STEPS) {
        return Ok(None);
    }
    let (_, end) = keys::all(letter::TIME_OF);
    let from = keys::control(letter::TIME_OF, &[known + 1]);
    let mut next = None;
    for row in folded
        .scan(Keyspace::Control, &from, &end)
        .take(LOOKED_AT_MAX)
    {
        let (key, row) = row?;
        if all - bytes_before(&row).min(all) < bytes {
            break;
        }
        next = Some(keys::last_number(&key));
    }
    Ok(next)
}
