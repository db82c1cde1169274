//! Plans the operations of the namespace. Each has a file that decides on the mutations, or on the refusal.
mod append;
mod branch;
mod cancel_job;
mod change_access;
mod change_pin;
mod change_shards;
mod commit;
mod condition;
mod content;
mod convert;
mod copy;
mod copy_range;
pub(super) mod earlier_versions;
mod exchange;
mod hold;
mod link;
mod lost;
mod make_directory;
mod make_special;
mod make_symlink;
pub(super) mod merge;
mod object;
mod place;
mod ranges;
mod remove;
mod rename;
mod rules;
pub(crate) mod safe_mode;
mod set_acl;
mod set_attr;
mod set_lock;
mod set_settings;
mod set_times;
mod set_xattr;
mod splice;
mod stream_object;
mod stream_step;
mod stream_version;
mod truncate;
mod write_ranges;

use self::content::Given;
use super::acl::{self, Acls};
use super::draft::RecordDraft;
use super::{Context, CopySource, Ids, Planned, Planning, Unplanned, opening};
use crate::permit::{Permitted, SET_GID};
use crate::state::POSIX;
use crate::state::rows::Row;
use crate::state::values::EntryValue;
use crate::state::walk::{self, Located, Operation};
use dfs_wire::format::UNDO;
use dfs_wire::v1::mutate::Op;
use dfs_wire::v1::mutation::Kind;
use dfs_wire::{Code, Refusal, v1};
use std::fmt::Display;

const FILE_MODE: u32 = 0o644;
const DIRECTORY_MODE: u32 = 0o755;
const SYMLINK_MODE: u32 = 0o777;
const MODE_MAX: u32 = 0o7777;

/// The data that every operation uses to plan.
pub(crate) struct Plan<'a> {
    pub(crate) planning: Planning<'a>,
    pub(crate) context: &'a Context<'a>,
    pub(crate) ids: &'a mut Ids,
    /// Present if permissions limit the caller.
    pub(crate) permitted: Option<&'a Permitted>,
    /// The mode of new entries is only a default, so it does not limit what they inherit.
    pub(crate) mode_not_chosen: bool,
    /// See [`crate::permit::has_default_owner`].
    pub(crate) has_default_owner: bool,
    /// The command that the request belongs to (FOLD-U1).
    pub(crate) operation_id: Option<v1::OperationId>,
    /// Present if the request is a step of a replication stream (FOLD-V2).
    pub(crate) stream: Option<&'a v1::StreamStep>,
}

