//! Begins a backup: copies a snapshot of the state, and the extents that it needs and that the archive lacks.
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use dfs_fs::When;
use dfs_materializer::replay::{ExtentSource, Replay, stored_snapshot};
use dfs_wire::{Code, Refusal, v1};
use futures::TryStreamExt;
use parking_lot::Mutex;

use crate::archive::Archive;
use crate::catalog::{Backup, base_name, directories, index_name, last_check};
use crate::envelope::Header;
use crate::messages::{Base, Index, Place};
use crate::packing::{Packer, Places};
use crate::replaying::check_digest;

/// An index has at most this many places. New packs get one after this many bytes: an interrupted backup copies no
/// more than these again.
const INDEX_PLACES: usize = 1 << 16;
const INDEX_AFTER_BYTES: u64 = 256 << 20;

/// Says whether a backup may share packs with the one before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Sharing {
    Allowed,
    /// All extents are copied again.
    Never,
}

/// A complete base.
pub(crate) struct Made {
    pub(crate) base: Base,
    /// The bytes of the packs that this call has written.
    pub(crate) copied_bytes: u64,
}

/// Makes the base of `packer.backup`, which is the number after the newest one, from the present state. The pin must not
/// move during this call. The state is kept in `work_dir`, or in memory.
///
/// # Errors
/// CONFLICT if another writer has made this backup first.
pub(crate) async fn make(
    packer: &Packer,
    sharing: Sharing,
    work_dir: Option<PathBuf>,
) -> Result<Made, Refusal> {
    let (archive, fs) = (&packer.archive, &packer.fs);
    let lineage = fs.lineage().await?;
    let known = Box::pin(known_places(packer, &lineage, sharing)).await?;
    let head = fs.resolve(When::Head).await?;
    let snapshot = Box::pin(fs.snapshot_at_least(head.lsn)).await?;
    let mut indexes = Indexes {
        archive,
        backup: packer.backup,
        ids: Vec::new(),
        pending: Vec::new(),
        copied_bytes: 0,
    };
    let state = Box::pin(copy_snapshot(packer, &snapshot, work_dir)).await?;
    indexes.add_new(state.places).await?;
    let bytes = state
        .extents
        .iter()
        .map(|it| u64::from(it.stored_length))
        .sum();
    let (shared, lacking) = divide(state.extents, &known);
    indexes.pending.extend(shared);
    let (mut lacks_some, mut order) = (false, lacking.clone().into_iter());
    let mut packs = packer.copy(lacking, snapshot.lsn);
    while let Some(mut places) = packs.try_next().await? {
        for (place, extent) in places.iter_mut().zip(order.by_ref()) {
            if place.is_absent() {
                *place = known.stored(&extent).unwrap_or(*place);
                lacks_some |= place.is_absent();
            }
        }
        indexes.add_new(places).await?;
    }
    indexes.flush().await?;
    if lacks_some {
        packer.check_kept(snapshot.lsn).await?;
    }
    let base = Base {
        snapshot,
        log_time_us: state.log_time_us,
        lineage,
        created_us: archive.store.env.wall_us(),
        indexes: indexes.ids,
        bytes,
    };
    archive.check_present().await?;
    if archive
        .create(&base_name(packer.backup), &base)
        .await?
        .is_none()
    {
        let what = format!(
            "cannot make backup {} in {}",
            packer.backup, archive.store.target
        );
        let advice = "dfsctl backup list shows it; run this again for a newer one";
        return Err(
            Refusal::new(Code::Conflict, what, "another writer has just made it").advice(advice),
        );
    }
    Ok(Made {
        base,
        copied_bytes: indexes.copied_bytes,
    })
}

/// Returns what the backup before this one has, and what interrupted attempts have copied.
async fn known_places(
    packer: &Packer,
    lineage: &v1::LogLineage,
    sharing: Sharing,
) -> Result<Places, Refusal> {
    let (archive, mut known) = (&packer.archive, Places::default());
    let [_, own_indexes, _] = directories(packer.backup);
    for file in archive.store.list(&own_indexes).await? {
        // After a promotion, an id may belong to another extent.
        let header = archive.store.get(&file.name, None).await?;
        let header = header.and_then(|bytes| Header::parse(&bytes).ok());
        if header.is_some_and(|header| header.lineage == archive.lineage) {
            let index = unless_damaged(archive.clone().read::<Index>(file.name).await)?;
            let mut places = index.map(|it| it.message.places).unwrap_or_default();
            places.retain(|place| place.backup == packer.backup);
            known.add(&places);
        }
    }
    let is_sound = last_check(archive)
        .await?
        .is_none_or(|check| check.damage.is_empty());
    if sharing == Sharing::Allowed && is_sound && packer.backup > 1 {
        let earlier = places_of(archive, packer.backup - 1, lineage).await;
        known.add(&unless_damaged(earlier)?.unwrap_or_default());
    }
    Ok(known)
}

