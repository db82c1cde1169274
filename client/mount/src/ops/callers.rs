//! Acts for the processes that call the mount of a trusted machine (FOLD-M8). Root calls as the machine itself.

use std::collections::BTreeMap;
use std::sync::Arc;

use dfs_fs::{act_for, acting_for};
use dfs_wire::access::GROUPS_OF_PROCESS_MAX;
use dfs_wire::v1::ActingFor;
use fuser::FileType;
use futures::FutureExt;
use futures::future::BoxFuture;

use super::attributes::Change;
use super::open::Opened;
use crate::errno::{Answered, errno};
use crate::mount::Mount;
use crate::rules::calls::CallKind;
use crate::rules::processes::Process;

const READ: u32 = 4;

/// The users who have opened one file. Root, and all users of other mounts, are not listed.
#[derive(Default)]
pub(crate) struct Openers {
    by_handle: BTreeMap<u64, Arc<ActingFor>>,
    /// The user who has written the unsaved bytes. They are stored before another user writes.
    pub(super) writer: Option<Arc<ActingFor>>,
    /// Some user has opened it for writing. A hold does not show that, because a reader can cause one too.
    pub(super) has_writable: bool,
}

impl Openers {
    /// Gives a handle to the user of the running call.
    pub(super) fn add(&mut self, handle: u64) {
        if let Some(user) = acting_for() {
            let opener = ActingFor {
                has_opened: true,
                ..ActingFor::clone(&user)
            };
            self.by_handle.insert(handle, Arc::new(opener));
        }
    }

    /// Takes over the user of a handle from an earlier process.
    pub(crate) fn adopt(&mut self, handle: u64, opener: Option<ActingFor>) {
        self.by_handle
            .extend(opener.map(|user| (handle, Arc::new(user))));
    }

    pub(super) fn remove(&mut self, handle: u64) {
        self.by_handle.remove(&handle);
    }

    pub(super) fn of(&self, handle: u64) -> Option<Arc<ActingFor>> {
        self.by_handle.get(&handle).cloned()
    }

    pub(super) fn is_writer(&self, handle: u64) -> bool {
        let uid = |user: &Arc<ActingFor>| user.uid;
        self.by_handle.get(&handle).map(uid) == self.writer.as_ref().map(uid)
    }

    /// Returns whether a mode or a time of the running call may be stored with the unsaved bytes. The cluster would refuse
    /// these bytes if their writer may not make that change.
    pub(super) fn may_add_attributes(&self, owner: Option<u32>) -> bool {
        let caller = acting_for().map(|user| user.uid);
        let writer = self.writer.as_ref().map(|user| user.uid);
        caller == writer && (caller.is_none() || caller == owner)
    }
}

