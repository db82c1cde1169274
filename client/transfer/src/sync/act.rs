//! Carries out the changes of a sync at one path. Uses put for a remote target and get for a local one.

mod copy;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use dfs_env::{Env, TaskEnd};
use dfs_fs::{Address, Committed, Fs, Kind, When};
use dfs_wire::{Code, Refusal, Subject, v1};

use super::SyncOptions;
use super::going::Going;
use super::read_only::ReadOnly;
use crate::alone::Alone;
use crate::attributes::{self, On, Unset};
use crate::compare::{Changes, Node, Side, Unfinished, shown_below};
use crate::extended::{self, Original};
use crate::get::Get;
use crate::opened::{For, Opened};
use crate::progress::{Progress, Summary, add};
use crate::put::{Paths, Put, change, to_fill};
use crate::put_file::{self, Before};
use crate::tally::Tally;
use crate::{
    Skip, TransferOptions, durable, get_file, get_tree, local, put_tree, removing, schedule,
    unfinished,
};

pub(super) struct Act {
    pub(super) progress: Arc<Progress>,
    pub(super) env: Env,
    way: Way,
    /// Counts the work of this file. Put and get have their own tallies.
    tally: Tally,
    keep_owner: bool,
    read_only: ReadOnly,
}

enum Way {
    Put(Putting),
    Get(Getting),
    Copy(Copying),
}

/// From a local tree to a cluster.
struct Putting {
    from: PathBuf,
    put: Arc<Put>,
    to: Address,
}

/// From a cluster to a local tree.
struct Getting {
    from: Address,
    get: Arc<Get>,
    to: PathBuf,
}

/// From one cluster to another, or within one.
struct Copying {
    fs: Fs,
    from: Address,
    /// The moment at which the source is read.
    when: When,
    put: Arc<Put>,
    to: Address,
}

fn new_put(fs: &Fs, options: &TransferOptions, progress: &Arc<Progress>) -> Arc<Put> {
    Arc::new(Put::new(
        &fs.with_no_links_followed(),
        options.clone(),
        progress.clone(),
    ))
}

/// Returns the address of an entry of the target. A rename may have made its path longer than that of any new entry.
async fn existing(put: &Put, target: &Address, path: &[u8]) -> Result<Address, Refusal> {
    put.fs.address_below(target, path, When::Head).await
}

impl Act {
    pub(super) fn new(
        env: &Env,
        from: Side,
        to: Side,
        options: &SyncOptions,
        progress: Arc<Progress>,
    ) -> Result<Act, Refusal> {
        let skip = match options.checksum {
            true => Skip::Nothing, // the comparison has read the files already
            false => Skip::SameSizeAndTime,
        };
        let transfer = TransferOptions {
            skip,
            ..options.transfer.clone()
        };
        let way = match (from, to) {
            (Side::Local(from), Side::Remote(fs, to, _)) => {
                let put = new_put(&fs, &transfer, &progress);
                Way::Put(Putting { from, put, to })
            }
            (Side::Remote(fs, from, when), Side::Local(to)) => {
                let get = Arc::new(Get::new(&fs, transfer, progress.clone(), when));
                Way::Get(Getting { from, get, to })
            }
            (Side::Remote(fs, from, when), Side::Remote(to_fs, to, _)) => Way::Copy(Copying {
                fs,
                from,
                when,
                put: new_put(&to_fs.copying_owners(), &transfer, &progress),
                to,
            }),
            (Side::Local(path), Side::Local(_)) => {
                let what = format!("sync of {}", path.display());
                let refusal = Refusal::new(Code::Invalid, what, "both sides are local");
                return Err(refusal.advice("Use cp or rsync, or write one side as an address"));
            }
        };
        Ok(Act {
            tally: Tally::new(progress.clone()),
            progress,
            env: env.clone(),
            way,
            keep_owner: options.transfer.keep_owner,
            read_only: ReadOnly::default(),
        })
    }

    /// Checks that the source exists: otherwise it would count as an empty tree, and everything at the target would
    /// be removed. Returns the target, with the symlinks on the way to it resolved.
    pub(super) async fn begin(&mut self, target: Side) -> Result<Side, Refusal> {
        let (put, to) = match &mut self.way {
            Way::Put(Putting { from, put, to }) => {
                let path = from.clone();
                self.env.blocking(move || local::look(&path)).await?;
                (put, to)
            }
            Way::Get(Getting { from, get, .. }) => {
                return get.fs.stat(from, get.when).await.map(|_| target);
            }
            Way::Copy(Copying {
                fs,
                from,
                when,
                put,
                to,
            }) => {
                fs.stat(from, *when).await?;
                (put, to)
            }
        };
        *to = put.make_parent(to).await?;
        Ok(match target {
            Side::Remote(fs, _, when) => Side::Remote(fs, to.clone(), when),
            local => local,
        })
    }

