//! Puts a tree. Makes directories as they are found, puts files in parallel, and sets the times of directories last.

use std::collections::HashMap;
use std::fs::ReadDir;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use async_trait::async_trait;
use bytes::Bytes;
use dfs_fs::{Address, Consistency, Entry, Fs, Kind, UNFINISHED_PREFIX, When};
use dfs_wire::{Code, Refusal, Subject};

use super::listing::{self, Listed, Named};
use super::local::{self, Found};
use super::progress::{Progress, Summary, add};
use super::put::{Paths, Put, There, change, same_attr, to_fill};
use super::put_file::{self, Before};
use super::schedule::{self, Batch, Way};
use super::tally::Tally;
use super::{Skip, TransferOptions, extended, times, unfinished};

/// The number of names of a local directory that are read in one step.
const NAMES_MAX: usize = 1024;
/// If a directory of the target has at most this many entries, they are listed in one answer of about 1 MiB. In a
/// larger directory, each file is looked up separately.
const LISTED_MAX: u64 = 4096;
/// The number of unfinished files that are searched for in a larger directory.
const UNFINISHED_MAX: u32 = 64;

pub(super) struct Directory {
    local: PathBuf,
    remote: Address,
    found: Found,
    /// The entry at `remote`, as far as the listing of the directory above shows it.
    there: There,
    /// The directory that was made or found at `remote`.
    inode: OnceLock<u64>,
    /// The entries of the directory at the target, once all of them are known.
    holds: OnceLock<HashMap<Bytes, Entry>>,
    /// Unfinished files of transfers in the directory.
    unfinished: OnceLock<Vec<Entry>>,
    /// An entry was made in it, which changes its time.
    touched: Arc<AtomicBool>,
    /// The directory exists with other attributes.
    differs: AtomicBool,
    /// It may have a file with several names. New attributes replace such a name, which changes the time too.
    may_have_linked: AtomicBool,
    /// The flag `touched` of the directory above, if that is part of the transfer.
    parent_touched: Option<Arc<AtomicBool>>,
}

pub(super) struct LocalFile {
    pub(super) name: Vec<u8>,
    pub(super) found: Found,
}

/// See [`Transfers::put_tree`](crate::Transfers::put_tree). `there` is used only if `local` is no directory.
pub(crate) async fn put(
    fs: &Fs,
    local: &Path,
    remote: &Address,
    there: There,
    is_part: bool,
    options: TransferOptions,
    progress: Arc<Progress>,
) -> Result<Summary, Refusal> {
    let path = local.to_owned();
    let found = fs.env().blocking(move || local::look(&path)).await?;
    let mut put = Put::new(fs, options, progress);
    put.alone = is_part || found.kind == Kind::Directory;
    if found.kind == Kind::Directory {
        put.fs = put.fs.with_no_links_followed();
    }
    let put = Arc::new(put);
    put.met(&found);
    let remote = &put.make_parent(remote).await?;
    if found.kind == Kind::Directory {
        let root = Directory::new(local.to_owned(), remote.clone(), &found);
        let jobs = put.options.jobs;
        schedule::run(fs.env(), put.clone(), root, jobs).await;
    } else {
        put.one(Paths { local, remote }, found, there).await;
    }
    Ok(put.tally.summary())
}

impl Directory {
    pub(super) fn new(local: PathBuf, remote: Address, found: &Found) -> Directory {
        Directory {
            local,
            remote,
            found: *found,
            there: There::Unknown,
            inode: OnceLock::new(),
            holds: OnceLock::new(),
            unfinished: OnceLock::new(),
            touched: Arc::default(),
            differs: AtomicBool::new(false),
            may_have_linked: AtomicBool::new(false),
            parent_touched: None,
        }
    }

    fn there(&self, name: &[u8]) -> There {
        match self.holds.get() {
            None => There::Unknown,
            Some(holds) => There::from(holds.get(name).cloned()),
        }
    }

