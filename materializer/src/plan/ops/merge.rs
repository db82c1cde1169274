//! Begins to merge short extents, and replaces them by the extent that `machinery/merging.rs` has stored (FOLD-B17).
use super::splice::{self, Change};
use super::{Plan, content, convert, file, path_of, rules, safe_mode};
use crate::control::placing;
use crate::plan::draft::RecordDraft;
use crate::plan::{Context, Ids, Planned, Planning, Unplanned};
use crate::state::values::EntryValue;
use crate::state::walk::{self, Located, Operation};
use crate::state::{self, ShortRun, extent_groups};
use crate::view::Read;
use dfs_wire::contents::patches_in;
use dfs_wire::format::MERGES;
use dfs_wire::objects::INFO;
use dfs_wire::v1::mutation::Kind;
use dfs_wire::{Code, v1};

const VERB: &str = "merge the extents of";

/// Short extents, and their bytes in a new place.
#[derive(Clone, Debug)]
pub(crate) struct Merged {
    pub(crate) run: ShortRun,
    pub(crate) content: v1::Content,
}

pub(crate) fn plan(plan: &mut Plan<'_>, op: &v1::Merge) -> Result<Planned, Unplanned> {
    let (verb, path) = (VERB, &path_of(&op.path));
    placing::require_format("merging extents", MERGES, plan.planning.format()?)?;
    let wanted = v1::ConversionBegun {
        merges: true,
        ..v1::ConversionBegun::default()
    };
    convert::begin(plan, Operation { verb, path }, wanted)
}

/// Plans the splice. It changes neither the checksum nor the modification time of the file.
pub(crate) fn replace_extents(
    planning: Planning<'_>,
    merged: &Merged,
    context: &Context<'_>,
    ids: &mut Ids,
) -> Result<Planned, Unplanned> {
    let Merged { run, content } = merged;
    let (verb, path) = (VERB, &run.path);
    let operation = Operation { verb, path };
    safe_mode::check_place(context.settings)?;
    let seen = planning.overlay.over(planning.folded);
    check_still_wanted(&seen, operation, run)?;
    let at = walk::locate(&planning, operation)?;
    let entry = file(operation, &at)?.value;
    let context = Context {
        now_ns: entry.attr.unwrap_or_default().mtime_ns,
        ..*context
    };
    let plan = &mut Plan {
        planning,
        context: &context,
        ids,
        permitted: None,
        mode_not_chosen: false,
        has_default_owner: false,
        operation_id: None,
        stream: None,
    };
    let range = run.offset..run.offset + run.bytes();
    let mut present = match range.end <= splice::size_of(&entry) {
        true => splice::extents_in(plan, at.tree, &entry, &range)?,
        false => Vec::new(),
    };
    extent_groups::add(&seen, &mut present)?;
    let has_same_patches = patches_in(state::content::patches(&entry), range.clone())
        == patches_in(&run.patches, range.clone());
    if present != run.extents || !has_same_patches {
        let why = "its extents have changed or moved";
        return Err(operation.refuse(Code::Conflict, why).into());
    }
    let crc32c = entry.content.as_ref().map_or(0, |content| content.crc32c);
    let computed = splice::crc32c_exchanged(&entry, &range, &present, content);
    if content.size != run.bytes() || ![0, crc32c].contains(&computed) {
        let why = "the merged bytes differ from those of the file";
        return Err(operation.refuse(Code::Invalid, why).into());
    }
    // Without a checksum, the fold could not tell this from a write, which ends the lock (FOLD-O3).
    if crc32c == 0 && state::totals::lock_in(&entry.xattrs).is_some() {
        let refusal = rules::locked("it is a locked object whose checksum is not known");
        return Err(refusal.naming(operation.to_string()).into());
    }
    let mut draft = RecordDraft::default();
    draft.exempt.keeps_bytes = true;
    content::take(plan, operation, content, &mut draft)?;
    let change = Change {
        offset: run.offset,
        length: run.bytes(),
        content: content.clone(),
        crc32c,
    };
    splice::push(plan, &mut draft, &at, &entry, change)?;
    keep_object(&mut draft, &at, &entry, crc32c);
    plan.finish(operation, draft)
}

/// Refuses a run if a conversion or a branch has come in its way since the search.
fn check_still_wanted(
    seen: &dyn Read,
    operation: Operation<'_>,
    run: &ShortRun,
) -> Result<(), Unplanned> {
    // A conversion leaves out extents that are newer than its request, so this one would keep the old redundancy.
    let why = if state::is_converting(seen)? {
        "files are being converted"
    } else if state::newest_fork(seen)? > run.fork_lsn {
        "a new branch may have inherited them"
    } else {
        return Ok(());
    };
    Err(operation.refuse(Code::Conflict, why).into())
}

/// Sets the metadata of an object again if the fold takes the change for a write, and removes it (FOLD-O3).
fn keep_object(draft: &mut RecordDraft, at: &Located, entry: &EntryValue, crc32c: u32) {
    let is_replaced = |kind: &Kind| matches!(kind, Kind::ContentSet(_));
    let looks_written = crc32c == 0 || draft.mutations.iter().any(is_replaced);
    if looks_written && let Some(info) = entry.xattrs.iter().find(|it| it.name == INFO) {
        draft.push(Kind::XattrSet(v1::XattrSet {
            tree: at.tree,
            parent: at.parent,
            name: at.name.clone(),
            inode: entry.inode,
            set: vec![info.clone()],
            removed: Vec::new(),
        }));
    }
}
