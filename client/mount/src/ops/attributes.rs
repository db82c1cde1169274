//! Shows and changes the attributes of an inode, and checks its permissions.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use dfs_fs::{AttrChange, Entry, Kind, When, act_for};
use dfs_wire::Code;
use dfs_wire::limits::{EXTENT_BYTES_MAX, INLINE_BYTES_MAX};
use dfs_wire::v1::{Special, SpecialKind};
use fuser::{Errno, FileAttr, FileType, INodeNo};

use super::open::Opened;
use crate::errno::{Answered, errno, errno_of_owner};
use crate::mount::{Mount, Place, State};
use crate::rules::acl::permits;
use crate::rules::owners::Owners;
use crate::rules::unsaved::{Pending, Unsaved};
use crate::running::is_call_abandoned;

/// Notices end cached answers. This limit only guards against an invalidation that the kernel has missed.
const CACHED_FOR: Duration = Duration::from_secs(60);
/// Programs choose the size of their buffers by it.
const BLOCK_BYTES: u32 = 128 << 10;
/// Some programs take a file without blocks for one hole, but a mapping may have bytes that the mount has not got yet.
const USED_BYTES_MIN: u64 = 4096;

/// Attributes, and how long the kernel may cache them.
pub(crate) struct Shown {
    pub(crate) attr: FileAttr,
    pub(crate) ttl: Duration,
}

/// The attributes to set. Owners have local numbers.
#[derive(Clone, Copy)]
pub(crate) struct Change {
    pub(crate) size: Option<u64>,
    /// The handle of `ftruncate`.
    pub(crate) opened: Option<Opened>,
    pub(crate) uid: Option<u32>,
    pub(crate) gid: Option<u32>,
    pub(crate) pending: Pending,
}

pub(crate) fn ttl(is_valid: bool) -> Duration {
    if is_valid { CACHED_FOR } else { Duration::ZERO }
}

fn time_of(ns: i64) -> SystemTime {
    let distance = Duration::from_nanos(ns.unsigned_abs());
    match ns < 0 {
        true => UNIX_EPOCH - distance,
        false => UNIX_EPOCH + distance,
    }
}

/// Returns an upper bound. Older servers report no holes, but few extents show that a large file is sparse.
fn bytes_outside_holes(entry: &Entry) -> u64 {
    let most = u64::from(entry.extents) * EXTENT_BYTES_MAX as u64 + INLINE_BYTES_MAX as u64;
    most.min(entry.size.saturating_sub(entry.hole_bytes))
}

fn kind_of(entry: &Entry) -> FileType {
    match (entry.kind, entry.special.unwrap_or_default().kind()) {
        (Kind::Directory, _) => FileType::Directory,
        (Kind::Symlink, _) => FileType::Symlink,
        (Kind::File, SpecialKind::Fifo) => FileType::NamedPipe,
        (Kind::File, SpecialKind::Socket) => FileType::Socket,
        (Kind::File, SpecialKind::CharacterDevice) => FileType::CharDevice,
        (Kind::File, SpecialKind::BlockDevice) => FileType::BlockDevice,
        (Kind::File, SpecialKind::Unspecified) => FileType::RegularFile,
    }
}