    /// Refuses another directory than the one that has got the first entries. 0 stands for an unknown inode.
    fn check_is(&self, inode: u64) -> Result<(), Refusal> {
        let own = self.inode.get().copied().unwrap_or(0);
        if own == 0 || inode == 0 || own == inode {
            return Ok(());
        }
        let why = "another directory has taken its place during the transfer; some files went there, and replaced those of the same names";
        let refusal = Refusal::new(Code::Conflict, self.remote.to_string(), why);
        let advice =
            "Check its entries, mode and owner, and put the tree again if it should go there";
        Err(refusal.advice(advice).about(Subject::Entry))
    }

    fn below(&self, local: PathBuf, remote: Address, name: &[u8], found: &Found) -> Directory {
        Directory {
            there: self.there(name),
            parent_touched: Some(self.touched.clone()),
            ..Directory::new(local, remote, found)
        }
    }
}

impl Put {
    /// Notes a file that was found. Counts its time if it had to be changed, so that this is reported.
    fn met(&self, found: &Found) {
        add(&self.tally.progress.times_cut, u64::from(found.time_cut));
    }

    async fn one(&self, paths: Paths<'_>, found: Found, there: There) {
        let progress = &self.tally.progress;
        add(&progress.found_files, 1);
        add(&progress.found_bytes, found.size);
        add(&progress.found_all, 1);
        let is_large = found.size > self.options.piece_bytes;
        let there = match is_large {
            true => There::Unknown, // its last record does not check that the entry is still the same
            false => there,
        };
        let before = Before {
            if_lsn: there.version(),
            there,
        };
        put_file::put(self, paths, &found, before, None).await;
        let is_put = progress.failed.load(Ordering::Relaxed) == 0;
        if is_put && is_large {
            // The file was put. If deleting old unfinished files fails, the next put tries again.
            let _ = self.clear_above(paths.remote).await;
        }
    }

    /// Deletes idle unfinished files in the directory of a large file. Small files leave none, so a search would not
    /// be worth its cost.
    async fn clear_above(&self, remote: &Address) -> Result<(), Refusal> {
        let Some(above) = remote.parent() else {
            return Ok(());
        };
        let after = UNFINISHED_PREFIX.as_bytes();
        let listed = listing::list(&self.fs, &above, When::Head, after, UNFINISHED_MAX).await?;
        let cleared = unfinished::clear(self, &above, &listed.unfinished).await?;
        add(&self.tally.progress.cleared, cleared);
        Ok(())
    }

    /// Makes the directory, or compares the attributes of an existing one and lists its entries.
    async fn make(&self, directory: &Directory) -> Result<(), Refusal> {
        let at = &directory.remote;
        let there = match &directory.there {
            There::Unknown => {
                let found = self.fs.find(at, When::Head).await?;
                found.map(|seen| {
                    self.saw(seen.lsn);
                    seen.value
                })
            }
            There::Nothing => None,
            There::Entry(entry) => Some((**entry).clone()),
        };
        if let Some(entry) = there {
            return self.keep(directory, &entry).await;
        }
        let attr = to_fill(&self.fs, directory.found.attr);
        match self.fs.make_directory(at, attr, false).await {
            Ok(made) => {
                let differs = attr != directory.found.attr;
                directory.differs.store(differs, Ordering::Relaxed);
                self.committed(&made);
                let _ = directory.inode.set(made.inode);
                let _ = directory.holds.set(HashMap::new());
                if let Some(touched) = &directory.parent_touched {
                    touched.store(true, Ordering::Relaxed);
                }
                add(&self.tally.progress.directories, 1);
                Ok(())
            }
            // Another client has made it, or an attempt of this client whose outcome was unknown.
            Err(refusal) if refusal.code() == Code::Exists => {
                let entry = self.fs.stat(at, When::Head).await?;
                self.saw(entry.lsn);
                self.keep(directory, &entry).await
            }
            Err(refusal) => Err(refusal),
        }
    }

