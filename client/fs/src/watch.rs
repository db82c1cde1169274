//! Tells a cache which of its inodes and names have changed (FOLD-R9, deploy/docs/caches.md).
//!
//! - `notices.rs`: keeps the stream open, and receives from it

mod notices;

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use dfs_wire::v1::WatchAction;
use dfs_wire::{Code, Refusal, v1};
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;

pub use notices::{News, Notice, Notices};

use crate::dialog::silent;
use crate::fs::Fs;

const WHAT: &str = "the stream of changes";

/// Begins and ends watches. Its clones share one stream. No method waits, except [`Watcher::catch_up`].
///
/// Put an answer into the cache first, and watch it then. Its notice can then never come too early.
#[derive(Clone)]
pub struct Watcher {
    fs: Fs,
    line: Arc<Mutex<Line>>,
}

/// The way from the watchers to the stream that is open.
#[derive(Default)]
struct Line {
    /// `None` while there is no stream. Watches are then dropped, because [`News::Reset`] follows.
    queue: Option<mpsc::Sender<Queued>>,
    /// The number of the last call of `catch_up`.
    catch_ups: u64,
    waiting: VecDeque<CatchUp>,
}

/// A call of `catch_up` that waits.
struct CatchUp {
    number: u64,
    begun: Instant,
    tell: oneshot::Sender<u64>,
}

enum Queued {
    Step(v1::WatchStep),
    CatchUp(u64),
}

impl Line {
    /// Gives the stream up if its queue is full, because no watch may be lost silently.
    fn send(&mut self, queued: Queued) {
        if self
            .queue
            .as_ref()
            .is_none_or(|queue| queue.try_send(queued).is_err())
        {
            self.close();
        }
    }

    fn close(&mut self) {
        self.queue = None;
        self.waiting.clear();
    }
}

impl Fs {
    /// Returns both ends of a stream for a cache of this tree. One task must call [`Notices::next`] all the time. Nothing may
    /// be cached before it has returned [`News::Reset`].
    pub fn watch(&self, tree: u64) -> (Watcher, Notices) {
        let line = Arc::<Mutex<Line>>::default();
        let notices = Notices::new(self.clone(), tree, line.clone());
        let fs = self.clone();
        (Watcher { fs, line }, notices)
    }
}

impl Watcher {
    /// Asks for a [`Notice::Inode`] at the first change after `seen_lsn`, even if it has already happened. The notice ends the
    /// watch, so call this for each answer that is cached. `seen_lsn` is the LSN of the answer ([`crate::Seen::lsn`]).
    /// `parent` and `name` are the place of the entry then, and prove that the user may see it.
    pub fn watch_inode(&self, inode: u64, parent: u64, name: &[u8], seen_lsn: u64) {
        let mut step = step(WatchAction::Inode, inode, seen_lsn);
        if self.fs.is_restricted() {
            (step.parent, step.name) = (parent, Bytes::copy_from_slice(name));
            step.grants = self.fs.shared.dialog.grants.of_inodes(&[inode, parent]);
        }
        self.line.lock().send(Queued::Step(step));
    }

    /// Asks for a [`Notice::Name`] whenever a name in the directory is made, removed or given to another inode after
    /// `seen_lsn`. Call it for each look-up and each listing that is cached, also for a name that was not found.
    pub fn watch_names(&self, directory: u64, seen_lsn: u64) {
        let mut step = step(WatchAction::Names, directory, seen_lsn);
        if self.fs.is_restricted() {
            step.grants = self.fs.shared.dialog.grants.of_inodes(&[directory]);
        }
        self.line.lock().send(Queued::Step(step));
    }

    /// Ends the watches of an inode and of its names.
    pub fn unwatch(&self, inode: u64) {
        let step = step(WatchAction::End, inode, 0);
        self.line.lock().send(Queued::Step(step));
    }

    /// Waits until the notices of all changes that were acknowledged before the call are handled, for all watches that began
    /// before it. News count as handled when [`Notices::next`] is called again. Returns the LSN up to which this is true.
    ///
    /// # Errors
    /// `Unavailable`: there is no stream, so the cache must not be used.
    pub async fn catch_up(&self) -> Result<u64, Refusal> {
        let (tell, answer) = oneshot::channel();
        {
            let mut line = self.line.lock();
            line.catch_ups += 1;
            let (number, begun) = (line.catch_ups, self.fs.env().now());
            line.waiting.push_back(CatchUp {
                number,
                begun,
                tell,
            });
            line.send(Queued::CatchUp(number));
        }
        match self
            .fs
            .env()
            .timeout(self.fs.config().timeout, answer)
            .await
        {
            Ok(answer) => answer.map_err(|_| unavailable("it is not open")),
            Err(_) => Err(silent(WHAT)),
        }
    }
}

fn step(action: WatchAction, inode: u64, seen_lsn: u64) -> v1::WatchStep {
    v1::WatchStep {
        action: action as i32,
        inode,
        seen_lsn,
        ..v1::WatchStep::default()
    }
}

fn unavailable(why: &str) -> Refusal {
    Refusal::new(Code::Unavailable, WHAT, why)
}
