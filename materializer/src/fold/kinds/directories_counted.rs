//! `DirectoriesCounted`, and the number of subdirectories that is stored for each directory (FOLD-N4).
//!
//! The number changes with every directory that is added or removed. Directories that older formats made are counted
//! by two passes over the skeleton, and each record counts some of them. The first pass adds each directory to the
//! number of its parent. Until this pass has reached a directory, moving or removing that directory changes no
//! number. The second pass marks the number of each directory as correct.
use crate::fold::Stage;
use crate::state::keys::{self, letter};
use crate::state::rows::{self, Row, Versioned};
use crate::state::values::{CountingValue, DirectoryValue, Pass, PlaceValue};
use crate::state::{ROOT_INODE, counting};
use crate::view::{Keyspace, Read, ViewError};
use dfs_wire::v1;

/// The directory that a pass has reached.
#[derive(Clone, Copy)]
struct Reached {
    tree: u64,
    inode: u64,
}

/// The first directory of the skeleton. It has no parent.
const ROOT: Reached = Reached {
    tree: 0,
    inode: ROOT_INODE,
};

/// Begins to count when the format is switched on. If the root is the only directory, this step does everything.
pub(super) fn begin(stage: &mut Stage<'_>) -> Result<(), ViewError> {
    let pass = match next(stage, ROOT, 1)?.is_empty() {
        true => Pass::Done,
        false => Pass::Adding,
    };
    if pass == Pass::Done {
        tell(stage, ROOT.tree, ROOT.inode)?;
    }
    keep(stage, pass, ROOT)
}

pub(crate) fn apply(
    stage: &mut Stage<'_>,
    counted: v1::DirectoriesCounted,
) -> Result<(), ViewError> {
    // Plans do not read these numbers.
    if stage.is_overlay() {
        return Ok(());
    }
    let Some(counting) = counting(&stage.read())?.filter(|it| it.pass() != Pass::Done) else {
        return Ok(());
    };
    let pass = counting.pass();
    let after = Reached {
        tree: counting.tree,
        inode: counting.inode,
    };
    let most = counted.directories.max(1) as usize;
    let next = next(stage, after, most)?;
    for (tree, inode, place) in &next {
        match pass {
            Pass::Adding if !place.detached => add(stage, *tree, place.parent, 1)?,
            Pass::Telling => tell(stage, *tree, *inode)?,
            _ => {}
        }
    }
    match (next.last(), pass) {
        (Some(&(tree, inode, _)), _) if next.len() == most => {
            keep(stage, pass, Reached { tree, inode })
        }
        (_, Pass::Adding) => {
            tell(stage, ROOT.tree, ROOT.inode)?;
            keep(stage, Pass::Telling, ROOT)
        }
        _ => keep(stage, Pass::Done, ROOT),
    }
}

/// A directory, and the one that contains it.
#[derive(Clone, Copy)]
pub(super) struct Subdirectory {
    pub(super) tree: u64,
    pub(super) inode: u64,
    pub(super) parent: u64,
}

/// Counts a directory that was added to its parent.
pub(super) fn added(stage: &mut Stage<'_>, directory: Subdirectory) -> Result<(), ViewError> {
    changed(stage, directory, 1)
}

/// Counts a directory that was removed from its parent.
pub(super) fn removed(stage: &mut Stage<'_>, directory: Subdirectory) -> Result<(), ViewError> {
    changed(stage, directory, -1)
}

fn changed(stage: &mut Stage<'_>, directory: Subdirectory, by: i64) -> Result<(), ViewError> {
    let Subdirectory {
        tree,
        inode,
        parent,
    } = directory;
    if stage.is_overlay() {
        return Ok(());
    }
    let is_early = false;
    #[cfg(test)]
    let is_early = is_early || crate::mutants::on(crate::mutants::Mutant::CountedTwice);
    let is_added = match counting(&stage.read())? {
        None => false,
        Some(at) if at.pass() == Pass::Adding && !is_early => (tree, inode) <= (at.tree, at.inode),
        Some(_) => true,
    };
    if !is_added {
        return Ok(());
    }
    let key = keys::own(tree, parent);
    let Some(row) = stage.row::<DirectoryValue>(Versioned::Namespace, &key)? else {
        return Ok(());
    };
    let own = DirectoryValue {
        subdirectories: row.value.subdirectories.saturating_add_signed(by),
        ..row.value
    };
    stage.put_row(Versioned::Namespace, &key, Some(&own))
}

/// Returns whether the numbers of directories that are made now are correct from the beginning.
pub(super) fn is_right_at_once(stage: &Stage<'_>) -> Result<bool, ViewError> {
    Ok(counting(&stage.read())?.is_some_and(|at| at.pass() != Pass::Adding))
}

type Place = (u64, u64, PlaceValue);

fn next(
    stage: &Stage<'_>,
    Reached { tree, inode }: Reached,
    most: usize,
) -> Result<Vec<Place>, ViewError> {
    let (_, to) = keys::all(letter::PLACE);
    let from = keys::control(letter::PLACE, &[tree, inode + 1]);
    let read = stage.read();
    let places = read.scan(Keyspace::Control, &from, &to).take(most);
    let places = places.map(|row| {
        let (key, row) = row?;
        let (above, inode) = key.split_at(key.len() - 8);
        let place = rows::decode::<PlaceValue>(&row)?.value;
        Ok((keys::last_number(above), keys::last_number(inode), place))
    });
    places.collect()
}

fn add(stage: &mut Stage<'_>, tree: u64, inode: u64, by: u64) -> Result<(), ViewError> {
    amend(stage, tree, inode, |own| own.subdirectories += by)
}

fn tell(stage: &mut Stage<'_>, tree: u64, inode: u64) -> Result<(), ViewError> {
    amend(stage, tree, inode, |own| own.is_counted = true)
}

/// Changes the row without a new version of the directory, because its entries are the same as before.
fn amend(
    stage: &mut Stage<'_>,
    tree: u64,
    inode: u64,
    change: impl FnOnce(&mut DirectoryValue),
) -> Result<(), ViewError> {
    let key = keys::own(tree, inode);
    let row: Option<Row<DirectoryValue>> = stage.row(Versioned::Namespace, &key)?;
    let Some(mut row) = row else {
        return Ok(());
    };
    change(&mut row.value);
    stage.amend_row(Versioned::Namespace, &key, &row)
}

fn keep(
    stage: &mut Stage<'_>,
    pass: Pass,
    Reached { tree, inode }: Reached,
) -> Result<(), ViewError> {
    let value = CountingValue {
        pass: pass as i32,
        tree,
        inode,
    };
    stage.put(Keyspace::Control, &[letter::COUNTING], Some(&value))
}
