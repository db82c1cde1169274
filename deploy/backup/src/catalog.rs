//! The names of the files of an archive, and the backups that they form.
use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use dfs_wire::{Code, Refusal, v1};
use futures::stream::{self, BoxStream, StreamExt, TryStreamExt};

use crate::archive::{Archive, Hashed};
use crate::messages::{Base, Check, Chunk, Index, Place};

/// The number of chunks or indexes that are read at the same time.
const AHEAD: usize = 8;
/// If more bases than these seem to be missing, the highest number is that of a foreign file.
const MISSING_MAX: u64 = 1_000;

pub(crate) fn base_name(backup: u64) -> String {
    format!("bases/{backup:08}")
}

pub(crate) fn mark_name(backup: u64) -> String {
    format!("pruned/{backup:08}")
}

/// Returns the directories with the chunks, the indexes and the packs that were written for a backup.
pub(crate) fn directories(backup: u64) -> [String; 3] {
    ["log", "index", "packs"].map(|kind| format!("{kind}/{backup:08}"))
}

pub(crate) fn chunk_name(backup: u64, first_lsn: u64) -> String {
    format!("log/{backup:08}/{first_lsn:020}")
}

pub(crate) fn index_name(backup: u64, id: u64) -> String {
    format!("index/{backup:08}/{id:016x}")
}

pub(crate) fn pack_name(backup: u64, id: u64) -> String {
    format!("packs/{backup:08}/{id:016x}")
}

pub(crate) fn check_name(time_us: u64) -> String {
    format!("checks/{time_us:020}")
}

/// The numbers of the backups, in ascending order.
pub(crate) struct Catalog {
    /// These are not pruned. Numbers have no gaps, so a backup is here even if its base is missing.
    pub(crate) live: Vec<u64>,
    pub(crate) pruned: Vec<u64>,
    /// The highest number so far; 0 if there is none.
    pub(crate) newest: u64,
}

impl Catalog {
    pub(crate) async fn read(archive: &Archive) -> Result<Catalog, Refusal> {
        // The marks come first: a backup is marked only after a newer base exists, so that one is listed too.
        let pruned = archive.store.numbers("pruned").await?;
        let logs = archive.store.numbers("log").await?;
        let bases = archive.store.numbers("bases").await?;
        let known = (pruned.len() + bases.len()) as u64;
        let highest = pruned.iter().chain(&logs).chain(&bases).copied();
        let newest = highest
            .filter(|it| *it <= known + MISSING_MAX)
            .max()
            .unwrap_or(0);
        let live = (1..=newest)
            .filter(|it| pruned.binary_search(it).is_err())
            .collect();
        Ok(Catalog {
            live,
            pruned,
            newest,
        })
    }

    /// Returns the backup with this number, or else all. There is at least one.
    pub(crate) fn select(&self, archive: &Archive, only: Option<u64>) -> Result<Vec<u64>, Refusal> {
        let mut numbers = self.live.clone();
        numbers.retain(|number| only.is_none_or(|only| only == *number));
        if numbers.is_empty() {
            return Err(no_backup(archive, only));
        }
        Ok(numbers)
    }
}

/// The log with which backups are compared. A promotion or a rewind gives up records, and the cluster uses their LSNs again.
/// The default has given up nothing.
#[derive(Default)]
pub(crate) struct History(Option<v1::LogLineage>);

impl History {
    pub(crate) fn of(lineage: v1::LogLineage) -> History {
        History(Some(lineage))
    }

    /// Returns that of the newest backup whose base is not damaged.
    pub(crate) async fn newest(archive: &Archive, catalog: &Catalog) -> Result<History, Refusal> {
        for number in catalog.live.iter().rev() {
            match Backup::read(archive, *number).await {
                Err(refusal) if refusal.code() == Code::Corrupt => {}
                newest => return Ok(History::of(newest?.base.lineage)),
            }
        }
        Ok(History::default())
    }

    /// Returns the last LSN that this log shares with a backup, if it has given up the backup's record at `lsn`.
    pub(crate) fn given_up_after(&self, backup: &Backup, lsn: u64) -> Option<u64> {
        let shared_lsn = self.0.as_ref()?.common_until(&backup.base.lineage);
        (shared_lsn < lsn).then_some(shared_lsn)
    }
}

/// Names the records of a backup that were given up.
pub(crate) fn given_up_records(backup: u64, shared_lsn: u64) -> String {
    format!(
        "the records of backup {backup} after lsn {shared_lsn} were given up in a promotion or a rewind"
    )
}

pub(crate) fn no_backup(archive: &Archive, number: Option<u64>) -> Refusal {
    let target = &archive.store.target;
    let Some(number) = number else {
        let what = format!("no backup in {target}");
        let advice = "Wait for it, or run the command again that began it";
        return Refusal::new(Code::NotFound, what, "the first one is not complete").advice(advice);
    };
    let what = format!("no backup {number} in {target}");
    Refusal::new(Code::NotFound, what, "it was pruned, or never made")
        .advice("dfsctl backup list shows the backups")
}

/// Returns the result of the last verification. A damaged result counts as one that has found this damage.
pub(crate) async fn last_check(archive: &Archive) -> Result<Option<Check>, Refusal> {
    let Some(time_us) = archive.store.numbers("checks").await?.pop() else {
        return Ok(None);
    };
    match archive.clone().read::<Check>(check_name(time_us)).await {
        Err(refusal) if refusal.code() == Code::Corrupt => Ok(Some(Check {
            time_us,
            backup: 0,
            damage: refusal.to_string(),
        })),
        read => Ok(Some(read?.message)),
    }
}

