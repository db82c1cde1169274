//! Makes one tree like another, in one direction. Compares them, and transfers the differences as put and get do.

mod act;
mod going;
mod obstacles;
mod read_only;

use std::sync::Arc;
use std::sync::atomic::Ordering;

use dfs_env::{Env, TaskEnd};
use dfs_fs::Kind;
use dfs_rpc::trace::carried;
use dfs_wire::{Refusal, v1};
use futures::stream::{FuturesUnordered, StreamExt};

use super::TransferOptions;
use super::progress::{Progress, Summary, add};
use super::schedule::Aborting;
use crate::compare::{
    Changes, CompareOptions, Keep, LostSide, Node, Pair, Side, Unfinished, compare_for_sync,
    is_below,
};
use act::Act;
use going::Going;
pub use obstacles::{Obstacle, Obstacles};

/// The number of whole trees that are transferred at the same time because they exist only on one side. Each has its
/// own files in flight.
const TREES_MAX: usize = 8;

/// The options of a sync.
#[derive(Clone, Debug, Default)]
pub struct SyncOptions {
    pub transfer: TransferOptions,
    /// Compares files of the same size by checksum instead of mtime. If only the mtime differs, compares their bytes.
    pub checksum: bool,
    /// Removes entries that exist only at the target, and entries of another kind than at the source.
    /// The versions and uploads of a bucket are removed only with the bucket.
    pub delete: bool,
    /// Entries that this leaves out are neither transferred nor removed.
    pub keep: Option<Keep>,
}

/// Makes `to` like `from`: kinds, bytes, symlinks, modes, owners and times. Equal entries are not touched, so a second
/// run transfers nothing, and a run after an interruption transfers only the rest. Failures are listed in the
/// summary. Returns `Err` only if the sync could not continue at all.
pub async fn sync(
    env: &Env,
    from: Side,
    to: Side,
    options: SyncOptions,
    progress: Arc<Progress>,
) -> Result<Summary, Refusal> {
    let from = at_one_lsn(from).await?;
    let mut act = Act::new(env, from.clone(), to.clone(), &options, progress)?;
    let to = act.begin(to).await?;
    let act = Arc::new(act);
    let comparing = CompareOptions {
        checksum: options.checksum,
        keep: options.keep.clone(),
        lost: LostSide::Right,
    };
    let obstacles = Obstacles::at(to.clone(), options.delete);
    let mut pairs = compare_for_sync(env, from, to, comparing, act.opened());
    let mut sync = Sync {
        act: act.clone(),
        options,
        running: FuturesUnordered::new(),
        trees: 0,
        done_below: None,
        gone_below: None,
        going: None,
        obstacles,
        open: Vec::new(),
        to_finish: Vec::new(),
        to_check: Vec::new(),
        to_empty: Vec::new(),
        to_clear: Vec::new(),
    };
    let mut begun = false;
    while !act.is_stopped() {
        sync.make_room().await;
        let pair = tokio::select! {
            biased;
            Some(done) = sync.running.next(), if !sync.running.is_empty() => {
                sync.take(done);
                continue;
            }
            pair = pairs.next() => pair,
        };
        match pair.transpose()? {
            // The first pair is the pair of roots. The source existed when the sync began, so its absence does not
            // mean an empty tree.
            Some(pair) if pair.path.is_empty() && pair.left.is_none() => return Err(act.gone()),
            Some(pair) => sync.step(pair).await,
            None if begun => break,
            None => return Err(act.gone()),
        }
        begun = true;
    }
    act.progress.found_all.store(1, Ordering::Relaxed);
    sync.end().await;
    Ok(act.summary())
}

/// Fixes the LSN of a remote side, so that the sync transfers the same state that it compares.
async fn at_one_lsn(side: Side) -> Result<Side, Refusal> {
    Ok(match side {
        Side::Remote(fs, at, when) => {
            let moment = fs.resolve(when).await?;
            Side::Remote(fs, at, moment.when())
        }
        local => local,
    })
}

/// A directory of the target that is being walked. It is finished when everything below it is done.
struct Open {
    path: Vec<u8>,
    attr: v1::Attr,
    /// The attributes differ, or an entry in the directory was changed, which changes its time.
    touched: bool,
    /// It has a file with several names. New attributes replace such a name, which changes the time too.
    has_linked: bool,
}

