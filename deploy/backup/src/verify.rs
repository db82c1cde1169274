//! Verifies backups: replays each one, checks every byte of their files, and reads all files of the newest tree.
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;

use dfs_extents::crc32c;
use dfs_materializer::replay::Walked;
use dfs_wire::{Code, Refusal};
use futures::stream::{self, StreamExt, TryStreamExt};

use crate::archive::{Archive, LABELS};
use crate::catalog::{Backup, Catalog, base_name, check_name, directories};
use crate::lease::Lease;
use crate::losses::{LostFiles, Top, uses};
use crate::messages::{Check, Place};
use crate::replaying::{Replayed, Wanted, replay};
use crate::source::Packs;
use crate::tree::Pages;

/// The number of files that are read at the same time.
const AT_ONCE: usize = 4;
/// The most findings that are kept.
const DAMAGE_MAX: usize = 1_000;

/// The result of a verification.
#[derive(Default)]
pub(crate) struct Verified {
    pub(crate) backups: Vec<u64>,
    /// The last LSN of the newest of them.
    pub(crate) lsn: u64,
    /// The number of files of the archive that were read.
    pub(crate) archive_files: u64,
    /// The entries and bytes of the tree at `lsn`.
    pub(crate) entries: u64,
    pub(crate) bytes: u64,
    /// The first finding in each damaged file.
    pub(crate) damage: Vec<Refusal>,
    /// The files at `lsn` and in snapshots whose bytes the cluster had lost or deleted. The archive is not damaged by this.
    pub(crate) lost: LostFiles,
    /// These files, or earlier versions of any file, need such bytes.
    pub(crate) has_losses: bool,
    /// The earlier backups that lack such bytes. Their files are not in `lost`.
    pub(crate) incomplete: Vec<u64>,
    /// The newest backup of the archive was verified.
    pub(crate) has_newest: bool,
}

impl Verified {
    /// Notes damage, and returns any other error.
    fn note<T>(&mut self, outcome: Result<T, Refusal>) -> Result<Option<T>, Refusal> {
        match outcome {
            Err(refusal) if refusal.code() == Code::Corrupt => {
                let is_known = self
                    .damage
                    .iter()
                    .any(|it| it.get().what == refusal.get().what);
                if !is_known && self.damage.len() < DAMAGE_MAX {
                    self.damage.push(refusal);
                }
                Ok(None)
            }
            outcome => outcome.map(Some),
        }
    }

    /// Writes the result into the archive, where the archiver finds it.
    pub(crate) async fn record(&self, archive: &Archive) -> Result<Check, Refusal> {
        let check = Check {
            time_us: archive.store.env.wall_us(),
            backup: self.backups.last().copied().unwrap_or(0),
            damage: self
                .damage
                .first()
                .map(ToString::to_string)
                .unwrap_or_default(),
        };
        // The last name counts, so it must follow one from a machine whose clock is ahead.
        let last = archive.store.numbers("checks").await?.pop().unwrap_or(0);
        let name = check_name(check.time_us.max(last.saturating_add(1)));
        archive.create(&name, &check).await?;
        Ok(check)
    }
}

/// Says whether snapshots are searched for lost files. That reads the names of each one.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Snapshots {
    Searched,
    LeftOut,
}

struct Verifier {
    snapshots: Snapshots,
    archive: Archive,
    work_dir: Option<PathBuf>,
    /// The files that were read as a whole.
    seen: BTreeSet<String>,
    found: Verified,
}