    /// Returns the refusal for a source that was removed during the sync.
    pub(super) fn gone(&self) -> Refusal {
        let from = match &self.way {
            Way::Put(Putting { from, .. }) => from.display().to_string(),
            Way::Get(Getting { from, .. }) | Way::Copy(Copying { from, .. }) => from.to_string(),
        };
        let why = "it was removed while the command was running";
        Refusal::new(Code::NotFound, from, why).about(Subject::Entry)
    }

    pub(super) fn is_stopped(&self) -> bool {
        let stopped = match &self.way {
            Way::Put(Putting { put, .. }) | Way::Copy(Copying { put, .. }) => {
                put.tally.is_stopped()
            }
            Way::Get(Getting { get, .. }) => get.tally.is_stopped(),
        };
        stopped || self.tally.is_stopped()
    }

    pub(super) fn broken(&self, why: TaskEnd) {
        self.tally.broken(why);
    }

    pub(super) fn summary(&self) -> Summary {
        let mut summary = match &self.way {
            Way::Put(Putting { put, .. }) | Way::Copy(Copying { put, .. }) => put.tally.summary(),
            Way::Get(Getting { get, .. }) => get.tally.summary(),
        };
        summary.join(self.tally.summary());
        summary
    }

    fn target(&self) -> Side {
        match &self.way {
            Way::Get(Getting { to, .. }) => Side::Local(to.clone()),
            Way::Put(Putting { put, to, .. }) | Way::Copy(Copying { put, to, .. }) => {
                Side::Remote(put.fs.clone(), to.clone(), When::Head)
            }
        }
    }

    pub(super) fn failed(&self, path: &[u8], refusal: Refusal) {
        let (mut local, remote) = self.sides_of(path);
        if let Way::Copy(Copying { from, .. }) = &self.way {
            // The refusal of a copy names its target.
            local = shown_below(from, path).into();
        }
        self.tally.failed(&local, remote, refusal);
    }

    fn sides_of(&self, path: &[u8]) -> (PathBuf, &Address) {
        match &self.way {
            Way::Put(Putting { from, to, .. }) => (local::below(from, path), to),
            Way::Get(Getting { from, to, .. }) => (local::below(to, path), from),
            Way::Copy(Copying { to, .. }) => (PathBuf::from(self.target().shown(path)), to),
        }
    }

    /// Returns true on success. Otherwise reports the failure and returns false.
    fn report(&self, path: &[u8], done: Result<(), Refusal>) -> bool {
        match done {
            Ok(()) => true,
            Err(refusal) => {
                self.failed(path, refusal);
                false
            }
        }
    }

    fn committed(&self, committed: &Committed) {
        use std::sync::atomic::Ordering;
        self.progress
            .last_lsn
            .fetch_max(committed.lsn, Ordering::Relaxed);
    }

    /// Returns the directories of a local target that were opened for this sync.
    pub(super) fn opened(&self) -> Arc<Opened> {
        match &self.way {
            Way::Get(Getting { get, .. }) => get.opened.clone(),
            Way::Put(..) | Way::Copy(..) => Arc::default(),
        }
    }

    /// Restores the modes of all opened directories, except for those that are about to get their attributes.
    pub(super) async fn close_opened(&self, to_finish: &[(Vec<u8>, v1::Attr)]) {
        let (get, to) = match &self.way {
            Way::Get(Getting { get, to, .. }) => (get, to),
            Way::Put(Putting { put, to, .. }) | Way::Copy(Copying { put, to, .. }) => {
                return self.read_only.close(&put.fs, to, to_finish).await;
            }
        };
        for (path, _) in to_finish {
            get.opened.forget(&local::below(to, path));
        }
        get.close().await;
    }

    /// Lets the owner change the directory of this path, if it is part of the sync.
    async fn open_above(&self, path: &[u8]) {
        let (get, to) = match &self.way {
            Way::Get(Getting { get, to, .. }) => (get, to),
            Way::Put(Putting { put, to, .. }) | Way::Copy(Copying { put, to, .. }) => {
                return self.read_only.open_above(&put.fs, to, path).await;
            }
        };
        let above = local::below(to, path).parent().map(Path::to_owned);
        if let Some(above) = above.filter(|_| !path.is_empty()) {
            let opened = get.opened.clone();
            let open = move || opened.open(&above, For::Changes);
            self.env.blocking(open).await;
        }
    }

