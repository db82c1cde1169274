//! Keeps the log from being trimmed, with two pins of the sequencer.
//!
//! - `retention` keeps the log from the floor on, so that undo, audit and the feed reach as far back as reads do (FOLD-X9).
//!   It is never removed, and gives way to full disks.
//! - `consumers-and-archives` keeps the log for range pins (FOLD-K4), and never gives way.
//!
//! Both only move forward, so a late message of any primary does no harm.
use std::sync::Arc;
use std::time::Duration;

use dfs_rpc::room::takes_bytes;
use dfs_wire::format::UNDO;
use dfs_wire::v1::history_change::Change;
use dfs_wire::{Code, Refusal, v1};

use super::hub::RoleHub;
use super::inventory::is_control_primary;
use super::open::view_failed;
use crate::state::{self, LogKept};
use crate::view::{Read, ViewError};

const RETENTION: &str = "retention";
const RANGE_PINS: &str = "consumers-and-archives";
const EVERY: Duration = Duration::from_secs(1);

/// Lets the pin `retention` follow the floor and the free space. Runs until the role ends.
pub(crate) async fn run(hub: Arc<RoleHub>) {
    let mut done_lsn = 0;
    loop {
        hub.env.sleep(EVERY).await;
        if !is_control_primary(&hub) {
            continue;
        }
        match follow(&hub, done_lsn).await {
            Ok(lsn) => done_lsn = lsn,
            Err(refusal) => tracing::debug!(%refusal, "the trim of the log was put off"),
        }
    }
}

/// Asks the sequencer only if the pin has to pass `done_lsn`. Returns how far it has moved.
async fn follow(hub: &RoleHub, done_lsn: u64) -> Result<u64, Refusal> {
    let Some(wanted) = wanted(hub, true).await?.filter(|it| it.lsn > done_lsn) else {
        return Ok(done_lsn);
    };
    let history = hub.log.history().await?;
    advance(hub, &history, wanted.lsn).await?;
    Ok(wanted.lsn)
}

/// Sets both pins before a registration lets the sequencer trim more. Without `keeps_log`, `retention` moves out of the
/// way instead.
pub(super) async fn before_registration(hub: &RoleHub, keeps_log: bool) -> Result<(), Refusal> {
    follow_range_pins(hub).await?;
    let Some(wanted) = wanted(hub, keeps_log).await? else {
        return Ok(());
    };
    let history = hub.log.history().await?;
    if history.pins.iter().any(|pin| pin.name == RETENTION) {
        return advance(hub, &history, wanted.lsn).await;
    }
    // The sequencer may already be trimming up to the older one of its snapshots.
    let allowed_lsn = match &history.snapshots[..] {
        [older, _] => older.lsn,
        _ => 0,
    };
    let lsn = wanted.lsn.max(allowed_lsn).max(history.trim_lsn);
    if lsn >= wanted.snapshot_lsn {
        return Ok(());
    }
    change(hub, new_pin(RETENTION, lsn)).await
}

fn new_pin(name: &str, lsn: u64) -> Change {
    Change::Pin(v1::Pin {
        name: name.to_owned(),
        lsn,
        kind: v1::PinKind::Consumer as i32,
        budget_bytes: 0,
    })
}

async fn advance(hub: &RoleHub, history: &v1::HistoryAnswer, lsn: u64) -> Result<(), Refusal> {
    let is_behind = |pin: &v1::Pin| pin.name == RETENTION && pin.lsn < lsn;
    if !history.pins.iter().any(is_behind) {
        return Ok(());
    }
    let name = RETENTION.to_owned();
    change(hub, Change::AdvancePin(v1::PinMove { name, lsn })).await
}

async fn change(hub: &RoleHub, change: Change) -> Result<(), Refusal> {
    let change = Some(change);
    match hub.log.change_history(v1::HistoryChange { change }).await {
        // A primary with a newer state has set the pin.
        Err(refusal) if refusal.code() == Code::Exists => Ok(()),
        changed => changed.map(drop),
    }
}

