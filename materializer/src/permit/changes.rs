//! Checks a mutation before it is planned, in the same state as the plan (FOLD-M2). A request that the plan refuses anyway,
//! for example because its entry is missing, gets that refusal.
mod by_inode;

use super::bits::{FOUND, Node, READ, SEARCH, WRITE};
use super::subtree;
use super::target::{Imposed, Target, is_regular};
use super::way::{Reached, Way};
use super::who::Who;
use crate::plan::{Context, CopySource, Planning, Unplanned};
use crate::state::values::EntryValue;
use crate::state::walk::{self, Located};
use dfs_wire::v1::mutate::Op;
use dfs_wire::v1::{SpecialKind, UserRole};
use dfs_wire::{Code, v1};

/// The bit of a mode that lets the owner write.
const OWNER_WRITES: u32 = WRITE << 6;

/// A mutation that is allowed, and how its plan differs from the request.
#[derive(Default)]
pub(crate) struct Permitted {
    /// The end of the path that is changed, so that the plan does not read it again.
    found: Option<(v1::Path, Located)>,
    /// The same for the source of a rename, a link or a copy.
    source: Option<(v1::Path, Located)>,
    pub(crate) imposed: Option<Imposed>,
    /// The request to plan instead.
    pub(crate) instead: Option<v1::Mutate>,
    /// A mutation to add to the record.
    pub(crate) also: Option<v1::AttrSet>,
    /// A copy must not change the ACL and the extended attributes of its target.
    pub(crate) only_bytes: bool,
    /// The rights of the grant for the inode; 0: there is no grant.
    pub(crate) rights: u32,
}

impl Permitted {
    pub(crate) fn located(&self, path: &v1::Path) -> Option<&Located> {
        let mut all = self.found.iter().chain(&self.source);
        all.find(|(known, _)| known == path).map(|(_, at)| at)
    }

    fn at(target: Target<'_>) -> Permitted {
        Permitted {
            found: Some((target.path, target.reached.located)),
            ..Permitted::default()
        }
    }

    fn with_source(self, source: Target<'_>) -> Permitted {
        Permitted {
            source: Some((source.path, source.reached.located)),
            ..self
        }
    }
}

type Checked = Result<Permitted, Unplanned>;

/// Returns `None` if permissions do not limit the caller. The caller of this function has checked a `source` in the past.
pub(crate) fn change(
    planning: Planning<'_>,
    request: &v1::Mutate,
    source: Option<&CopySource>,
    context: &Context<'_>,
) -> Result<Option<Permitted>, Unplanned> {
    let (Some(who), Some(op)) = (Who::of(context.caller), &request.op) else {
        return Ok(None);
    };
    let check = Check {
        planning,
        context,
        who,
        if_lsn: request.if_lsn,
    };
    let mut permitted = check.op(op, source)?;
    if permitted.found.iter().any(|(path, _)| path.tree != 0) {
        permitted.rights = 0; // FOLD-J4
    }
    Ok(Some(permitted))
}

struct Check<'a> {
    planning: Planning<'a>,
    context: &'a Context<'a>,
    who: Who<'a>,
    if_lsn: Option<u64>,
}