    pub(super) fn found(&self, node: &Node) {
        add(&self.progress.found_files, 1);
        add(&self.progress.found_bytes, node.size);
    }

    pub(super) fn skipped(&self, node: &Node) {
        add(&self.progress.skipped_files, 1);
        add(&self.progress.skipped_bytes, node.size);
    }

    pub(super) fn attributes_differ(&self, source: &Node, changes: &Changes) -> bool {
        let owner_counts = match &self.way {
            Way::Get(..) => self.keep_owner,
            Way::Put(Putting { put, .. }) | Way::Copy(Copying { put, .. }) => {
                put.fs.keeps_owner(source.attr.uid, source.attr.gid)
            }
        };
        changes.mode || changes.mtime || changes.owner && owner_counts
    }

    /// Returns whether a tree that exists only at the source is transferred as a whole.
    pub(super) fn moves_trees(&self) -> bool {
        !matches!(self.way, Way::Copy(..))
    }

    pub(super) async fn transfer_tree(&self, path: &[u8], jobs: usize) {
        self.open_above(path).await;
        let done = match &self.way {
            Way::Put(putting) => self.put_tree(putting, path, jobs).await,
            Way::Get(getting) => self.get_tree(getting, path, jobs).await,
            Way::Copy(..) => Ok(()),
        };
        self.report(path, done);
    }

    async fn put_tree(
        &self,
        Putting { from, put, to }: &Putting,
        path: &[u8],
        jobs: usize,
    ) -> Result<(), Refusal> {
        let (from, to) = (local::below(from, path), to.join(path)?);
        let looked = from.clone();
        let found = self.env.blocking(move || local::look(&looked)).await?;
        let root = put_tree::Directory::new(from, to, &found);
        schedule::run(&self.env, put.clone(), root, jobs).await;
        Ok(())
    }

    async fn get_tree(
        &self,
        Getting { from, get, to }: &Getting,
        path: &[u8],
        jobs: usize,
    ) -> Result<(), Refusal> {
        let from = get.fs.address_below(from, path, get.when).await?;
        let to = local::below(to, path);
        let entry = get.fs.stat(&from, get.when).await?;
        let root = get_tree::Directory::top(to, from, &entry);
        schedule::run(&self.env, get.clone(), root, jobs).await;
        Ok(())
    }

    /// Transfers a file or a symlink. `replaces`: there is an entry at the target. Put and get report their own
    /// failures.
    pub(super) async fn transfer(&self, path: &[u8], node: &Node, replaces: bool) -> bool {
        self.open_above(path).await;
        let done = match &self.way {
            Way::Put(putting) => self.put_one(putting, path).await,
            Way::Get(getting) => self.get_one(getting, path).await,
            Way::Copy(copying) => self.copy_over(copying, path, node, replaces).await,
        };
        self.report(path, done)
    }

    async fn put_one(
        &self,
        Putting { from, put, to }: &Putting,
        path: &[u8],
    ) -> Result<(), Refusal> {
        let (from, to) = (local::below(from, path), to.join(path)?);
        let looked = from.clone();
        let found = self.env.blocking(move || local::look(&looked)).await?;
        let paths = Paths {
            local: &from,
            remote: &to,
        };
        put_file::put(put, paths, &found, Before::default(), None).await;
        Ok(())
    }

    async fn get_one(
        &self,
        Getting { from, get, to }: &Getting,
        path: &[u8],
    ) -> Result<(), Refusal> {
        let from = get.fs.address_below(from, path, get.when).await?;
        let to = local::below(to, path);
        let entry = get.fs.stat_with_content(&from, get.when).await?;
        get_file::get(get, &to, &from, entry.value).await;
        Ok(())
    }

