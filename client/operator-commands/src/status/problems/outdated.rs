//! Finds units whose directories are older copies. They accept no new data until a person has decided what to do. Pure.
use super::{Problem, extents, room};
use crate::status::Seen;
use dfs_cli::answering::directory_at;
use dfs_cli::figures;
use dfs_fs::Refusal;
use dfs_wire::v1;

/// The sequencer accepts the unit, so the unit itself refuses new data (LOG-U10).
pub(super) fn is_held_back(
    unit: &v1::UnitRef,
    answer: &Result<v1::UnitStatusAnswer, Refusal>,
) -> bool {
    let refuses = answer.as_ref().is_ok_and(|it| !it.refused.is_empty());
    unit.live && unit.state() != v1::UnitState::Dead && refuses
}

/// Returns the same for a unit by its id.
pub(super) fn has_to_wait(seen: &Seen, id: u64) -> bool {
    let mut units = seen.status.units.iter();
    units.any(|(unit, answer)| unit.unit_id == id && is_held_back(unit, answer))
}

/// Names the directory of a unit on its host.
fn directory(seen: &Seen, unit: &v1::UnitRef) -> String {
    match directory_at(&seen.members(), &unit.address) {
        dir if dir.is_empty() => format!("unit-{}", unit.slot),
        dir => format!("{dir}/unit-{}", unit.slot),
    }
}

/// Advises to start a unit with a newer copy of its directory, if there is one. Only a person knows whether the
/// directory was restored: a unit also misses extents that were already lost when it joined their group.
///
/// Files that have one copy, and were written since it was started with the older one, lie only there.
pub(super) fn exchange(seen: &Seen, unit: &v1::UnitRef) -> String {
    let (dir, address) = (directory(seen, unit), &unit.address);
    let known = seen.losses.get(&unit.unit_id);
    let is_spare = known.is_some_and(|loss| loss.extents == 0 && !loss.unjudged);
    let first = match is_spare {
        true => "",
        false => {
            "first copy the files that were written since this unit was started to another place, because they may exist \
             only here; then "
        }
    };
    format!(
        "only if the directory {dir} was put back from a copy: look for a newer copy of it, never an older one. If there is \
         one, {first}stop the process at {address}, move {dir} aside and keep it, put the newer copy in its place, and \
         start the process again"
    )
}

/// Names both ways out, and where the directory lies. Either is right only while both directories exist.
///
/// Until the primary has compared the unit, no choice is needed: the newer directory may already be back.
pub(super) fn problem(seen: &Seen, unit: &v1::UnitRef) -> Problem {
    let (id, address) = (unit.unit_id, &unit.address);
    let lost = lost(seen, id);
    if lost.extents == 0 {
        let what = format!(
            "unit {id} accepts no new data until the primary has compared its files, because some records of its \
             log are missing on all units: this takes some seconds after a materializer has become primary"
        );
        return Problem::of(what).stops(room::is_stopped(seen));
    }
    let what = format!(
        "the directory of unit {id} is an older copy: it lacks {} of files ({}) that no other unit has. The unit \
         accepts no new data, and still serves what it has",
        figures::count(lost.extents, "extent", "extents"),
        figures::bytes(lost.bytes)
    );
    let dir = directory(seen, unit);
    let act = format!(
        "keep this directory and all other copies of it. If there is a newer copy, stop the process at {address}, \
         move {dir} aside, put the newer copy in its place, and start the process again. If there is none, accept \
         the loss: touch {dir}/log/ACCEPT-LOSS"
    );
    Problem::of(what).act(act).stops(room::is_stopped(seen))
}

/// Returns the extents that the unit should hold and that no unit has, as the primary has found.
fn lost(seen: &Seen, id: u64) -> v1::Amount {
    let answers = seen.status.materializers.iter();
    let answers = answers.filter_map(|(_, answer)| answer.as_ref().ok());
    let holdings = answers.flat_map(|answer| &answer.holdings);
    let mut compared = holdings.filter(|own| own.state() == v1::HoldingsState::Compared);
    let own = compared.find(|own| own.unit_id == id);
    own.map(extents::all_lost).unwrap_or_default()
}
