//! Guards decide whether a frame takes effect, based on CONTROL immediately before the frame (FOLD-G1, FOLD-G3).
use super::Halt;
use crate::state::{self, is_replica};
use crate::view::{Read, ViewError};
use dfs_wire::v1;
use dfs_wire::v1::guard::Guard;
use prost::Message;

/// Decodes the guards of a header. An unknown guard halts this build before it reads anything else of the frame.
pub(crate) fn decode(lsn: u64, header: &[u8]) -> Result<Vec<Guard>, Halt> {
    let decoded = v1::Guards::decode(header).map_err(|error| Halt::Undecodable {
        lsn,
        what: format!("its guards: {error}"),
    })?;
    let unknown = || Halt::Unknown {
        lsn,
        what: "a guard".to_owned(),
    };
    decoded
        .guards
        .into_iter()
        .map(|guard| guard.guard.ok_or_else(unknown))
        .collect()
}

/// Describes the first guard that does not hold against `control`. `None` means that the frame takes effect. `lsn` is
/// the LSN of the frame's first record, and `control` is the state at exactly `lsn − 1`.
pub(crate) fn broken(
    control: &dyn Read,
    lsn: u64,
    guards: &[Guard],
) -> Result<Option<String>, ViewError> {
    for guard in guards {
        let held = match guard {
            Guard::Term(guard) => term_holds(control, guard)?,
            Guard::Replica(guard) => is_replica(control, guard.shard, guard.node_id)?,
            Guard::Session(session) => state::session(control, *session)?.is_some(),
            Guard::Group(guard) => group_holds(control, guard)?,
            Guard::ReadableLsn(readable) => {
                *readable < lsn && state::is_readable(control, *readable)?
            }
            Guard::Unlocked(guard) => state::shards::is_unlocked(control, *guard)?,
            Guard::KeptFromLsn(first) => {
                let log_lsn = state::log_kept_from(control)?.by_all;
                (state::floor(control)?.max(log_lsn)..lsn).contains(first)
            }
        };
        if !held {
            return Ok(Some(words(guard)));
        }
    }
    Ok(None)
}

/// FOLD-T1: 0 means that there is no term yet (FOLD-T0).
fn term_holds(control: &dyn Read, guard: &v1::TermGuard) -> Result<bool, ViewError> {
    Ok(state::term(control, guard.shard)?.map_or(0, |term| term.lsn) == guard.term)
}

/// FOLD-B1: closing a group does not change its generation, so the guard still holds.
fn group_holds(control: &dyn Read, guard: &v1::GroupGuard) -> Result<bool, ViewError> {
    let group = state::group(control, guard.group)?;
    Ok(group.is_some_and(|group| group.generation == guard.generation))
}

fn words(guard: &Guard) -> String {
    match guard {
        Guard::Term(guard) => format!("term {} of shard {} is over", guard.term, guard.shard),
        Guard::Replica(guard) => {
            format!(
                "node {} is not a replica of shard {}",
                guard.node_id, guard.shard
            )
        }
        Guard::Session(session) => format!("session {session} has ended"),
        Guard::Group(guard) => {
            format!(
                "group {} has changed since generation {}",
                guard.group, guard.generation
            )
        }
        Guard::ReadableLsn(readable) => format!("LSN {readable} can no longer be read"),
        Guard::Unlocked(guard) => format!("shard {} has been locked", guard.shard),
        Guard::KeptFromLsn(first) => format!("the changes since LSN {first} are no longer kept"),
    }
}
