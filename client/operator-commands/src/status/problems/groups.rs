//! Groups whose extents have too few copies. Those that lack the same are one problem, however many they are. Pure.
use super::starting::has_just_started;
use super::{Problem, disks, room, where_to_start};
use crate::status::{Seen, formats};
use dfs_cli::figures;
use dfs_wire::format::CHANGES_UNITS;
use dfs_wire::v1::{self, UnitState};
use std::collections::{BTreeMap, BTreeSet};

/// More groups than this are counted, and not named.
const NAMED_MAX: usize = 5;

/// The last two snapshots are kept. Primaries of older builds do not replace them.
pub(super) const TAKE_ANOTHER: &str = "the primary takes new snapshots, from which new materializers can start. If the \
                                       problem remains, run this twice: dfsctl log snapshot --keep-log";

/// The kinds of missing copies, the worst first, with the units that are concerned.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Lack {
    Lost(Vec<u64>),
    /// The same, for a group that had snapshots of the tree and no current file.
    SnapshotLost(Vec<u64>),
    /// The same, for a group that had only earlier versions of files. The last of them was current at this LSN.
    PastLost(Vec<u64>, u64),
    /// Too few units are live. With erasure coding, some may be.
    Unreadable {
        away: Vec<u64>,
        has_live: bool,
    },
    /// The same, for a group that has snapshots of the tree and no current file.
    SnapshotAway(Vec<u64>),
    /// Only these units have it, and no repair is running.
    Copies {
        units: Vec<u64>,
        spare: usize,
    },
    /// Only these units have it, and other units are fetching it.
    Copied(Vec<u64>),
    /// Units are to be replaced, and those that copy the files are full. If there are none, no unit has enough room.
    NoSpace {
        full: Vec<u64>,
    },
    /// These units are away, and have their copies.
    Away {
        units: Vec<u64>,
        spare: usize,
        /// `rs-3-2`; empty: not known.
        redundancy: String,
    },
}

pub(super) fn problems(seen: &Seen) -> Vec<Problem> {
    let mut found: BTreeMap<Lack, BTreeSet<u64>> = BTreeMap::new();
    let answers = seen.status.materializers.iter();
    let answers: Vec<_> = answers.filter_map(|(_, it)| it.as_ref().ok()).collect();
    let is_empty = |id: u64| answers.iter().any(|it| it.empty_groups.contains(&id));
    for (lack, group) in seen
        .primary()
        .into_iter()
        .flat_map(|(_, it)| past_lost(seen, it))
    {
        found.entry(lack).or_default().insert(group);
    }
    for answer in &answers {
        // Skips groups without extents, because nothing is missing there.
        for group in answer.groups.iter().filter(|it| !is_empty(it.group)) {
            if let Some(lack) = without_space(seen, answer, group) {
                found.entry(lack).or_default().insert(group.group);
            }
            let is_short = answer.short_groups.contains(&group.group);
            let lack = match lack(seen, group, is_short) {
                Some(Lack::Lost(units)) if answer.snapshot_groups.contains(&group.group) => {
                    Lack::SnapshotLost(units)
                }
                Some(Lack::Unreadable { away, .. })
                    if answer.snapshot_groups.contains(&group.group) =>
                {
                    Lack::SnapshotAway(away)
                }
                Some(Lack::Copies { .. }) if without_space(seen, answer, group).is_some() => {
                    continue;
                }
                Some(Lack::Copies { units, .. }) if !group.next_unit_ids.is_empty() => {
                    Lack::Copied(units)
                }
                Some(lack) => lack,
                None => continue,
            };
            found.entry(lack).or_default().insert(group.group);
        }
    }
    let problems = found.iter().map(|(lack, ids)| problem(seen, lack, ids));
    problems.chain(earlier(seen)).collect()
}

fn without_space(
    seen: &Seen,
    answer: &v1::MaterializerStatusAnswer,
    group: &v1::Group,
) -> Option<Lack> {
    let mut needed = answer.room_needed.iter();
    needed.find(|needed| needed.group == group.group)?;
    let next = group.next_unit_ids.iter().copied();
    let joining = next.filter(|unit| !group.unit_ids.contains(unit));
    let full = joining.filter(|unit| room::is_low(seen, *unit));
    Some(Lack::NoSpace {
        full: full.collect(),
    })
}

