//! `Held` and `LetGo`: a session holds an inode, which then continues to exist without a name (FOLD-N5).
use super::{branches, file_content};
use crate::fold::Stage;
use crate::state::held::{holders, holders_key, key};
use crate::state::keys;
use crate::state::rows::Versioned;
use crate::state::values::{EntryValue, HoldersValue};
use crate::view::{Keyspace, ViewError};
use dfs_wire::v1;

pub(crate) fn held(stage: &mut Stage<'_>, held: v1::Held) -> Result<(), ViewError> {
    let key = key(held.session, held.tree, held.inode);
    if stage.value::<()>(Keyspace::Control, &key)?.is_some() {
        return Ok(());
    }
    stage.put(Keyspace::Control, &key, Some(&()))?;
    let sessions = holders(&stage.read(), held.tree, held.inode)? + 1;
    let key = holders_key(held.tree, held.inode);
    stage.put(Keyspace::Control, &key, Some(&HoldersValue { sessions }))
}

pub(crate) fn let_go(stage: &mut Stage<'_>, gone: v1::LetGo) -> Result<(), ViewError> {
    let (tree, inode) = (gone.tree, gone.inode);
    let key = key(gone.session, tree, inode);
    if stage.value::<()>(Keyspace::Control, &key)?.is_none() {
        return note_in_overlay(stage, &holders_key(tree, inode));
    }
    stage.put::<()>(Keyspace::Control, &key, None)?;
    let sessions = holders(&stage.read(), tree, inode)?.saturating_sub(1);
    let left = (sessions > 0).then_some(HoldersValue { sessions });
    stage.put(Keyspace::Control, &holders_key(tree, inode), left.as_ref())?;
    if sessions > 0 || branches::is_deleted(stage, tree)? {
        return Ok(());
    }
    let key = keys::own(tree, inode);
    let row = stage.row::<EntryValue>(Versioned::Namespace, &key)?;
    let Some(row) = row.filter(|row| row.value.is_unnamed) else {
        return Ok(());
    };
    file_content::drop_all(stage, tree, &row.value)?;
    stage.put_row::<EntryValue>(Versioned::Namespace, &key, None)
}

/// FOLD-L2: another primary may have planned the hold. So the overlay shows this release in flight in any case.
fn note_in_overlay(stage: &mut Stage<'_>, key: &[u8]) -> Result<(), ViewError> {
    if !stage.is_overlay() {
        return Ok(());
    }
    let same = stage.value::<HoldersValue>(Keyspace::Control, key)?;
    stage.put(Keyspace::Control, key, same.as_ref())
}
