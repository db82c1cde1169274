//! Gives the entry of a stream's step what S3 knows about it in the other cluster (FOLD-V2).
use super::Plan;
use crate::objects::{info_of, info_xattr};
use crate::plan::Unplanned;
use crate::plan::draft::RecordDraft;
use crate::state::walk::Names;
use dfs_wire::v1::mutation::Kind;
use dfs_wire::{Code, Refusal, v1};

fn invalid(why: impl Into<String>) -> Unplanned {
    Refusal::new(Code::Invalid, "the object in a step of a stream", why).into()
}

/// Call it after all other mutations of the entry, because a write of bytes removes `dfs.object` (FOLD-O3).
pub(super) fn set(
    plan: &Plan<'_>,
    object: &v1::StreamObject,
    draft: &mut RecordDraft,
) -> Result<(), Unplanned> {
    let v1::StreamPlace { parent, name } = object.place.clone().unwrap_or_default();
    let written = draft.mutations.iter().find_map(|kind| match kind {
        Kind::Made(m) if (m.parent, &m.name) == (parent, &name) => Some(m.inode),
        Kind::ContentSet(m) if (m.parent, &m.name) == (parent, &name) => Some(m.inode),
        Kind::Spliced(m) if (m.parent, &m.name) == (parent, &name) => Some(m.inode),
        _ => None,
    });
    let (inode, had) = match written {
        Some(inode) => (inode, None),
        None => {
            let found = plan.planning.entry(0, parent, &name)?;
            let own = found.filter(|row| row.value.inode == draft.done.inode);
            let row = own.ok_or_else(|| invalid("it is for another entry"))?;
            (row.value.inode, info_of(&row.value))
        }
    };
    let sent = object.info.clone().unwrap_or_default();
    // FOLD-Q8: a lock protects all but the tags.
    let info = match had.filter(|it| it.lock.is_some()) {
        Some(locked) => v1::ObjectInfo {
            tags: sent.tags,
            ..locked
        },
        None => v1::ObjectInfo { lock: None, ..sent },
    };
    let xattr = info_xattr(&info).map_err(invalid)?;
    let mut change = v1::XattrSet {
        parent,
        name,
        inode,
        ..v1::XattrSet::default()
    };
    match xattr.value.is_empty() {
        true => change.removed.push(xattr.name),
        false => change.set.push(xattr),
    }
    draft.push(Kind::XattrSet(change));
    Ok(())
}