struct Sync {
    act: Arc<Act>,
    options: SyncOptions,
    /// The running tasks. The result `true` means that a whole tree was transferred. They are tasks, because they
    /// must go on and release their resources while a step waits.
    running: FuturesUnordered<Aborting<bool>>,
    trees: usize,
    /// Everything below this path is done.
    done_below: Option<Vec<u8>>,
    /// Everything below this path at the target is removed.
    gone_below: Option<Vec<u8>>,
    /// Counts the entries that are removed with `gone_below` while the walk is still below it.
    going: Option<Arc<Going>>,
    obstacles: Obstacles,
    /// The open directories, from the root down.
    open: Vec<Open>,
    /// The directories that are still to be finished. Their number is bounded by the directories that change.
    to_finish: Vec<(Vec<u8>, v1::Attr)>,
    /// These are finished only if their times have changed.
    to_check: Vec<(Vec<u8>, v1::Attr)>,
    to_empty: Vec<Vec<u8>>,
    to_clear: Vec<(Vec<u8>, Unfinished)>,
}

impl Sync {
    async fn make_room(&mut self) {
        let jobs = self.options.transfer.jobs.max(1);
        while self.running.len() >= jobs || self.trees >= TREES_MAX {
            match self.running.next().await {
                Some(done) => self.take(done),
                None => return,
            }
        }
    }

    fn take(&mut self, done: Result<bool, TaskEnd>) {
        match done {
            Ok(tree) => self.trees -= usize::from(tree),
            Err(why) => self.act.broken(why),
        }
    }

    async fn step(&mut self, pair: Pair) {
        let goes = is_below(&pair.path, &self.gone_below);
        if let Some(going) = self.going.as_ref().filter(|_| goes) {
            going.count_below(pair.right.as_ref());
        }
        if goes && pair.left.is_none() || is_below(&pair.path, &self.done_below) {
            return;
        }
        self.close_others(&pair.path);
        if let Some(left) = pair.right.as_ref().and_then(|node| node.unfinished) {
            return self.clear(pair.path, left).await;
        }
        if let Some(special) = pair.left.as_ref().and_then(|node| node.special) {
            self.act.progress.skipped_special(special);
            // The entry at the target stays, with everything below it.
            self.done_below = Some(pair.path);
            return;
        }
        let is_equal = pair.is_equal();
        let (source, target) = (pair.left.as_ref(), pair.right.as_ref());
        match self.obstacles.find(source, target, is_equal).await {
            Some(Obstacle::Spared) => return self.refuse(&pair.path, None),
            Some(Obstacle::Refused(refusal)) => return self.refuse(&pair.path, Some(refusal)),
            None => {}
        }
        let is_cut = pair.left.as_ref().is_some_and(|node| node.time_cut);
        add(&self.act.progress.times_cut, u64::from(is_cut));
        match (pair.left, pair.right) {
            (None, None) => {}
            // An entry need not be readable to be removed.
            (None, Some(right)) if self.options.delete => self.only_right(pair.path, &right),
            (None, Some(right)) if right.special.is_some() || right.is_too_long() => {}
            (_, Some(node)) | (Some(node), _) if node.unreadable.is_some() => {
                self.refuse(&pair.path, node.unreadable);
            }
            (None, Some(right)) => self.only_right(pair.path, &right),
            (Some(left), Some(right)) if left.kind != right.kind => {
                self.make_way(pair.path, left, &right).await;
            }
            (Some(left), None) => self.only_left(pair.path, left).await,
            (Some(left), Some(right)) => {
                self.both(pair.path, left, &right, is_equal, &pair.changes)
            }
        }
    }

    /// Closes the directories that the walk has left.
    fn close_others(&mut self, path: &[u8]) {
        while let Some(last) = self.open.last() {
            if is_below(path, &Some(last.path.clone())) {
                return;
            }
            self.close();
        }
    }

    fn close(&mut self) {
        match self.open.pop() {
            Some(open) if open.touched => self.to_finish.push((open.path, open.attr)),
            Some(open) if open.has_linked => self.to_check.push((open.path, open.attr)),
            _ => {}
        }
    }

    fn touch(&mut self) {
        if let Some(open) = self.open.last_mut() {
            open.touched = true;
        }
    }

    fn refuse(&mut self, path: &[u8], refusal: Option<Refusal>) {
        if let Some(refusal) = refusal {
            self.act.failed(path, refusal);
        }
        self.done_below = Some(path.to_vec());
    }

    /// Notes an idle unfinished file for deletion, if its directory exists on both sides or is removed when it is
    /// empty. The file is not deleted immediately, because this sync may continue it.
    async fn clear(&mut self, path: Vec<u8>, left: Unfinished) {
        let above = path.iter().rposition(|b| *b == b'/').unwrap_or(0);
        let above = &path[..above];
        let is_of_both = self.open.last().is_some_and(|open| open.path == above);
        let is_cleared = is_of_both || self.to_empty.iter().any(|goes| goes == above);
        if is_cleared && self.act.is_abandoned(&path, left).await {
            self.touch();
            self.to_clear.push((path, left));
        }
    }