fn unless_damaged<T>(read: Result<T, Refusal>) -> Result<Option<T>, Refusal> {
    match read {
        Err(refusal) if refusal.code() == Code::Corrupt => Ok(None),
        read => read.map(Some),
    }
}

async fn places_of(
    archive: &Archive,
    number: u64,
    lineage: &v1::LogLineage,
) -> Result<Vec<Place>, Refusal> {
    let backup = Backup::read(archive, number).await?;
    if backup.base.lineage != *lineage {
        return Ok(Vec::new());
    }
    let mut places = backup.places().await?;
    let mut chunks = backup.chunks().await?;
    while let Some((_, chunk)) = chunks.read_next().await? {
        places.extend(chunk.places);
    }
    Ok(places)
}

/// Returns the places that are shared, and the extents to copy. A pack is shared only if at least half of it is
/// needed, so that a few old extents do not keep many dead ones for ever.
fn divide(extents: Vec<v1::ExtentRef>, known: &Places) -> (Vec<Place>, Vec<v1::ExtentRef>) {
    let mut used = BTreeMap::<(u64, u64), u64>::new();
    for place in extents.iter().filter_map(|extent| known.stored(extent)) {
        *used.entry((place.backup, place.pack)).or_default() += u64::from(place.bytes);
    }
    let (mut shared, mut lacking) = (Vec::new(), Vec::new());
    for extent in extents {
        match known.stored(&extent) {
            Some(it) if used[&(it.backup, it.pack)] * 2 >= u64::from(it.pack_bytes) => {
                shared.push(it)
            }
            _ => lacking.push(extent),
        }
    }
    (shared, lacking)
}

/// A snapshot that the archive has.
struct Copied {
    /// The places of its own extents.
    places: Vec<Place>,
    /// The extents that its state needs.
    extents: Vec<v1::ExtentRef>,
    log_time_us: u64,
}

/// Copies the extents of the snapshot while it loads them. So the base is known to be readable.
async fn copy_snapshot(
    packer: &Packer,
    row: &v1::SnapshotRow,
    work_dir: Option<PathBuf>,
) -> Result<Copied, Refusal> {
    let env = &packer.archive.store.env;
    let source = Arc::new(Copying {
        packer: packer.clone(),
        lsn: row.lsn,
        places: Mutex::default(),
    });
    let mut replay =
        Replay::load(env, work_dir, stored_snapshot(source.clone(), row.clone())).await?;
    let stamp = replay.stamp();
    check_digest(stamp, row.digest)?;
    let listing = env.blocking(move || -> Result<Vec<v1::ExtentRef>, Refusal> {
        replay.state()?.extents()?.collect()
    });
    let extents = listing.await?;
    let places = std::mem::take(&mut *source.places.lock());
    Ok(Copied {
        places,
        extents,
        log_time_us: stamp.log_time_us,
    })
}

struct Copying {
    packer: Packer,
    lsn: u64,
    places: Mutex<Vec<Place>>,
}

#[async_trait]
impl ExtentSource for Copying {
    async fn load(&self, extent: &v1::ExtentRef) -> Result<Bytes, Refusal> {
        // The block map has these extents only since the record that follows the snapshot.
        let named_lsn = self.packer.fs.resolve(When::Head).await?.lsn.max(self.lsn);
        let bytes = Box::pin(self.packer.fs.load_extent(extent, named_lsn)).await?;
        let loaded = vec![Some(bytes.clone())];
        let places = self
            .packer
            .write(std::slice::from_ref(extent), loaded)
            .await?;
        self.places.lock().extend(places);
        Ok(bytes)
    }
}

/// Writes the indexes of a base.
struct Indexes<'a> {
    archive: &'a Archive,
    backup: u64,
    ids: Vec<u64>,
    pending: Vec<Place>,
    copied_bytes: u64,
}

impl Indexes<'_> {
    async fn add_new(&mut self, places: Vec<Place>) -> Result<(), Refusal> {
        let before = self.copied_bytes;
        self.copied_bytes += places.iter().map(|it| u64::from(it.bytes)).sum::<u64>();
        self.pending.extend(places);
        if before / INDEX_AFTER_BYTES < self.copied_bytes / INDEX_AFTER_BYTES {
            self.flush().await?;
        }
        Ok(())
    }

    async fn flush(&mut self) -> Result<(), Refusal> {
        let pending = std::mem::take(&mut self.pending);
        for places in pending.chunks(INDEX_PLACES) {
            let id = self.archive.store.env.random_u64();
            let (name, index) = (
                index_name(self.backup, id),
                Index {
                    places: places.to_vec(),
                },
            );
            if self.archive.create(&name, &index).await?.is_none() {
                return Err(self.archive.taken(&name));
            }
            self.ids.push(id);
        }
        Ok(())
    }
}
