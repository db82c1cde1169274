//! Reserves bytes below quotas, so that `write` itself answers EDQUOT, and no accepted byte lacks room later (FOLD-Q6).
//!
//! A reservation covers the unsaved growth of all open files below its directory, and a credit for further writes.

use std::sync::Arc;

use fuser::Errno;

use crate::errno::{Answered, errno_of_bytes};
use crate::keeper::records::Reserved;
use crate::mount::{Mount, State};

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

    fn idle_reservation(&self, now_us: u64) -> Option<u64> {
        let mut all = self.reservations.iter();
        let idle = all.find(|(directory, reservation)| {
            now_us >= reservation.used_us + IDLE_US && self.unsaved_growth(**directory) == 0
        });
        idle.map(|(directory, _)| *directory)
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
        let grown = self.with(|state| state.grown_below(state.quota_of(ino)));
        for (other, _) in grown {
            let _ = self.store(other).await; // its own handles get the error
        }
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
        let reserving = self
            .fs
            .reserve(&at, least, least.saturating_add(CREDIT_BYTES));
        let reserved = Box::pin(reserving).await.map_err(errno_of_bytes)?;
        // If the file has moved, or the quota has changed, `unsaved` was that of another directory.
        let credit = match reserved.inode == directory {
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

    /// Begins to give back a reservation that is not needed any more, if there is one.
    pub(crate) fn release_idle(self: &Arc<Self>, state: &State) {
        if state.idle_reservation(self.env.elapsed_us()).is_none() {
            return;
        }
        let mount = self.clone();
        self.spawn("release", async move {
            let _reserving = mount.reserving.try_lock().ok()?;
            let directory = mount.with(|state| {
                let directory = state.idle_reservation(mount.env.elapsed_us())?;
                state.reservations.remove(&directory).map(|_| directory)
            })?;
            match Box::pin(mount.fs.release_reservation(directory)).await {
                Ok(_) => mount.noting.delete::<Reserved>(directory),
                Err(refusal) => {
                    tracing::debug!(%refusal, "the reservation is given back later");
                    mount.with(|state| state.set_credit(directory, 0, mount.env.elapsed_us()));
                }
            }
            Some(())
        });
    }
}