pub(crate) fn plan(
    plan: &mut Plan<'_>,
    request: &v1::Mutate,
    source: Option<&CopySource>,
) -> Result<Planned, Unplanned> {
    if let Some(op) = &request.op {
        safe_mode::check(plan.context.settings, op)?;
    }
    if let (Some(op), Some(if_lsn)) = (&request.op, request.if_lsn) {
        condition::check(plan, op, if_lsn)?;
    }
    match &request.op {
        Some(Op::MakeDirectory(op)) => make_directory::plan(plan, op),
        Some(Op::Commit(op)) => commit::plan(plan, op),
        Some(Op::MakeSymlink(op)) => make_symlink::plan(plan, op),
        Some(Op::MakeSpecial(op)) => make_special::plan(plan, op),
        Some(Op::Remove(op)) => remove::plan(plan, op),
        Some(Op::Rename(op)) => rename::plan(plan, op),
        Some(Op::SetAttr(op)) => set_attr::plan(plan, op),
        Some(Op::Append(op)) => append::plan(plan, op),
        Some(Op::Truncate(op)) => truncate::plan(plan, op),
        Some(Op::Splice(op)) => splice::plan(plan, op),
        Some(Op::Copy(op)) => copy::plan(plan, op, source),
        Some(Op::Exchange(op)) => exchange::plan(plan, op),
        Some(Op::Hold(op)) => hold::hold(plan, op),
        Some(Op::MakeUnnamed(op)) => hold::make_unnamed(plan, op),
        Some(Op::Release(op)) => hold::release(plan, op),
        Some(Op::MakeHeld(op)) => hold::make_held(plan, op),
        Some(Op::WriteRanges(op)) => write_ranges::plan(plan, op),
        Some(Op::CopyRange(op)) => copy_range::plan(plan, op),
        Some(Op::SetLock(op)) => set_lock::plan(plan, op),
        Some(Op::Link(op)) => link::plan(plan, op),
        Some(Op::SetSettings(op)) => set_settings::plan(plan, op),
        Some(Op::ChangeAccess(op)) => change_access::plan(plan, op),
        Some(Op::ChangePin(op)) => change_pin::plan(plan, op),
        Some(Op::ChangeShards(op)) => change_shards::plan(plan, op),
        Some(Op::ChangeRules(op)) => rules::change::plan(plan, op),
        Some(Op::ChangeObject(op)) => object::plan(plan, op),
        Some(Op::SetTimes(op)) => set_times::plan(plan, op),
        Some(Op::SetXattr(op)) => set_xattr::plan(plan, op),
        Some(Op::SetAcl(op)) => set_acl::plan(plan, op),
        Some(Op::Convert(op)) => convert::plan(plan, op, None),
        Some(Op::ConvertCold(op)) => convert::plan_cold(plan, op),
        Some(Op::Merge(op)) => merge::plan(plan, op),
        Some(Op::CancelJob(op)) => cancel_job::plan(plan, *op),
        Some(Op::Undo(_) | Op::RestoreEntry(_) | Op::MergeEntry(_)) => {
            let why = "the earlier state that it needs was not read";
            Err(Refusal::new(Code::Invalid, "a mutation", why).into())
        }
        None => {
            let why = "this build does not know the operation";
            Err(Refusal::new(Code::Invalid, "a mutation", why).into())
        }
    }
}

/// Returns the path of a request. If there is none, this is the root.
fn path_of(path: &Option<v1::Path>) -> v1::Path {
    path.clone().unwrap_or_default()
}

