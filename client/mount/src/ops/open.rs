//! Opens and closes files.

use std::sync::Arc;

use dfs_fs::{Address, Committed, Consistency, Fs, When};
use dfs_wire::Code;
use dfs_wire::limits::INLINE_BYTES_DEFAULT;
use fuser::Errno;

use super::locks::{LockOwner, NO_HANDLE};
use crate::errno::{Answered, errno};
use crate::keeper::records::Handle;
use crate::mount::{Mount, OpenFile, Place, State, Waits};
use crate::noting;

/// The kernel adds this flag when it opens a program for `execve`.
const OPENS_TO_RUN: i32 = 0x20;

/// The purpose of a hold.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Use {
    Any,
    /// The cluster refuses a locked object. Many programs would not notice an error at `close`.
    Writing,
}

impl Use {
    pub(super) fn of(flags: i32) -> Use {
        match flags & libc::O_ACCMODE {
            libc::O_RDONLY => Use::Any,
            _ => Use::Writing,
        }
    }

    pub(super) async fn hold(self, fs: &Fs, file: &Address) -> Result<Committed, Errno> {
        match self {
            Use::Any => Box::pin(fs.hold(file)).await.map_err(errno),
            Use::Writing => Box::pin(fs.hold_for_writing(file)).await.map_err(errno),
        }
    }
}

#[derive(Clone, Copy)]
pub(crate) struct Opened {
    pub(crate) ino: u64,
    pub(crate) handle: u64,
}

impl Opened {
    /// Returns whether its calls bypass the pages of the kernel. Otherwise the kernel would divide an append at the end of a
    /// page, and another machine could write in between.
    pub(crate) fn is_direct(self) -> bool {
        self.handle & 1 == 1
    }
}

/// Returns the permission bits that the flags of `open` need.
pub(super) fn wanted_by(flags: i32) -> u32 {
    let truncates = if flags & libc::O_TRUNC == 0 { 0 } else { 2 };
    match flags & libc::O_ACCMODE {
        libc::O_RDONLY => 4 | truncates,
        libc::O_WRONLY => 2,
        _ => 6,
    }
}

/// Returns the file, unless it was closed and opened again since `waits` was taken.
pub(super) fn same<'a>(
    state: &'a mut State,
    ino: u64,
    waits: &Arc<Waits>,
) -> Option<&'a mut OpenFile> {
    let file = state.files.get_mut(&ino);
    file.filter(|file| Arc::ptr_eq(&file.waits, waits))
}

impl Mount {
    pub(super) fn add_handle(&self, ino: u64, flags: i32) -> Opened {
        let writes = flags & libc::O_ACCMODE != libc::O_RDONLY;
        let appends = writes && flags & libc::O_APPEND != 0;
        self.with(|state| {
            let (file, request) = (state.files.entry(ino).or_default(), noting::request());
            // An earlier process has opened the file for this request, but the kernel has not got that handle.
            let unanswered = file.adopted.iter().find(|(_, by)| **by == request);
            if let Some(handle) = unanswered.map(|(handle, _)| *handle) {
                file.adopted.remove(&handle);
                file.openers.remove(handle);
                file.handles -= 1;
                self.noting.delete::<Handle>(handle);
            }
            // Pages may be left from an earlier `open`.
            (file.handles, file.was_read) = (file.handles + 1, true);
            let handle = state.new_handle() | u64::from(appends);
            let openers = &mut state.files.entry(ino).or_default().openers;
            openers.add(handle);
            openers.has_writable |= writes;
            let opener = openers.of(handle).as_deref().cloned();
            self.noting.put(
                handle,
                &Handle {
                    ino,
                    request,
                    opener,
                },
            );
            state.unnoted.push(ino);
            Opened { ino, handle }
        })
    }

