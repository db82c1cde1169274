//! Gets a tree. Lists it with its contents at one LSN, writes files under temporary names, makes them durable and
//! renames them. Sets the times of directories last.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock};

use async_trait::async_trait;
use bytes::Bytes;
use dfs_fs::{Address, Entry, Fs, Kind, When};
use dfs_wire::{Code, Refusal, Subject, v1};

use super::attributes::{self, On};
use super::get::{Get, attr_of, bytes_of};
use super::listing::{self, Listed};
use super::opened::For;
use super::progress::{Progress, Summary, add};
use super::schedule::{self, Batch, Way};
use super::special::Special;
use super::tally::Tally;
use super::{TransferOptions, durable, extended, get_file, local, unfinished};

/// The number of entries in one page, with contents: at most 128 × 64 KiB, which is half of the limit for a message.
const PAGE_ENTRIES: u32 = 128;

pub(super) struct Directory {
    local: PathBuf,
    remote: Address,
    attr: v1::Attr,
    /// The attributes of the directory if it existed before. Then it may hold unfinished files of an earlier
    /// transfer.
    before: OnceLock<v1::Attr>,
    /// Only for the top of a tree: the directory that was made or found. It is open, so that its inode stays the same.
    held: Option<OnceLock<File>>,
}

/// See [`Transfers::get_tree`](crate::Transfers::get_tree).
pub(crate) async fn get(
    fs: &Fs,
    remote: &Address,
    when: When,
    local: &Path,
    options: TransferOptions,
    progress: Arc<Progress>,
) -> Result<Summary, Refusal> {
    let moment = fs.resolve(when).await?;
    let root = fs.stat_with_content(remote, moment.when()).await?.value;
    progress.last_lsn.store(moment.lsn, Ordering::Relaxed);
    if Special::of_entry(&root).is_some() {
        let why = format!("it is a {}, which has no contents to get", root.kind_name());
        return Err(Refusal::new(Code::WrongKind, remote.to_string(), why).at(root.lsn));
    }
    let get = Arc::new(Get::new(fs, options, progress, moment.when()));
    if root.is_directory() {
        let root = Directory::top(local.to_owned(), remote.clone(), &root);
        let jobs = get.options.jobs;
        schedule::run(fs.env(), get.clone(), root, jobs).await;
        get.close().await;
    } else {
        add(&get.tally.progress.found_files, 1);
        add(&get.tally.progress.found_bytes, bytes_of(&root));
        add(&get.tally.progress.found_all, 1);
        get_file::get(&get, local, remote, root).await;
    }
    get.keep_name(local, remote).await;
    Ok(get.tally.summary())
}

impl Directory {
    pub(super) fn top(local: PathBuf, remote: Address, entry: &Entry) -> Directory {
        Directory {
            held: Some(OnceLock::new()),
            ..Directory::new(local, remote, entry)
        }
    }

    fn new(local: PathBuf, remote: Address, entry: &Entry) -> Directory {
        Directory {
            local,
            remote,
            attr: attr_of(entry),
            before: OnceLock::new(),
            held: None,
        }
    }
}

impl Get {
    /// Makes the directory if it does not exist. Its owner can change it until it is finished.
    async fn make(&self, directory: &Directory) -> Result<(), Refusal> {
        let (path, opened) = (directory.local.clone(), self.opened.clone());
        let mode = match self.options.keep_attr {
            true => directory.attr.mode,
            false => 0o777,
        };
        let make = move || match local::make_directory(&path, mode) {
            Ok(()) => Ok(None),
            Err(e) if e.kind() == std::io::ErrorKind::AlreadyExists => {
                let found = local::look(&path)?;
                if found.kind == Kind::Directory {
                    opened.open(&path, For::Changes);
                    return Ok(Some(found.attr));
                }
                let why = format!("it is a {}, and must be a directory", found.kind.name());
                let refusal = Refusal::new(Code::WrongKind, path.display().to_string(), why);
                Err(refusal.about(Subject::Entry))
            }
            Err(e) => Err(local::refusal("making", &path, &e)),
        };
        match self.fs.env().blocking(make).await? {
            None => add(&self.tally.progress.directories, 1),
            Some(before) => {
                let _ = directory.before.set(before); // a directory is made only once
            }
        }
        if let Some(held) = &directory.held {
            let path = directory.local.clone();
            if let Ok(open) = self.fs.env().blocking(move || File::open(path)).await {
                let _ = held.set(open);
            }
        }
        Ok(())
    }