    async fn keep(&self, directory: &Directory, entry: &Entry) -> Result<(), Refusal> {
        if !entry.is_directory() {
            let why = format!("it is a {}, and must be a directory", entry.kind.name());
            let refusal = Refusal::new(Code::WrongKind, directory.remote.to_string(), why);
            return Err(refusal.found(entry.kind.into()).about(Subject::Entry));
        }
        let _ = directory.inode.set(entry.inode);
        let is_opened = self.open(&directory.remote, entry).await;
        let differs = is_opened || !same_attr(&self.fs, entry, &directory.found);
        directory.differs.store(differs, Ordering::Relaxed);
        self.list(directory, entry.children).await
    }

    /// Lets the owner change a read-only directory until it is complete. Returns true if its mode was changed.
    async fn open(&self, at: &Address, entry: &Entry) -> bool {
        // If it belongs to another user, its entries report what is not allowed.
        self.options.keep_attr && self.fs.open_to_owner(at, entry).await
    }

    async fn list(&self, directory: &Directory, children: u64) -> Result<(), Refusal> {
        if children == 0 {
            let _ = directory.holds.set(HashMap::new());
            return Ok(());
        }
        let all = children <= LISTED_MAX && self.options.skip != Skip::Nothing;
        let (after, limit) = match all {
            true => ("", LISTED_MAX as u32),
            false => (UNFINISHED_PREFIX, UNFINISHED_MAX),
        };
        let (fs, at) = (
            self.fs.with_consistency(self.consistency()),
            &directory.remote,
        );
        let page = listing::list(&fs, at, When::Head, after.as_bytes(), limit).await?;
        self.saw(page.lsn);
        let page = page.value;
        let _ = directory.unfinished.set(page.unfinished);
        // The list is complete unless entries were added in the meantime.
        if all && page.rest.is_none() {
            self.lost.ask(&self.fs).await;
            let named = page.entries.into_iter();
            let named = named.map(|entry| (entry.name.clone(), entry));
            let _ = directory.holds.set(named.collect());
        }
        Ok(())
    }

    async fn complete(&self, directory: &Directory) -> Result<(), Refusal> {
        let at = &directory.remote;
        // Only the top is worth a request. For the others, the answer to their attributes has the inode.
        if directory.parent_touched.is_none() && !self.fs.is_dry_run() {
            let newest = self.fs.with_consistency(Consistency::Linearizable);
            directory.check_is(Box::pin(newest.stat(at, When::Head)).await?.inode)?;
        }
        let cleared = self.clear(directory).await;
        let mut unset = match self.options.xattrs {
            true => extended::put(self, &directory.local, at).await,
            false => Vec::new(),
        };
        let moved = directory.touched.load(Ordering::Relaxed);
        let mut differs = moved || directory.differs.load(Ordering::Relaxed);
        if !differs && self.options.keep_attr && directory.may_have_linked.load(Ordering::Relaxed) {
            let there = Box::pin(self.fs.stat(at, When::Head)).await?;
            differs = !same_attr(&self.fs, &there, &directory.found);
        }
        if differs && self.options.keep_attr {
            let set = self
                .fs
                .set_attr(at, change(&self.fs, &directory.found.attr))
                .await;
            let inode = set.as_ref().map_or(0, |it| it.inode);
            unset.extend(self.noted(set)?);
            directory.check_is(inode)?;
        }
        self.tally.unset(&directory.local, at, unset);
        cleared
    }

    /// Deletes idle unfinished files in a directory.
    async fn clear(&self, directory: &Directory) -> Result<(), Refusal> {
        let left = directory.unfinished.get().map_or(&[][..], Vec::as_slice);
        let cleared = unfinished::clear(self, &directory.remote, left).await?;
        add(&self.tally.progress.cleared, cleared);
        if cleared > 0 {
            directory.touched.store(true, Ordering::Relaxed);
        }
        Ok(())
    }