/// Verifies one backup, or all of them and every other file. Damage is a result, and no error.
pub(crate) async fn verify(
    archive: &Archive,
    only: Option<u64>,
    work_dir: Option<PathBuf>,
    snapshots: Snapshots,
) -> Result<Verified, Refusal> {
    let catalog = Catalog::read(archive).await?;
    let numbers = catalog.select(archive, only)?;
    let last = numbers.last().copied();
    let mut verifier = Verifier {
        snapshots,
        archive: archive.clone(),
        work_dir,
        seen: BTreeSet::new(),
        found: Verified::default(),
    };
    for number in numbers {
        let lease = match Lease::take(archive, number).await {
            Err(refusal) if refusal.code() == Code::NotFound && Some(number) != last => continue,
            lease => lease?,
        };
        let outcome = Box::pin(verifier.backup(number, Some(number) == last)).await;
        lease.release().await;
        verifier.found.note(outcome)?;
        verifier.found.backups.push(number);
    }
    Box::pin(verifier.other_files(only)).await?;
    Ok(Verified {
        archive_files: verifier.seen.len() as u64,
        has_newest: last == Some(catalog.newest),
        ..verifier.found
    })
}

impl Verifier {
    async fn backup(&mut self, number: u64, reads_tree: bool) -> Result<(), Refusal> {
        let backup = Backup::read(&self.archive, number).await?;
        let deleted = Box::pin(self.deleted_snapshots(&backup)).await?;
        let [log, ..] = directories(number);
        let chunks = self.archive.store.list(&log).await?;
        let replayed = Box::pin(replay(&backup, Wanted::Everything, self.work_dir.clone())).await?;
        if reads_tree {
            self.found.lost = deleted;
        } else if deleted.count > 0 || replayed.packs.places.read().all().any(|it| it.is_lost) {
            self.found.incomplete.push(number);
        }
        let mut by_pack = BTreeMap::<String, Vec<Place>>::new();
        for place in replayed
            .packs
            .places
            .read()
            .all()
            .filter(|it| !it.is_absent())
        {
            by_pack.entry(place.pack_name()).or_default().push(*place);
        }
        self.seen.insert(base_name(number));
        self.seen.extend(backup.index_names());
        for chunk in chunks {
            if chunk
                .name
                .rsplit('/')
                .next()
                .is_some_and(|lsn| lsn.len() == 20 && lsn.parse::<u64>().is_ok())
            {
                self.seen.insert(chunk.name);
            }
        }
        self.files(by_pack).await?;
        self.found.lsn = replayed.state.stamp().lsn;
        let (state, packs) = (replayed.state.clone(), replayed.packs.clone());
        let placed = self
            .archive
            .store
            .env
            .blocking(move || -> Result<(), Refusal> {
                state
                    .extents()?
                    .try_for_each(|extent| packs.place(&extent?).map(drop))
            });
        placed.await?;
        if reads_tree {
            for root in Top::roots(&replayed.state)? {
                self.tree(&replayed, &root).await?;
            }
        }
        if reads_tree && self.snapshots == Snapshots::Searched {
            let mut lost = self.found.lost.clone();
            let adding = move || lost.add_unarchived_past(&replayed).map(|any| (lost, any));
            (self.found.lost, self.found.has_losses) =
                self.archive.store.env.blocking(adding).await?;
        }
        Ok(())
    }

    /// Returns the lost files of snapshots that were deleted while an older build copied the base. It searches the state
    /// of the base, because the log after it removes these snapshots.
    async fn deleted_snapshots(&self, backup: &Backup) -> Result<LostFiles, Refusal> {
        if self.snapshots == Snapshots::LeftOut
            || !backup.places().await?.iter().any(Place::is_deleted)
        {
            return Ok(LostFiles::default());
        }
        let start = Wanted::Lsn(backup.base.snapshot.lsn);
        let base = Box::pin(replay(backup, start, self.work_dir.clone())).await?;
        let search = move || LostFiles::of_deleted_snapshots(&base);
        self.archive.store.env.blocking(search).await
    }

    /// Reads the files that were not read before. Those with places are packs, and must have these extents.
    async fn files(&mut self, files: BTreeMap<String, Vec<Place>>) -> Result<(), Refusal> {
        let mut reads = Vec::new();
        for (name, places) in files {
            if self.seen.insert(name.clone()) {
                reads.push(read_whole(self.archive.clone(), name, places));
            }
        }
        let mut reads = stream::iter(reads).buffered(AT_ONCE);
        while let Some(outcome) = reads.next().await {
            self.found.note(outcome)?;
        }
        Ok(())
    }

