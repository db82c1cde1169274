//! Translates the requests of the kernel into calls of the mount. The thread that reads them never waits.

mod answers;
mod arguments;
mod calls;
mod greeting;

use std::ffi::OsStr;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use dfs_fs::CopiedRange;
use fuser::{
    AccessFlags, CopyFileRangeFlags, Errno, FallocateFlags, FileHandle, FileType, Filesystem,
    INodeNo, IoctlFlags, KernelConfig, LockOwner, LockType, Mode, OpenFlags, Owner, PollEvents,
    PollNotifier, RenameFlags, ReplyAttr, ReplyCopyFileRange, ReplyCreate, ReplyData,
    ReplyDirectoryPlus, ReplyEmpty, ReplyEntry, ReplyIoctl, ReplyLock, ReplyLseek, ReplyOpen,
    ReplyPoll, ReplyStatfs, ReplyStatx, ReplyWrite, ReplyXattr, Request, RequestId,
    SecurityContext, SetAttr, StatxMask, Whence, WriteFlags, XattrFlags,
};

pub(crate) use greeting::{Device, Greeter};

use crate::keeper::records::Greeting;
use crate::mount::Mount;
use crate::noting::first_id;
use crate::ops::attributes::Change;
use crate::ops::list::Wanted;
use crate::ops::locks::Locked;
use crate::ops::make::New;
use crate::ops::ranges::Copying;
use crate::ops::write::Write;
use crate::ops::xattrs::is_supported;
use crate::rules::calls::CallKind;
use crate::rules::unsaved::Pending;
use answers::{Fitted, LAST_BYTE};
use arguments::{bytes_of, lock_of, making_of, name_of, new_of, ns_of, opened_of};

/// The least space that an entry takes in the answer to a listing.
const ENTRY_BYTES: usize = 160;

pub(crate) struct Kernel(pub(crate) Arc<Mount>, pub(crate) Greeting);

impl Kernel {
    fn lock(&self, req: &Request, asked: Locked, sleep: bool, reply: ReplyEmpty) {
        let call = self.begin(req, INodeNo(asked.opened.ino), CallKind::Lock);
        let signal = sleep.then(|| self.await_lock(&call));
        self.serve(
            call,
            reply,
            |m| async move { m.set_lock(asked, signal).await },
        );
    }
}

impl Filesystem for Kernel {
    fn init(&mut self, _: &Request, config: &mut KernelConfig) -> io::Result<()> {
        greeting::choose(config, self.1)
    }

    fn interrupt(&self, _: &Request, id: RequestId) -> Result<(), Errno> {
        if let Some(call) = self.0.calls.lock().get(&id.0) {
            call.signal.send_replace(true);
        }
        Ok(())
    }

    fn lookup(&self, req: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEntry) {
        let (call, pid, at) = (
            self.begin(req, parent, CallKind::Lookup),
            req.pid(),
            name_of(parent, name),
        );
        self.serve(call, reply, |m| async move { m.look_up(pid, at).await });
    }

    fn forget(&self, _: &Request, ino: INodeNo, lookups: u64) {
        self.0.forget(ino.0, lookups);
    }

    fn getattr(&self, req: &Request, ino: INodeNo, _: Option<FileHandle>, reply: ReplyAttr) {
        match self.0.with(|state| self.0.shown(state, ino.0)) {
            Ok(shown) if !shown.ttl.is_zero() => {
                self.0.metrics.count(CallKind::Getattr, 0, false);
                reply.attr(&shown.ttl, &shown.attr);
            }
            _ => {
                let call = self.begin(req, ino, CallKind::Getattr);
                self.serve(call, reply, |m| async move { m.attributes(ino.0).await });
            }
        }
    }

