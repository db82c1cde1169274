//! Finds the row that all names of an inode share, and updates it when a name is removed.
use super::{Releasing, file_content};
use crate::fold::Stage;
use crate::state::rows::Versioned;
use crate::state::values::EntryValue;
use crate::state::{held, keys};
use crate::view::ViewError;
use dfs_wire::v1;

/// Returns the row with the attributes and the content of an entry: the entry's own row, or the row of its inode.
pub(crate) fn holder(
    stage: &mut Stage<'_>,
    tree: u64,
    parent: u64,
    name: &[u8],
) -> Result<Option<(Vec<u8>, EntryValue)>, ViewError> {
    let key = keys::entry(tree, parent, name);
    let Some(row) = stage.row::<EntryValue>(Versioned::Namespace, &key)? else {
        return Ok(None);
    };
    if !row.value.linked {
        return Ok(Some((key, row.value)));
    }
    if tree != 0 {
        // FOLD-J5: the row of an inode has no name, so a branch also notes the name through which it was changed.
        stage.put_row(Versioned::Namespace, &key, Some(&row.value))?;
    }
    let key = keys::own(tree, row.value.inode);
    let own = stage.row::<EntryValue>(Versioned::Namespace, &key)?;
    // FOLD-K8: another name may be in a directory with history.
    if own.as_ref().is_some_and(|own| own.value.links > 1) {
        stage.releasing = Releasing::Kept;
    }
    Ok(own.map(|own| (key, own.value)))
}

/// Removes a name, and with the last name also the content. The caller ends the entry.
pub(crate) fn unlink(
    stage: &mut Stage<'_>,
    tree: u64,
    entry: &EntryValue,
) -> Result<(), ViewError> {
    let key = keys::own(tree, entry.inode);
    if !entry.linked {
        return match is_held(stage, tree, entry)? {
            true => stage.put_row(Versioned::Namespace, &key, Some(&unnamed(entry.clone()))),
            false => file_content::drop_all(stage, tree, entry),
        };
    }
    let Some(own) = stage.row::<EntryValue>(Versioned::Namespace, &key)? else {
        return Ok(());
    };
    let left = EntryValue {
        links: own.value.links.saturating_sub(1),
        ..own.value
    };
    if left.links > 0 {
        return stage.put_row(Versioned::Namespace, &key, Some(&left));
    }
    if is_held(stage, tree, &left)? {
        return stage.put_row(Versioned::Namespace, &key, Some(&unnamed(left)));
    }
    file_content::drop_all(stage, tree, &left)?;
    stage.put_row::<EntryValue>(Versioned::Namespace, &key, None)
}

/// FOLD-N5: returns whether the inode continues to exist without a name.
fn is_held(stage: &Stage<'_>, tree: u64, entry: &EntryValue) -> Result<bool, ViewError> {
    #[cfg(test)]
    if crate::mutants::on(crate::mutants::Mutant::HoldersForgotten) {
        return Ok(false);
    }
    let is_directory = entry.kind() == v1::Kind::Directory;
    Ok(!is_directory && !entry.is_unnamed && held::holders(&stage.read(), tree, entry.inode)? > 0)
}

fn unnamed(entry: EntryValue) -> EntryValue {
    EntryValue {
        is_unnamed: true,
        links: 0,
        ..entry
    }
}
