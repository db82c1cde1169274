//! Copies a file by reference. The bytes remain where they are (FOLD-B3).
use super::content::Given;
use super::{Plan, commit, file, lost, path_of, stream_step};
use crate::plan::draft::RecordDraft;
use crate::plan::{CopySource, Planned, Unplanned};
use crate::state::copying;
use crate::state::values::EntryValue;
use crate::state::walk::{self, Located, Operation};
use dfs_wire::v1::mutation::Kind;
use dfs_wire::{Code, objects, v1};

pub(crate) fn plan(
    plan: &mut Plan<'_>,
    op: &v1::Copy,
    source: Option<&CopySource>,
) -> Result<Planned, Unplanned> {
    let (from_path, to_path) = (path_of(&op.from), path_of(&op.to));
    let from_operation = Operation {
        verb: "copy",
        path: &from_path,
    };
    let operation = Operation {
        verb: "copy to",
        path: &to_path,
    };
    let mut draft = RecordDraft::default();
    let (from, given) = match source {
        // The entry of the current content has holds on its extents until this record adds the new holds, so no guard
        // is needed.
        None => {
            let located = plan.locate(from_operation)?;
            let entry = file(from_operation, &located)?.value;
            let given = what_stands(plan, from_path.tree, &entry)?;
            (entry, given)
        }
        Some(past) if past.entry.kind() == v1::Kind::File && past.entry.special.is_none() => {
            // The extents of a deleted branch may be gone.
            walk::check_tree(&plan.planning, from_operation)?;
            draft.readable_lsn = Some(past.lsn);
            if past.entry.extents > 0 {
                plan.planning.check_source_kept(past)?;
            }
            if let Some(source) = past.source {
                plan.planning
                    .check_copied(source.tree, source.content_id, 0)?;
            }
            let given = Given {
                content: past.entry.content.clone().unwrap_or_default(),
                source: past.source,
            };
            (of_the_past(&past.entry), given)
        }
        Some(_) => {
            let why = "only files can be copied by reference";
            return Err(from_operation.refuse(Code::WrongKind, why).into());
        }
    };
    // Clients make such a copy before they repair one name of a file.
    if op.mode() != v1::CommitMode::Create {
        lost::check_copied(plan, from_operation, &given.content.extents, given.source)?;
    }
    let mut located = plan.locate(operation)?;
    stream_step::vacate(plan, op.mode(), &mut located, &mut draft)?;
    commit::check_target(operation, op.mode(), &located)?;
    let mtime_ns = plan.context.now_ns;
    let same = match op.keep_time {
        true => from.attr,
        false => from.attr.map(|attr| v1::Attr { mtime_ns, ..attr }),
    };
    let attr = op.attr.or(same);
    commit::put(plan, operation, &located, &mut draft, attr, given)?;
    if op.attr.is_some() || plan.permitted.is_some_and(|permitted| permitted.only_bytes) {
        return plan.finish(operation, draft);
    }
    let inode = match &located.entry {
        Some(entry) => entry.value.inode,
        None => draft.done.inode,
    };
    carry(plan, &mut draft, &located, inode, &from)?;
    plan.finish(operation, draft)
}

/// Returns the current content of a file. The extents of a large content are not listed (FOLD-W5).
pub(super) fn what_stands(
    plan: &Plan<'_>,
    tree: u64,
    entry: &EntryValue,
) -> Result<Given, Unplanned> {
    if !plan.planning.is_released_later(entry)? {
        return Ok(plan.planning.content(tree, entry)?.into());
    }
    let source = copying::source(tree, entry, 0);
    plan.planning.check_copied(tree, source.content_id, 0)?;
    Ok(Given {
        content: entry.content.clone().unwrap_or_default(),
        source: Some(source),
    })
}

fn of_the_past(entry: &v1::Entry) -> EntryValue {
    EntryValue {
        attr: entry.attr,
        xattrs: entry.xattrs.clone(),
        acl: entry.acl.clone(),
        ..EntryValue::default()
    }
}

/// Gives the copy the ACL and the extended attributes of its source, and removes all other extended attributes.
fn carry(
    plan: &Plan<'_>,
    draft: &mut RecordDraft,
    at: &Located,
    inode: u64,
    from: &EntryValue,
) -> Result<(), Unplanned> {
    let there = at.entry.as_ref().map(|entry| &entry.value);
    let old = there.map_or(&[][..], |entry| &entry.xattrs);
    let mut set = from.xattrs.clone();
    set.retain(|xattr| xattr.name != objects::INFO);
    if !old.is_empty() || !set.is_empty() {
        draft.push(Kind::XattrSet(v1::XattrSet {
            tree: at.tree,
            parent: at.parent,
            name: at.name.clone(),
            inode,
            set,
            removed: old.iter().map(|xattr| xattr.name.clone()).collect(),
        }));
    }
    // The other ACL belongs to the replaced entry, or comes from the directory in which the copy is made.
    let has_another = match there {
        Some(entry) => entry.acl.is_some(),
        None => plan.inherited(at, from)?.is_some(),
    };
    if from.acl.is_none() && !has_another {
        return Ok(());
    }
    draft.push(Kind::AclSet(v1::AclSet {
        tree: at.tree,
        parent: at.parent,
        name: at.name.clone(),
        inode,
        access: from.acl.clone(),
        default_acl: None,
    }));
    draft.push(Kind::AttrSet(v1::AttrSet {
        tree: at.tree,
        parent: at.parent,
        name: at.name.clone(),
        inode,
        mode: from
            .attr
            .map(|attr| plan.imposed(attr).unwrap_or(attr).mode),
        ..v1::AttrSet::default()
    }));
    Ok(())
}
