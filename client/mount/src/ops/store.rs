//! Stores the unsaved bytes of files, and gives them up if that would be unsafe.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use dfs_fs::{Writes, Written, act_for};
use dfs_wire::v1::{ActingFor, StateCause};
use dfs_wire::{Code, Refusal};
use fuser::Errno;
use futures::future::join_all;

use super::open::Opened;
use crate::errno::{Answered, errno_of_bytes};
use crate::mount::{Mount, OpenFile, Place, State};
use crate::noting::for_request;
use crate::rules::unsaved::Unsaved;

/// Each attempt may leave its bytes as garbage on the log units, so the pauses between attempts double, up to this.
const RETRY_WITHIN_US: u64 = 60_000_000;

struct Store {
    place: Place,
    writes: Writes,
    writer: Option<Arc<ActingFor>>,
    /// The session of the locks of the file, if it has some.
    session: Option<u64>,
    /// It repeats a store that has failed, so further bytes may wait.
    is_repeated: bool,
}

impl Mount {
    /// Returns the file of a handle, or EIO if the handle has lost bytes or locks.
    pub(super) fn usable<'a>(
        &self,
        state: &'a mut State,
        opened: Opened,
    ) -> Answered<&'a mut OpenFile> {
        self.check_session(state, opened.ino);
        let file = state.file(opened.ino)?;
        match opened.handle > file.lost_until {
            true => Ok(file),
            false => Err(Errno::EIO),
        }
    }

    /// Drops the unsaved bytes of a file whose locks have ended with their session.
    pub(crate) fn check_session(&self, state: &mut State, ino: u64) {
        if let Some(file) = state.files.get_mut(&ino)
            && !file.locks.is_empty()
            && self.fs.has_session_ended(file.session)
        {
            let was_locked = file.is_locked();
            file.locks.clear();
            if was_locked {
                self.lose(state, ino, "its locks have expired");
            }
            state.unnoted.push(ino);
        }
    }

    /// Drops the unsaved bytes of a file. All handles that are open now answer EIO.
    pub(crate) fn lose(&self, state: &mut State, ino: u64, why: &str) {
        let Some(file) = state.files.get_mut(&ino) else {
            return;
        };
        (file.lost_until, file.has_failed) = (state.handles, false);
        file.waits.room.notify_waiters();
        state.edit(ino, |unsaved| *unsaved = Unsaved::default());
        state.unnoted.push(ino);
        state.table.invalidate(ino);
        self.metrics.lost_files.fetch_add(1, Ordering::Relaxed);
        let path = state.table.path_of(ino);
        tracing::error!(
            inode = ino,
            path = ?String::from_utf8_lossy(&path),
            why,
            "the unsaved bytes of a file are dropped"
        );
    }

    /// Serves `fsync`.
    pub(crate) async fn sync(&self, opened: Opened) -> Answered {
        self.store(opened.ino).await?;
        self.with(|state| self.usable(state, opened).map(drop))
    }

    /// Returns the first error, after all files were tried.
    pub(crate) async fn store_all(&self) -> Answered {
        let open: Vec<u64> = self.with(|state| state.files.keys().copied().collect());
        let mut stores = Vec::new();
        for ino in open {
            stores.push(self.store(ino));
        }
        join_all(stores).await.into_iter().collect()
    }

    /// Begins a store for which nobody waits. If it fails, the next call of each handle repeats it.
    pub(crate) fn store_later(self: &Arc<Self>, ino: u64, file: &mut OpenFile) {
        if std::mem::replace(&mut file.is_store_queued, true) {
            return;
        }
        let mount = self.clone();
        self.spawn("store", async move {
            let waits = mount.waits(ino)?;
            let _turn = waits.turn.lock().await;
            let begun = mount.with(|state| state.file(ino).map(|it| it.is_store_queued = false));
            begun.ok()?;
            mount.store_in_turn(ino).await.ok()
        });
    }

    /// Stores all bytes that were written before the call.
    pub(crate) async fn store(&self, ino: u64) -> Answered {
        let waits = self.with(|state| {
            let file = state.files.get(&ino)?;
            (file.unsaved.weight() > 0).then(|| file.waits.clone())
        });
        let Some(waits) = waits else {
            return Ok(());
        };
        let _turn = waits.turn.lock().await;
        self.store_in_turn(ino).await
    }

    async fn store_in_turn(&self, ino: u64) -> Answered {
        while let Some(store) = self.with(|state| self.begin_store(state, ino)) {
            let sending = act_for(store.writer.clone(), Box::pin(self.send(&store)));
            // An earlier process cannot have stored these bytes.
            let written = for_request(0, sending).await;
            self.with(|state| self.end_store(state, ino, &store, written))?;
            if !store.is_repeated {
                break;
            }
        }
        Ok(())
    }

    fn begin_store(&self, state: &mut State, ino: u64) -> Option<Store> {
        self.check_session(state, ino);
        let (node, file) = (state.table.node(ino)?, state.files.get_mut(&ino)?);
        let is_repeated = file.unsaved.has_sent();
        let store = Store {
            place: self.place_of(&state.table, node),
            // The total weight stays the same.
            writes: file.unsaved.begin_store()?,
            writer: file.openers.writer.clone(),
            session: file.is_locked().then_some(file.session),
            is_repeated,
        };
        file.waits.room.notify_waiters();
        state.table.begin_store(ino);
        Some(store)
    }

    async fn send(&self, store: &Store) -> Result<Written, Refusal> {
        // The write reads the patches of the file, which may be outdated (FOLD-W6).
        let Place { at, fs, .. } = &store.place;
        let bound = store.session.map(|session| fs.in_session(session));
        let fs = bound.as_ref().unwrap_or(fs);
        match fs.write_ranges(at, store.writes.clone()).await {
            // The session of the extents may have expired. The refusal is final, so nothing is appended twice.
            Err(refusal) if refusal.code() == Code::SessionGone => {
                fs.write_ranges(at, store.writes.clone()).await
            }
            answered => answered,
        }
    }

    fn end_store(
        &self,
        state: &mut State,
        ino: u64,
        store: &Store,
        written: Result<Written, Refusal>,
    ) -> Answered {
        if let Some(file) = state.files.get_mut(&ino) {
            let now_us = self.env.elapsed_us();
            if !file.has_failed {
                file.failed_us = now_us;
            }
            file.retry_us = now_us + RETRY_WITHIN_US.min(now_us - file.failed_us);
            file.has_failed = written.is_err() && file.unsaved.has_sent();
            file.was_stored |= written.is_ok();
            file.waits.room.notify_waiters();
        }
        let is_mirror = written
            .as_ref()
            .is_err_and(|it| it.state_cause() == StateCause::Mirror);
        match written.as_ref().map_err(Refusal::code) {
            Ok(written) => {
                let pending = state.edit(ino, Unsaved::stored).unwrap_or_default();
                state.table.stored(ino, *written, pending);
            }
            Err(Code::TimedOut) if !store.writes.appended.is_empty() => {
                self.lose(
                    state,
                    ino,
                    "they may have been appended, and must not be repeated",
                );
            }
            // After a promotion, they would overwrite what the other cluster has written until then.
            Err(_) if is_mirror => self.lose(state, ino, "the cluster has become a mirror"),
            Err(_) => self.check_session(state, ino),
        }
        state.table.end_store(ino);
        let lacks_space = written.as_ref().is_err_and(|it| {
            it.code() == Code::NoSpace && it.state_cause() != StateCause::QuotaExceeded
        });
        if lacks_space {
            state.room.distrust();
        }
        written.map(drop).map_err(errno_of_bytes)
    }
}
