//! Removes units that were replaced, so that a machine with a new disk needs no command.
//!
//! A unit was replaced if it is away while another process with units answers at its address. It is drained and then
//! removed, as a person would do it, and with the same checks: nothing that only this unit has is given up. If its
//! directory is found later, `dfsctl node restore` takes it back.
use super::SequencerRole;
use super::drain_unit::progress;
use crate::board::Seen;
use dfs_rpc::caller::Caller;
use dfs_wire::v1::UnitState;
use dfs_wire::{Refusal, v1};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Weak;
use std::time::Duration;
use tokio::time::Instant;

/// The directory may only have been moved. Until then, its unit can return without any command.
///
/// The setting `repair_after_seconds` does not change this. It is for machines that return by themselves, while here
/// another unit has the place of the one that is away. Even if the setting is 0 (never), such a unit must not stay in the
/// cluster for ever.
const AWAY_FOR: Duration = Duration::from_secs(600);
const LOOK_EVERY: Duration = Duration::from_secs(10);

/// Looks for replaced units until the role has gone.
pub(super) async fn retire(role: Weak<SequencerRole>) {
    // When this leader first saw that the unit was replaced.
    let mut since = BTreeMap::<u64, Instant>::new();
    let mut drained = BTreeSet::new();
    while let Some(role) = role.upgrade() {
        let env = role.env().clone();
        let replaced = role.board.with(|seen| match seen.leads {
            true => replaced(seen),
            false => BTreeSet::new(),
        });
        since.retain(|unit, _| replaced.contains(unit));
        drained.retain(|unit| replaced.contains(unit));
        for unit in replaced {
            let first = *since.entry(unit).or_insert_with(|| env.now());
            if env.now().saturating_duration_since(first) < AWAY_FOR {
                continue;
            }
            if let Err(refusal) = role.retire_one(unit, &mut drained).await {
                tracing::debug!(unit, %refusal, "a replaced unit stays for now");
            }
        }
        drop(role);
        env.sleep(LOOK_EVERY).await;
    }
}

/// Returns the units that are away while a unit of another process is there at their address.
fn replaced(seen: &Seen) -> BTreeSet<u64> {
    let (order, sight) = (&seen.order, seen.sight());
    let units = || order.units.keys().filter_map(|unit| order.unit_ref(*unit));
    let there: Vec<v1::UnitRef> = units().filter(|it| sight.is_there(it.unit_id)).collect();
    let away = units().filter(|it| order.is_alive(it.unit_id) && !sight.is_there(it.unit_id));
    let replaced = away.filter(|unit| there.iter().any(|other| unit.has_address_taken_by(other)));
    replaced.map(|unit| unit.unit_id).collect()
}

impl SequencerRole {
    /// Takes the next step: drains the unit, or removes it once others have everything.
    async fn retire_one(&self, unit_id: u64, drained: &mut BTreeSet<u64>) -> Result<(), Refusal> {
        let (caller, what) = (Caller::own(), format!("unit {unit_id}"));
        let (state, drain) = self.leading(&what, |seen| {
            let state = seen.order.units.get(&unit_id).map(|unit| unit.state());
            Ok((state, progress(seen, unit_id)))
        })?;
        if state == Some(UnitState::Active) {
            let undo = false;
            let asked = v1::DrainUnitRequest {
                unit_id,
                undo,
                ..v1::DrainUnitRequest::default()
            };
            return self.drain_a_unit(caller, asked).await.map(drop);
        }
        // It stays until the next look, so that a command that waits for the drain sees its end.
        if !drain.drained || drain.parts > 0 || drained.insert(unit_id) {
            return Ok(());
        }
        let asked = v1::RemoveUnitRequest {
            unit_id,
            lost: true,
            give_up: String::new(),
        };
        self.remove_a_unit(caller, asked).await.map(drop)
    }
}
