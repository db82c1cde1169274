//! Finds a drain that cannot end because too few log units would remain for a policy. The sequencer cannot check this:
//! it does not know the groups.
use super::Seen;
use dfs_wire::v1;

/// The first format in which a drain moves files (FOLD-B9). Before it, a drain ends when the log has moved.
const MOVES_FILES: u32 = 5;

/// A group that needs more units than would remain after a drain.
pub(crate) struct Shortage<'a> {
    pub(crate) group: &'a v1::Group,
    /// The number of active units that would remain.
    pub(crate) others: usize,
}

/// Returns the widest group of this unit, if too few units would remain for it. Returns `None` if no primary answers,
/// because a drain must also be possible then.
pub(crate) fn shortage(seen: &Seen, id: u64) -> Option<Shortage<'_>> {
    let (_, primary) = seen.primary()?;
    shortage_among(seen.status.units.iter().map(|(unit, _)| unit), primary, id)
}

/// Does the same without the answers of all other members.
pub(crate) fn shortage_among<'a, 'b>(
    units: impl Iterator<Item = &'b v1::UnitRef>,
    primary: &'a v1::MaterializerStatusAnswer,
    id: u64,
) -> Option<Shortage<'a>> {
    if primary.formats.as_ref()?.in_force < MOVES_FILES {
        return None;
    }
    let active = units.filter(|unit| unit.state() == v1::UnitState::Active);
    let active: Vec<u64> = active.map(|unit| unit.unit_id).collect();
    // `node drain` must still show the progress of a running drain.
    if !active.contains(&id) {
        return None;
    }
    let others = active.len() - 1;
    // Groups without files count too: a group is never removed or made smaller, so the drain also waits for these.
    let own = primary.groups.iter().filter(|it| it.unit_ids.contains(&id));
    let group = own.max_by_key(|group| group.unit_ids.len())?;
    (group.unit_ids.len() > others).then_some(Shortage { group, others })
}