    /// Refuses a top that was moved or replaced. Its attributes would go to another directory.
    async fn check_in_place(&self, directory: &Directory) -> Result<(), Refusal> {
        let held = directory.held.as_ref().and_then(OnceLock::get);
        let Some(Ok(held)) = held.map(File::try_clone) else {
            return Ok(());
        };
        let path = directory.local.clone();
        let is_gone = move || unfinished::is_at(&held, &path).is_ok_and(|is_at| !is_at);
        if !self.fs.env().blocking(is_gone).await {
            return Ok(());
        }
        self.opened.forget(&directory.local);
        let why = "it was moved during the transfer; a directory in its place got some files, which replaced those of the same names";
        let refusal = Refusal::new(Code::Conflict, directory.local.display().to_string(), why);
        Err(refusal
            .advice("Look at it, and get the tree again")
            .about(Subject::Entry))
    }

    async fn complete(&self, directory: &Directory) {
        let (path, attr) = (directory.local.clone(), directory.attr);
        let (keep_attr, keep_owner) = (self.options.keep_attr, self.options.keep_owner);
        let before = directory.before.get().copied();
        let before_us = unfinished::local_idle_before_us(self.fs.env(), &self.options);
        let (local, remote) = (&directory.local, &directory.remote);
        // The ACL is set first: this needs the rights of the owner, and changes the mode.
        let mut unset = match self.options.xattrs {
            true => extended::get(self, remote, local).await,
            false => Vec::new(),
        };
        let opened = self.opened.clone();
        let complete = move || {
            // Opens the directory before its new mode may exclude the owner.
            let open = durable::open_directory(&path);
            let cleared = match before {
                Some(_) => unfinished::clear_local(&path, before_us),
                None => 0,
            };
            if !keep_attr {
                opened.close(&path);
                return (open, cleared, Vec::new());
            }
            opened.forget(&path);
            let on = On::Path(&path);
            let mut unset = attributes::set(&path, on, Kind::Directory, &attr, keep_owner);
            let are_kept =
                |before| attributes::are_kept(&before, Kind::Directory, &attr, keep_owner);
            if before.is_some_and(are_kept) {
                // The transfer that made the directory has already reported this.
                unset.retain(|unset| !unset.is_of_other_owner());
            }
            (open, cleared, unset)
        };
        let (open, cleared, unset_here) = self.fs.env().blocking(complete).await;
        add(&self.tally.progress.cleared, cleared);
        unset.extend(unset_here);
        self.tally.unset(local, remote, unset);
        let env = self.fs.env();
        let kept = self.durable.sync_opened(env, local, open).await;
        self.keep(local, remote, kept);
    }

    fn sort(&self, directory: &Directory, listed: Listed<Entry, Bytes>) -> Batch<Get> {
        let mut batch = Batch {
            files: Vec::new(),
            directories: Vec::new(),
            rest: listed.rest,
        };
        for entry in listed.entries {
            let local = local::join(&directory.local, &entry.name);
            if entry.is_directory() {
                match directory.remote.join_entry(&entry) {
                    Ok(remote) => batch
                        .directories
                        .push(Directory::new(local, remote, &entry)),
                    Err(refusal) => self.tally.failed(&local, &directory.remote, refusal),
                }
            } else if let Some(special) = Special::of_entry(&entry) {
                self.tally.progress.skipped_special(special);
            } else {
                add(&self.tally.progress.found_files, 1);
                add(&self.tally.progress.found_bytes, bytes_of(&entry));
                batch.files.push(entry);
            }
        }
        batch
    }
}

#[async_trait]
impl Way for Get {
    type Directory = Directory;
    type Cursor = Bytes;
    type File = Entry;
    const LISTS_CONTENTS: bool = true;

    fn tally(&self) -> &Tally {
        &self.tally
    }

    async fn expand(&self, directory: &Directory, cursor: Option<Bytes>) -> Option<Batch<Get>> {
        let expanded = async {
            if cursor.is_none() {
                self.make(directory).await?;
            }
            let after = cursor.unwrap_or_default();
            let at = &directory.remote;
            listing::list_with_content(&self.fs, at, self.when, &after, PAGE_ENTRIES).await
        };
        match expanded.await {
            Ok(listed) => Some(self.sort(directory, listed.value)),
            Err(refusal) => {
                self.tally
                    .failed(&directory.local, &directory.remote, refusal);
                None
            }
        }
    }

    async fn transfer(&self, directory: &Directory, entry: Entry) {
        let local = local::join(&directory.local, &entry.name);
        match directory.remote.join_entry(&entry) {
            Ok(remote) => get_file::get(self, &local, &remote, entry).await,
            Err(refusal) => self.tally.failed(&local, &directory.remote, refusal),
        }
    }

    async fn finish(&self, directory: &Directory) {
        match self.check_in_place(directory).await {
            Ok(()) => self.complete(directory).await,
            Err(refusal) => self
                .tally
                .failed(&directory.local, &directory.remote, refusal),
        }
    }
}
