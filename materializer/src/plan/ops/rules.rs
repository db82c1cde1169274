//! Checks each plan against the quotas and locks of directories (FOLD-Q3). The check folds the mutations on trial, so it
//! applies to every operation.
//!
//! - `change.rs`: sets rules and reservations
//! - `locks.rs`: decides which mutations a lock refuses
pub(super) mod change;
mod locks;

pub(super) use locks::refusal as locked;

use super::Plan;
use crate::fold::kinds::{self, Difference};
use crate::fold::{PROVISIONAL_LSN, Stage};
use crate::plan::draft::RecordDraft;
use crate::plan::totals::Bound;
use crate::plan::{Context, Planned, Unplanned};
use crate::state::totals::{self, Summed, TotalsValue};
use crate::state::walk::{Located, Operation};
use crate::view::{Keyspace, Layer, Read, ViewError};
use dfs_wire::v1::mutation::Kind;
use dfs_wire::{Code, Refusal, v1};
use std::collections::BTreeMap;

/// The most entries that one record counts. This limits its fold step.
/// In tests it is small, so that other records come between these.
const COUNTED_AT_ONCE: u32 = if cfg!(test) { 3 } else { 512 };

/// Returns the directory that must be counted before the draft can be checked. `what` names the request in refusals.
pub(super) fn check(
    plan: &Plan<'_>,
    what: impl FnOnce() -> String,
    draft: &RecordDraft,
) -> Result<Option<u64>, Unplanned> {
    if !is_concerned(plan, draft)? {
        return Ok(None);
    }
    let refusal = match try_out(plan, draft, Bound::Most) {
        Err(Unplanned::Refused(refusal)) => refusal,
        decided => return decided,
    };
    // The plans in flight decide, unless it fails in the best case too.
    match plan.planning.overlay.newest() {
        Some(newest) if try_out(plan, draft, Bound::Least).is_ok() => {
            Err(Unplanned::Blocked(newest))
        }
        _ => Err(refusal.naming(what()).into()),
    }
}

/// Returns whether a directory itself has rules.
pub(super) fn has_any(plan: &Plan<'_>, tree: u64, directory: u64) -> Result<bool, ViewError> {
    let (overlay, folded) = (plan.planning.overlay, plan.planning.folded);
    Ok(tree == 0
        && overlay.totals.are_used(folded)?
        && totals::of(&overlay.bounded(folded, Bound::Most), directory)?
            .is_some_and(|row| !row.rules.is_empty()))
}

/// Returns true if a lock refuses these mutations.
pub(super) fn is_locked(plan: &Plan<'_>, draft: &RecordDraft) -> Result<bool, Unplanned> {
    match check(plan, String::new, draft) {
        Err(Unplanned::Refused(refusal)) => {
            Ok(refusal.state_cause() == v1::StateCause::ObjectLocked)
        }
        other => other.map(|_| false),
    }
}

/// Refuses a file whose lock would refuse a write. For a file without a lock, this reads no row.
pub(super) fn check_unlocked(
    plan: &Plan<'_>,
    operation: Operation<'_>,
    file: &Located,
) -> Result<(), Unplanned> {
    let entry = file.entry.as_ref();
    let lock = entry.and_then(|row| totals::lock_in(&row.value.xattrs));
    if lock.is_none() {
        return Ok(());
    }
    let write = Kind::Spliced(v1::Spliced {
        tree: file.tree,
        parent: file.parent,
        name: file.name.clone(),
        ..v1::Spliced::default()
    });
    let mut draft = RecordDraft::default();
    draft.push(write.clone());
    if !is_concerned(plan, &draft)? {
        return Ok(());
    }
    let seen = plan
        .planning
        .overlay
        .bounded(plan.planning.folded, Bound::Most);
    match locks::check(plan, &seen, draft.exempt, &write) {
        Err(Unplanned::Refused(refusal)) => Err(refusal.naming(operation.to_string()).into()),
        checked => checked,
    }
}