impl Plan<'_> {
    /// Finds the end of a path. Reads no row if the check of permissions has found it.
    fn locate(&self, operation: Operation<'_>) -> Result<Located, Unplanned> {
        match self.permitted.and_then(|it| it.located(operation.path)) {
            Some(located) => Ok(located.clone()),
            None => walk::locate(&self.planning, operation),
        }
    }

    fn finish(&self, operation: Operation<'_>, draft: RecordDraft) -> Result<Planned, Unplanned> {
        self.finish_as(&operation, draft)
    }

    /// Completes the plan. Refusals call the operation `what`.
    fn finish_as(
        &self,
        what: &(impl Display + ?Sized),
        mut draft: RecordDraft,
    ) -> Result<Planned, Unplanned> {
        if let Some(permitted) = self.permitted {
            draft
                .mutations
                .extend(permitted.also.clone().map(Kind::AttrSet));
            // A dry run gets no grant: another file will have the inode that it names.
            draft.done.rights = self.context.slot.map_or(0, |_| permitted.rights);
        }
        if let Some(step) = self.stream {
            stream_step::add(self, step, &mut draft)?;
        }
        if let Some(directory) = rules::check(self, || what.to_string(), &draft)? {
            return rules::count(self, directory, draft.done);
        }
        draft
            .mutations
            .extend(opening(self.planning, self.context)?);
        if self.operation_id.is_some() && self.planning.format()? >= UNDO {
            (draft.operation, draft.done.has_operation) = (self.operation_id, true);
        }
        Ok(draft.finish(what, self.context)?)
    }

    /// Refuses operations that older builds cannot fold, while there may be such builds (FOLD-X6).
    fn check_posix(&self, operation: Operation<'_>) -> Result<(), Unplanned> {
        let in_force = self.planning.format()?;
        #[cfg(test)]
        let in_force = match crate::mutants::on(crate::mutants::Mutant::FormatIgnored) {
            true => POSIX,
            false => in_force,
        };
        if in_force >= POSIX {
            return Ok(());
        }
        let why = format!("it needs data format {POSIX}, and the cluster uses {in_force}");
        let advice = "Run the new build on all processes of the cluster; `dfsctl status` names those that \
                      run an older one";
        Err(operation.refuse(Code::State, why).advice(advice).into())
    }

    /// Returns the requested attributes. Missing ones are derived from the client and the current time.
    fn attr(
        &self,
        operation: Operation<'_>,
        asked: Option<v1::Attr>,
        mode: u32,
    ) -> Result<v1::Attr, Refusal> {
        let Context { caller, now_ns, .. } = *self.context;
        let attr = asked.unwrap_or(v1::Attr {
            mode,
            uid: caller.uid(),
            gid: caller.gid(),
            mtime_ns: now_ns,
        });
        check_mode(operation, attr.mode)?;
        Ok(self.imposed(attr).unwrap_or(attr))
    }

    /// Returns the attributes that permissions impose in place of the requested ones.
    fn imposed(&self, asked: v1::Attr) -> Option<v1::Attr> {
        Some(self.permitted?.imposed?.on(asked))
    }

    /// Makes a new entry at an empty place, and updates the parent.
    fn make(
        &mut self,
        operation: Operation<'_>,
        draft: &mut RecordDraft,
        at: &Located,
        mut entry: EntryValue,
    ) -> Result<(), Unplanned> {
        if at.entry.is_none() && !draft.begins_by_vacating(at.parent, &at.name) {
            place::check(self, operation, at)?;
        }
        if self.has_default_owner {
            self.inherit_group(at, &mut entry)?;
        }
        let inherited = self.inherited(at, &entry)?;
        let attr = match (&inherited, entry.attr) {
            (Some(inherited), Some(attr)) => Some(v1::Attr {
                mode: inherited.mode,
                ..attr
            }),
            (_, attr) => attr,
        };
        let inode = self.ids.allocate();
        if let Some(content) = &entry.content {
            draft.blocks(content);
        }
        draft.push(Kind::Made(v1::Made {
            tree: at.tree,
            parent: at.parent,
            name: at.name.clone(),
            inode,
            kind: entry.kind,
            attr,
            content: entry.content,
            link_target: entry.link_target,
            special: entry.special,
            has_own_row: false,
            with_entries: false,
        }));
        if let Some(acls) = inherited {
            acls.push(draft, at, inode);
        }
        draft.done.inode = inode;
        draft.touch(at.tree, at.parent, self.context.now_ns, 1);
        Ok(())
    }

    /// Returns a part of the directory that has this place.
    fn of_directory<T>(
        &self,
        at: &Located,
        part: impl FnOnce(&EntryValue) -> Option<T>,
    ) -> Result<Option<T>, Unplanned> {
        if let Some(above) = &at.above {
            return Ok(part(above));
        }
        let above = walk::entry_of(&self.planning, at.tree, at.parent)?;
        Ok(above.and_then(|above| part(&above.value)))
    }

    fn inherit_group(&self, at: &Located, entry: &mut EntryValue) -> Result<(), Unplanned> {
        let is_directory = entry.kind() == v1::Kind::Directory;
        if let Some(above) = self.of_directory(at, |above| above.attr)?
            && above.mode & SET_GID != 0
            && let Some(attr) = &mut entry.attr
        {
            attr.gid = above.gid;
            attr.mode |= if is_directory { SET_GID } else { 0 };
        }
        Ok(())
    }

    /// Returns what a new entry inherits from the default ACL of its directory.
    fn inherited(&self, at: &Located, entry: &EntryValue) -> Result<Option<Acls>, Unplanned> {
        if entry.kind() == v1::Kind::Symlink {
            return Ok(None);
        }
        let default = self.of_directory(at, |above| above.default_acl.clone())?;
        let is_directory = entry.kind() == v1::Kind::Directory;
        let added = match (self.mode_not_chosen, is_directory) {
            (false, _) => 0,
            (true, false) => 0o666,
            (true, true) => 0o777,
        };
        let mode = entry.attr.unwrap_or_default().mode | added;
        Ok(default.map(|default| acl::inherited(&default, mode, is_directory)))
    }

    /// Removes an entry. The caller updates the parent's number of children.
    fn unmake(
        &self,
        draft: &mut RecordDraft,
        at: &Located,
        entry: &EntryValue,
    ) -> Result<(), Unplanned> {
        self.release(draft, at.tree, entry)?;
        draft.push(Kind::Removed(v1::Removed {
            tree: at.tree,
            parent: at.parent,
            name: at.name.clone(),
            inode: entry.inode,
            kind: entry.kind,
        }));
        Ok(())
    }

    fn set_attr(
        &self,
        draft: &mut RecordDraft,
        at: &Located,
        inode: u64,
        mode_uid_gid: Option<(u32, u32, u32)>,
        mtime_ns: i64,
    ) {
        draft.push(Kind::AttrSet(v1::AttrSet {
            tree: at.tree,
            parent: at.parent,
            name: at.name.clone(),
            inode,
            mode: mode_uid_gid.map(|(mode, _, _)| mode),
            uid: mode_uid_gid.map(|(_, uid, _)| uid),
            gid: mode_uid_gid.map(|(_, _, gid)| gid),
            mtime_ns: Some(mtime_ns),
            atime_ns: None,
            clears_atime: false,
        }));
    }

    /// Notes the extents that the record releases. Returns whether most of them are released later (FOLD-W4).
    fn release(
        &self,
        draft: &mut RecordDraft,
        tree: u64,
        entry: &EntryValue,
    ) -> Result<bool, Unplanned> {
        let is_later = self.planning.is_released_later(entry)?;
        match (is_later, &entry.content) {
            (true, Some(content)) => draft.blocks(content),
            _ => draft.blocks(&self.planning.content(tree, entry)?),
        }
        Ok(is_later)
    }

    /// Replaces the content of an existing file.
    fn set_content(
        &mut self,
        draft: &mut RecordDraft,
        at: &Located,
        entry: &EntryValue,
        given: Given,
    ) -> Result<(), Unplanned> {
        let Given { content, source } = given;
        let is_later = self.release(draft, at.tree, entry)?;
        let has_id = is_later || source.is_some();
        let content_id = if has_id { self.ids.allocate() } else { 0 };
        draft.blocks(&content);
        draft.push(Kind::ContentSet(v1::ContentSet {
            tree: at.tree,
            parent: at.parent,
            name: at.name.clone(),
            inode: entry.inode,
            content: Some(content),
            content_id,
            source,
        }));
        draft.done.inode = entry.inode;
        Ok(())
    }
}

