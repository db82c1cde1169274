//! `ParentTouched`: a small change to a directory's own row (FOLD-P1).
use crate::fold::Stage;
use crate::state::keys;
use crate::state::rows::Versioned;
use crate::state::values::DirectoryValue;
use crate::view::ViewError;
use dfs_wire::v1;

pub(crate) fn apply(stage: &mut Stage<'_>, touched: &v1::ParentTouched) -> Result<(), ViewError> {
    let key = keys::own(touched.tree, touched.inode);
    if stage.is_overlay() {
        stage.mark(&key);
        return Ok(());
    }
    let Some(row) = stage.row::<DirectoryValue>(Versioned::Namespace, &key)? else {
        return Ok(());
    };
    let mtime_ns = match (touched.rewind, row.value.mtime_ns) {
        (Some(rewind), now_ns) if [rewind.from_ns, rewind.to_ns].contains(&now_ns) => rewind.to_ns,
        (_, now_ns) => now_ns.max(touched.mtime_ns),
    };
    let own = DirectoryValue {
        mtime_ns,
        children: row
            .value
            .children
            .saturating_add_signed(i64::from(touched.children)),
        ..row.value
    };
    stage.put_row(Versioned::Namespace, &key, Some(&own))
}