    /// Accepts a directory that somebody has made since the comparison.
    pub(super) async fn make_directory(&self, path: &[u8], node: &Node) -> bool {
        self.open_above(path).await;
        let made = match &self.way {
            Way::Get(Getting { to, .. }) => {
                let to = local::below(to, path);
                let is_there = |to: &Path| to.symlink_metadata().is_ok_and(|it| it.is_dir());
                let mode = node.attr.mode;
                let made = move || match local::make_directory(&to, mode) {
                    Ok(()) => Ok(true),
                    Err(_) if is_there(&to) => Ok(false),
                    Err(e) => Err(local::refusal("making", &to, &e)),
                };
                self.env.blocking(made).await
            }
            Way::Put(Putting { put, to, .. }) | Way::Copy(Copying { put, to, .. }) => {
                Box::pin(self.make_remote(&put.fs, to, path, node)).await
            }
        };
        let is_new = matches!(made, Ok(true));
        add(&self.progress.directories, u64::from(is_new));
        self.report(path, made.map(drop))
    }

    /// Returns false if the directory exists already.
    async fn make_remote(
        &self,
        fs: &Fs,
        top: &Address,
        path: &[u8],
        node: &Node,
    ) -> Result<bool, Refusal> {
        let at = top.join(path)?;
        let refusal = match fs.make_directory(&at, to_fill(fs, node.attr), false).await {
            Ok(made) => {
                self.committed(&made);
                return Ok(true);
            }
            Err(refusal) => refusal,
        };
        match refusal.code() == Code::Exists && fs.stat(&at, When::Head).await?.is_directory() {
            true => Ok(false),
            false => Err(refusal),
        }
    }

    /// Notes attributes that could not be set, although the contents are there.
    fn unset(&self, path: &[u8], unset: Vec<Unset>) {
        let (local, remote) = self.sides_of(path);
        self.tally.unset(&local, remote, unset);
    }

    /// Transfers extended attributes and ACLs.
    pub(super) async fn keep_extended(&self, path: &[u8]) -> bool {
        let kept = async {
            Ok(match &self.way {
                Way::Put(Putting { from, put, to }) => {
                    extended::put(
                        put,
                        &local::below(from, path),
                        &existing(put, to, path).await?,
                    )
                    .await
                }
                Way::Get(Getting { from, get, to }) => {
                    let from = get.fs.address_below(from, path, get.when).await?;
                    extended::get(get, &from, &local::below(to, path)).await
                }
                Way::Copy(Copying {
                    fs,
                    from,
                    when,
                    put,
                    to,
                }) => {
                    let (at, when) = (&fs.address_below(from, path, *when).await?, *when);
                    extended::copy(
                        Original { fs, at, when },
                        put,
                        &existing(put, to, path).await?,
                    )
                    .await
                }
            })
        };
        let kept = kept.await.map(|unset| self.unset(path, unset));
        self.report(path, kept)
    }

    /// Sets the attributes of an entry that is otherwise equal.
    pub(super) async fn set_attributes(&self, path: &[u8], node: &Node) -> bool {
        let keep_owner = self.keep_owner;
        let set = match &self.way {
            Way::Get(Getting { to, .. }) => {
                let (to, attr, kind) = (local::below(to, path), node.attr, node.kind);
                let set = move || attributes::set(&to, On::Path(&to), kind, &attr, keep_owner);
                Ok(self.env.blocking(set).await)
            }
            Way::Put(Putting { put, to, .. }) | Way::Copy(Copying { put, to, .. }) => {
                let set = async {
                    let at = existing(put, to, path).await?;
                    let alone = Alone::at(&put.fs, &at, node.kind == Kind::File).await?;
                    let set = put
                        .fs
                        .set_attr(alone.place(), change(&put.fs, &node.attr))
                        .await;
                    let unset = put.noted(alone.done(set).await)?;
                    Ok(unset.into_iter().collect())
                };
                set.await
            }
        };
        let set = set.map(|unset| self.unset(path, unset));
        self.report(path, set)
    }

    /// Returns true if an entry in the cluster is known to have this time.
    pub(super) async fn has_time(&self, path: &[u8], mtime_ns: i64) -> bool {
        let (Way::Put(Putting { put, to, .. }) | Way::Copy(Copying { put, to, .. })) = &self.way
        else {
            return false;
        };
        let entry = async {
            put.fs
                .stat(&existing(put, to, path).await?, When::Head)
                .await
        };
        Box::pin(entry)
            .await
            .is_ok_and(|it| it.mtime_ns == mtime_ns)
    }

    /// Finishes a directory after all changes below it.
    pub(super) async fn finish(&self, path: &[u8], attr: v1::Attr) {
        let node = Node::directory(path.to_vec(), attr);
        let Way::Get(Getting { get, to, .. }) = &self.way else {
            self.set_attributes(path, &node).await;
            return;
        };
        let to = local::below(to, path);
        let opening = to.clone();
        // Opens the directory before its new mode may exclude the owner.
        let open = move || durable::open_directory(&opening);
        let open = self.env.blocking(open).await;
        self.set_attributes(path, &node).await;
        let kept = get.durable.sync_opened(&self.env, &to, open).await;
        self.report(path, kept);
    }

