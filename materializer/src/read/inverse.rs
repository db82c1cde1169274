//! Turns changes into their inverses, from their records and from the versions before and after them. The planner
//! then needs only the present state (FOLD-U3, FOLD-P5).
use super::feed::changes::{self, Change, Spot};
use super::undo::{Window, left_entries};
use super::version::{Name, Version, directory_at};
use super::{At, Logged};
use crate::slices::read_each;
use crate::state::values::EntryValue;
use crate::view::Snapshot;
use bytes::Bytes;
use dfs_wire::v1::FeedAction;
use dfs_wire::v1::mutation::Kind;
use dfs_wire::{Code, Refusal, v1};
use std::ops::Range;
use std::rc::Rc;

/// No further step is read after this many bytes of versions, so that the record has less than its limit.
const WEIGHT_MAX: usize = 256 << 10;

/// The change of one inode by one record, with its inverse.
#[derive(Clone, Debug)]
pub(crate) struct UndoStep {
    pub(crate) tree: u64,
    pub(crate) lsn: u64,
    pub(crate) inode: u64,
    pub(crate) inverse: Inverse,
    /// The directories whose names the change has touched, with their times.
    pub(crate) times: Vec<(u64, v1::TimeRewind)>,
}

#[derive(Clone, Debug)]
pub(crate) enum Inverse {
    /// The file had no name, so nobody else could see the change.
    Nothing,
    /// The user may not read the state before the change (FOLD-U7).
    Denied,
    /// The bytes were not kept (FOLD-K8).
    Forgotten,
    /// Removes the name of `made`.
    Remove {
        made: Box<Version>,
        with_entries: bool,
        /// The name from which a further name was made.
        source: Option<Name>,
    },
    /// Gives the inode this name again.
    Revive { at: Name, old: Box<Version> },
    Move {
        from: Name,
        to: Name,
        is_directory: bool,
    },
    /// The inode of the step is at `from`, and `other_inode` at `to`.
    Exchange {
        from: Name,
        to: Name,
        other_inode: u64,
    },
    /// Gives the entry what it had before, as far as the change has touched it.
    Revert {
        old: Box<Version>,
        new: Box<Version>,
        writes: bool,
    },
}

impl Inverse {
    /// Returns the names that it needs or changes.
    pub(crate) fn names(&self) -> impl Iterator<Item = &Name> {
        let (first, second) = match self {
            Inverse::Nothing | Inverse::Denied | Inverse::Forgotten => (None, None),
            Inverse::Remove { made, .. } => (Some(&made.at), None),
            Inverse::Revive { at, .. } => (Some(at), None),
            Inverse::Move { from, to, .. } | Inverse::Exchange { from, to, .. } => {
                (Some(from), Some(to))
            }
            Inverse::Revert { old, .. } => (Some(&old.at), None),
        };
        first.into_iter().chain(second)
    }

    /// Returns the version that it brings back.
    pub(crate) fn old(&self) -> Option<&Version> {
        match self {
            Inverse::Revive { old, .. } | Inverse::Revert { old, .. } => Some(old),
            _ => None,
        }
    }
}

/// Reads the first of these steps, but at least one. `window` ends with the record of the first.
pub(crate) fn undo_steps(
    snapshot: &Snapshot,
    window: &Window,
    ids: &[v1::UndoStepId],
) -> Result<Vec<UndoStep>, Refusal> {
    let of_records = ids.chunk_by(|one, other| one.lsn == other.lsn);
    let reached = of_records.take_while(|ids| ids[0].lsn >= window.first_lsn);
    let all = reached.flat_map(|ids| {
        let record = Rc::new(record_at(snapshot, window, ids[0].lsn));
        ids.iter().map(move |id| (id, record.clone()))
    });
    let read = read_each(snapshot, all, |state, (id, record)| {
        let (logged, changes) = (**record).as_ref().map_err(Refusal::clone)?;
        let change = changes.get(id.index as usize);
        let change =
            change.ok_or_else(|| refuse(id.lsn, Code::Invalid, "it has no such change"))?;
        let mut step = step_of(state, logged, change)?;
        if replaces_forgotten(state, logged, changes, &step.inverse)? {
            step.inverse = Inverse::Forgotten;
        }
        Ok(step)
    });
    let (mut steps, mut weight) = (Vec::new(), 0);
    for (_, step) in read {
        let step = step?;
        // The version after the change counts too, because the record releases it.
        weight += match &step.inverse {
            Inverse::Remove { made, .. } => made.weight(),
            Inverse::Revert { old, new, .. } => old.weight() + new.weight(),
            other => other.old().map_or(0, Version::weight),
        };
        steps.push(step);
        if weight >= WEIGHT_MAX {
            break;
        }
    }
    Ok(steps)
}

fn refuse(lsn: u64, code: Code, why: &str) -> Refusal {
    Refusal::new(code, format!("cannot undo the record at LSN {lsn}"), why)
}

/// Returns a record that can be undone, with its changes.
fn record_at<'a>(
    snapshot: &Snapshot,
    window: &'a Window,
    lsn: u64,
) -> Result<(&'a Logged, Vec<Change<'a>>), Refusal> {
    if !window.can_undo(snapshot, lsn)? {
        let refusal = refuse(
            lsn,
            Code::Trimmed,
            "the state before it can no longer be read",
        );
        return Err(refusal.advice("Run the command again, to see what is left"));
    }
    let found = window.records.binary_search_by_key(&lsn, |it| it.lsn);
    let logged = &window.records[found.map_err(|_| refuse(lsn, Code::Invalid, "it is void"))?];
    Ok((logged, changes::of(&logged.record)))
}