    fn setattr(
        &self,
        req: &Request,
        ino: INodeNo,
        asked: SetAttr,
        handle: Option<FileHandle>,
        _kill_suid_gid: bool,
        reply: ReplyAttr,
    ) {
        let now_ns = self.0.now_ns();
        // A truncate sets the time itself.
        let mtime = asked.mtime.filter(|_| asked.size.is_none());
        let pending = Pending {
            mtime_ns: mtime.map(|time| ns_of(time, now_ns)),
            atime_ns: asked.atime.map(|time| ns_of(time, now_ns)),
            mode: asked.mode.map(|mode| mode.bits().into()),
            ctime_ns: now_ns,
        };
        let change = Change {
            size: asked.size,
            opened: handle.map(|handle| opened_of(ino, handle)),
            uid: asked.uid,
            gid: asked.gid,
            pending,
        };
        let call = self.begin(req, ino, CallKind::Setattr);
        let process = call.process();
        self.serve(call, reply, |m| async move {
            let change = m.without_set_gid(ino.0, change, process).await;
            m.set_attributes(ino.0, change).await
        });
    }

    fn access(&self, req: &Request, ino: INodeNo, mask: AccessFlags, reply: ReplyEmpty) {
        let (call, wanted) = (self.begin(req, ino, CallKind::Access), mask.bits() as u32);
        self.serve(call, reply, |m| async move {
            m.check_access(ino.0, wanted).await
        });
    }

    fn readlink(&self, req: &Request, ino: INodeNo, reply: ReplyData) {
        match self.0.follow(req.pid(), ino.0) {
            Ok(target) => reply.data(&target),
            Err(errno) => reply.error(errno),
        }
    }