fn check_mode(operation: Operation<'_>, mode: u32) -> Result<(), Refusal> {
    if mode <= MODE_MAX {
        return Ok(());
    }
    Err(operation.refuse(
        Code::Invalid,
        format!("mode {mode:o} is above {MODE_MAX:o}"),
    ))
}

fn kind_in_words(entry: &EntryValue) -> &'static str {
    use v1::SpecialKind::{BlockDevice, CharacterDevice, Fifo, Socket, Unspecified};
    if let Some(special) = entry.special {
        return match special.kind() {
            Fifo => "a FIFO",
            Socket => "a socket",
            CharacterDevice => "a character device",
            BlockDevice => "a block device",
            Unspecified => "a special file",
        };
    }
    match entry.kind() {
        v1::Kind::Directory => "a directory",
        v1::Kind::Symlink => "a symlink",
        _ => "a file",
    }
}

/// Returns whether the entry is a file that can have content.
fn is_regular(entry: &EntryValue) -> bool {
    entry.kind() == v1::Kind::File && entry.special.is_none()
}

/// Returns the file that exists at the place.
fn file(operation: Operation<'_>, located: &Located) -> Result<Row<EntryValue>, Refusal> {
    let entry = located.entry.clone().ok_or_else(|| operation.not_found())?;
    if is_regular(&entry.value) {
        return Ok(entry);
    }
    let why = format!("it is {}, not a file", kind_in_words(&entry.value));
    let refusal = operation.refuse(Code::WrongKind, why);
    Err(match entry.value.special {
        Some(_) => refusal, // its kind is File
        None => refusal.found(entry.value.kind()),
    })
}