impl Mount {
    /// Returns the work of a call, which acts for the calling process if that is needed.
    pub(crate) fn for_caller<T: Send + 'static>(
        self: &Arc<Self>,
        kind: CallKind,
        process: Process,
        work: BoxFuture<'static, T>,
    ) -> BoxFuture<'static, T> {
        if !self.options.is_machine || process.uid == 0 || !kind.needs_caller() {
            return work;
        }
        let mount = self.clone();
        let acting = async move {
            let user = mount.user_of(process).await;
            act_for(Some(Arc::new(user)), work).await
        };
        acting.boxed()
    }

    /// A process that this mount cannot see has the id 0, for which the text is empty.
    pub(crate) async fn status_of(&self, process: Process) -> String {
        let path = format!("/proc/{}/status", process.pid);
        let status = self.env.blocking(move || std::fs::read(path)).await;
        String::from_utf8_lossy(&status.unwrap_or_default()).into_owned()
    }

    async fn user_of(&self, process: Process) -> ActingFor {
        let owners = self.owners_with(Some(process.uid), None).await;
        let status = self.status_of(process).await;
        let groups = process.groups(&status);
        let groups = groups.into_iter().flatten().take(GROUPS_OF_PROCESS_MAX);
        ActingFor {
            uid: owners.user.of_caller(process.uid),
            gids: groups.map(|gid| owners.group.meant(gid)).collect(),
            ..ActingFor::default()
        }
    }

    /// Runs steps for the user who has opened a handle, who need not be the one who uses it.
    pub(super) fn for_opener<F: Future>(
        &self,
        opened: Opened,
        steps: F,
    ) -> impl Future<Output = F::Output> + use<F> {
        let opener = self.with(|state| state.files.get(&opened.ino)?.openers.of(opened.handle));
        act_for(opener, steps)
    }

    /// Asks the cluster whether the user of the running call has these permission bits on an inode.
    pub(super) async fn check_opening(&self, ino: u64, opens: u32) -> Answered {
        let Some(user) = acting_for() else {
            return Ok(());
        };
        let place = self.place(ino)?;
        // The cluster does not have `.at`.
        if place.inode == 0 {
            return Ok(());
        }
        let user = ActingFor {
            opens,
            ..ActingFor::clone(&user)
        };
        let (fs, at, when) = (&place.fs, &place.at, place.when());
        let asked = match place.past.is_some() && opens & READ != 0 {
            // With the attributes, the cluster also checks today's permission to read (FOLD-M5).
            true => fs.stat_with_xattrs(at, when).boxed(),
            false => fs.stat(at, when).boxed(),
        };
        let answer = act_for(Some(Arc::new(user)), asked).await;
        answer.map(drop).map_err(errno)
    }

    /// Adds the removal of set-gid to a change by a caller outside the file's group. The kernel sends a change before each
    /// write that has to clear the bit, even an empty one, but itself clears it only if the group may execute the file.
    pub(crate) async fn without_set_gid(&self, ino: u64, change: Change, by: Process) -> Change {
        let mut pending = change.pending;
        // The cluster clears it for a restricted user.
        let is_exempt = by.uid == 0 || self.options.restricted.is_some();
        if is_exempt || pending.atime_ns.or(pending.mtime_ns).is_some() {
            return change;
        }
        let file = self.with(|state| {
            let attr = self.shown(state, ino).ok()?.attr;
            let mode = u32::from(attr.perm);
            let is_kept = mode & (libc::S_ISGID | libc::S_IXGRP) == libc::S_ISGID
                && attr.kind == FileType::RegularFile
                && pending.mode.is_none_or(|it| it == mode & !libc::S_ISUID);
            // Every user can cause an empty change, with a `chown` that names no owner.
            let is_written = state.file(ino).is_ok_and(|file| {
                file.held_in.is_some() && (file.openers.has_writable || !file.adopted.is_empty())
            });
            let is_checked = change.size.is_some() || pending.mode.is_some() || attr.uid == by.uid;
            (is_kept && (is_written || is_checked)).then_some(attr)
        });
        if let Some(attr) = file
            && !by.has_group(attr.gid, &self.status_of(by).await)
        {
            pending.mode = Some(pending.mode.unwrap_or(attr.perm.into()) & !libc::S_ISGID);
        }
        Change { pending, ..change }
    }

    /// Returns who changes the mode of an inode. Before a write of another user than the owner, the kernel itself removes
    /// set-uid and set-gid, with a call in the name of that user.
    pub(super) fn changer_of_mode(&self, ino: u64, mode: Option<u32>) -> Option<Arc<ActingFor>> {
        let user = acting_for()?;
        let is_of_kernel = self.with(|state| {
            let (entry, mode) = (&state.table.node(ino)?.entry, mode?);
            let before = entry.mode & 0o7777;
            let cleared = [libc::S_ISUID, libc::S_ISGID, libc::S_ISUID | libc::S_ISGID];
            let only_clears = mode != before && cleared.iter().any(|it| mode == before & !it);
            Some(only_clears && entry.uid != user.uid)
        });
        (is_of_kernel != Some(true)).then_some(user)
    }
}
