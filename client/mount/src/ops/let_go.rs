//! Releases the holds of closed files in groups. A commit of its own would cost a third of making a small file.

use std::sync::Arc;
use std::time::Duration;

use dfs_wire::limits::RELEASED_FILES_MAX;
use futures::future::join_all;
use tokio::sync::Notify;

use super::open::same;
use crate::mount::{Mount, OpenFile, State};

/// A file that another machine removes takes its space for so much longer.
const COLLECT_FOR: Duration = Duration::from_millis(50);
/// A refusal may come at once, so a retry without a pause would flood the cluster.
const RETRY_AFTER: Duration = Duration::from_secs(1);

/// Wakes the task that releases.
#[derive(Default)]
pub(crate) struct Releases {
    due: Notify,
    /// A file has no name any more, and programs expect its space back.
    pub(super) urgent: Notify,
}

/// Drops a file that nothing uses any more.
fn end_if_unused(state: &mut State, ino: u64) {
    let is_unused = |file: &OpenFile| {
        let is_held = file.is_releasing || file.held_in.is_some();
        file.handles == 0 && !is_held && file.locks.is_empty() && file.unsaved.weight() == 0
    };
    state.unnoted.push(ino);
    if state.files.get(&ino).is_some_and(is_unused) {
        state.files.remove(&ino);
    }
}

impl Mount {
    /// Ends a file after its last handle, or queues its release.
    pub(super) fn let_go_later(&self, state: &mut State, ino: u64) {
        if state.files.get(&ino).is_some_and(|file| file.is_releasing) {
            state.closed.insert(ino);
            self.releases.due.notify_one();
            let table = &state.table;
            if table.node(ino).and_then(|node| table.child(&node.at)) != Some(ino) {
                self.releases.urgent.notify_one();
            }
        }
        end_if_unused(state, ino);
    }

    /// Ends the hold of a `create` that has failed. If the file is open, its last `close` does so.
    pub(super) fn release_unopened(&self, ino: u64) {
        self.with(|state| {
            let file = state.files.entry(ino).or_default();
            file.is_releasing = true;
            match file.handles {
                0 => self.let_go_later(state, ino),
                _ => state.unnoted.push(ino),
            }
        });
    }

    /// A group takes the slots of the session before later changes do, so the next group cannot grow without a limit.
    pub(crate) async fn keep_letting_go(self: Arc<Self>) {
        loop {
            self.releases.due.notified().await;
            let urgent = self.releases.urgent.notified();
            let _ = self.env.timeout(COLLECT_FOR, urgent).await; // both end the wait
            let closed = Vec::from_iter(self.with(|state| std::mem::take(&mut state.closed)));
            let mut group = Vec::new();
            for inodes in closed.chunks(RELEASED_FILES_MAX) {
                group.push(self.let_go(inodes));
            }
            if join_all(group).await.contains(&true) {
                self.env.sleep(RETRY_AFTER).await;
                self.releases.due.notify_one();
            }
        }
    }

    /// Releases files with one record. No other task waits for `holding` of one file while it has that of another.
    /// Returns true if the release has failed, and the files are queued again.
    async fn let_go(&self, inodes: &[u64]) -> bool {
        let mut files = Vec::new();
        for &ino in inodes {
            files.extend(self.waits(ino).map(|waits| (ino, waits)));
        }
        let (mut holding, mut due) = (Vec::new(), Vec::new());
        for (ino, waits) in &files {
            holding.push(waits.holding.lock().await);
            // A writer may have opened and held it again.
            let is_due = |file: &mut OpenFile| file.is_releasing && file.held_in.is_none();
            if self.with(|state| same(state, *ino, waits).is_some_and(is_due)) {
                due.push(*ino);
            }
        }
        if let Err(refusal) = Box::pin(self.fs.release_all(self.tree(), &due)).await {
            if !refusal.is_final() {
                tracing::debug!(%refusal, "the files are released later");
                self.with(|state| state.closed.extend(inodes));
                return true;
            }
            tracing::warn!(%refusal, "files are held until the mount ends");
        }
        self.with(|state| {
            for (ino, waits) in &files {
                if let Some(file) = same(state, *ino, waits) {
                    file.is_releasing = false;
                    end_if_unused(state, *ino);
                }
            }
        });
        drop(holding);
        false
    }
}
