//! `Made`: adds an entry.
use super::directories_counted::{self, Subdirectory};
use super::{file_content, inode, totals};
use crate::fold::Stage;
use crate::state::keys::{self, letter};
use crate::state::linked;
use crate::state::rows::Versioned;
use crate::state::values::{DirectoryValue, EntryValue, PlaceValue};
use crate::view::ViewError;
use dfs_wire::v1;

pub(crate) fn apply(stage: &mut Stage<'_>, made: &v1::Made) -> Result<(), ViewError> {
    let key = keys::entry(made.tree, made.parent, &made.name);
    // A planner makes an entry only where there was none, so its overlay need not check again.
    let replaced = match stage.is_overlay() {
        true => None,
        false => stage.row::<EntryValue>(Versioned::Namespace, &key)?,
    };
    if let Some(old) = &replaced {
        inode::unlink(stage, made.tree, &old.value)?;
    }
    // FOLD-N5: the root has no name either, but its parent is not an inode.
    let is_unnamed = made.name.is_empty() && made.parent == made.inode;
    let mut entry = EntryValue {
        inode: made.inode,
        kind: made.kind,
        attr: made.attr,
        content: None,
        link_target: made.link_target.clone(),
        special: made.special,
        is_unnamed,
        ..EntryValue::default()
    };
    if let Some(content) = &made.content {
        file_content::set(stage, made.tree, &mut entry, content)?;
    }
    if made.has_own_row {
        entry.links = 1;
        let own = keys::own(made.tree, made.inode);
        stage.put_row(Versioned::Namespace, &own, Some(&entry))?;
        entry = linked::name(&entry);
    }
    totals::directory_made(stage, made)?;
    stage.put_row(Versioned::Namespace, &key, Some(&entry))?;
    if made.kind() == v1::Kind::Directory {
        make_directory(stage, made)?;
    }
    let entries = i64::from(replaced.is_none() && !is_unnamed);
    stage.count(made.inode, entries)
}

fn make_directory(stage: &mut Stage<'_>, made: &v1::Made) -> Result<(), ViewError> {
    let mtime_ns = made.attr.map_or(0, |attr| attr.mtime_ns);
    let own = DirectoryValue {
        mtime_ns,
        is_counted: !stage.is_overlay() && directories_counted::is_right_at_once(stage)?,
        ..DirectoryValue::default()
    };
    // FOLD-U6: a detached directory still has its own row, with the numbers of its entries.
    if !made.with_entries {
        let key = keys::own(made.tree, made.inode);
        stage.put_row(Versioned::Namespace, &key, Some(&own))?;
    }
    let place = PlaceValue {
        parent: made.parent,
        name: made.name.clone(),
        detached: false,
        is_forgotten: false,
    };
    let key = keys::control(letter::PLACE, &[made.tree, made.inode]);
    stage.put_row(Versioned::Skeleton, &key, Some(&place))?;
    let directory = Subdirectory {
        tree: made.tree,
        inode: made.inode,
        parent: made.parent,
    };
    directories_counted::added(stage, directory)
}