struct Wanted {
    /// The place for the pin; at least 1, because the sequencer reads 0 as the end of the log.
    lsn: u64,
    /// The log could be trimmed up to here without the pin.
    snapshot_lsn: u64,
}

/// Returns `None` if the pin `retention` is not needed.
async fn wanted(hub: &RoleHub, keeps_log: bool) -> Result<Option<Wanted>, Refusal> {
    let (newest, members) = (hub.published.newest()?, hub.members.borrow().clone());
    let read = hub.on_store(move || wanted_in(&*newest, &members, keeps_log));
    read.await?.map_err(view_failed)
}

fn wanted_in(
    read: &dyn Read,
    members: &v1::Members,
    keeps_log: bool,
) -> Result<Option<Wanted>, ViewError> {
    // A primary of an earlier release would never move the pin.
    if state::format(read)? < UNDO {
        return Ok(None);
    }
    let snapshot_lsn = state::log_kept_from(read)?.by_snapshots;
    if snapshot_lsn == 0 {
        return Ok(None);
    }
    let mut lsn = state::floor(read)?.max(1);
    // The oldest records are given up first: half of those that are left, until the rest fits.
    while lsn < snapshot_lsn {
        if keeps_log && leaves_room(members, state::log_bytes_since(read, lsn)?) {
            break;
        }
        lsn += (snapshot_lsn - lsn).div_ceil(2);
    }
    Ok(Some(Wanted { lsn, snapshot_lsn }))
}

/// Returns whether each unit has as much free space as the log takes. So the log never takes more than half of the space
/// that files leave.
fn leaves_room(members: &v1::Members, log_bytes: u64) -> bool {
    let is_used = |unit: &&v1::UnitRef| unit.live && unit.state() == v1::UnitState::Active;
    let mut used = members.units.iter().filter(is_used);
    used.all(|unit| !unit.full && takes_bytes(unit.total_bytes, unit.available_bytes, log_bytes))
}

/// Returns what the newest state needs of the log. `None`: the cluster has never had a pin.
pub(super) async fn needed_by_range_pins(hub: &RoleHub) -> Result<Option<LogKept>, Refusal> {
    let newest = hub.published.newest()?;
    let read = hub.on_store(move || -> Result<Option<LogKept>, ViewError> {
        let points = state::pins::points(&*newest)?;
        points.map(|_| state::log_kept_from(&*newest)).transpose()
    });
    read.await?.map_err(view_failed)
}

/// Sets, advances or removes the pin `consumers-and-archives`.
pub(super) async fn follow_range_pins(hub: &RoleHub) -> Result<(), Refusal> {
    let Some(needed) = needed_by_range_pins(hub).await? else {
        return Ok(());
    };
    let history = hub.log.history().await?;
    let known = history.pins.iter().find(|pin| pin.name == RANGE_PINS);
    for step in changes(needed, known.map(|pin| pin.lsn), history.trim_lsn) {
        change(hub, step).await?;
    }
    Ok(())
}

/// `known` is the LSN at which the sequencer has the pin.
fn changes(needed: LogKept, known: Option<u64>, trim_lsn: u64) -> Vec<Change> {
    let name = RANGE_PINS.to_owned();
    let lsn = needed.by_all.max(trim_lsn);
    let is_behind = known.is_some_and(|known| known < needed.by_snapshots);
    if needed.by_all == needed.by_snapshots {
        // Every later pin is at `by_snapshots` or above, so this cannot remove one if it arrives late.
        let lsn = needed.by_snapshots.saturating_sub(1);
        let unpin = is_behind.then_some(Change::Unpin(v1::PinMove { name, lsn }));
        return unpin.into_iter().collect();
    }
    if known.is_some_and(|known| known >= lsn) {
        return Vec::new();
    }
    // The pin may be there at a lower LSN, where a late message could remove it. So it is advanced in any case.
    let mut changes = Vec::from_iter(known.is_none().then(|| new_pin(RANGE_PINS, lsn)));
    changes.push(Change::AdvancePin(v1::PinMove { name, lsn }));
    changes
}
