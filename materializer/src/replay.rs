//! Computes the state at any LSN from a snapshot and frames, without a cluster (FOLD-Y1).
//!
//! - [`Replay`] folds; [`Digests`] (`digests.rs`) compares its digests with those in the log
//! - [`State`] (`folded.rs`) is the result: [`Walk`] (`walk.rs`) reads its tree, and [`NeededExtents`] (`needed.rs`) lists
//!   the extents that it needs
//! - `frames.rs`: [`extents_of`] says which extents a frame brings; [`Namer`] (`namer.rs`) names what frames change
//! - `mirrored.rs`: answers reads from a state, and keeps the store of a long replay small
//! - `source.rs`: [`ExtentSource`] returns the bytes of extents; [`stored_snapshot`] reads a snapshot from it
//!
//! Functions that are not async may block on a disk. Call them in [`Env::blocking`].
mod digests;
mod folded;
mod frames;
mod mirrored;
mod namer;
mod needed;
mod source;
mod walk;

#[cfg(test)]
mod tests;

pub use dfs_log::FrameAt;
pub use digests::Digests;
pub use folded::{SnapshotParts, State};
pub(crate) use frames::up_to;
pub use frames::{extents_of, placed_extents_of};
pub use mirrored::{ExtentUse, NeededPage, Sweeper, void_guards};
pub use namer::{NamedChange, Namer};
pub(crate) use needed::Census;
pub use needed::NeededExtents;
pub use source::{ByteStream, ExtentSource, stored_snapshot};
pub use walk::{Walk, Walked};

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use dfs_env::Env;
use dfs_wire::{Code, Refusal};
use futures::StreamExt;
use futures::future::BoxFuture;

use crate::fold::{FoldFrame, Folder, Halt};
use crate::snapshot::{Decoder, Piece};
use crate::state::row_sum::{self, RowSum};
use crate::state::walk::store_failed;
use crate::view::{Layer, LsmView, MemoryView, Stamp, View, ViewError};

/// The name of the store in the directory that the caller gives. Nothing else there is changed.
const STORE_DIR: &str = "dfs-replay";

/// Folds frames in the order of the log. It always stands at the end of a frame.
pub struct Replay {
    view: Arc<dyn View>,
    folder: Folder,
    digests: Digests,
}

impl Replay {
    /// Begins before LSN 1. The state is kept in memory, or in `dir/dfs-replay`, which is emptied first. The caller
    /// removes that directory with [`Replay::remove_store`] after it has dropped all states.
    pub fn new(dir: Option<&Path>) -> Result<Replay, Refusal> {
        Replay::over(empty_store(dir)?)
    }

    /// Begins after the LSN of a snapshot, whose bytes may come in pieces of any size. `dir` is as for [`Replay::new`].
    ///
    /// # Errors
    /// CORRUPT, with the place in the stream, if it is damaged or incomplete.
    pub fn load(
        env: &Env,
        dir: Option<PathBuf>,
        mut snapshot: ByteStream,
    ) -> BoxFuture<'static, Result<Replay, Refusal>> {
        let env = env.clone();
        Box::pin(async move {
            let mut loading = env.blocking(move || Loading::new(dir.as_deref())).await?;
            while let Some(bytes) = snapshot.next().await {
                let bytes = bytes?;
                loading = env.blocking(move || loading.push(&bytes)).await?;
            }
            env.blocking(move || loading.finish()).await
        })
    }

    /// Removes `parent` with everything in it, and returns a new name in it for a store. A task that was just stopped may
    /// still have the former store open.
    pub async fn fresh_dir(env: &Env, parent: PathBuf) -> PathBuf {
        let fresh = parent.join(format!("{:016x}", env.random_u64()));
        // If this fails, the next call removes it.
        let removing = move || drop(std::fs::remove_dir_all(parent));
        env.blocking(removing).await;
        fresh
    }

    /// Removes the store that a replay has made in this directory, if there is one.
    pub fn remove_store(dir: &Path) -> Result<(), Refusal> {
        let path = dir.join(STORE_DIR);
        match std::fs::remove_dir_all(&path) {
            Err(error) if error.kind() != ErrorKind::NotFound => Err(unusable(&path, &error)),
            _ => Ok(()),
        }
    }

    fn over(view: Arc<dyn View>) -> Result<Replay, Refusal> {
        Ok(Replay {
            folder: Folder::new(view.clone()).map_err(store_failed)?,
            view,
            digests: Digests::default(),
        })
    }

    /// Returns its store, so that tests can damage it.
    #[doc(hidden)]
    pub fn store(&self) -> &Arc<dyn View> {
        &self.view
    }

    /// Returns the last LSN that is folded, with its log time and its digest.
    pub fn stamp(&self) -> Stamp {
        self.folder.stamp()
    }

    /// Returns what the log has said so far about the digests of its state.
    pub fn digests(&self) -> Digests {
        self.digests
    }

    /// Folds the next frame. Ignores a frame that is folded already.
    ///
    /// # Errors
    /// The frame stays unfolded, unless the store has failed. `?` turns the error into a refusal.
    pub fn fold(&mut self, at: &FrameAt) -> Result<(), Halt> {
        if at.last_lsn() <= self.stamp().lsn {
            return Ok(());
        }
        let folded = self.folder.fold(&FoldFrame {
            first_lsn: at.first_lsn,
            log_time_us: at.log_time_us,
            cut_seq: at.cut_seq,
            frame: at.frame.clone(),
        })?;
        for (taken, own) in &folded.digests {
            self.digests.compare(taken, *own);
        }
        if self.folder.is_full() {
            self.folder.commit()?;
        }
        Ok(())
    }

    /// Returns the state after the last folded frame. It does not change when more is folded.
    pub fn state(&mut self) -> Result<State, Refusal> {
        Ok(State::new(self.folder.commit().map_err(store_failed)?))
    }

    /// Returns the state after `lsn`, which is any LSN of the next frame. The frame stays unfolded, so the caller can
    /// ask for another of its LSNs, or fold it and continue.
    pub fn state_within(&mut self, at: &FrameAt, lsn: u64) -> Result<State, Refusal> {
        if !(at.first_lsn..=at.last_lsn()).contains(&lsn) {
            let why = format!(
                "the frame has the LSNs {} to {}",
                at.first_lsn,
                at.last_lsn()
            );
            return Err(Refusal::new(Code::Invalid, format!("LSN {lsn}"), why));
        }
        self.folder.commit().map_err(store_failed)?;
        let mut aside = Folder::new(self.view.clone()).map_err(store_failed)?;
        aside.fold(&up_to(at.clone(), lsn)?)?;
        Ok(State::new(aside.into_uncommitted()))
    }
}