    fn only_right(&mut self, path: Vec<u8>, right: &Node) {
        if !self.options.delete || path.is_empty() {
            return;
        }
        self.touch();
        if self.options.keep.is_some() && right.is_directory() {
            // The directory may have entries that are left out, so it is removed only if it is empty.
            return self.to_empty.push(path);
        }
        let going = self.goes(&path);
        let act = self.act.clone();
        self.run(async move { act.remove(&path, Some(going)).await });
    }

    /// Notes that everything at the target from `path` on down is removed.
    fn goes(&mut self, path: &[u8]) -> Arc<Going> {
        self.gone_below = Some(path.to_vec());
        let going = Arc::new(Going::new(self.act.progress.clone()));
        self.going = Some(going.clone());
        going
    }

    async fn make_way(&mut self, path: Vec<u8>, left: Node, right: &Node) {
        // The entry may be a directory with entries that are left out.
        let all = self.options.keep.is_none().then(|| self.goes(&path));
        if self.act.make_way(&path, &left, right.kind, all).await {
            self.gone_below = Some(path.clone());
            self.only_left(path, left).await;
        } else {
            self.done_below = Some(path);
        }
    }

    async fn only_left(&mut self, path: Vec<u8>, left: Node) {
        self.touch();
        let act = self.act.clone();
        if !left.is_directory() {
            act.found(&left);
            return self.run(async move { act.transfer(&path, &left, false).await });
        }
        if self.options.keep.is_none() && act.moves_trees() {
            self.done_below = Some(path.clone());
            self.trees += 1;
            let all = self.options.transfer.jobs;
            let jobs = if path.is_empty() {
                all
            } else {
                all / TREES_MAX
            };
            return self.start(async move {
                act.transfer_tree(&path, jobs.max(1)).await;
                true
            });
        }
        if !act.make_directory(&path, &left).await {
            self.done_below = Some(path);
            return;
        }
        self.settle(path.clone(), &left, false);
        self.open.push(Open {
            path,
            attr: left.attr,
            touched: true,
            has_linked: false,
        });
    }

    fn both(&mut self, path: Vec<u8>, left: Node, right: &Node, is_equal: bool, changes: &Changes) {
        let differs = self.act.attributes_differ(&left, changes);
        if left.is_directory() {
            self.settle(path.clone(), &left, false);
            return self.open.push(Open {
                path,
                attr: left.attr,
                touched: differs,
                has_linked: false,
            });
        }
        self.act.found(&left);
        if is_equal {
            self.act.skipped(&left);
            if let Some(open) = self.open.last_mut() {
                open.has_linked |= right.is_linked && (differs || self.options.transfer.xattrs);
            }
            return self.settle(path, &left, differs);
        }
        self.touch();
        let act = self.act.clone();
        self.run(async move { act.transfer(&path, &left, true).await });
    }

    /// Transfers what needs no bytes: attributes that differ, extended attributes and ACLs.
    fn settle(&mut self, path: Vec<u8>, node: &Node, differs: bool) {
        let extended = self.options.transfer.xattrs && node.kind != Kind::Symlink;
        if !differs && !extended {
            return;
        }
        let (act, node) = (self.act.clone(), node.clone());
        self.run(async move {
            (!differs || act.set_attributes(&path, &node).await)
                && (!extended || act.keep_extended(&path).await)
        });
    }

    fn run(&mut self, action: impl Future<Output = bool> + Send + 'static) {
        self.start(async move {
            action.await;
            false
        });
    }

    fn start(&mut self, action: impl Future<Output = bool> + Send + 'static) {
        let task = self.act.env.spawn("sync", carried(action));
        self.running.push(Aborting(task));
    }

    /// Waits for all running tasks. Then removes empty directories and sets the attributes of directories, the
    /// deepest first.
    async fn end(mut self) {
        while let Some(done) = self.running.next().await {
            self.take(done);
        }
        self.going = None;
        if self.act.is_stopped() {
            return self.act.close_opened(&[]).await;
        }
        while !self.open.is_empty() {
            self.close();
        }
        for (path, attr) in self.to_check {
            if !self.act.has_time(&path, attr.mtime_ns).await {
                self.to_finish.push((path, attr));
            }
        }
        for (path, left) in &self.to_clear {
            self.act.clear(path, *left).await;
        }
        for path in self.to_empty.iter().rev() {
            self.act.remove(path, None).await;
        }
        self.act.close_opened(&self.to_finish).await;
        let by_depth = |(path, _): &(Vec<u8>, v1::Attr)| path.split(|b| *b == b'/').count();
        self.to_finish
            .sort_by_key(|finish| std::cmp::Reverse(by_depth(finish)));
        for (path, attr) in &self.to_finish {
            self.act.finish(path, *attr).await;
        }
        self.act.keep_name().await;
    }
}