/// Lost groups without a current file, in which earlier versions lay.
fn past_lost(seen: &Seen, primary: &v1::MaterializerStatusAnswer) -> Vec<(Lack, u64)> {
    let found = primary.past_groups.iter().filter_map(|past| {
        let mut groups = primary.groups.iter();
        let group = groups.find(|group| group.group == past.group)?;
        match lack(seen, group, false)? {
            Lack::Lost(units) => Some((Lack::PastLost(units, past.last_lsn), past.group)),
            _ => None,
        }
    });
    found.collect()
}

/// Units of the group that still belong to the cluster, whether they are there or not.
fn left(seen: &Seen, units: &[u64]) -> Vec<u64> {
    let is_left = |id: &u64| {
        let mut units = seen.status.units.iter().map(|(unit, _)| unit);
        units.any(|unit| unit.unit_id == *id && unit.state() != UnitState::Dead)
    };
    units.iter().copied().filter(is_left).collect()
}

/// Finds earlier versions of files that only one unit holds. Their groups hold no current file, so `lack` skips them.
fn earlier(seen: &Seen) -> Vec<Problem> {
    let Some((_, primary)) = seen.primary() else {
        return Vec::new();
    };
    let is_empty = |group: &v1::Group| primary.empty_groups.contains(&group.group);
    let losses = seen.losses.iter();
    let losses = losses.filter(|(_, loss)| loss.extents > 0 && !loss.unjudged);
    let found = losses.filter_map(|(id, loss)| {
        let groups = primary.groups.iter();
        let own = groups.filter(|it| it.to_read() == 1 && left(seen, &it.unit_ids) == [*id]);
        let own: Vec<&v1::Group> = own.collect();
        let had = own
            .iter()
            .filter(|it| is_empty(it) && it.unit_ids.len() > 1);
        let had: BTreeSet<u64> = had.flat_map(|it| it.unit_ids.iter().copied()).collect();
        let had: Vec<u64> = had.into_iter().filter(|other| other != id).collect();
        if had.is_empty() {
            return None;
        }
        let of = match own.iter().all(|group| is_empty(group)) {
            true => "of earlier versions",
            false => "of files and of their earlier versions",
        };
        let bytes = figures::bytes(loss.extent_bytes);
        let what = format!("only one copy is left of {bytes} {of}: unit {id} has it");
        Some(Problem::of(what).act(bring_back(seen, *id, &had)))
    });
    found.collect()
}

/// Returns the command for the first of these units that was removed and has returned with its data.
fn restore_returned(seen: &Seen, units: &[u64]) -> Option<String> {
    let mut known = seen.status.units.iter().map(|(unit, _)| unit);
    let unit = known.find(|unit| unit.returned && units.contains(&unit.unit_id))?;
    let id = unit.unit_id;
    Some(format!(
        "unit {id} is back with its data: dfsctl node restore unit/{id}"
    ))
}

/// Puts the return of units before other advice about lost extents. No group names a unit that was replaced, so each counts.
pub(super) fn former_units_first(seen: &Seen, act: String) -> String {
    let units = seen.status.units.iter().map(|(unit, _)| unit);
    let absent = units.filter(|unit| !unit.live || unit.state() == UnitState::Dead);
    let absent = Vec::from_iter(absent.map(|unit| unit.unit_id));
    if absent.is_empty() {
        return act;
    }
    let first = restore_returned(seen, &absent).unwrap_or_else(|| {
        format!(
            "units {absent:?} may have these extents: start those whose directories still exist, and take removed ones \
             back with dfsctl node restore"
        )
    });
    format!("{first}. If the problem remains: {act}")
}

fn bring_back(seen: &Seen, holder: u64, units: &[u64]) -> String {
    if let Some(act) = restore_returned(seen, units) {
        return act;
    }
    let first = units.first().copied().unwrap_or_default();
    format!(
        "keep unit {holder} and its disk; if the directory of one of units {units:?} still exists, start its \
         process with it, and then dfsctl node restore unit/{first}"
    )
}

/// Returns the units that would have the last copy of extents if this unit were removed.
pub(crate) fn alone_without(seen: &Seen, unit: u64) -> BTreeSet<u64> {
    let groups = seen
        .primary()
        .map_or(&[][..], |(_, primary)| &primary.groups);
    let groups = groups.iter().filter(|it| it.unit_ids.contains(&unit));
    let holds = |id: &u64| {
        let mut units = seen.status.units.iter();
        let own = units.find(|(own, _)| own.unit_id == *id);
        own.is_some_and(|(_, answer)| answer.as_ref().is_ok_and(|it| it.extent_bytes > 0))
    };
    let rest = groups.filter_map(|group| {
        let mut rest = left(seen, &group.unit_ids)
            .into_iter()
            .filter(|id| *id != unit);
        let first = rest.next()?;
        rest.next().is_none().then_some(first)
    });
    rest.filter(holds).collect()
}

