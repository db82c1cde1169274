//! Keeps the totals of directories right while rows of the main tree change (FOLD-Q1). The stage calls this before it
//! writes a row, so no kind of mutation can forget it.
use crate::fold::Stage;
use crate::state::keys::{self, letter};
use crate::state::rows::Versioned;
use crate::state::totals::{self, DEPTH_MAX, Summed, TotalsValue, Weighed, combine};
use crate::view::{Keyspace, ViewError};
use dfs_wire::v1::{self, Totals};
use prost::Message;

/// A change of sums. Plans in flight are kept in this form, because they may become void (FOLD-Q4).
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct Difference {
    pub(crate) grows: Totals,
    pub(crate) shrinks: Totals,
}

impl Difference {
    pub(super) fn between(old: Totals, new: Totals) -> Difference {
        Difference {
            grows: combine(new, old, u64::saturating_sub),
            shrinks: combine(old, new, u64::saturating_sub),
        }
    }

    pub(crate) fn combine(self, other: Difference, op: fn(u64, u64) -> u64) -> Difference {
        Difference {
            grows: combine(self.grows, other.grows, op),
            shrinks: combine(self.shrinks, other.shrinks, op),
        }
    }
}

/// `new` is the value that the row is about to get.
pub(crate) fn before_row(
    stage: &mut Stage<'_>,
    kind: Versioned,
    key: &[u8],
    new: Option<&[u8]>,
) -> Result<(), ViewError> {
    let number = keys::last_number(key);
    match kind {
        Versioned::Namespace if keys::is_of_main_tree(key) => {
            if !keys::is_entry(key) && !keys::is_own(key) {
                return Ok(());
            }
            let old = stage.row::<Weighed>(kind, key)?.map(|row| row.value);
            let new = new.map(Weighed::decode).transpose();
            let new = new.map_err(|error| ViewError::Format(error.to_string()))?;
            match keys::is_own(key) {
                true => own_row_changes(stage, number, old, new),
                false => entry_changes(stage, key, old, new),
            }
        }
        Versioned::Skeleton
            if new.is_none() && key == keys::control(letter::PLACE, &[0, number]) =>
        {
            match totals::of(&stage.read(), number)? {
                Some(_) => stage.put::<()>(Keyspace::Control, &totals::key(number), None),
                None => Ok(()),
            }
        }
        _ => Ok(()),
    }
}

/// Gives a new directory totals if its parent has them. This must come before its entry is written.
pub(super) fn directory_made(stage: &mut Stage<'_>, made: &v1::Made) -> Result<(), ViewError> {
    let is_new = made.tree == 0 && made.kind() == v1::Kind::Directory && !made.with_entries;
    if !stage.has_totals || !is_new || totals::of(&stage.read(), made.parent)?.is_none() {
        return Ok(());
    }
    let empty = TotalsValue::default();
    stage.put(Keyspace::Control, &totals::key(made.inode), Some(&empty))
}

/// The own row of a linked file changes, so each of its names weighs more or less.
fn own_row_changes(
    stage: &mut Stage<'_>,
    inode: u64,
    old: Option<Weighed>,
    new: Option<Weighed>,
) -> Result<(), ViewError> {
    // The own row of a directory weighs nothing.
    let weight = |row: Option<Weighed>| row.map(|row| row.of_file()).unwrap_or_default();
    let (old, new) = (weight(old), weight(new));
    if old == new {
        return Ok(());
    }
    let names = totals::links(&stage.read(), inode, usize::MAX)?;
    for (directory, name) in names {
        if totals::of(&stage.read(), directory)?.is_some_and(|row| row.has_counted(&name)) {
            add(stage, directory, Difference::between(old, new))?;
        }
    }
    Ok(())
}