impl Mount {
    /// Returns the attributes that are known, with the effects of unsaved writes.
    pub(crate) fn shown(&self, state: &State, ino: u64) -> Answered<Shown> {
        let (node, none) = (state.node(ino)?, Unsaved::default());
        let unsaved = state.files.get(&ino).map_or(&none, |file| &file.unsaved);
        let (entry, pending) = (&node.entry, unsaved.pending());
        let (size, links) = match entry.kind {
            Kind::File => (unsaved.size(entry.size), entry.links),
            Kind::Symlink => (entry.link_target.len() as u64, entry.links),
            Kind::Directory => (0, entry.subdirectories.map_or(1, |count| count + 2)),
        };
        let used = USED_BYTES_MIN.max(bytes_outside_holes(entry) + unsaved.weight());
        let Special { major, minor, .. } = entry.special.unwrap_or_default();
        let attr = FileAttr {
            ino: INodeNo(ino),
            size,
            blocks: size.min(used).div_ceil(512),
            atime: time_of(pending.atime_ns.unwrap_or(entry.atime_ns)),
            mtime: time_of(pending.mtime_ns.unwrap_or(entry.mtime_ns)),
            ctime: time_of(pending.ctime_ns.max(entry.log_time_us as i64 * 1000)),
            crtime: UNIX_EPOCH,
            kind: kind_of(entry),
            perm: pending.mode.unwrap_or(entry.mode) as u16,
            nlink: if node.is_gone { 0 } else { links as u32 },
            uid: state.owners.user.shown(entry.uid),
            gid: state.owners.group.shown(entry.gid),
            rdev: (minor & 0xff) | (major << 8) | ((minor & !0xff) << 12),
            blksize: BLOCK_BYTES,
            flags: 0,
        };
        let ttl = ttl(node.is_valid());
        Ok(Shown { attr, ttl })
    }

    /// Reads the entry unless the table has a valid one.
    pub(crate) async fn fetch(&self, ino: u64) -> Answered {
        if self.with(|state| state.node(ino).map(|node| node.is_valid()))? {
            return Ok(());
        }
        let place = self.place(ino)?;
        match Box::pin(place.fs.stat(&place.at, When::Head)).await {
            Ok(answer) => self.with(|state| state.table.accept(ino, answer)),
            // A working directory that was removed still has attributes.
            Err(it) if it.code() == Code::NotFound => self.with(|state| state.table.set_gone(ino)),
            Err(refusal) => return Err(errno(refusal)),
        }
        Ok(())
    }

    pub(crate) async fn entry(&self, ino: u64) -> Answered<Entry> {
        self.fetch(ino).await?;
        self.with(|state| Ok(state.node(ino)?.entry.clone()))
    }

    pub(crate) async fn attributes(&self, ino: u64) -> Answered<Shown> {
        self.fetch(ino).await?;
        self.with(|state| self.shown(state, ino))
    }

    pub(crate) async fn set_attributes(&self, ino: u64, change: Change) -> Answered<Shown> {
        self.changeable(ino)?;
        let is_chown = change.uid.or(change.gid).is_some();
        let changer = self.changer_of_mode(ino, change.pending.mode.filter(|_| !is_chown));
        if let Some(size) = change.size {
            let cut = self.before_writes(
                ino,
                Box::pin(self.beside_credit(|| self.truncate(ino, size))),
            );
            match change.opened {
                Some(opened) => {
                    self.with(|state| self.usable(state, opened).map(drop))?;
                    self.for_opener(opened, cut).await?;
                }
                None => cut.await?,
            }
        }
        let shown = act_for(changer, Box::pin(self.set_all_but_size(ino, change))).await;
        // The kernel cuts its pages only after a successful answer.
        if change.size.is_some() && (shown.is_err() || is_call_abandoned()) {
            self.with(|state| state.table.invalidate(ino));
        }
        match shown {
            Err(it) if it == Errno::ENOENT => Err(self.error_of_removed(ino).await),
            shown => shown,
        }
    }

    /// Another machine may have replaced the file, and ESTALE lets the kernel look its name up again. The kernel does not
    /// say whether a call has a descriptor, and repeats no such call.
    async fn error_of_removed(&self, ino: u64) -> Errno {
        let has_path = |state: &mut State| {
            // The mount does not learn when a special file is opened.
            state
                .node(ino)
                .is_ok_and(|it| !it.entry.is_directory() && it.entry.special.is_none())
                && state.files.get(&ino).is_none_or(|it| it.handles == 0)
        };
        if !self.with(has_path) {
            return Errno::ENOENT;
        }
        self.hear_all().await;
        Errno::ESTALE
    }

