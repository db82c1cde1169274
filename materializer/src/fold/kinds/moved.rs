//! `Moved`: moves an entry to another place. The entry keeps its inode.
use super::directories_counted::{self, Subdirectory};
use super::inode;
use crate::fold::Stage;
use crate::state::keys::{self, letter};
use crate::state::rows::Versioned;
use crate::state::values::{EntryValue, PlaceValue};
use crate::view::ViewError;
use bytes::Bytes;
use dfs_wire::v1;

pub(crate) fn apply(stage: &mut Stage<'_>, moved: &v1::Moved) -> Result<(), ViewError> {
    let from = keys::entry(moved.tree, moved.from_parent, &moved.from_name);
    let to = keys::entry(moved.tree, moved.to_parent, &moved.to_name);
    let Some(row) = stage.row::<EntryValue>(Versioned::Namespace, &from)? else {
        return Ok(());
    };
    if from == to {
        return Ok(());
    }
    if let Some(replaced) = stage.row::<EntryValue>(Versioned::Namespace, &to)? {
        inode::unlink(stage, moved.tree, &replaced.value)?;
        stage.count_entries(-1)?;
    }
    stage.put_row::<EntryValue>(Versioned::Namespace, &from, None)?;
    stage.put_row(Versioned::Namespace, &to, Some(&row.value))?;
    let way = Way {
        from_parent: moved.from_parent,
        to_parent: moved.to_parent,
        to_name: &moved.to_name,
    };
    place(stage, moved.tree, &row.value, way)
}

/// The old and the new place of an entry that was moved.
pub(super) struct Way<'a> {
    pub(super) from_parent: u64,
    pub(super) to_parent: u64,
    pub(super) to_name: &'a Bytes,
}

/// Updates the skeleton if the entry that was moved is a directory.
pub(super) fn place(
    stage: &mut Stage<'_>,
    tree: u64,
    entry: &EntryValue,
    way: Way<'_>,
) -> Result<(), ViewError> {
    if entry.kind() != v1::Kind::Directory {
        return Ok(());
    }
    let place = PlaceValue {
        parent: way.to_parent,
        name: way.to_name.clone(),
        detached: false,
        is_forgotten: false,
    };
    let key = keys::control(letter::PLACE, &[tree, entry.inode]);
    stage.put_row(Versioned::Skeleton, &key, Some(&place))?;
    if way.from_parent == way.to_parent {
        return Ok(());
    }
    let below = |parent| Subdirectory {
        tree,
        inode: entry.inode,
        parent,
    };
    directories_counted::removed(stage, below(way.from_parent))?;
    directories_counted::added(stage, below(way.to_parent))
}