fn lack(seen: &Seen, group: &v1::Group, is_short: bool) -> Option<Lack> {
    // Each group has its own order, which is that of its readers.
    let (mut units, needed) = (group.unit_ids.clone(), group.to_read());
    units.sort_unstable();
    let left = left(seen, &units);
    let is_live = |id: &&u64| {
        let mut known = seen.status.units.iter().map(|(unit, _)| unit);
        known.any(|unit| unit.unit_id == **id && unit.live)
    };
    let there = left.iter().filter(is_live).count();
    // So many further units may fail before files cannot be read.
    let spare = there.saturating_sub(needed);
    match () {
        () if left.len() < needed => {
            // With erasure coding, some units may be left. Restoring one of these would not help.
            units.retain(|id| !left.contains(id));
            Some(Lack::Lost(units))
        }
        () if there < needed => Some(Lack::Unreadable {
            away: left.into_iter().filter(|id| !is_live(&id)).collect(),
            has_live: there > 0,
        }),
        () if is_short => {
            let is_long_away = |id: &u64| {
                let mut known = seen.status.units.iter().map(|(unit, _)| unit);
                known.any(|unit| unit.unit_id == *id && unit.long_away)
            };
            let units = left.into_iter().filter(|id| !is_long_away(id)).collect();
            Some(Lack::Copies { units, spare })
        }
        () if there < units.len() => Some(Lack::Away {
            units: units.into_iter().filter(|id| !is_live(&id)).collect(),
            spare,
            redundancy: group.redundancy.unwrap_or_default().name(),
        }),
        () => None,
    }
}

/// Returns whether too few units of the group are live to read its extents.
pub(super) fn is_unreadable(seen: &Seen, group: &v1::Group) -> bool {
    matches!(
        lack(seen, group, false),
        Some(Lack::Lost(_) | Lack::Unreadable { .. })
    )
}

/// The directory of a removed unit may still exist: restoring it brings the files back.
fn back_or_again(seen: &Seen, units: &[u64]) -> String {
    if let Some(act) = restore_returned(seen, units) {
        return act;
    }
    let first = units.first().copied().unwrap_or_default();
    format!(
        "if the directory of one of them still exists, start its process with it, and then dfsctl node restore \
         unit/{first}; if not, copy the files from their originals again with dfsctl put or dfsctl sync, which \
         skip complete files; a backup, a mirror or the target of a stream may have them too; check each branch with dfsctl fsck BRANCH:/; this command lists the lost ones: dfsctl fsck --unreadable"
    )
}

fn unreadable(seen: &Seen, named: &str, away: &[u64], has_live: bool) -> Problem {
    let what = match has_live {
        true => {
            format!("{named} cannot be read: too few shards are left while units {away:?} are away")
        }
        false => format!("{named} cannot be read: all of its units {away:?} are away"),
    };
    let start = || {
        format!(
            "start the units {away:?} again; if their disks are lost, this lists the files: dfsctl fsck --unreadable"
        )
    };
    let act = disks::advice(seen, away.iter().copied()).unwrap_or_else(start);
    Problem::of(what).act(act).stops_some()
}

fn snapshot_away(seen: &Seen, named: &str, away: &[u64]) -> Problem {
    let what = format!(
        "a snapshot (the saved state of a materializer) in {named} cannot be read, so new materializers may not start: {}",
        are_away(away)
    );
    let start = start_again(seen, away);
    let act =
        format!("{start}; if that takes long, run this twice: dfsctl log snapshot --keep-log");
    Problem::of(what).act(act)
}