    /// Makes the name of a local target durable.
    pub(super) async fn keep_name(&self) {
        if let Way::Get(Getting { from, get, to }) = &self.way {
            get.keep_name(to, from).await;
        }
    }

    /// Returns whether an unfinished file has been idle for so long that it can be deleted.
    pub(super) async fn is_abandoned(&self, path: &[u8], left: Unfinished) -> bool {
        let before_us = match &self.way {
            Way::Get(Getting { get, .. }) => {
                Ok(unfinished::local_idle_before_us(&self.env, &get.options))
            }
            Way::Put(Putting { put, .. }) | Way::Copy(Copying { put, .. }) => {
                unfinished::idle_before_us(put).await
            }
        };
        match before_us {
            Ok(before_us) => left.since_us <= before_us,
            Err(refusal) => {
                self.failed(path, refusal);
                false
            }
        }
    }

    /// Deletes an unfinished file, unless a transfer has continued it in the meantime.
    pub(super) async fn clear(&self, path: &[u8], left: Unfinished) -> bool {
        self.open_above(path).await;
        let cleared = match &self.way {
            Way::Get(Getting { to, .. }) => {
                let to = local::below(to, path);
                let cleared = move || unfinished::remove_local(&to).is_ok();
                Ok(self.env.blocking(cleared).await)
            }
            Way::Put(Putting { put, to, .. }) | Way::Copy(Copying { put, to, .. }) => {
                let cleared = async {
                    unfinished::remove(put, &existing(put, to, path).await?, left.version).await
                };
                cleared.await
            }
        };
        let cleared = cleared.map(|cleared| add(&self.progress.cleared, u64::from(cleared)));
        self.report(path, cleared)
    }

    /// `all`: removes a directory with everything below it. Otherwise removes it only if it is empty, and it is no
    /// failure if it is not.
    pub(super) async fn remove(&self, path: &[u8], all: Option<Arc<Going>>) -> bool {
        let only_empty = all.is_none();
        match self.try_remove(path, all).await {
            // The directory has entries that were left out.
            Err(refusal) if refusal.code() == Code::NotEmpty && only_empty => true,
            removed => self.report(path, removed),
        }
    }

    /// Like `remove`, for an entry of the wrong kind. Here it is a failure if the directory is not empty.
    pub(super) async fn make_way(
        &self,
        path: &[u8],
        wanted: &Node,
        there: Kind,
        all: Option<Arc<Going>>,
    ) -> bool {
        if let Err(refusal) = self.refuse_own_end(path, wanted).await {
            return self.report(path, Err(refusal));
        }
        let only_empty = all.is_none();
        let removed = match self.try_remove(path, all).await {
            Err(refusal) if refusal.code() == Code::NotEmpty && only_empty => {
                let why = format!("it is a {} that may contain excluded entries", there.name());
                let refusal = Refusal::new(Code::NotEmpty, self.target().shown(path), why);
                let refusal = refusal.about(Subject::Entry);
                Err(refusal.advice("Remove it first, or omit --exclude and --include"))
            }
            removed => removed,
        };
        self.report(path, removed)
    }

    async fn try_remove(&self, path: &[u8], all: Option<Arc<Going>>) -> Result<(), Refusal> {
        self.open_above(path).await;
        let (put, to) = match &self.way {
            Way::Get(Getting { to, .. }) => {
                let (to, all) = (local::below(to, path), all.is_some());
                let remove = move || removing::remove(&to, all);
                let (entries, done) = self.env.blocking(remove).await;
                add(&self.progress.removed, entries);
                return done;
            }
            Way::Put(Putting { put, to, .. }) | Way::Copy(Copying { put, to, .. }) => (put, to),
        };
        let removing = async {
            let at = existing(put, to, path).await?;
            put.fs.remove_read_only(&at, all.is_some()).await
        };
        match removing.await {
            Ok(removed) => self.committed(&removed),
            Err(refusal) if refusal.code() == Code::NotFound => return Ok(()), // already removed
            Err(refusal) => return Err(refusal),
        }
        match all {
            Some(going) => going.is_gone(),
            None => add(&self.progress.removed, 1),
        }
        Ok(())
    }
}