    pub(crate) async fn open(&self, pid: u32, ino: u64, flags: i32) -> Answered<Opened> {
        let writes = flags & libc::O_ACCMODE != libc::O_RDONLY;
        if writes {
            self.changeable(ino)?;
        }
        let opened = self.add_handle(ino, flags);
        let ready = async {
            self.wait_until_settled(ino).await;
            let held = if writes {
                self.hold_for(ino, Use::Writing).await
            } else {
                Ok(())
            };
            // If the file was removed, the path is looked up again.
            let refreshing = self.refresh(ino, Some(pid));
            match writes {
                true => refreshing.await?,
                false => futures::join!(refreshing, self.prepare_read(ino)).0?,
            }
            let runs = flags & OPENS_TO_RUN != 0;
            // For a restricted user, the kernel only checks that somebody may run the file.
            let wanted = wanted_by(flags) | u32::from(runs);
            self.check_access(ino, wanted).await?;
            let opens = if runs { 1 } else { wanted_by(flags) };
            self.check_opening(ino, opens).await?;
            held.or_else(|it| if it == Errno::ENOENT { Ok(()) } else { Err(it) })
        };
        if let Err(errno) = ready.await {
            self.close(opened).await;
            return Err(errno);
        }
        Ok(opened)
    }

    /// Waits until the caches of an inode show all changes that were acknowledged before. `opener` is the thread that has
    /// just followed a path to it.
    pub(super) async fn refresh(&self, ino: u64, opener: Option<u32>) -> Answered {
        if self.place(ino)?.past.is_some() {
            return Ok(());
        }
        let watch = || self.with(|state| state.table.node(ino).and_then(|node| node.watch()));
        let before = watch();
        let heard = self.hear_all().await;
        if let Some(pid) = opener {
            self.check_path(pid, ino).await?;
        }
        if heard.is_none() || before.is_none() || before != watch() {
            let (at, least) = (self.place(ino)?.at, heard.map(Consistency::AtLeast));
            let fs = self.fs.with_consistency(least.unwrap_or_default());
            match Box::pin(fs.stat(&at, When::Head)).await {
                Ok(answer) => self.with(|state| state.table.accept_newest(ino, answer)),
                Err(it) if it.code() == Code::NotFound => self.with(|it| it.table.invalidate(ino)),
                Err(refusal) => return Err(errno(refusal)),
            }
        }
        let ticket = self.with(|state| state.node(ino).map(|node| node.invalidated))?;
        self.inodes.reach(ticket).await;
        Ok(())
    }

    /// Keeps a file even without a name, until it is closed.
    pub(crate) async fn hold(&self, ino: u64) -> Answered {
        self.hold_for(ino, Use::Any).await
    }

    async fn hold_for(&self, ino: u64, purpose: Use) -> Answered {
        let Some(waits) = self.waits(ino) else {
            return Ok(());
        };
        let _holding = waits.holding.lock().await;
        let has_ended = |session: u64| self.fs.has_session_ended(session);
        let is_needed = |file: &mut OpenFile| {
            let is_unchecked = purpose == Use::Writing && !file.was_found_writable;
            file.handles > 0 && (is_unchecked || file.held_in.is_none_or(has_ended))
        };
        if !self.with(|state| same(state, ino, &waits).is_some_and(is_needed)) {
            return Ok(());
        }
        let Place { at, fs, .. } = self.place(ino)?;
        let session = Box::pin(self.fs.session()).await.map_err(errno)?;
        let held = purpose.hold(&fs, &at).await;
        if held.as_ref().is_err_and(|it| *it == Errno::EIO) {
            // An unanswered hold may still take effect, so the last `close` must release it.
            self.with(|state| state.noted_file(ino).map(|file| file.is_releasing = true))?;
        }
        self.note_held(ino, session, held?.entries, purpose)
    }

    /// `quota` is the directory that the cluster has named in its answer.
    /// `session` was open before the request. If it has ended since, the file is held again.
    pub(super) fn note_held(&self, ino: u64, session: u64, quota: u64, purpose: Use) -> Answered {
        self.with(|state| {
            let file = state.noted_file(ino)?;
            (file.held_in, file.quota) = (Some(session), quota);
            file.was_found_writable |= purpose == Use::Writing;
            Ok(())
        })
    }

