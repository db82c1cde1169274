//! Defines the order of a transfer: a directory is made before its entries, and finished after all of them.
//! Everything else runs in parallel.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use async_trait::async_trait;
use dfs_env::{Env, Task, TaskEnd};
use dfs_rpc::trace::carried;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use tokio::time::Instant;

use super::tally::Tally;

/// The number of directories that are made and listed at the same time. Each may hold a page of contents.
const EXPANDING_MAX: usize = 16;
/// Listings with contents begin with this number, and return to it on a narrow link.
const EXPANDING_MIN: usize = 2;
/// After 3 s, the client requests the same listing from another replica. So a listing should end well before that.
const EXPANDS_WITHIN: Duration = Duration::from_secs(2);

/// Returns how many listings with contents may run after one has taken this time.
fn next_window(window: usize, took: Duration) -> usize {
    match took <= EXPANDS_WITHIN {
        true => EXPANDING_MAX.min(window + 1),
        false => EXPANDING_MIN.max(window / 2),
    }
}

/// A direction of a transfer. Each method reports its own failures to the tally.
#[async_trait]
pub(crate) trait Way: Send + Sync + 'static {
    type Directory: Send + Sync + 'static;
    /// The position in the listing of a directory.
    type Cursor: Send + 'static;
    type File: Send + 'static;
    /// Listings carry contents over the network, so many at once can fill a link.
    const LISTS_CONTENTS: bool = false;

    fn tally(&self) -> &Tally;

    /// Makes the directory on the other side if there is no cursor, and lists some of its entries. `None`: this
    /// failed, and no further entry below it is transferred.
    async fn expand(
        &self,
        directory: &Self::Directory,
        cursor: Option<Self::Cursor>,
    ) -> Option<Batch<Self>>;

    async fn transfer(&self, directory: &Self::Directory, file: Self::File);

    /// Sets attributes and times after everything below the directory is done.
    async fn finish(&self, directory: &Self::Directory);
}

/// A part of the entries of a directory.
pub(crate) struct Batch<W: Way + ?Sized> {
    pub(crate) files: Vec<W::File>,
    pub(crate) directories: Vec<W::Directory>,
    /// The position of the remaining entries, if there are any.
    pub(crate) rest: Option<W::Cursor>,
}

struct Node<W: Way> {
    directory: Arc<W::Directory>,
    parent: Option<u64>,
    /// The directory was made, and some of its entries were listed.
    is_begun: bool,
    /// The number of listings, files and directories below it that are not done.
    pending: u64,
}

enum Done<W: Way> {
    Expanded(u64, Instant, Option<Batch<W>>),
    Transferred(u64),
    Finished(u64),
}

struct Schedule<W: Way> {
    way: Arc<W>,
    env: Env,
    jobs: usize,
    last_id: u64,
    nodes: BTreeMap<u64, Node<W>>,
    /// The newest directories first. This walks depth first, and keeps the list short.
    to_expand: Vec<(u64, Option<W::Cursor>)>,
    /// The list stays short, because no directory is expanded while there are files for every job.
    to_transfer: VecDeque<(u64, W::File)>,
    to_finish: Vec<u64>,
    expanding: usize,
    /// The present limit of `expanding`.
    window: usize,
    running: FuturesUnordered<Aborting<Done<W>>>,
}

/// Transfers `root` and everything below it.
pub(crate) async fn run<W: Way>(env: &Env, way: Arc<W>, root: W::Directory, jobs: usize) {
    let mut schedule = Schedule {
        way,
        env: env.clone(),
        jobs: jobs.max(1),
        last_id: 0,
        nodes: BTreeMap::new(),
        to_expand: Vec::new(),
        to_transfer: VecDeque::new(),
        to_finish: Vec::new(),
        expanding: 0,
        window: match W::LISTS_CONTENTS {
            true => EXPANDING_MIN,
            false => EXPANDING_MAX,
        },
        running: FuturesUnordered::new(),
    };
    schedule.add_directory(root, None);
    loop {
        schedule.start();
        match schedule.running.next().await {
            Some(Ok(done)) => schedule.take(done),
            Some(Err(why)) => return schedule.way.tally().broken(why),
            None => return,
        }
    }
}

impl<W: Way> Schedule<W> {
    fn add_directory(&mut self, directory: W::Directory, parent: Option<u64>) {
        self.last_id += 1;
        let node = Node {
            directory: Arc::new(directory),
            parent,
            is_begun: false,
            pending: 1,
        };
        self.nodes.insert(self.last_id, node);
        self.to_expand.push((self.last_id, None));
    }

    fn start(&mut self) {
        if self.way.tally().is_stopped() {
            return; // running tasks may finish, but no others begin
        }
        while self.running.len() < self.jobs {
            if let Some(id) = self.to_finish.pop() {
                self.spawn_finish(id);
            } else if self.may_expand()
                && let Some((id, cursor)) = self.to_expand.pop()
            {
                self.spawn_expand(id, cursor);
            } else if let Some((id, file)) = self.to_transfer.pop_front() {
                self.spawn_transfer(id, file);
            } else {
                break;
            }
        }
        if self.to_expand.is_empty() && self.expanding == 0 {
            self.way
                .tally()
                .progress
                .found_all
                .store(1, Ordering::Relaxed);
        }
    }

