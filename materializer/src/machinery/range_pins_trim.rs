//! Keeps the log for range pins, with one pin of the sequencer (FOLD-K4).
use dfs_wire::v1::history_change::Change;
use dfs_wire::{Code, Refusal, v1};

use super::hub::RoleHub;
use super::open::view_failed;
use crate::state::{self, LogKept};
use crate::view::ViewError;

/// The name of the sequencer's pin.
const NAME: &str = "consumers-and-archives";

/// Returns what the newest state needs of the log. `None`: the cluster has never had a pin.
pub(super) async fn needed(hub: &RoleHub) -> Result<Option<LogKept>, Refusal> {
    let newest = hub.published.newest()?;
    let read = hub.on_store(move || -> Result<Option<LogKept>, ViewError> {
        let points = state::pins::points(&*newest)?;
        points.map(|_| state::log_kept_from(&*newest)).transpose()
    });
    read.await?.map_err(view_failed)
}

/// Sets, advances or removes the sequencer's pin. The LSNs never fall, so a late message of any primary does no harm.
pub(super) async fn update(hub: &RoleHub) -> Result<(), Refusal> {
    let Some(needed) = needed(hub).await? else {
        return Ok(());
    };
    let history = hub.log.history().await?;
    let known = history.pins.iter().find(|pin| pin.name == NAME);
    for change in changes(needed, known.map(|pin| pin.lsn), history.trim_lsn) {
        let change = Some(change);
        match hub.log.change_history(v1::HistoryChange { change }).await {
            // A primary with a newer state has set it.
            Err(refusal) if refusal.code() == Code::Exists => {}
            changed => _ = changed?,
        }
    }
    Ok(())
}

/// `known` is the LSN at which the sequencer has the pin.
fn changes(needed: LogKept, known: Option<u64>, trim_lsn: u64) -> Vec<Change> {
    let name = NAME.to_owned();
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
    let pin = v1::Pin {
        name: name.clone(),
        lsn,
        kind: v1::PinKind::Consumer as i32,
        budget_bytes: 0,
    };
    // The pin may be there at a lower LSN, where a late message could remove it. So it is advanced in any case.
    let mut changes = Vec::from_iter(known.is_none().then_some(Change::Pin(pin)));
    changes.push(Change::AdvancePin(v1::PinMove { name, lsn }));
    changes
}
