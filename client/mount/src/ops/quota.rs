//! Reserves bytes below quotas, so that `write` itself answers EDQUOT, and no accepted byte lacks room later (FOLD-Q6).
//!
//! A reservation covers the unsaved growth of all open files below its directory, and a credit for further writes.

use std::sync::Arc;

use dfs_fs::act_for;
use fuser::Errno;

use crate::errno::{Answered, errno_of_bytes};
use crate::keeper::records::Reserved;
use crate::mount::{Mount, State};
use crate::noting::for_request;

/// The credit that the mount asks for. It is one request for each batch of a fast writer.
const CREDIT_BYTES: u64 = 16 << 20;
/// A reservation ends if no write has used it for this long.
const IDLE_US: u64 = 2_000_000;

pub(crate) struct Reservation {
    credit: u64,
    used_us: u64,
}

impl State {
    /// Returns the open files below a quota that have grown, each with the bytes that are not stored yet.
    fn grown_below(&self, directory: u64) -> Vec<(u64, u64)> {
        let below = self.files.iter().filter(|(_, it)| it.quota == directory);
        let grown = below.filter_map(|(ino, file)| {
            let stored = self.table.node(*ino)?.entry.size;
            Some((*ino, file.unsaved.size(stored) - stored))
        });
        grown.filter(|(_, bytes)| *bytes > 0).collect()
    }

    fn unsaved_growth(&self, directory: u64) -> u64 {
        let grown = self.grown_below(directory).into_iter();
        grown.map(|(_, bytes)| bytes).fold(0, u64::saturating_add)
    }

    fn quota_of(&self, ino: u64) -> u64 {
        self.files.get(&ino).map_or(0, |file| file.quota)
    }

    /// Returns whether a file may grow by these bytes without a request.
    pub(super) fn has_credit(&self, ino: u64, bytes: u64) -> bool {
        let directory = self.quota_of(ino);
        let reservation = || self.reservations.get(&directory);
        bytes == 0 || directory == 0 || reservation().is_some_and(|it| it.credit >= bytes)
    }

    pub(super) fn use_credit(&mut self, ino: u64, bytes: u64, now_us: u64) {
        let directory = self.quota_of(ino);
        if let Some(reservation) = self.reservations.get_mut(&directory) {
            reservation.credit = reservation.credit.saturating_sub(bytes);
            reservation.used_us = now_us;
        }
    }

    pub(crate) fn set_credit(&mut self, directory: u64, credit: u64, used_us: u64) {
        if directory != 0 {
            let reservation = Reservation { credit, used_us };
            self.reservations.insert(directory, reservation);
        }
    }

    fn idle_reservations(&self, now_us: u64) -> Vec<u64> {
        let idle = self.reservations.iter().filter(|(directory, reservation)| {
            now_us >= reservation.used_us + IDLE_US && self.unsaved_growth(**directory) == 0
        });
        idle.map(|(directory, _)| *directory).collect()
    }
}

impl Mount {
    /// Gets the credit for a write. Other writers may use it first, so the caller checks again.
    pub(super) async fn reserve(&self, ino: u64, bytes: u64) -> Answered {
        let _reserving = self.reserving.lock().await;
        match self.ask_for_credit(ino, bytes).await {
            Err(it) if it == Errno::EDQUOT => {}
            asked => return asked,
        }
        // Bytes that were stored just before the request have counted twice.
        self.store_grown(self.with(|state| state.quota_of(ino)))
            .await;
        self.ask_for_credit(ino, bytes).await
    }

    async fn ask_for_credit(&self, ino: u64, bytes: u64) -> Answered {
        let asked = self.with(|state| {
            if state.has_credit(ino, bytes) {
                return None;
            }
            // The request replaces the reservation, so no write may use the old one until it is answered.
            let directory = state.quota_of(ino);
            state.set_credit(directory, 0, self.env.elapsed_us());
            Some((directory, state.unsaved_growth(directory)))
        });
        let Some((directory, unsaved)) = asked else {
            return Ok(());
        };
        self.noting.put(directory, &Reserved {});
        let (at, least) = (self.place(ino)?.at, unsaved.saturating_add(bytes));
        let session = Box::pin(self.fs.session()).await.map_err(errno_of_bytes)?;
        let reserving = self
            .fs
            .reserve(&at, least, least.saturating_add(CREDIT_BYTES));
        let reserved = Box::pin(reserving).await.map_err(errno_of_bytes)?;
        // If the file has moved, or the quota has changed, `unsaved` was that of another directory.
        let credit = match reserved.inode == directory && !self.fs.has_session_ended(session) {
            true => reserved.entries.saturating_sub(unsaved),
            false => 0,
        };
        if ![0, directory].contains(&reserved.inode) {
            self.noting.put(reserved.inode, &Reserved {});
        }
        self.with(|state| {
            state.set_credit(reserved.inode, credit, self.env.elapsed_us());
            state
                .noted_file(ino)
                .map(|file| file.quota = reserved.inode)
        })
    }

    /// Takes the credit for a change that spends the reservation at once. Otherwise it would use the room of unsaved bytes.
    pub(super) async fn pay(&self, ino: u64, bytes: u64) -> Answered {
        let paying = |state: &mut State| {
            let has_credit = state.has_credit(ino, bytes);
            has_credit.then(|| state.use_credit(ino, bytes, self.env.elapsed_us()))
        };
        while self.with(paying).is_none() {
            Box::pin(self.reserve(ino, bytes)).await?;
        }
        Ok(())
    }

    /// Makes a change that cannot use the credit. If a quota refuses it, tries once more without any reservation.
    pub(super) async fn beside_credit<T, F>(&self, change: impl Fn() -> F) -> Answered<T>
    where
        F: Future<Output = Answered<T>>,
    {
        match Box::pin(change()).await {
            Err(it) if it == Errno::EDQUOT => {}
            answered => return answered,
        }
        for_request(0, act_for(None, Box::pin(self.release_all()))).await;
        Box::pin(change()).await
    }

    async fn release_all(&self) {
        let _reserving = self.reserving.lock().await;
        for directory in self.with(|state| Vec::from_iter(state.reservations.keys().copied())) {
            self.store_grown(directory).await;
            self.release_reservation(directory).await;
        }
    }

    async fn store_grown(&self, directory: u64) {
        for (ino, _) in self.with(|state| state.grown_below(directory)) {
            let _ = self.store(ino).await; // its own handles get the error
        }
    }

    /// Begins to give back the reservations that are not needed any more.
    pub(crate) fn release_idle(self: &Arc<Self>, state: &State) {
        let idle = state.idle_reservations(self.env.elapsed_us());
        if idle.is_empty() {
            return;
        }
        let mount = self.clone();
        self.spawn("release", async move {
            for directory in idle {
                let _reserving = mount.reserving.try_lock().ok()?;
                mount.release_reservation(directory).await;
            }
            Some(())
        });
    }

    /// Gives a reservation back, unless unsaved bytes need it. The caller has the lock `reserving`.
    async fn release_reservation(&self, directory: u64) {
        let is_free = self.with(|state| {
            state.unsaved_growth(directory) == 0 && state.reservations.remove(&directory).is_some()
        });
        if !is_free {
            return;
        }
        match Box::pin(self.fs.release_reservation(directory)).await {
            Ok(_) => self.noting.delete::<Reserved>(directory),
            Err(refusal) => {
                tracing::debug!(%refusal, "the reservation is given back later");
                self.with(|state| state.set_credit(directory, 0, self.env.elapsed_us()));
            }
        }
    }
}