fn entry_changes(
    stage: &mut Stage<'_>,
    key: &[u8],
    old: Option<Weighed>,
    new: Option<Weighed>,
) -> Result<(), ViewError> {
    let (parent, name) = (keys::parent_of(key), keys::name_of(key));
    let inode_if = |entry: &Option<Weighed>, is_it: fn(&Weighed) -> bool| {
        entry.as_ref().filter(|it| is_it(it)).map(|it| it.inode)
    };
    let directories = [&old, &new].map(|it| inode_if(it, Weighed::is_directory));
    let [left, entered] = directories;
    if old == new || (left.is_some() && left == entered) {
        return Ok(());
    }
    let buckets = Difference {
        grows: buckets_in(stage, entered)?,
        shrinks: buckets_in(stage, left)?,
    };
    add_buckets(stage, parent, buckets)?;
    let Some(row) = totals::of(&stage.read(), parent)? else {
        return Ok(());
    };
    for (entry, link) in [(&old, None), (&new, Some(&()))] {
        if let Some(inode) = inode_if(entry, |it| it.linked) {
            let key = totals::link_key(inode, parent, name);
            stage.put(Keyspace::Control, &key, link)?;
        }
    }
    if !row.has_counted(name) {
        return Ok(());
    }
    let weight = |entry: Option<Weighed>| match entry {
        Some(entry) => totals::weight(&stage.read(), entry),
        None => Ok(Some(Totals::default())),
    };
    let (Some(shrinks), Some(grows)) = (weight(old)?, weight(new)?) else {
        return begin_again(stage, parent);
    };
    // A planner knows only bounds of the totals of directories, so it must not subtract one from another.
    let difference = match left.or(entered) {
        Some(_) => Difference { grows, shrinks },
        None => Difference::between(shrinks, grows),
    };
    add(stage, parent, difference)
}

/// Counts the buckets with object lock at and below a directory.
fn buckets_in(stage: &Stage<'_>, directory: Option<u64>) -> Result<Totals, ViewError> {
    let Some(directory) = directory else {
        return Ok(Totals::default());
    };
    let read = stage.read();
    let own = u64::from(totals::lock_rule(&read, directory)?.is_some());
    Ok(totals::of_entries(
        own + totals::buckets_below(&read, directory)?,
    ))
}

/// Changes the number of buckets with object lock below a directory, and below all directories above it.
pub(super) fn add_buckets(
    stage: &mut Stage<'_>,
    mut directory: u64,
    difference: Difference,
) -> Result<(), ViewError> {
    if difference == Difference::default() {
        return Ok(());
    }
    for _ in 0..DEPTH_MAX {
        let Some(place) = totals::place(&stage.read(), directory)? else {
            break;
        };
        let key = totals::buckets_key(directory);
        let row = stage.value(Keyspace::Control, &key)?.unwrap_or_default();
        change(stage, key, row, difference)?;
        if place.detached {
            break;
        }
        directory = place.parent;
    }
    Ok(())
}

/// Changes the totals of a directory, and of those that include them.
pub(super) fn add(
    stage: &mut Stage<'_>,
    directory: u64,
    difference: Difference,
) -> Result<(), ViewError> {
    if difference == Difference::default() {
        return Ok(());
    }
    let chain = totals::chain(&stage.read(), directory)?;
    for (directory, row) in chain {
        change(stage, totals::key(directory), row, difference)?;
    }
    Ok(())
}

/// A directory without totals has entered this one. Planners allow that only where no rules apply (FOLD-Q2).
fn begin_again(stage: &mut Stage<'_>, directory: u64) -> Result<(), ViewError> {
    let chain = totals::chain(&stage.read(), directory)?;
    for (directory, row) in chain {
        let nothing = Difference::default();
        change(stage, totals::key(directory), row.uncounted(), nothing)?;
    }
    Ok(())
}

/// Writes one row with other sums.
pub(super) fn change(
    stage: &mut Stage<'_>,
    key: Vec<u8>,
    mut row: TotalsValue,
    difference: Difference,
) -> Result<(), ViewError> {
    let Difference { grows, shrinks } = difference;
    row.sums = match stage.is_overlay() {
        // These are bounds, which may be smaller than what is removed.
        true => combine(
            combine(row.sums, grows, u64::saturating_add),
            shrinks,
            u64::saturating_sub,
        ),
        false => combine(
            combine(row.sums, grows, u64::wrapping_add),
            shrinks,
            u64::wrapping_sub,
        ),
    };
    if row.sums.retained == 0 {
        row.sums.retained_until_us = 0;
    }
    let is_kept = row.sums != Totals::default()
        || matches!(
            Summed::of(Keyspace::Control, &key),
            Some(Summed::Directory(_))
        );
    stage.put(Keyspace::Control, &key, is_kept.then_some(&row))?;
    if stage.is_overlay() {
        stage.differences.push((key, difference));
    }
    Ok(())
}