impl<'a> Check<'a> {
    fn op(&self, op: &Op, source: Option<&CopySource>) -> Checked {
        let operate = |action| self.context.caller.require(UserRole::Operate, action);
        match op {
            Op::MakeDirectory(op) => self.make_directory(op),
            Op::Commit(op) => {
                let target = self.file("put", &op.path)?;
                self.check_extents(&target, &op.content)?;
                self.put(target, op.mode(), op.attr.map(|attr| attr.mode))
            }
            Op::MakeSymlink(op) => {
                let target = self.name("make symlink", &op.path)?;
                self.make(target, v1::Kind::Symlink, op.replace)
            }
            Op::MakeSpecial(op) => self.make_special(op),
            Op::MakeUnnamed(op) => self.make_unnamed(op),
            Op::Remove(op) => self.remove(op),
            Op::Rename(op) => self.rename(op),
            Op::Exchange(op) => self.exchange(op),
            Op::Link(op) => self.link(op),
            Op::Copy(op) => self.copy(op, source),
            Op::Append(op) => self.write("append to", &op.path, &op.content),
            Op::Splice(op) => self.write("write into", &op.path, &op.content),
            Op::Truncate(op) => self.write("truncate", &op.path, &None),
            Op::SetAttr(op) => self.set_attr(op),
            Op::SetTimes(op) => self.set_times(op),
            Op::SetXattr(op) => {
                let target = self.file("set attributes of", &op.path)?;
                target.need_xattrs(op)?;
                Ok(Permitted::at(target))
            }
            Op::SetAcl(op) => self.set_acl(op),
            Op::Hold(op) => self.hold(op),
            Op::MakeHeld(op) => {
                let mode = op.attr.map(|attr| attr.mode);
                self.put(self.file("create", &op.path)?, v1::CommitMode::Create, mode)
            }
            Op::WriteRanges(op) => self.write_ranges(op),
            Op::CopyRange(op) => self.copy_range(op),
            Op::SetLock(op) => self.set_lock(op),
            Op::ChangeRules(op) => self.change_rules(op),
            // Its plan checks the rest while it follows the key (FOLD-O5).
            Op::ChangeObject(op) => {
                let bucket = self.file("change an object in", &op.bucket)?;
                self.check_extents(&bucket, &op.content)?;
                Ok(Permitted::default())
            }
            // It releases only what the session of the request holds.
            Op::Release(_) => Ok(Permitted::default()),
            Op::Convert(op) => self.job("convert", &op.path),
            Op::ConvertCold(op) => {
                self.job("convert", &op.convert.clone().unwrap_or_default().path)
            }
            Op::Merge(op) => self.job("merge the extents of", &op.path),
            // Their plans check the role. Users may change their own keys.
            Op::ChangeAccess(_) | Op::ChangeShards(_) => Ok(Permitted::default()),
            Op::ChangePin(op) => self.pin(op),
            // Their plans check each entry (FOLD-U7).
            Op::Undo(_) => Ok(Permitted::default()),
            Op::MergeEntry(_) => {
                let caller = self.context.caller;
                caller.require(UserRole::Administer, "merge a branch")?;
                Ok(Permitted::default())
            }
            Op::RestoreEntry(op) => self.name("restore", &Some(op.target())).map(Permitted::at),
            Op::CancelJob(_) => Ok(operate("cancel a job").map(|()| Permitted::default())?),
            Op::SetSettings(_) => Ok(operate("change settings").map(|()| Permitted::default())?),
        }
    }

