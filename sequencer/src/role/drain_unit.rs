//! DrainUnit: stops new data on a unit, moves its data to other units, and reports the progress (LOG.md §6).
use super::SequencerRole;
use crate::board::Seen;
use crate::counted::counted;
use crate::membership::leaving::LeavingMember;
use crate::membership::losses::FilesLeft;
use crate::order::command::{Kind, SetUnit};
use dfs_rpc::caller::Caller;
use dfs_wire::v1::UnitState;
use dfs_wire::{Code, Refusal, v1};

impl SequencerRole {
    pub(super) async fn drain_a_unit(
        &self,
        caller: &Caller,
        asked: v1::DrainUnitRequest,
    ) -> Result<v1::DrainProgress, Refusal> {
        let (id, what) = (asked.unit_id, format!("unit {}", asked.unit_id));
        let unknown = || Refusal::new(Code::NotFound, what.clone(), "there is no such unit");
        if asked.only_progress {
            return self.leading(&what, |seen| {
                let unit = seen.order.units.get(&id);
                unit.map(|_| progress(seen, id)).ok_or_else(unknown)
            });
        }
        let after = match asked.undo {
            true => UnitState::Active,
            false => UnitState::Draining,
        };
        // Because of this mark, two concurrent drains do not rely on each other's unit.
        let mark = self.leading(&what, |seen| {
            let unit = seen.order.units.get(&id);
            let is_so = unit.ok_or_else(unknown)?.state() == after;
            if !is_so && !asked.undo {
                can_do_without(seen, id, &what)?;
            }
            Ok((!is_so).then(|| self.mark(seen, LeavingMember::Unit(id))))
        })?;
        if mark.is_some() {
            let set = SetUnit {
                unit: id,
                state: after as i32,
                lost: false,
            };
            self.propose(&what, Kind::SetUnit(set)).await?;
            match asked.undo {
                true => tracing::info!(%caller, unit = id, "the drain of a unit was cancelled"),
                false => tracing::info!(%caller, unit = id, "the drain of a unit has begun"),
            }
            let action = if asked.undo { "cancel drain" } else { "drain" };
            self.audit(caller, action, &format!("unit/{id}"));
        }
        drop(mark);
        self.leading(&what, |seen| Ok(progress(seen, id)))
    }
}

/// Refuses a drain that would never end because there are too few other units.
fn can_do_without(seen: &Seen, id: u64, what: &str) -> Result<(), Refusal> {
    let needed = seen.order.redundancy.units as usize;
    let others = seen.order.units.keys().filter(|unit| **unit != id);
    let stays = |unit: &&u64| {
        seen.order.is_active(**unit) && !seen.memory.leaving.has(LeavingMember::Unit(**unit))
    };
    let others = others.filter(stays).count();
    if others >= needed {
        return Ok(());
    }
    let needed = counted(needed as u64, "unit");
    let why = format!(
        "the cluster needs {needed} for the copies of its log, and without this one it would have {others}"
    );
    Err(Refusal::new(Code::State, what, why)
        .advice("Start another log unit first: dfsctl serve unit --config FILE"))
}

pub(super) fn progress(seen: &Seen, id: u64) -> v1::DrainProgress {
    let order = &seen.order;
    let state = order.units.get(&id).map_or(0, |unit| unit.state);
    let mut progress = v1::DrainProgress {
        unit_id: id,
        state,
        open_stripes: order.open_stripes_over(id) as u64,
        ..v1::DrainProgress::default()
    };
    for (_, stripe) in seen.sight().held_by_too_few_but(id) {
        progress.stripes_to_copy += 1;
        progress.records_to_copy += stripe.last_lsn + 1 - stripe.first_lsn;
    }
    progress.drained = progress.open_stripes == 0 && progress.stripes_to_copy == 0;
    if !progress.has_moved_log() {
        progress.waits_for = obstacle(seen, id);
    }
    let files = FilesLeft::of(seen, id);
    progress.files_move = files != FilesLeft::Stay;
    if let FilesLeft::Counted(left) = files {
        (progress.parts, progress.extents, progress.extent_bytes) =
            (left.parts, left.extents, left.bytes);
        if left.paused && left.parts > 0 {
            let resume = format!("dfsctl job resume job/drain-unit-{id}");
            progress.waits_for = format!("an operator, who has paused all drains: {resume}");
        }
        if left.parts_without_place > 0 && progress.waits_for.is_empty() {
            let groups = counted(left.parts_without_place, "group");
            progress.waits_for = format!("another log unit with free space, for {groups} of files");
        }
        return progress;
    }
    if let Some(space) = seen.sight().space(id) {
        (progress.extents, progress.extent_bytes) = (space.extents, space.extent_bytes);
    }
    if progress.files_move {
        progress.parts = 1; // at least one, until the number is known
        if progress.waits_for.is_empty() {
            let awaited = match order.mirror {
                Some(_) => {
                    "the mirror, which gives the other units their files, and needs its source for that"
                }
                None => "the primary materializer, which compares the contents of the units",
            };
            progress.waits_for = awaited.into();
        }
    }
    progress
}

fn obstacle(seen: &Seen, id: u64) -> String {
    let (sight, needed) = (seen.sight(), seen.order.redundancy.units as usize);
    let units = seen.order.units.keys().copied();
    let usable = units.filter(|unit| sight.is_usable(*unit)).count();
    if usable < needed {
        let needed = counted(needed as u64, "live unit");
        return format!("{needed} with free space, of which there are {usable}");
    }
    let lacking = sight.held_by_too_few_but(id);
    let mut parts = lacking.flat_map(|(_, stripe)| stripe.units.iter().chain(&stripe.copies));
    // Others copy what a unit has that is long away.
    let is_awaited = |unit: u64| !sight.is_there(unit) && !sight.absences.is_long_away(unit);
    let away = parts.find(|unit| seen.order.is_active(**unit) && is_awaited(**unit));
    away.map_or(String::new(), |unit| format!("unit {unit} to come back"))
}