/// Plans the next count in place of a request, which is planned again after it (FOLD-Q2). A dry run gets `done`.
pub(super) fn count(plan: &Plan<'_>, directory: u64, done: v1::Done) -> Result<Planned, Unplanned> {
    // Otherwise a long count would keep all others waiting for such plans.
    await_unseen(plan)?;
    let mut draft = RecordDraft::default();
    draft.push(Kind::TotalsCounted(v1::TotalsCounted {
        directory,
        entries: COUNTED_AT_ONCE,
    }));
    let context = Context {
        slot: None,
        ..*plan.context
    };
    Ok(Planned {
        prepares: true,
        done,
        ..draft.finish("count a directory", &context)?
    })
}

/// Waits for the plans whose changes a directory that was just counted may lack (FOLD-Q4).
fn await_unseen(plan: &Plan<'_>) -> Result<(), Unplanned> {
    let unseen = plan.planning.overlay.totals.unseen();
    unseen.map_or(Ok(()), |ticket| Err(Unplanned::Blocked(ticket)))
}

/// Waits until the totals of the directories that a draft moves or replaces are known. Bounds do not show whether one of
/// them is larger than the other.
fn await_weights(plan: &Plan<'_>, draft: &RecordDraft, entering: &[u64]) -> Result<(), Unplanned> {
    let removed = draft.mutations.iter().filter_map(|kind| match kind {
        Kind::Removed(m) => Some(m.inode),
        _ => None,
    });
    let directories = removed.chain(entering.iter().copied());
    let changing = directories.filter_map(|inode| plan.planning.overlay.totals.changing(inode));
    changing
        .max()
        .map_or(Ok(()), |ticket| Err(Unplanned::Blocked(ticket)))
}

/// Returns the directories and the names of the entries of the main tree whose weight or lock a mutation can change.
fn places(kind: &Kind) -> impl Iterator<Item = (u64, &[u8])> {
    let (first, second) = match kind {
        _ if kind.branch() != 0 => (None, None),
        Kind::Made(m) => (None, Some((m.parent, &m.name))),
        Kind::Removed(m) => (Some((m.parent, &m.name)), None),
        Kind::ContentSet(m) => (Some((m.parent, &m.name)), None),
        Kind::Spliced(m) => (Some((m.parent, &m.name)), None),
        Kind::XattrSet(m) => (Some((m.parent, &m.name)), None),
        Kind::Moved(m) => (
            Some((m.from_parent, &m.from_name)),
            Some((m.to_parent, &m.to_name)),
        ),
        Kind::Linked(m) => (
            Some((m.from_parent, &m.from_name)),
            Some((m.to_parent, &m.to_name)),
        ),
        Kind::Exchanged(m) => (
            Some((m.first_parent, &m.first_name)),
            Some((m.second_parent, &m.second_name)),
        ),
        _ => (None, None),
    };
    let places = first.into_iter().chain(second);
    places.map(|(directory, name)| (directory, &name[..]))
}

/// Returns false if it is certain that no rule applies. In a cluster without rules, this reads no row.
fn is_concerned(plan: &Plan<'_>, draft: &RecordDraft) -> Result<bool, ViewError> {
    let (overlay, folded) = (plan.planning.overlay, plan.planning.folded);
    if !overlay.totals.are_used(folded)? {
        return Ok(false);
    }
    let seen = overlay.bounded(folded, Bound::Most);
    for kind in &draft.mutations {
        if let Kind::RulesSet(_) | Kind::Reserved(_) = kind {
            return Ok(true);
        }
        for (directory, name) in places(kind) {
            if name.is_empty() || totals::of(&seen, directory)?.is_some() {
                return Ok(true);
            }
            if !matches!(kind, Kind::Made(_))
                && let Some(entry) = totals::entry(&seen, directory, name)?
                && (entry.linked || entry.is_directory())
            {
                return Ok(true);
            }
        }
    }
    Ok(false)
}