    /// Returns whether the listing proves that the entry is equal and no attributes have to be set. Then the entry
    /// needs no task.
    fn is_known_equal(&self, there: Option<&Entry>, found: &Found, target: &[u8]) -> bool {
        let Some(there) = there else {
            return false;
        };
        let is_same = match found.kind {
            Kind::File => {
                let (here_us, there_us) = (found.ctime_us(), there.log_time_us);
                let is_certain = times::are_certain(found.time_unit_ns, here_us, there_us);
                let is_whole = !self.lost.may_have(there);
                there.size == found.size && is_certain && is_whole && !self.options.xattrs
            }
            Kind::Symlink => there.link_target == target,
            Kind::Directory => false,
        };
        self.options.skip == Skip::SameSizeAndTime
            && there.kind == found.kind
            && is_same
            && same_attr(&self.fs, there, found)
    }

    fn sort(&self, directory: &Directory, listed: Listed<Named, ReadDir>) -> Batch<Put> {
        let mut batch = Batch {
            files: Vec::new(),
            directories: Vec::new(),
            rest: listed.rest,
        };
        let holds = directory.holds.get();
        for Named {
            name,
            found,
            special,
            target,
        } in listed.entries
        {
            if let Some(special) = special {
                self.tally.progress.skipped_special(special);
                continue;
            }
            let local = local::join(&directory.local, &name);
            let sorted = found.and_then(|found| Ok((found, directory.remote.join(&name)?)));
            if let Ok((found, _)) = &sorted {
                self.met(found);
            }
            match sorted {
                Ok((found, remote)) if found.kind == Kind::Directory => {
                    let below = directory.below(local, remote, &name, &found);
                    batch.directories.push(below);
                }
                Ok((found, _)) => {
                    add(&self.tally.progress.found_files, 1);
                    add(&self.tally.progress.found_bytes, found.size);
                    let there = holds.and_then(|holds| holds.get(&*name));
                    match self.is_known_equal(there, &found, &target) {
                        true => self.skipped(&found),
                        false => batch.files.push(LocalFile { name, found }),
                    }
                }
                Err(refusal) => self.tally.failed(&local, &directory.remote, refusal),
            }
        }
        batch
    }
}

#[async_trait]
impl Way for Put {
    type Directory = Directory;
    type Cursor = ReadDir;
    type File = LocalFile;

    fn tally(&self) -> &Tally {
        &self.tally
    }

    async fn expand(&self, directory: &Directory, cursor: Option<ReadDir>) -> Option<Batch<Put>> {
        if cursor.is_none()
            && let Err(refusal) = self.make(directory).await
        {
            self.tally
                .failed(&directory.local, &directory.remote, refusal);
            return None;
        }
        let path = directory.local.clone();
        let list = move || listing::list_local(&path, cursor, NAMES_MAX);
        match self.fs.env().blocking(list).await {
            Ok(listed) => Some(self.sort(directory, listed)),
            Err(refusal) => {
                self.tally
                    .failed(&directory.local, &directory.remote, refusal);
                None
            }
        }
    }

    async fn transfer(&self, directory: &Directory, file: LocalFile) {
        let local = local::join(&directory.local, &file.name);
        match directory.remote.join(&file.name) {
            Ok(remote) => {
                let paths = Paths {
                    local: &local,
                    remote: &remote,
                };
                let before = Before {
                    there: directory.there(&file.name),
                    if_lsn: None,
                };
                if !matches!(&before.there, There::Entry(it) if it.links <= 1) {
                    directory.may_have_linked.store(true, Ordering::Relaxed);
                }
                let touched = Some(&*directory.touched);
                put_file::put(self, paths, &file.found, before, touched).await;
            }
            Err(refusal) => self.tally.failed(&local, &directory.remote, refusal),
        }
    }

    async fn finish(&self, directory: &Directory) {
        if let Err(refusal) = self.complete(directory).await {
            let (local, remote) = (&directory.local, &directory.remote);
            self.tally.failed(local, remote, refusal);
        }
    }
}
