//! Removes a file, a symlink, an empty directory, or a directory with everything below it.

use dfs_wire::v1::mutate;
use dfs_wire::{Code, Refusal, v1};
use futures::stream::{self, StreamExt, TryStreamExt};

use crate::address::Address;
use crate::entry::{Committed, Entry};
use crate::fs::Fs;
use crate::when::When;

/// The entries of a large tree that are removed at the same time: half of the slots of a session.
const AT_ONCE: usize = 32;
/// The attempts to remove exactly the version of an entry that was seen.
const CHECKS_MAX: usize = 4;
/// The entries that are listed at a time.
const PAGE_ENTRIES: u32 = 1024;

/// The records of a removal.
#[derive(Clone, Copy, Debug)]
pub struct Removal {
    /// The LSN of the first record. Before it, nothing was removed.
    pub first_lsn: u64,
    pub last: Committed,
}

/// A directory whose entries are removed one by one.
struct Emptied {
    at: Address,
    entry: Box<Entry>,
    /// The last name that was listed.
    after: Vec<u8>,
    is_listed: bool,
    entries: u64,
}

impl Emptied {
    fn new(at: Address, entry: Entry) -> Emptied {
        Emptied {
            at,
            entry: Box::new(entry),
            after: Vec::new(),
            is_listed: false,
            entries: 0,
        }
    }
}

impl Fs {
    /// Removes an entry with one record, even if it is a large tree. Without `recursive`, `NotEmpty` for a directory
    /// with entries. If permissions limit this client, a tree of thousands of entries takes several records (FOLD-M3).
    pub async fn remove(&self, at: &Address, recursive: bool) -> Result<Committed, Refusal> {
        Ok(self.removal(at, recursive).await?.last)
    }

    /// Does the same, and also returns the LSN at which the removal began.
    pub async fn removal(&self, at: &Address, recursive: bool) -> Result<Removal, Refusal> {
        match self.remove_whole(at, recursive).await {
            // A condition on the version can hold only for a single record.
            Err(it) if it.code() == Code::NotEmpty && recursive && self.if_lsn.is_none() => {
                Box::pin(self.remove_in_parts(at)).await
            }
            done => done.map(|last| Removal {
                first_lsn: last.lsn,
                last,
            }),
        }
    }

    async fn remove_whole(&self, at: &Address, recursive: bool) -> Result<Committed, Refusal> {
        let remove = v1::Remove {
            path: Some(at.to_wire()),
            recursive,
        };
        self.mutate(at, mutate::Op::Remove(remove)).await
    }

    /// Removes each entry of a directory as a whole, and divides those again that are too large for that.
    async fn remove_in_parts(&self, at: &Address) -> Result<Removal, Refusal> {
        let top = self.stat(at, When::Head).await?.value;
        let mut todo = vec![Emptied::new(at.clone(), top)];
        let (mut first_lsn, mut last) = (u64::MAX, Committed::default());
        while let Some(mut directory) = todo.pop() {
            if directory.is_listed {
                // After a dry run, the entries are still there.
                if !self.dry_run {
                    last = self.remove_emptied(&directory).await?;
                }
                (first_lsn, last.entries) = (first_lsn.min(last.lsn), directory.entries);
                continue;
            }
            let page = self.list(&directory.at, When::Head, &directory.after, PAGE_ENTRIES);
            let page = page.await?.value;
            let mut removals = Vec::new();
            for entry in &page.entries {
                if entry.parent != directory.entry.inode {
                    return Err(replaced(&directory.at));
                }
                removals.push(Box::pin(
                    self.remove_part(directory.at.join_entry(entry)?, entry),
                ));
                directory.after = entry.name.to_vec();
            }
            directory.entries += page.entries.len() as u64;
            directory.is_listed = !page.more;
            todo.push(directory);
            let mut parts = stream::iter(removals).buffer_unordered(AT_ONCE);
            while let Some(part) = parts.try_next().await? {
                match part {
                    Part::Removed(lsn) => first_lsn = first_lsn.min(lsn),
                    Part::Missing => {}
                    Part::TooLarge(directory) => todo.push(directory),
                }
            }
        }
        Ok(Removal { first_lsn, last })
    }

    /// Returns the present version of an entry, unless its path now leads to another directory.
    async fn version_now(&self, at: &Address, seen: &Entry) -> Result<u64, Refusal> {
        let now = self.stat(at, When::Head).await?.value;
        if now.parent != seen.parent || seen.is_directory() && now.inode != seen.inode {
            return Err(replaced(at));
        }
        Ok(now.lsn)
    }

    async fn remove_emptied(&self, directory: &Emptied) -> Result<Committed, Refusal> {
        let Emptied { at, entry, .. } = directory;
        let lsn = self.version_now(at, entry).await?;
        self.remove_seen(at, entry, lsn).await
    }

    /// Removes an entry that was seen in this version, unless its path now leads to another directory.
    async fn remove_seen(
        &self,
        at: &Address,
        seen: &Entry,
        mut lsn: u64,
    ) -> Result<Committed, Refusal> {
        for _ in 0..CHECKS_MAX {
            match self.with_if_lsn(Some(lsn)).remove_whole(at, true).await {
                Err(refusal) if refusal.code() == Code::Conflict => {}
                removed => return removed,
            }
            lsn = self.version_now(at, seen).await?;
        }
        // Somebody changes it all the time. The inode of its parent still keeps the removal in the same directory.
        self.remove_whole(&Address::place_of(at.tree(), seen), true)
            .await
    }

    async fn remove_part(&self, at: Address, entry: &Entry) -> Result<Part, Refusal> {
        match self.remove_seen(&at, entry, entry.lsn).await {
            Ok(done) => Ok(Part::Removed(done.lsn)),
            Err(refusal) if refusal.code() == Code::NotFound => Ok(Part::Missing),
            Err(refusal) if refusal.code() == Code::NotEmpty => {
                Ok(Part::TooLarge(Emptied::new(at, entry.clone())))
            }
            Err(refusal) => Err(refusal),
        }
    }
}

fn replaced(at: &Address) -> Refusal {
    let why = "a directory of this path was replaced during the removal";
    Refusal::new(Code::Conflict, format!("cannot remove {at}"), why)
        .advice("Check the path before you repeat the removal")
}

/// The result for one entry of a large tree.
enum Part {
    Removed(u64),
    /// Another client has removed it.
    Missing,
    TooLarge(Emptied),
}
