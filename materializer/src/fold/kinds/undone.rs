//! `Undone`: notes the changes that this record undoes (FOLD-U4).
use crate::fold::Stage;
use crate::state::undone::{UndoneValue, key};
use crate::view::ViewError;
use dfs_wire::v1;

pub(crate) fn apply(stage: &mut Stage<'_>, undone: &v1::Undone) -> Result<(), ViewError> {
    // The frame locks the entries that it changes, so plans read these rows only after it is folded.
    if stage.is_overlay() {
        return Ok(());
    }
    let value = UndoneValue { by_lsn: stage.lsn };
    for change in &undone.changes {
        stage.put_derived(&key(change.lsn, change.inode), &value);
    }
    Ok(())
}
