//! A session holds files, as processes hold open files. A held file continues to exist after its last name is removed
//! (FOLD-N5).
use super::rules::change::reserving_directory;
use super::rules::check_unlocked;
use super::{FILE_MODE, Plan, commit, kind_in_words, path_of};
use crate::plan::draft::RecordDraft;
use crate::plan::{Planned, Unplanned};
use crate::state::values::EntryValue;
use crate::state::walk::{Located, Names, Operation};
use bytes::Bytes;
use dfs_wire::limits::RELEASED_FILES_MAX;
use dfs_wire::v1::mutation::Kind;
use dfs_wire::{Code, v1};
use std::collections::BTreeSet;

pub(crate) fn hold(plan: &mut Plan<'_>, op: &v1::Hold) -> Result<Planned, Unplanned> {
    let path = path_of(&op.path);
    let operation = Operation {
        verb: "hold",
        path: &path,
    };
    plan.check_posix(operation)?;
    let located = plan.locate(operation)?;
    if op.is_for_writing {
        check_unlocked(plan, operation, &located)?;
    }
    let directory = reserving_directory(plan, &located)?;
    let entry = located.entry.ok_or_else(|| operation.not_found())?.value;
    if entry.kind() == v1::Kind::Directory {
        let why = "it is a directory, and only files can stay open after they are removed";
        return Err(operation.refuse(Code::WrongKind, why).into());
    }
    let mut draft = RecordDraft::default();
    (draft.done.inode, draft.done.entries) = (entry.inode, directory);
    draft.push(held(plan, path.tree, entry.inode));
    plan.finish(operation, draft)
}

/// No guard for the session is needed. If the session ends first, the primary releases what it holds.
fn held(plan: &Plan<'_>, tree: u64, inode: u64) -> Kind {
    let session = session(plan);
    Kind::Held(v1::Held {
        tree,
        inode,
        session,
    })
}

/// Returns the session, or 0 if the client only asks what the result would be.
pub(super) fn session(plan: &Plan<'_>) -> u64 {
    plan.context.slot.map_or(0, |slot| slot.session)
}

/// Makes an empty file and holds it, as `open` does with O_CREAT and O_EXCL.
pub(crate) fn make_held(plan: &mut Plan<'_>, op: &v1::MakeHeld) -> Result<Planned, Unplanned> {
    let path = path_of(&op.path);
    let operation = Operation {
        verb: "create",
        path: &path,
    };
    plan.check_posix(operation)?;
    let located = plan.locate(operation)?;
    if let Some(entry) = &located.entry {
        let why = format!("it already exists, and is {}", kind_in_words(&entry.value));
        return Err(operation.refuse(Code::Exists, why).into());
    }
    let (mut draft, empty) = (RecordDraft::default(), v1::Content::default());
    commit::put(plan, operation, &located, &mut draft, op.attr, empty.into())?;
    let inode = draft.done.inode;
    draft.done.entries = reserving_directory(plan, &located)?;
    draft.push(held(plan, path.tree, inode));
    plan.finish(operation, draft)
}

/// Makes a file without a name, as `open` does with O_TMPFILE.
pub(crate) fn make_unnamed(
    plan: &mut Plan<'_>,
    op: &v1::MakeUnnamed,
) -> Result<Planned, Unplanned> {
    let path = path_of(&op.path);
    let operation = Operation {
        verb: "make a file in",
        path: &path,
    };
    plan.check_posix(operation)?;
    let attr = plan.attr(operation, op.attr, FILE_MODE)?;
    let located = plan.locate(operation)?;
    let directory = located.entry.ok_or_else(|| operation.not_found())?.value;
    if directory.kind() != v1::Kind::Directory {
        let why = format!("it is {}, not a directory", kind_in_words(&directory));
        return Err(operation.refuse(Code::WrongKind, why).into());
    }
    let inode = plan.ids.allocate();
    let at = Located {
        tree: path.tree,
        parent: inode,
        name: Bytes::new(),
        entry: None,
        above: Some(directory.into()),
    };
    let entry = EntryValue {
        kind: v1::Kind::File as i32,
        attr: Some(attr),
        ..EntryValue::default()
    };
    let inherited = plan.inherited(&at, &entry)?;
    let mode = inherited.as_ref().map_or(attr.mode, |acls| acls.mode);
    let mut draft = RecordDraft::default();
    draft.done.inode = inode;
    draft.push(Kind::Made(v1::Made {
        tree: at.tree,
        parent: inode,
        inode,
        kind: entry.kind,
        attr: Some(v1::Attr { mode, ..attr }),
        content: Some(v1::Content::default()),
        ..v1::Made::default()
    }));
    if let Some(acls) = inherited {
        acls.push(&mut draft, &at, inode);
    }
    draft.push(held(plan, at.tree, inode));
    plan.finish(operation, draft)
}

pub(crate) fn release(plan: &mut Plan<'_>, op: &v1::Release) -> Result<Planned, Unplanned> {
    let path = v1::Path {
        tree: op.tree,
        base_inode: op.inode,
        path: Bytes::new(),
    };
    let operation = Operation {
        verb: "release",
        path: &path,
    };
    plan.check_posix(operation)?;
    if op.others.len() >= RELEASED_FILES_MAX {
        let why = format!("the request names more than {RELEASED_FILES_MAX} files");
        return Err(operation.refuse(Code::Invalid, why).into());
    }
    let (tree, session) = (op.tree, session(plan));
    let mut draft = RecordDraft::default();
    (draft.done.inode, draft.done.entries) = (op.inode, op.others.len() as u64);
    let inodes: BTreeSet<u64> = op.others.iter().copied().chain([op.inode]).collect();
    for inode in inodes {
        // For a directory, this key has another row. Sessions do not hold directories.
        if plan.planning.place(tree, inode)?.is_none()
            && (tree == 0 || plan.planning.branch(tree)?.is_some())
            && let Some(entry) = plan.planning.entry(tree, inode, &[])?
        {
            plan.release(&mut draft, tree, &entry.value)?;
        }
        draft.push(Kind::LetGo(v1::LetGo {
            tree,
            inode,
            session,
        }));
    }
    plan.finish(operation, draft)
}