    fn find(
        &self,
        verb: &'static str,
        path: &Option<v1::Path>,
        follow: impl FnOnce(&Way<'_, Planning<'a>>) -> Result<Reached, Unplanned>,
    ) -> Result<Target<'a>, Unplanned> {
        let path = path.clone().unwrap_or_default();
        let who = self.who.in_tree(path.tree);
        let reached = follow(&Way {
            state: &self.planning,
            today: None,
            who,
            operation: walk::Operation { verb, path: &path },
        })?;
        Ok(Target {
            who,
            verb,
            path,
            reached,
        })
    }

    /// Finds an inode that is read or changed.
    fn file(&self, verb: &'static str, path: &Option<v1::Path>) -> Result<Target<'a>, Unplanned> {
        self.find(verb, path, |way| way.locate_granted())
    }

    /// Finds a name that is added or removed, with its directory.
    fn name(&self, verb: &'static str, path: &Option<v1::Path>) -> Result<Target<'a>, Unplanned> {
        let mut target = self.find(verb, path, |way| way.locate())?;
        let at = &mut target.reached.located;
        if at.above.is_none() && at.stays().is_none() {
            let above = walk::entry_of(&self.planning, at.tree, at.parent)?;
            at.above = above.map(|above| above.value.into());
        }
        Ok(target)
    }

    fn make(&self, target: Target<'_>, kind: v1::Kind, replaces: bool) -> Checked {
        if target.entry().is_some() && !replaces {
            return Ok(Permitted::at(target));
        }
        target.need_name()?;
        let imposed = Some(Imposed::new_in(self.who, target.directory()?, kind));
        Ok(Permitted {
            imposed,
            ..Permitted::at(target)
        })
    }

    /// Only the first missing directory needs a permission: the others are made in directories of the user.
    fn make_directory(&self, op: &v1::MakeDirectory) -> Checked {
        let target = self.find("make directory", &op.path, |way| match op.parents {
            true => way.descend(),
            false => way.locate(),
        })?;
        Ok(Permitted {
            found: None,
            ..self.make(target, v1::Kind::Directory, false)?
        })
    }

    fn make_special(&self, op: &v1::MakeSpecial) -> Checked {
        let target = self.name("make", &op.path)?;
        match op.special.unwrap_or_default().kind() {
            SpecialKind::CharacterDevice | SpecialKind::BlockDevice => Err(self
                .who
                .refuse(target.operation(), "may not make devices")
                .into()),
            SpecialKind::Fifo | SpecialKind::Socket | SpecialKind::Unspecified => {
                self.make(target, v1::Kind::File, false)
            }
        }
    }

    fn make_unnamed(&self, op: &v1::MakeUnnamed) -> Checked {
        let target = self.file("make a file in", &op.path)?;
        let directory = target.entry().map(Node::from);
        let Some(directory) = directory.filter(|node| node.kind == v1::Kind::Directory) else {
            return Ok(Permitted::at(target));
        };
        target.need(WRITE | SEARCH)?;
        let imposed = Some(Imposed::new_in(self.who, directory, v1::Kind::File));
        Ok(Permitted {
            imposed,
            rights: FOUND | READ | WRITE,
            ..Permitted::at(target)
        })
    }

    /// Makes a file or replaces its content. `mode` is the requested one.
    fn put(&self, target: Target<'_>, how: v1::CommitMode, mode: Option<u32>) -> Checked {
        let Some(entry) = target.entry() else {
            return Ok(Permitted {
                rights: FOUND | READ | WRITE,
                ..self.make(target, v1::Kind::File, false)?
            });
        };
        let (file, now_ns) = (Node::from(entry), self.context.now_ns);
        let is_owner = self.who.owns(file);
        // Otherwise a new version of a read-only file would take two changes of its mode.
        let stays_read_only = is_owner && mode.is_some_and(|mode| mode & OWNER_WRITES == 0);
        if how == v1::CommitMode::Replace && is_regular(entry) && !stays_read_only {
            target.need(WRITE)?;
        }
        let imposed = Some(Imposed::kept(self.who, file, mode, now_ns));
        Ok(Permitted {
            imposed,
            only_bytes: !is_owner,
            ..Permitted::at(target)
        })
    }

    fn copy(&self, op: &v1::Copy, past: Option<&CopySource>) -> Checked {
        let from = match past {
            Some(_) => None,
            None => Some(self.file("copy", &op.from)?),
        };
        let present = from.as_ref().and_then(|from| from.entry());
        if let Some(from) = from.as_ref().filter(|_| present.is_some_and(is_regular)) {
            from.need(READ)?;
        }
        let source = past.map_or(present.and_then(|it| it.attr), |past| past.entry.attr);
        let mode = op.attr.or(source).map(|attr| attr.mode);
        let mut permitted = self.put(self.file("copy to", &op.to)?, op.mode(), mode)?;
        if let (None, Some(source)) = (op.attr, source) {
            permitted.imposed = permitted.imposed.map(|it| it.copied_from(source));
        }
        Ok(match from {
            Some(from) => permitted.with_source(from),
            None => permitted,
        })
    }

    fn write(
        &self,
        verb: &'static str,
        path: &Option<v1::Path>,
        content: &Option<v1::Content>,
    ) -> Checked {
        let target = self.file(verb, path)?;
        if target.entry().is_some_and(is_regular) {
            target.need(WRITE)?;
        }
        self.check_extents(&target, content)?;
        let also = target.without_set_ids();
        Ok(Permitted {
            also,
            ..Permitted::at(target)
        })
    }

    /// FOLD-M6: naming an extent gives the permission to read it, so it must be the user's, or the file must have it.
    fn check_extents(
        &self,
        target: &Target<'_>,
        content: &Option<v1::Content>,
    ) -> Result<(), Unplanned> {
        let (planning, operation) = (&self.planning, target.operation());
        let signed_in = self.context.caller.signed_in().uid();
        let mut own = None;
        let extents = content.iter().flat_map(|content| &content.extents);
        for id in extents.filter_map(|extent| extent.extent) {
            let session = id.session;
            if own == Some(session) || planning.session_user(session)? == Some(signed_in) {
                own = Some(session);
                continue;
            }
            if let Some(file) = target.entry()
                && planning.has_extent(target.path.tree, file, &id)?
            {
                continue;
            }
            if !planning.session_is_open(session)? {
                let why = format!("session {session}, which stored its extents, has ended");
                return Err(operation.refuse(Code::SessionGone, why).into());
            }
            let why = format!("did not store the extents of session {session}");
            let refusal = self.who.refuse(operation, &why);
            return Err(refusal.advice("Copy the file that has them instead").into());
        }
        Ok(())
    }

    fn remove(&self, op: &v1::Remove) -> Checked {
        let target = self.name("remove", &op.path)?;
        if let Some(entry) = target.entry() {
            target.need_name()?;
            if op.recursive && entry.kind() == v1::Kind::Directory {
                let waived = 0;
                subtree::check(self.planning, self.who, target.operation(), entry, waived)?;
            }
        }
        Ok(Permitted::at(target))
    }

    fn rename(&self, op: &v1::Rename) -> Checked {
        let (from, to) = (self.name("move", &op.from)?, self.name("move to", &op.to)?);
        let inode = |target: &Target<'_>| target.entry().map(|entry| entry.inode);
        if inode(&from).is_some() && inode(&from) != inode(&to) {
            from.need_move(&to)?;
            to.need_name()?;
        }
        Ok(Permitted::at(to).with_source(from))
    }

    fn exchange(&self, op: &v1::Exchange) -> Checked {
        let first = self.name("exchange", &op.first)?;
        let second = self.name("exchange with", &op.second)?;
        if first.entry().is_some() && second.entry().is_some() {
            first.need_move(&second)?;
            second.need_move(&first)?;
        }
        Ok(Permitted::at(second).with_source(first))
    }

    fn link(&self, op: &v1::Link) -> Checked {
        let (from, to) = (self.file("link", &op.from)?, self.name("link to", &op.to)?);
        if from.entry().is_some() && to.entry().is_none() {
            to.need_name()?;
            from.need_link()?;
        }
        Ok(Permitted::at(to).with_source(from))
    }

    fn set_attr(&self, op: &v1::SetAttr) -> Checked {
        let (target, now_ns) = (
            self.file("set attributes of", &op.path)?,
            self.context.now_ns,
        );
        let mode = target.need_attr(op)?;
        let is_now = target.need_times(&[op.mtime_ns], now_ns)?;
        let op = Op::SetAttr(v1::SetAttr {
            mode,
            mtime_ns: op.mtime_ns.map(|asked| if is_now { now_ns } else { asked }),
            ..op.clone()
        });
        Ok(self.instead(target, op))
    }

    fn set_acl(&self, op: &v1::SetAcl) -> Checked {
        let target = self.file("set the ACL of", &op.path)?;
        target.need_owner("change the ACL of")?;
        let node = target.entry().map(Node::from);
        let imposed = node.map(|node| Imposed::with_acl(self.who, node));
        Ok(Permitted {
            imposed,
            ..Permitted::at(target)
        })
    }

    fn set_times(&self, op: &v1::SetTimes) -> Checked {
        let (target, now_ns) = (self.file("set times of", &op.path)?, self.context.now_ns);
        let is_now = target.need_times(&[op.atime_ns, op.mtime_ns], now_ns)?;
        let time = |asked| if is_now { now_ns } else { asked };
        let op = Op::SetTimes(v1::SetTimes {
            path: op.path.clone(),
            atime_ns: op.atime_ns.map(time),
            mtime_ns: op.mtime_ns.map(time),
        });
        Ok(self.instead(target, op))
    }

    fn instead(&self, target: Target<'_>, op: Op) -> Permitted {
        let (op, if_lsn) = (Some(op), self.if_lsn);
        Permitted {
            instead: Some(v1::Mutate {
                op,
                if_lsn,
                mode_not_chosen: false,
                owner_is_copied: false,
                operation: None,
                stream: None,
            }),
            ..Permitted::at(target)
        }
    }

    /// Holding a file opens it with the permissions that the user has now.
    fn hold(&self, op: &v1::Hold) -> Checked {
        let target = self.file("hold", &op.path)?;
        let mut rights = FOUND;
        if let Some(node) = target.entry().map(Node::from) {
            for wanted in [READ, WRITE] {
                rights |= if self.who.may_use(node, wanted) {
                    wanted
                } else {
                    0
                };
            }
            if rights == FOUND && !self.who.owns(node) {
                target.need(READ)?;
            }
        }
        Ok(Permitted {
            rights,
            ..Permitted::at(target)
        })
    }

    /// FOLD-K7: checks the entry for which a pin is made. The plan checks everything else.
    fn pin(&self, op: &v1::ChangePin) -> Checked {
        let Some(v1::change_pin::Change::Create(create)) = &op.change else {
            return Ok(Permitted::default());
        };
        let path = v1::Path {
            tree: create.tree,
            base_inode: 0,
            path: create.path.clone(),
        };
        let target = self.file("pin", &Some(path))?;
        match target.entry() {
            _ if self.who.user.role().includes(UserRole::Operate) => {}
            None => return Err(target.operation().not_found().into()),
            Some(_) if op.id.as_ref().is_some_and(|id| id.kind().is_range()) => {
                target.need(READ)?
            }
            Some(_) => {
                // The plan refuses a branch to the owner too, so the refusal names the role.
                if op
                    .id
                    .as_ref()
                    .is_some_and(|id| id.kind() == v1::NamedPinKind::Branch)
                {
                    let caller = self.context.caller;
                    caller.require(UserRole::Administer, "make a branch")?;
                }
                target.need_owner("keep the past of")?
            }
        }
        Ok(Permitted::at(target))
    }

    /// A job for a directory changes the files of all users below it, so it needs a role.
    fn job(&self, verb: &'static str, path: &Option<v1::Path>) -> Checked {
        let target = self.file(verb, path)?;
        let is_own = |entry: &EntryValue| is_regular(entry) && self.who.owns(Node::from(entry));
        if !target.entry().is_none_or(is_own) {
            let action = format!("{verb} {}", walk::show(&target.path));
            self.context.caller.require(UserRole::Operate, &action)?;
        }
        Ok(Permitted::at(target))
    }
}