impl From<Halt> for Refusal {
    fn from(halt: Halt) -> Refusal {
        let what = "cannot replay the log";
        match halt {
            Halt::View(error) => store_failed(error),
            Halt::Unknown { .. } => {
                Refusal::new(Code::Mismatch, what, halt.to_string()).advice("Run a newer build")
            }
            _ => Refusal::new(Code::Corrupt, what, halt.to_string()),
        }
    }
}

fn empty_store(dir: Option<&Path>) -> Result<Arc<dyn View>, Refusal> {
    let Some(dir) = dir else {
        return Ok(Arc::new(MemoryView::new()));
    };
    Replay::remove_store(dir)?;
    let path = dir.join(STORE_DIR);
    std::fs::create_dir_all(&path).map_err(|error| unusable(&path, &error))?;
    // The store of a failed attempt may still be closing, and must not use the files of this one.
    static STORES: AtomicU64 = AtomicU64::new(0);
    let name = format!("view-{}", STORES.fetch_add(1, Ordering::Relaxed));
    let view = LsmView::open(&path.join(name)).map_err(store_failed)?;
    Ok(Arc::new(view))
}

fn unusable(path: &Path, error: &std::io::Error) -> Refusal {
    let what = format!("cannot use {}", path.display());
    Refusal::new(Code::State, what, error.to_string())
        .advice("Check the path, its permissions and its free space")
}

/// A store that is being filled from a snapshot.
struct Loading {
    view: Arc<dyn View>,
    decoder: Decoder,
    stamp: Stamp,
    /// The sum of the rows so far.
    summed: u64,
}

impl Loading {
    fn new(dir: Option<&Path>) -> Result<Loading, Refusal> {
        let view = empty_store(dir)?;
        view.begin_load().map_err(store_failed)?;
        Ok(Loading {
            view,
            decoder: Decoder::default(),
            stamp: Stamp::default(),
            summed: 0,
        })
    }

    fn push(mut self, bytes: &[u8]) -> Result<Loading, Refusal> {
        self.decoder.push(bytes);
        while let Some(piece) = self.decoder.next().map_err(damaged)? {
            match piece {
                Piece::Head(head) => self.stamp = head.stamp,
                Piece::Rows(rows) => {
                    let shares = rows
                        .iter()
                        .map(|(space, key, row)| row_sum::share(*space, key, row));
                    self.summed = shares.fold(self.summed, u64::wrapping_add);
                    self.view.load(rows).map_err(store_failed)?;
                }
                Piece::End => {}
            }
        }
        Ok(self)
    }

    fn finish(self) -> Result<Replay, Refusal> {
        self.decoder.finish().map_err(damaged)?;
        self.view.end_load(self.stamp).map_err(store_failed)?;
        self.complete_row_sum().map_err(store_failed)?;
        Replay::over(self.view)
    }

    /// FOLD-X4c: a snapshot of an older build has no whole sum, and a mirror would pass that on from base to base.
    fn complete_row_sum(&self) -> Result<(), ViewError> {
        let mut sum = RowSum::of(&self.view.snapshot())?;
        // A wrong sum stays, so that the state can be read but gives no snapshot.
        let Ok(Some(lacking)) = sum.check(self.summed) else {
            return Ok(());
        };
        let mut layer = Layer::default();
        sum.complete(lacking);
        sum.write(&mut layer, self.stamp.lsn);
        self.view.commit(layer, self.stamp)
    }
}

fn damaged(damage: impl std::fmt::Display) -> Refusal {
    Refusal::new(Code::Corrupt, "the snapshot", damage.to_string())
}
