//! `ContentSet`: replaces the content of a file.
use super::{file_content, inode};
use crate::fold::Stage;
use crate::objects;
use crate::state::rows::Versioned;
use crate::view::ViewError;
use dfs_wire::v1;

pub(crate) fn apply(stage: &mut Stage<'_>, set: &v1::ContentSet) -> Result<(), ViewError> {
    let holder = inode::holder(stage, set.tree, set.parent, &set.name)?;
    let Some((key, mut entry)) = holder else {
        return Ok(());
    };
    objects::end_info(&mut entry);
    let empty = v1::Content::default();
    let content = set.content.as_ref().unwrap_or(&empty);
    let (tree, id) = (set.tree, set.content_id);
    match (id, set.source) {
        (0, _) => file_content::set(stage, tree, &mut entry, content)?,
        (_, None) => file_content::replace(stage, tree, &mut entry, content, id)?,
        (_, Some(source)) => {
            file_content::set_from(stage, tree, &mut entry, content, id, source)?;
        }
    }
    stage.put_row(Versioned::Namespace, &key, Some(&entry))
}