/// Returns whether the inverse would remove a file whose predecessor cannot come back, as after a put of S3 where history is off.
fn replaces_forgotten(
    snapshot: &Snapshot,
    logged: &Logged,
    changes: &[Change<'_>],
    inverse: &Inverse,
) -> Result<bool, Refusal> {
    let Inverse::Remove { made, .. } = inverse else {
        return Ok(false);
    };
    let is_there = |it: Spot<'_>| (it.parent, it.name) == (made.at.parent, &made.at.name);
    let mut removals = changes.iter().filter(|it| it.action == FeedAction::Remove);
    match removals.find(|it| it.before.is_some_and(is_there)) {
        Some(removal) => Ok(matches!(
            step_of(snapshot, logged, removal)?.inverse,
            Inverse::Forgotten
        )),
        None => Ok(false),
    }
}

fn step_of(snapshot: &Snapshot, logged: &Logged, change: &Change<'_>) -> Result<UndoStep, Refusal> {
    let lsn = logged.lsn;
    let (before, after) = (At::lsn(snapshot, lsn - 1)?, At::lsn(snapshot, lsn)?);
    let head = At::head(snapshot);
    let (from, to) = (change.before.map(name_of), change.after.map(name_of));
    let inverse = match (change.action, from, to) {
        (FeedAction::Write | FeedAction::Attributes, _, Some(at)) => {
            revert(logged, change, Version::read(before, at)?, after)?
        }
        (FeedAction::Rename, Some(from), Some(to)) => Inverse::Move {
            from: to,
            to: from,
            is_directory: change.kind == Some(v1::Kind::Directory as i32),
        },
        (FeedAction::Exchange, Some(from), Some(to)) => Inverse::Exchange {
            other_inode: change.other_inode,
            from: to,
            to: from,
        },
        (FeedAction::Remove, Some(at), _) => {
            let mut old = Version::read(before, at.clone())?.with_bytes(before)?;
            old.has_entries = old.has_entries && left_entries(after, change)?;
            if old.entry.links <= 1 {
                old = old.compared_with(head, &Name::of_inode(at.tree, change.inode))?;
            }
            let old = Box::new(old.before_removal(snapshot)?.unwrap_or(old));
            Inverse::Revive { at, old }
        }
        (action, source, Some(at)) if !at.name.is_empty() => Inverse::Remove {
            made: Box::new(Version::read(after, at.clone())?.compared_with(head, &at)?),
            source: source.filter(|it| !it.name.is_empty()),
            with_entries: action == FeedAction::Restore,
        },
        _ => Inverse::Nothing,
    };
    let kept = inverse
        .old()
        .map(|old| old.check_kept(snapshot, &v1::Path::default()));
    let inverse = match kept {
        Some(Err(it)) if it.state_cause() == v1::StateCause::HistoryOff => Inverse::Forgotten,
        Some(Err(refusal)) => return Err(refusal),
        _ => inverse,
    };
    let mut times = Vec::new();
    let changes_names = !matches!(inverse, Inverse::Revert { .. });
    for name in inverse.names().filter(|_| changes_names) {
        let time_at =
            |state| directory_at(state, name.tree, name.parent).map(|it| it.map(|it| it.mtime_ns));
        let from_ns = time_at(after)?.unwrap_or_default();
        let to_ns = time_at(before)?.unwrap_or(from_ns);
        times.push((name.parent, v1::TimeRewind { from_ns, to_ns }));
    }
    Ok(UndoStep {
        tree: change.tree,
        lsn,
        inode: change.inode,
        inverse,
        times,
    })
}

/// Copies the name, because it is a part of a whole frame.
fn name_of(spot: Spot<'_>) -> Name {
    Name {
        tree: spot.tree,
        parent: spot.parent,
        name: Bytes::copy_from_slice(spot.name),
    }
}

fn revert(
    logged: &Logged,
    change: &Change<'_>,
    mut old: Version,
    after: At<'_>,
) -> Result<Inverse, Refusal> {
    if old.entry.is_unnamed {
        return Ok(Inverse::Nothing);
    }
    let (head, at) = (At::head(after.snapshot), old.at.clone());
    let new = Version::read(after, at.clone())?.compared_with(head, &at)?;
    let writes = change.action == FeedAction::Write;
    if writes {
        let before = At::lsn(after.snapshot, old.lsn)?;
        let size = |entry: &EntryValue| entry.content.as_ref().map_or(0, |content| content.size);
        let (old_size, new_size) = (size(&old.entry), size(&new.entry));
        old = match spliced_range(&logged.record, change.inode) {
            Some(range) => {
                // The size of a file changes only at its end.
                let range = range.start.min(old_size)..range.end.min(old_size);
                let written = (new_size + range.end - range.start).saturating_sub(old_size);
                old.with_replaced(before, range, written)?
            }
            None => old.with_bytes(before)?,
        };
        old = old.compared_with(head, &at)?;
    }
    Ok(Inverse::Revert {
        old: Box::new(old),
        new: Box::new(new),
        writes,
    })
}

/// Returns a range that has all bytes of this file that the record has replaced, or `None` if it sets a whole content.
/// Moved patches count, so that the undo of an earlier write finds the references that it expects.
fn spliced_range(record: &v1::Record, inode: u64) -> Option<Range<u64>> {
    let (mut start, mut end) = (u64::MAX, 0);
    for mutation in &record.mutations {
        match &mutation.kind {
            Some(Kind::Spliced(it)) if it.inode == inode => {
                (start, end) = (start.min(it.offset), end.max(it.offset + it.length));
            }
            Some(Kind::ContentSet(it)) if it.inode == inode => return None,
            _ => {}
        }
    }
    (start <= end).then_some(start..end)
}