/// Returns the directories that get another place with their entries.
fn entering(draft: &RecordDraft) -> Vec<u64> {
    let entries = draft.mutations.iter().flat_map(|kind| match kind {
        Kind::Made(m) if m.with_entries => vec![(m.inode, m.kind())],
        Kind::Moved(m) => vec![(m.inode, m.kind())],
        Kind::Exchanged(m) => vec![
            (m.first_inode, m.first_kind()),
            (m.second_inode, m.second_kind()),
        ],
        _ => Vec::new(),
    });
    let directories = entries.filter(|(_, kind)| *kind == v1::Kind::Directory);
    directories.map(|(inode, _)| inode).collect()
}

/// Does the same as [`check`] for one bound of the totals.
fn try_out(plan: &Plan<'_>, draft: &RecordDraft, bound: Bound) -> Result<Option<u64>, Unplanned> {
    let before = plan.planning.overlay.bounded(plan.planning.folded, bound);
    let (mut written, mut no_digest) = (Layer::default(), 0);
    let mut stage = Stage::new(&mut written, &before, PROVISIONAL_LSN, 0, &mut no_digest);
    stage.has_totals = true;
    for kind in draft.mutations.iter().filter(|kind| kind.branch() == 0) {
        locks::check(plan, &stage.read(), draft.exempt, kind)?;
        kinds::apply_one(&mut stage, kind, "")?;
    }
    let mut changed: BTreeMap<Vec<u8>, Difference> = BTreeMap::new();
    for (key, difference) in std::mem::take(&mut stage.differences) {
        let sum = changed.entry(key).or_default();
        *sum = sum.combine(difference, u64::saturating_add);
    }
    let (after, entering) = (stage.read(), entering(draft));
    for (key, difference) in changed {
        let directory = match Summed::of(Keyspace::Control, &key) {
            Some(Summed::Directory(directory)) => directory,
            Some(Summed::BucketsBelow(directory)) => {
                locks::check_not_nested(&after, directory)?;
                continue;
            }
            Some(Summed::Reservation) | None => continue,
        };
        let Some(row) = totals::of(&after, directory)?.filter(|row| !row.rules.is_empty()) else {
            continue;
        };
        if !entering.is_empty() {
            await_unseen(plan)?;
        }
        if !row.is_exact() {
            for inode in &entering {
                if totals::exact(&before, *inode)?.is_none() {
                    return Ok(Some(*inode));
                }
            }
            return Ok(Some(directory));
        }
        if !entering.is_empty() && row.rules.is_exceeded_by(row.sums) {
            await_weights(plan, draft, &entering)?;
        }
        if !draft.exempt.frees_room
            && let Some(limit) = exceeded(&row, difference)
        {
            return Err(over_quota(&after, directory, &limit)?.into());
        }
    }
    Ok(None)
}

/// Returns the limit that a change exceeds. A directory that is above its quota can always become smaller.
fn exceeded(after: &TotalsValue, difference: Difference) -> Option<String> {
    let Difference { grows, shrinks } = difference;
    let (rules, sums) = (after.rules, after.sums);
    let bytes = rules.bytes_max.filter(|max| sums.used_bytes() > *max);
    let bytes = bytes.filter(|_| grows.used_bytes() > shrinks.used_bytes());
    let entries = rules.entries_max.filter(|max| sums.entries > *max);
    let entries = entries.filter(|_| grows.entries > shrinks.entries);
    match (bytes, entries) {
        (Some(1), _) => Some("1 byte".to_owned()),
        (Some(max), _) => Some(format!("{max} bytes")),
        (None, Some(1)) => Some("1 entry".to_owned()),
        (None, max) => max.map(|max| format!("{max} entries")),
    }
}

fn over_quota(read: &dyn Read, directory: u64, limit: &str) -> Result<Refusal, ViewError> {
    let name = totals::place(read, directory)?.unwrap_or_default().name;
    let why = match name.is_empty() {
        true => format!("the root directory would exceed its quota of {limit}"),
        false => format!(
            "the directory `{}` would exceed its quota of {limit}",
            String::from_utf8_lossy(&name)
        ),
    };
    let advice = "Remove files there, or ask an operator for a larger quota. See what is used: dfsctl quota get DIRECTORY";
    let refusal = Refusal::new(Code::NoSpace, "", why).advice(advice);
    Ok(refusal.because(v1::StateCause::QuotaExceeded).lasting())
}
