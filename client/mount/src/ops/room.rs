//! Measures the free space of the cluster, so that `write` itself answers ENOSPC.

use std::sync::Arc;
use std::time::Duration;

use dfs_cli::disks::Disks;
use dfs_wire::Refusal;
use dfs_wire::v1::UnitStatusAnswer;
use fuser::Errno;
use futures::future::join_all;

use crate::errno::Answered;
use crate::mount::{Mount, State};

/// A log unit that does not answer must not stop writes for longer.
const MEASURES_WITHIN: Duration = Duration::from_secs(1);

/// Returns the free space for the log or for extents, whichever is less. `None`: a unit has not answered, and may have space.
fn free_bytes(answers: Vec<Result<UnitStatusAnswer, Refusal>>) -> Option<u64> {
    let answers = answers.into_iter().map(Result::ok);
    let units: Vec<UnitStatusAnswer> = answers.collect::<Option<_>>()?;
    let log = Disks::of(&units);
    (log.total > 0).then(|| log.usable.min(Disks::of_extents(&units).usable))
}

impl Mount {
    /// Waits until a write fits, or answers ENOSPC. Other writers may use the room first, so the caller checks again.
    pub(super) async fn find_room(&self, bytes: u64) -> Answered {
        let _measuring = self.measuring.lock().await;
        let now_us = || self.env.elapsed_us();
        let fits = || self.with(|state| state.room.fits(bytes, now_us()));
        if fits() {
            return Ok(());
        }
        if self.with(|state| state.room.is_full(now_us())) {
            return Err(Errno::ENOSPC);
        }
        self.measure().await;
        if fits() {
            return Ok(());
        }
        // Unsaved bytes count several times, so there may be room once they are stored.
        let files: Vec<u64> = self.with(|state| {
            let sound = state.files.iter().filter(|(_, it)| !it.has_failed);
            sound.map(|(ino, _)| *ino).collect()
        });
        let mut stores = Vec::new();
        for ino in files {
            stores.push(self.store(ino));
        }
        join_all(stores).await; // the handles of each file get its error
        self.measure().await;
        if fits() {
            return Ok(());
        }
        self.with(|state| state.room.note_full(now_us()));
        Err(Errno::ENOSPC)
    }

    async fn measure(&self) {
        let stored = self.with(|state| state.room.stored(state.unsaved_bytes));
        let asking = Box::pin(self.fs.status_of_units());
        let status = self.env.timeout(MEASURES_WITHIN, asking).await;
        let free = status.ok().and_then(Result::ok).and_then(free_bytes);
        self.with(|state| {
            state
                .room
                .note_measured(stored, free, self.env.elapsed_us())
        });
    }

    /// Begins a measurement before the last one is too old, so that steady writers do not wait for it.
    pub(crate) fn measure_if_due(self: &Arc<Self>, state: &State) {
        if state.room.is_due(self.env.elapsed_us()) {
            let mount = self.clone();
            self.spawn("measure", async move {
                let _measuring = mount.measuring.try_lock().ok()?;
                mount.measure().await;
                Some(())
            });
        }
    }
}