    fn mknod(
        &self,
        req: &Request,
        parent: INodeNo,
        name: &OsStr,
        kind: FileType,
        mode: Mode,
        umask: Mode,
        device: u32,
        owner: Owner,
        _: &[SecurityContext<'_>],
        reply: ReplyEntry,
    ) {
        let making = making_of(name_of(parent, name), mode, umask, owner);
        let (call, new) = (
            self.begin(req, parent, CallKind::Mknod),
            new_of(kind, device),
        );
        self.serve(call, reply, |m| async move { m.make(&making, new).await });
    }

    fn mkdir(
        &self,
        req: &Request,
        parent: INodeNo,
        name: &OsStr,
        mode: Mode,
        umask: Mode,
        owner: Owner,
        _: &[SecurityContext<'_>],
        reply: ReplyEntry,
    ) {
        let making = making_of(name_of(parent, name), mode, umask, owner);
        let (call, new) = (self.begin(req, parent, CallKind::Mkdir), New::Directory);
        self.serve(call, reply, |m| async move { m.make(&making, new).await });
    }

    fn symlink(
        &self,
        req: &Request,
        parent: INodeNo,
        name: &OsStr,
        target: &Path,
        owner: Owner,
        _: &[SecurityContext<'_>],
        reply: ReplyEntry,
    ) {
        let making = making_of(
            name_of(parent, name),
            Mode::from_bits_retain(0o777),
            Mode::empty(),
            owner,
        );
        let new = New::Symlink(bytes_of(target.as_os_str()));
        let call = self.begin(req, parent, CallKind::Symlink);
        self.serve(call, reply, |m| async move { m.make(&making, new).await });
    }

    fn create(
        &self,
        req: &Request,
        parent: INodeNo,
        name: &OsStr,
        mode: Mode,
        umask: Mode,
        flags: OpenFlags,
        _kill_suid_gid: bool,
        owner: Owner,
        _: &[SecurityContext<'_>],
        reply: ReplyCreate,
    ) {
        let making = making_of(name_of(parent, name), mode, umask, owner);
        let (call, pid) = (self.begin(req, parent, CallKind::Create), req.pid());
        self.serve(call, reply, |m| async move {
            if !m.noting.has_earlier() {
                m.check_directory(pid, making.at.parent).await?;
            }
            m.create(&making, flags.0).await
        });
    }

    fn tmpfile(
        &self,
        req: &Request,
        parent: INodeNo,
        mode: Mode,
        umask: Mode,
        flags: OpenFlags,
        kill_suid_gid: bool,
        owner: Owner,
        _: &[SecurityContext<'_>],
        reply: ReplyCreate,
    ) {
        let name = OsStr::new("");
        self.create(
            req,
            parent,
            name,
            mode,
            umask,
            flags,
            kill_suid_gid,
            owner,
            &[],
            reply,
        );
    }

    fn unlink(&self, req: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEmpty) {
        let (mut call, at) = (
            self.begin(req, parent, CallKind::Remove),
            name_of(parent, name),
        );
        call.changes = vec![at.clone()];
        self.serve(call, reply, |m| async move { m.remove(at).await });
    }

    fn rmdir(&self, req: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEmpty) {
        let (mut call, at) = (
            self.begin(req, parent, CallKind::Remove),
            name_of(parent, name),
        );
        call.changes = vec![at.clone()];
        self.serve(call, reply, |m| async move { m.remove_directory(at).await });
    }

    fn rename(
        &self,
        req: &Request,
        parent: INodeNo,
        name: &OsStr,
        new_parent: INodeNo,
        new_name: &OsStr,
        flags: RenameFlags,
        _: Option<Owner>,
        reply: ReplyEmpty,
    ) {
        let (from, to) = (name_of(parent, name), name_of(new_parent, new_name));
        let mut call = self.begin(req, parent, CallKind::Rename);
        call.changes = vec![from.clone(), to.clone()];
        self.serve(
            call,
            reply,
            |m| async move { m.rename(from, to, flags).await },
        );
    }

    fn link(&self, req: &Request, ino: INodeNo, parent: INodeNo, name: &OsStr, reply: ReplyEntry) {
        let (call, to) = (self.begin(req, ino, CallKind::Link), name_of(parent, name));
        self.serve(call, reply, |m| async move { m.link(ino.0, to).await });
    }

    fn open(&self, req: &Request, ino: INodeNo, flags: OpenFlags, _: bool, reply: ReplyOpen) {
        let (call, pid) = (self.begin(req, ino, CallKind::Open), req.pid());
        self.serve(
            call,
            reply,
            |m| async move { m.open(pid, ino.0, flags.0).await },
        );
    }

    fn read(
        &self,
        req: &Request,
        ino: INodeNo,
        handle: FileHandle,
        offset: u64,
        size: u32,
        _: OpenFlags,
        _: Option<LockOwner>,
        reply: ReplyData,
    ) {
        let (call, opened) = (self.begin(req, ino, CallKind::Read), opened_of(ino, handle));
        let range = offset..offset + u64::from(size);
        self.serve(call, reply, |m| async move { m.read(opened, range).await });
    }

    fn write(
        &self,
        req: &Request,
        ino: INodeNo,
        handle: FileHandle,
        offset: u64,
        data: &[u8],
        how: WriteFlags,
        flags: OpenFlags,
        _: Option<LockOwner>,
        reply: ReplyWrite,
    ) {
        let is_of_mapping = how.contains(WriteFlags::FUSE_WRITE_CACHE);
        let write = Write {
            request: first_id(req.request_id().0),
            opened: opened_of(ino, handle),
            offset,
            bytes: Bytes::copy_from_slice(data),
            flags: if is_of_mapping { 0 } else { flags.0 },
            is_of_mapping,
            clears_set_ids: how.contains(WriteFlags::FUSE_WRITE_KILL_SUIDGID)
                && self.0.options.restricted.is_none(),
        };
        if self.0.write_at_once(&write) {
            self.0.metrics.count(CallKind::Write, 0, false);
            return reply.written(data.len() as u32);
        }
        let call = self.begin(req, ino, CallKind::Write);
        let (arrival, signal) = (self.0.announce_write(&write), call.signal.clone());
        self.serve(call, reply, |m| async move {
            m.write(write, arrival, signal).await
        });
    }

    fn flush(
        &self,
        req: &Request,
        ino: INodeNo,
        handle: FileHandle,
        owner: LockOwner,
        reply: ReplyEmpty,
    ) {
        let opened = opened_of(ino, handle);
        if self.0.is_flushed(opened) {
            self.0.metrics.count(CallKind::Flush, 0, false);
            return reply.ok();
        }
        let call = self.begin(req, ino, CallKind::Flush);
        self.serve(
            call,
            reply,
            |m| async move { m.flush(opened, owner.0).await },
        );
    }

    fn release(
        &self,
        req: &Request,
        ino: INodeNo,
        handle: FileHandle,
        _: OpenFlags,
        _: Option<LockOwner>,
        _flush: bool,
        reply: ReplyEmpty,
    ) {
        let opened = opened_of(ino, handle);
        if self.0.was_released(opened) {
            return reply.ok();
        }
        let call = self.begin(req, ino, CallKind::Release);
        self.0.announce_release(opened);
        self.serve(call, reply, |m| async move {
            m.release(opened).await;
            Ok(())
        });
    }

    fn fsync(&self, req: &Request, ino: INodeNo, handle: FileHandle, _: bool, reply: ReplyEmpty) {
        let (call, opened) = (
            self.begin(req, ino, CallKind::Fsync),
            opened_of(ino, handle),
        );
        self.serve(call, reply, |m| async move { m.sync(opened).await });
    }

    fn opendir(&self, req: &Request, ino: INodeNo, _: OpenFlags, reply: ReplyOpen) {
        let (call, pid) = (self.begin(req, ino, CallKind::Opendir), req.pid());
        self.serve(call, reply, |m| async move {
            m.open_directory(pid, ino.0).await
        });
    }

    fn readdirplus(
        &self,
        req: &Request,
        ino: INodeNo,
        handle: FileHandle,
        position: u64,
        reply: ReplyDirectoryPlus,
    ) {
        let wanted = Wanted {
            directory: ino.0,
            handle: handle.0,
            position,
            count: reply.remaining_capacity() / ENTRY_BYTES,
        };
        let call = self.begin(req, ino, CallKind::Readdir);
        self.serve(call, reply, |m| async move { m.list(wanted).await });
    }

    fn releasedir(
        &self,
        _: &Request,
        _: INodeNo,
        handle: FileHandle,
        _: OpenFlags,
        reply: ReplyEmpty,
    ) {
        self.0.close_directory(handle.0);
        reply.ok();
    }

    /// Every change of a name is durable when its call returns.
    fn fsyncdir(&self, _: &Request, _: INodeNo, _: FileHandle, _: bool, reply: ReplyEmpty) {
        reply.ok();
    }

    fn statfs(&self, req: &Request, ino: INodeNo, reply: ReplyStatfs) {
        let call = self.begin(req, ino, CallKind::Statfs);
        self.serve(call, reply, |m| async move { m.space(ino.0).await });
    }

    fn getxattr(&self, req: &Request, ino: INodeNo, name: &OsStr, room: u32, reply: ReplyXattr) {
        if !is_supported(name.as_bytes()) {
            return reply.error(Errno::ENODATA);
        }
        let (call, name) = (self.begin(req, ino, CallKind::Getxattr), bytes_of(name));
        let process = call.process();
        self.serve(call, reply, |m| async move {
            m.refuse_stranger(process)?;
            let value = m.xattr(ino.0, &name).await;
            value.map(|bytes| Fitted { bytes, room })
        });
    }

    fn listxattr(&self, req: &Request, ino: INodeNo, room: u32, reply: ReplyXattr) {
        let call = self.begin(req, ino, CallKind::Listxattr);
        self.serve(call, reply, |m| async move {
            let names = m.xattr_names(ino.0).await;
            names.map(|bytes| Fitted { bytes, room })
        });
    }

    fn setxattr(
        &self,
        req: &Request,
        ino: INodeNo,
        name: &OsStr,
        value: &[u8],
        flags: XattrFlags,
        _position: u32,
        _kill_sgid: bool,
        reply: ReplyEmpty,
    ) {
        let (name, value) = (bytes_of(name), Some(Bytes::copy_from_slice(value)));
        let call = self.begin(req, ino, CallKind::Setxattr);
        let process = call.process();
        self.serve(call, reply, |m| async move {
            m.refuse_stranger(process)?;
            m.prepare_acl(ino.0, &name, process).await?;
            m.set_xattr(ino.0, name, value, flags.bits()).await
        });
    }

    fn removexattr(&self, req: &Request, ino: INodeNo, name: &OsStr, reply: ReplyEmpty) {
        let (call, name) = (self.begin(req, ino, CallKind::Setxattr), bytes_of(name));
        let process = call.process();
        self.serve(call, reply, |m| async move {
            m.refuse_stranger(process)?;
            m.set_xattr(ino.0, name, None, 0).await
        });
    }

    fn getlk(
        &self,
        req: &Request,
        ino: INodeNo,
        _: FileHandle,
        owner: LockOwner,
        start: u64,
        last: u64,
        kind: LockType,
        reply: ReplyLock,
    ) {
        let (call, lock) = (
            self.begin(req, ino, CallKind::Getlk),
            lock_of(owner, start, last, kind, 0),
        );
        self.serve(
            call,
            reply,
            |m| async move { m.test_lock(ino.0, lock).await },
        );
    }

    fn setlk(
        &self,
        req: &Request,
        ino: INodeNo,
        handle: FileHandle,
        owner: LockOwner,
        start: u64,
        last: u64,
        kind: LockType,
        pid: u32,
        sleep: bool,
        reply: ReplyEmpty,
    ) {
        let (opened, lock) = (
            opened_of(ino, handle),
            lock_of(owner, start, last, kind, pid),
        );
        self.lock(req, Locked { opened, lock }, sleep, reply);
    }

    fn flock(
        &self,
        req: &Request,
        ino: INodeNo,
        handle: FileHandle,
        owner: LockOwner,
        kind: LockType,
        pid: u32,
        sleep: bool,
        reply: ReplyEmpty,
    ) {
        let (opened, mut lock) = (
            opened_of(ino, handle),
            lock_of(owner, 0, LAST_BYTE, kind, pid),
        );
        lock.is_flock = true;
        self.lock(req, Locked { opened, lock }, sleep, reply);
    }

    fn fallocate(
        &self,
        req: &Request,
        ino: INodeNo,
        handle: FileHandle,
        offset: u64,
        length: u64,
        mode: FallocateFlags,
        reply: ReplyEmpty,
    ) {
        let (call, opened) = (
            self.begin(req, ino, CallKind::Fallocate),
            opened_of(ino, handle),
        );
        let range = offset..offset.saturating_add(length);
        self.serve(call, reply, |m| async move {
            m.before_writes(opened.ino, Box::pin(m.allocate(opened, range, mode.bits())))
                .await
        });
    }

    fn lseek(
        &self,
        req: &Request,
        ino: INodeNo,
        handle: FileHandle,
        offset: u64,
        whence: Whence,
        reply: ReplyLseek,
    ) {
        let (call, opened) = (
            self.begin(req, ino, CallKind::Lseek),
            opened_of(ino, handle),
        );
        self.serve(call, reply, |m| async move {
            m.seek(opened, offset, whence).await
        });
    }

    fn copy_file_range(
        &self,
        req: &Request,
        from: INodeNo,
        from_handle: FileHandle,
        from_offset: u64,
        to: INodeNo,
        to_handle: FileHandle,
        to_offset: u64,
        length: u64,
        _: CopyFileRangeFlags,
        reply: ReplyCopyFileRange,
    ) {
        let copying = Copying {
            from: opened_of(from, from_handle),
            to: opened_of(to, to_handle),
            range: CopiedRange {
                from_offset,
                to_offset,
                length,
            },
        };
        let call = self.begin(req, to, CallKind::CopyFileRange);
        self.serve(call, reply, |m| async move {
            m.before_writes(copying.to.ino, Box::pin(m.copy(copying)))
                .await
        });
    }

    /// Many programs ask each file that they open whether it is a terminal. The default would log a warning each time.
    fn ioctl(
        &self,
        _: &Request,
        _: INodeNo,
        _: FileHandle,
        _: IoctlFlags,
        _: u32,
        _: &[u8],
        _: u32,
        reply: ReplyIoctl,
    ) {
        reply.error(Errno::ENOTTY);
    }

    /// After this answer, the kernel uses `getattr`. The default would also log a warning.
    fn statx(
        &self,
        _: &Request,
        _: INodeNo,
        _: Option<FileHandle>,
        _: StatxMask,
        reply: ReplyStatx,
    ) {
        reply.error(Errno::ENOSYS);
    }

    /// After this answer, the kernel takes every file for ready. The default would also log a warning.
    fn poll(
        &self,
        _: &Request,
        _: INodeNo,
        _: FileHandle,
        _: PollEvents,
        _: Option<PollNotifier>,
        reply: ReplyPoll,
    ) {
        reply.error(Errno::ENOSYS);
    }
}