    fn may_expand(&self) -> bool {
        self.to_transfer.len() < self.jobs && self.expanding < self.window
    }

    fn spawn_expand(&mut self, id: u64, cursor: Option<W::Cursor>) {
        let Some(node) = self.nodes.get(&id) else {
            return;
        };
        let (way, directory) = (self.way.clone(), node.directory.clone());
        self.expanding += 1;
        let begun = self.env.now();
        let expand = async move { Done::Expanded(id, begun, way.expand(&directory, cursor).await) };
        self.running
            .push(Aborting(self.env.spawn("expand", carried(expand))));
    }

    fn spawn_transfer(&mut self, id: u64, file: W::File) {
        let Some(node) = self.nodes.get(&id) else {
            return;
        };
        let (way, directory) = (self.way.clone(), node.directory.clone());
        let transfer = async move {
            way.transfer(&directory, file).await;
            Done::Transferred(id)
        };
        self.running
            .push(Aborting(self.env.spawn("transfer", carried(transfer))));
    }

    fn spawn_finish(&mut self, id: u64) {
        let Some(node) = self.nodes.get(&id) else {
            return;
        };
        let (way, directory) = (self.way.clone(), node.directory.clone());
        let finish = async move {
            way.finish(&directory).await;
            Done::Finished(id)
        };
        self.running
            .push(Aborting(self.env.spawn("finish", carried(finish))));
    }

    fn take(&mut self, done: Done<W>) {
        match done {
            Done::Expanded(id, begun, batch) => {
                self.expanding -= 1;
                if W::LISTS_CONTENTS {
                    self.window = next_window(self.window, self.env.now() - begun);
                }
                let is_begun = self.nodes.get(&id).is_some_and(|node| node.is_begun);
                match batch {
                    Some(batch) => self.take_batch(id, batch),
                    // The entries of earlier pages are still transferred.
                    None if is_begun => self.one_less(id),
                    None => self.remove(id),
                }
            }
            Done::Transferred(id) => self.one_less(id),
            Done::Finished(id) => self.remove(id),
        }
    }

    fn take_batch(&mut self, id: u64, batch: Batch<W>) {
        let more = batch.files.len() + batch.directories.len();
        if let Some(node) = self.nodes.get_mut(&id) {
            node.is_begun = true;
            node.pending += more as u64;
        }
        self.to_transfer
            .extend(batch.files.into_iter().map(|file| (id, file)));
        match batch.rest {
            Some(cursor) => self.to_expand.push((id, Some(cursor))),
            None => self.one_less(id),
        }
        for directory in batch.directories {
            self.add_directory(directory, Some(id));
        }
    }

    fn one_less(&mut self, id: u64) {
        if let Some(node) = self.nodes.get_mut(&id) {
            node.pending -= 1;
            if node.pending == 0 {
                self.to_finish.push(id);
            }
        }
    }

    fn remove(&mut self, id: u64) {
        if let Some(parent) = self.nodes.remove(&id).and_then(|node| node.parent) {
            self.one_less(parent);
        }
    }
}

/// A task that is aborted when its owner stops waiting for it.
pub(crate) struct Aborting<T>(pub(crate) Task<T>);

impl<T> Future for Aborting<T> {
    type Output = Result<T, TaskEnd>;

    fn poll(
        mut self: std::pin::Pin<&mut Self>,
        cx: &mut std::task::Context<'_>,
    ) -> std::task::Poll<Self::Output> {
        std::pin::Pin::new(&mut self.0).poll(cx)
    }
}

impl<T> Drop for Aborting<T> {
    fn drop(&mut self) {
        self.0.abort();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use parking_lot::Mutex;

    /// A directory of two pages. The second one cannot be listed.
    struct Broken {
        tally: Tally,
        done: Mutex<Vec<String>>,
    }

    #[async_trait]
    impl Way for Broken {
        type Directory = ();
        type Cursor = ();
        type File = u32;

        fn tally(&self) -> &Tally {
            &self.tally
        }

        async fn expand(&self, (): &(), cursor: Option<()>) -> Option<Batch<Self>> {
            cursor.is_none().then(|| Batch {
                files: (0..50).collect(),
                directories: Vec::new(),
                rest: Some(()),
            })
        }

        async fn transfer(&self, (): &(), file: u32) {
            self.done.lock().push(file.to_string());
        }

        async fn finish(&self, (): &()) {
            self.done.lock().push("finished".into());
        }
    }

    #[test]
    fn listings_fit_the_link() {
        for (page_ms, expected) in [(1, 16..=16), (400, 3..=6), (2500, 2..=2)] {
            let took = |window: usize| Duration::from_millis(page_ms * window as u64);
            let window = (0..50).fold(EXPANDING_MIN, |it, _| next_window(it, took(it)));
            assert!(expected.contains(&window), "{page_ms} ms: {window}");
        }
    }

    #[tokio::test]
    async fn a_listing_that_breaks_off_costs_nothing_that_was_listed() {
        let way = Arc::new(Broken {
            tally: Tally::new(Arc::default()),
            done: Mutex::default(),
        });
        run(&Env::real(), way.clone(), (), 2).await;
        let done = way.done.lock();
        assert_eq!(
            (done.len(), done.last().map(String::as_str)),
            (51, Some("finished"))
        );
    }
}