/// Returns the packs of these places that the archive lacks, or has only in part. It lists them, and reads none.
pub(crate) async fn missing_packs(
    archive: &Archive,
    places: &[Place],
) -> Result<BTreeSet<String>, Refusal> {
    let stored = places.iter().filter(|place| !place.is_absent());
    let mut by_backup = BTreeMap::<u64, BTreeMap<u64, u64>>::new();
    for place in stored {
        let end = by_backup
            .entry(place.backup)
            .or_default()
            .entry(place.pack)
            .or_default();
        *end = (*end).max(u64::from(place.offset) + u64::from(place.bytes));
    }
    let mut missing = BTreeSet::new();
    for (backup, ends) in by_backup {
        let [.., directory] = directories(backup);
        let files = archive.store.list(&directory).await?;
        let sizes = BTreeMap::from_iter(files.into_iter().map(|file| (file.name, file.bytes)));
        for (pack, end) in ends {
            let name = pack_name(backup, pack);
            if sizes.get(&name).is_none_or(|size| *size < end) {
                missing.insert(name);
            }
        }
    }
    Ok(missing)
}

/// The last moment of a backup so far.
#[derive(Clone, Debug, Default)]
pub(crate) struct End {
    pub(crate) lsn: u64,
    pub(crate) time_us: u64,
    /// As in [`Chunk`].
    pub(crate) changed_lsn: u64,
    pub(crate) lost_extents: u64,
    /// The hash that the next chunk names.
    pub(crate) hash: Bytes,
}

impl End {
    pub(crate) fn after(chunk: &Chunk, hash: Bytes) -> End {
        End {
            lsn: chunk.last_lsn,
            time_us: chunk.last_time_us,
            changed_lsn: chunk.changed_lsn,
            lost_extents: chunk.lost_extents,
            hash,
        }
    }
}

/// A base and the log after it.
pub(crate) struct Backup {
    pub(crate) archive: Archive,
    pub(crate) number: u64,
    pub(crate) base: Base,
    hash: Bytes,
}

impl Backup {
    pub(crate) async fn read(archive: &Archive, number: u64) -> Result<Backup, Refusal> {
        let base = archive.clone().read::<Base>(base_name(number)).await?;
        Ok(Backup {
            archive: archive.clone(),
            number,
            base: base.message,
            hash: base.hash,
        })
    }

    /// Returns the moment of the base.
    pub(crate) fn start(&self) -> End {
        End {
            lsn: self.base.snapshot.lsn,
            time_us: self.base.log_time_us,
            changed_lsn: 0,
            lost_extents: self.base.lost_extents,
            hash: self.hash.clone(),
        }
    }

    /// Reads only the last chunk.
    pub(crate) async fn end(&self) -> Result<End, Refusal> {
        let Some(first_lsn) = self.first_lsns().await?.pop() else {
            return Ok(self.start());
        };
        let name = chunk_name(self.number, first_lsn);
        let last = self.archive.clone().read::<Chunk>(name).await?;
        Ok(End::after(&last.message, last.hash))
    }

    async fn first_lsns(&self) -> Result<Vec<u64>, Refusal> {
        let [log, ..] = directories(self.number);
        self.archive.store.numbers(&log).await
    }

    pub(crate) fn index_names(&self) -> Vec<String> {
        let ids = self.base.indexes.iter();
        ids.map(|id| index_name(self.number, *id)).collect()
    }

    /// Returns the places of the extents of the base.
    pub(crate) async fn places(&self) -> Result<Vec<Place>, Refusal> {
        let (mut indexes, mut places) = (
            read_all::<Index>(&self.archive, self.index_names()),
            Vec::new(),
        );
        while let Some(index) = indexes.try_next().await? {
            places.extend(index.message.places);
        }
        Ok(places)
    }

    pub(crate) async fn chunks(&self) -> Result<Chunks, Refusal> {
        let first_lsns = self.first_lsns().await?;
        let names = first_lsns
            .iter()
            .map(|lsn| chunk_name(self.number, *lsn))
            .collect();
        Ok(Chunks {
            archive: self.archive.clone(),
            number: self.number,
            files: read_all(&self.archive, names),
            first_lsns: first_lsns.into_iter(),
            end: self.start(),
        })
    }
}

fn read_all<M>(
    archive: &Archive,
    names: Vec<String>,
) -> BoxStream<'static, Result<Hashed<M>, Refusal>>
where
    M: prost::Message + Default + 'static,
{
    let archive = archive.clone();
    let reads = stream::iter(names).map(move |name| archive.clone().read::<M>(name));
    reads.buffered(AHEAD).boxed()
}

/// Returns the chunks of a backup in order, and checks that they form a chain.
pub(crate) struct Chunks {
    archive: Archive,
    number: u64,
    first_lsns: std::vec::IntoIter<u64>,
    files: BoxStream<'static, Result<Hashed<Chunk>, Refusal>>,
    end: End,
}

impl Chunks {
    /// Returns the name of the next chunk, and its message.
    pub(crate) async fn read_next(&mut self) -> Result<Option<(String, Chunk)>, Refusal> {
        let Some(first_lsn) = self.first_lsns.next() else {
            return Ok(None);
        };
        if first_lsn > self.end.lsn + 1 {
            return Err(self
                .archive
                .missing(&chunk_name(self.number, self.end.lsn + 1)));
        }
        let Some(chunk) = self.files.try_next().await? else {
            return Ok(None);
        };
        let name = chunk_name(self.number, first_lsn);
        if first_lsn <= self.end.lsn || chunk.message.previous != self.end.hash {
            return Err(self
                .archive
                .store
                .damaged(&name, "it does not continue the file before it"));
        }
        self.end = End::after(&chunk.message, chunk.hash);
        Ok(Some((name, chunk.message)))
    }
}