    /// Returns whether [`Mount::flush`] would do nothing and succeed.
    pub(crate) fn is_flushed(&self, opened: Opened) -> bool {
        self.with(|state| {
            let file = self.usable(state, opened);
            file.is_ok_and(|file| file.unsaved.weight() == 0 && file.locks.is_empty())
        })
    }

    /// Serves each `close`. It ends the locks of `fcntl` that the process has on the file.
    pub(crate) async fn flush(&self, opened: Opened, owner: u64) -> Answered {
        let stored = self.sync(opened).await;
        let is_flock = false;
        let closer = LockOwner { owner, is_flock };
        let unlocked = self.end_locks(opened.ino, |it, _| it == closer).await;
        stored.and(unlocked)
    }

    /// Returns whether an earlier process has ended this handle, and was killed before its answer.
    pub(crate) fn was_released(&self, opened: Opened) -> bool {
        self.with(|state| {
            let is_open = |file: &OpenFile| file.adopted.contains_key(&opened.handle);
            opened.handle <= state.adopted_until
                && !state.files.get(&opened.ino).is_some_and(is_open)
        })
    }

    /// Makes new locks wait for the end of a handle, because the kernel does not. Call [`Mount::release`] next.
    pub(crate) fn announce_release(&self, opened: Opened) {
        if let Some(waits) = self.waits(opened.ino) {
            waits.closing.send_modify(|count| *count += 1);
        }
    }

    /// Ends a handle that the kernel has not got.
    pub(crate) async fn close(&self, opened: Opened) {
        self.announce_release(opened);
        self.release(opened).await;
    }

    /// Ends a handle after its last descriptor and mapping. Errors cannot reach a program here.
    pub(crate) async fn release(&self, opened: Opened) {
        let ino = opened.ino;
        let Some(waits) = self.waits(ino) else {
            return;
        };
        if opened.handle != NO_HANDLE {
            let _ = self.store(ino).await;
        }
        let _ = self.end_locks(ino, |_, used| used == opened.handle).await;
        waits.closing.send_modify(|count| *count -= 1);
        let left = self.with(|state| {
            let file = state.noted_file(ino).ok()?;
            file.handles -= 1;
            file.openers.remove(opened.handle);
            file.adopted.remove(&opened.handle);
            self.noting.delete::<Handle>(opened.handle);
            Some(file.handles)
        });
        if left == Some(0) {
            Box::pin(self.release_file(ino, &waits)).await;
        }
    }

    async fn release_file(&self, ino: u64, waits: &Arc<Waits>) {
        let _holding = waits.holding.lock().await;
        let was_stored = self.with(|state| {
            let file = same(state, ino, waits).filter(|file| file.handles == 0)?;
            let was_stored = std::mem::take(&mut file.was_stored);
            file.was_found_writable = false;
            file.is_releasing |= file.held_in.take().is_some();
            if file.unsaved.weight() > 0 {
                self.lose(state, ino, "it was closed, and they cannot be stored");
            }
            Some(was_stored)
        });
        let Some(was_stored) = was_stored else {
            return;
        };
        if was_stored {
            self.settle(ino).await;
        }
        self.with(|state| self.let_go_later(state, ino));
    }

    /// Waits for [`Mount::settle`], whose record sets the time of change. Otherwise `tar` would report that the file has
    /// changed while it was read. Add the handle first, so that no further one begins.
    async fn wait_until_settled(&self, ino: u64) {
        if let Some(waits) = self.waits(ino) {
            drop(waits.holding.lock().await);
        }
    }

    /// Moves small writes into extents, so that clients of older releases can read the file (FOLD-W6).
    async fn settle(&self, ino: u64) {
        let file = self.with(|state| {
            let node = state.table.node(ino)?;
            let is_large = node.entry.size > INLINE_BYTES_DEFAULT as u64;
            (is_large || node.entry.extents > 0).then(|| self.place_of(&state.table, node))
        });
        if let Some(file) = file
            && let Err(refusal) = Box::pin(file.fs.settle(&file.at)).await
        {
            tracing::debug!(%refusal, "the file keeps its patches");
        }
    }
}