    async fn set_all_but_size(&self, ino: u64, change: Change) -> Answered<Shown> {
        let Change {
            uid, gid, pending, ..
        } = change;
        let has_times = pending.atime_ns.or(pending.mtime_ns).is_some();
        let has_more = pending.mode.or(uid).or(gid).is_some();
        if !(has_times || has_more) || self.keeps_owners(ino, change) && self.defer(ino, pending) {
            return self.attributes(ino).await;
        }
        self.store(ino).await?;
        let owners = self.owners_with(uid, gid).await;
        if uid.is_some_and(|uid| owners.user.is_taken(uid))
            || gid.is_some_and(|gid| owners.group.is_taken(gid))
        {
            return Err(Errno::EINVAL);
        }
        if has_more {
            let change = AttrChange {
                mode: pending.mode,
                uid: uid.map(|uid| owners.user.meant(uid)),
                gid: gid.map(|gid| owners.group.meant(gid)),
                mtime_ns: None,
            };
            let Place { at, fs, .. } = self.place(ino)?;
            let done = Box::pin(fs.set_attr(&at, change)).await;
            self.changed(ino, done.map_err(errno_of_owner)?.lsn);
        }
        if has_times {
            let Place { at, fs, .. } = self.place(ino)?;
            let done = Box::pin(fs.set_times(&at, pending.atime_ns, pending.mtime_ns)).await;
            self.changed(ino, done.map_err(errno_of_owner)?.lsn);
        }
        self.attributes(ino).await
    }

    pub(crate) fn changed(&self, ino: u64, lsn: u64) {
        self.with(|state| state.table.changed(ino, lsn));
    }

    /// Returns whether a change names no other owners than the present ones, as `tar` and `cp -p` often do.
    fn keeps_owners(&self, ino: u64, change: Change) -> bool {
        let keeps = |state: &mut State| {
            let (node, Owners { user, group }) = (state.table.node(ino)?, &*state.owners);
            let (uid, gid) = (node.entry.uid, node.entry.gid);
            let keeps_user = change
                .uid
                .is_none_or(|it| !user.is_taken(it) && user.meant(it) == uid);
            let keeps_group = change
                .gid
                .is_none_or(|it| !group.is_taken(it) && group.meant(it) == gid);
            Some(node.is_valid() && keeps_user && keeps_group)
        };
        change.uid.or(change.gid).is_none() || self.with(keeps) == Some(true)
    }

    /// Adds the change to unsaved bytes, which saves a commit. Returns false if there are none, or it may be refused.
    fn defer(&self, ino: u64, pending: Pending) -> bool {
        self.with(|state| {
            let owner = state.table.node(ino).map(|node| node.entry.uid);
            let is_allowed = self.options.restricted.is_none_or(|it| Some(it) == owner)
                && state
                    .file(ino)
                    .is_ok_and(|file| file.openers.may_add_attributes(owner));
            is_allowed && state.edit(ino, |unsaved| unsaved.set(pending)) == Some(true)
        })
    }

    /// Refuses a restricted user early, where programs expect it. The cluster checks each request again. Stores a pending
    /// mode first, so that this check and those of the cluster see it.
    pub(crate) async fn check_access(&self, ino: u64, wanted: u32) -> Answered {
        let is_checked = self.options.restricted.is_some() || self.options.is_machine;
        let mode = |state: &mut State| state.files.get(&ino)?.unsaved.pending().mode;
        if is_checked && self.with(mode).is_some() {
            let _ = Box::pin(self.store(ino)).await; // the handles of its writers get the error
        }
        let Some(uid) = self.options.restricted else {
            return Ok(());
        };
        let entry = self.entry(ino).await?;
        let resets = self.with(|state| state.resets);
        if self.with(|it| it.groups_after == resets && permits(&entry, uid, &it.groups, wanted)) {
            return Ok(());
        }
        // The user may have joined or left a group.
        let access = Box::pin(self.fs.access()).await.map_err(errno)?;
        let user = access.users.into_iter().find(|user| user.uid == uid);
        let groups = user.map(|user| user.gids).unwrap_or_default();
        let is_permitted = permits(&entry, uid, &groups, wanted);
        self.with(|state| (state.groups, state.groups_after) = (groups, resets));
        is_permitted.then_some(()).ok_or(Errno::EACCES)
    }
}