fn problem(seen: &Seen, lack: &Lack, ids: &BTreeSet<u64>) -> Problem {
    let (one, named) = (ids.len() == 1, named(ids));
    let (is, it) = if one { ("is", "it") } else { ("are", "them") };
    match lack {
        Lack::Lost(units) => Problem::of(format!("{named} {is} lost: units {units:?} had {it}"))
            .act(back_or_again(seen, units))
            .loses(),
        Lack::SnapshotLost(units) => {
            let what = format!(
                "{named} {is} lost: units {units:?} had {it}, and there was a snapshot in {it} (the saved state of a materializer), but no current file"
            );
            Problem::of(what).act(TAKE_ANOTHER)
        }
        Lack::PastLost(units, last_lsn) => {
            let what = format!(
                "{named} {is} lost: units {units:?} had {it}. Current files are complete in the main tree, but some files cannot be read in \
                 the states up to LSN {last_lsn}. The problem ends when these states are older than the retention, \
                 and no snapshot, branch or other pin has them"
            );
            // Otherwise nothing helps, and the past is forgotten with the retention.
            Problem::of(what).act(restore_returned(seen, units).unwrap_or_default())
        }
        Lack::Unreadable { away, has_live } => unreadable(seen, &named, away, *has_live),
        Lack::SnapshotAway(away) => snapshot_away(seen, &named, away),
        Lack::Copies { units, spare } => {
            let what = format!(
                "{named} {is} under-replicated: only units {units:?} have {it}; {}",
                may_fail(*spare)
            );
            if formats::in_force(seen) < Some(CHANGES_UNITS) {
                let act = "continue the upgrade, because copies are made only in the new data format; or first store \
                           the files again: dfsctl put --skip never LOCAL PATH";
                return Problem::of(what).act(act);
            }
            let act = "other units copy the files as soon as there are enough units with free space; if the \
                       problem remains, start another unit: dfsctl serve unit --config FILE";
            Problem::of(what).act(act)
        }
        Lack::Copied(units) => Problem::of(format!(
            "{named} {is} under-replicated: units {units:?} have {it}, and others copy the files"
        )),
        Lack::NoSpace { full } => no_space(seen, full, &named, ids),
        Lack::Away {
            units,
            spare,
            redundancy,
        } => {
            let of = match redundancy.as_str() {
                "" => String::new(),
                name => format!(" ({name})"),
            };
            let what = format!("{named}{of}: {}; {}", are_away(units), may_fail(*spare));
            Problem::of(what).act(start_again(seen, units))
        }
    }
}

/// A unit that was chosen stays chosen, because another one would have to copy everything again.
fn no_space(seen: &Seen, full: &[u64], named: &str, ids: &BTreeSet<u64>) -> Problem {
    if let Some(first) = full.first() {
        let what = format!(
            "units of {named} cannot be replaced: units {full:?}, which copy the files, have no space left"
        );
        return Problem::of(what).act(room::free_space(seen, *first));
    }
    let answers = seen.primary().into_iter();
    let needed = answers.flat_map(|(_, primary)| &primary.room_needed);
    let needed = needed.filter(|needed| ids.contains(&needed.group));
    let bytes = needed.map(|needed| needed.unit_bytes).max();
    let bytes = figures::bytes(bytes.unwrap_or_default());
    let what = format!(
        "units of {named} cannot be replaced: no other log unit has space for {bytes} of files"
    );
    let act = "start a log unit on a disk with enough space: dfsctl serve unit --config FILE; or delete files, then \
               dfsctl gc run --keep 0s: what is deleted can then not be restored";
    Problem::of(what).act(act)
}

/// `units 2 and 3 are away`.
fn are_away(units: &[u64]) -> String {
    let ids: Vec<String> = units.iter().map(u64::to_string).collect();
    match ids.split_last() {
        Some((last, [])) => format!("unit {last} is away"),
        Some((last, others)) => format!("units {} and {last} are away", others.join(", ")),
        None => String::new(),
    }
}

fn may_fail(spare: usize) -> String {
    match spare {
        0 => "no further unit may fail".into(),
        1 => "one further unit may fail".into(),
        more => format!("{more} further units may fail"),
    }
}

/// Copies that are away come back with their units. Empty while these have just been started.
fn start_again(seen: &Seen, units: &[u64]) -> String {
    let known = seen.status.units.iter().map(|(unit, _)| unit);
    let away = known.filter(|unit| units.contains(&unit.unit_id) && !unit.live);
    let away: Vec<&v1::UnitRef> = away.collect();
    if away
        .iter()
        .all(|unit| has_just_started(seen, &unit.address))
    {
        return String::new();
    }
    let ids = away.iter().map(|unit| unit.unit_id);
    disks::advice(seen, ids).unwrap_or_else(|| {
        let named = away.iter().map(|unit| where_to_start(seen, unit));
        let named: Vec<String> = named.collect();
        format!(
            "start the units that are away, with their directories: {}",
            named.join(", ")
        )
    })
}

fn named(ids: &BTreeSet<u64>) -> String {
    let named: Vec<String> = ids.iter().take(NAMED_MAX).map(u64::to_string).collect();
    let more = if ids.len() > NAMED_MAX { ", …" } else { "" };
    match ids.len() {
        1 => format!("group {}", named[0]),
        all => format!("{all} groups ({}{more})", named.join(", ")),
    }
}