    /// Reads every file as a restore does, and compares it with the size and the checksum of its record. The files that
    /// a branch inherits are only looked up, because their packs were checked, and most of them were just read.
    async fn tree(&mut self, replayed: &Replayed, root: &Top) -> Result<(), Refusal> {
        let packs = &replayed.packs;
        let mut pages = Pages::new(&self.archive.store.env, replayed, &root.path)?;
        while let Some(page) = pages.read_next().await? {
            let mut reads = Vec::new();
            for walked in page {
                let is_inherited = walked.entry.lsn <= root.fork_lsn && root.fork_lsn > 0;
                let is_lost = match is_inherited {
                    true => uses(&walked, |extent| packs.lacks(extent)),
                    false => uses(&walked, |extent| packs.places.read().is_lost(extent)),
                };
                if is_lost {
                    self.found.lost.add(root, &walked.path);
                } else if !is_inherited {
                    reads.push(read_entry(packs.clone(), root.shown(&walked.path), walked));
                }
            }
            let mut reads = stream::iter(reads).buffered(AT_ONCE);
            while let Some(outcome) = reads.next().await {
                self.found.entries += 1;
                let bytes = self.found.note(outcome)?;
                self.found.bytes += bytes.unwrap_or(0);
            }
        }
        Ok(())
    }

    /// Reads the files that no replay has reached: those after damage, leftovers, marks, and foreign ones.
    async fn other_files(&mut self, only: Option<u64>) -> Result<(), Refusal> {
        let mut files = BTreeMap::new();
        for directory in only.map_or_else(
            || vec![String::new()],
            |number| directories(number).to_vec(),
        ) {
            for file in self.archive.store.list(&directory).await? {
                files.insert(file.name, Vec::new());
            }
        }
        for label in LABELS {
            files.insert(label.to_owned(), Vec::new());
        }
        self.files(files).await
    }
}

async fn read_whole(archive: Archive, name: String, places: Vec<Place>) -> Result<(), Refusal> {
    let Some(blocks) = archive.blocks(&name).await? else {
        // A file that no backup needs may have been pruned since the listing.
        let is_needed = !places.is_empty() || LABELS.contains(&name.as_str());
        return if is_needed {
            Err(archive.missing(&name))
        } else {
            Ok(())
        };
    };
    for place in places {
        let found = blocks.binary_search_by_key(&(place.offset as usize), |block| block.offset);
        if !found.is_ok_and(|at| crc32c(&blocks[at].bytes) == place.crc32c) {
            let why = format!(
                "at offset {}, it lacks extent {}/{}",
                place.offset, place.session, place.counter
            );
            return Err(archive.store.damaged(&name, why));
        }
    }
    Ok(())
}

/// Returns the number of bytes that it has read.
async fn read_entry(packs: Arc<Packs>, shown: String, walked: Walked) -> Result<u64, Refusal> {
    let Some(content) = walked.entry.content else {
        return Ok(0);
    };
    let wrong = |why: String| Refusal::new(Code::Corrupt, &shown, why);
    let (mut parts, mut bytes) = (packs.contents(content), 0);
    loop {
        match parts.try_next().await {
            Ok(Some(part)) => bytes += part.length(),
            Ok(None) if bytes == walked.entry.size => return Ok(bytes),
            Ok(None) => {
                return Err(wrong(format!(
                    "it has {bytes} bytes instead of {}",
                    walked.entry.size
                )));
            }
            Err(refusal) if matches!(refusal.code(), Code::Corrupt | Code::Reaped) => {
                return Err(wrong(format!("it cannot be restored: {refusal}")));
            }
            Err(refusal) => return Err(refusal),
        }
    }
}
