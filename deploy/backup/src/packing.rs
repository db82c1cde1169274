//! Copies extents from a cluster into packs.
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use dfs_fs::Fs;
use dfs_wire::{Code, Refusal, v1};
use futures::stream::{self, BoxStream, StreamExt, TryStreamExt};

use crate::archive::Archive;
use crate::catalog::pack_name;
use crate::messages::Place;

/// A pack has at most this many bytes and extents. It is written with one request, from memory.
const PACK_BYTES: u64 = 16 << 20;
const PACK_EXTENTS: usize = 4096;
/// The number of packs that are filled and written at the same time, and of the loads for each.
const PACKS_AT_ONCE: usize = 4;
const LOADS_AT_ONCE: usize = 16;

/// The places of extents, by their ids.
#[derive(Default)]
pub(crate) struct Places(BTreeMap<(u64, u64), Place>);

impl Places {
    /// Keeps the first pack of each extent.
    pub(crate) fn add(&mut self, places: &[Place]) {
        for place in places {
            let known = self
                .0
                .entry((place.session, place.counter))
                .or_insert(*place);
            if known.is_absent() && (place.is_lost || !place.is_absent()) {
                *known = *place;
            }
        }
    }

    pub(crate) fn get(&self, extent: &v1::ExtentRef) -> Option<Place> {
        let id = extent.extent?;
        let place = self.0.get(&(id.session, id.counter))?;
        (place.crc32c == extent.crc32c).then_some(*place)
    }

    /// Returns the place only if a pack has the extent.
    pub(crate) fn stored(&self, extent: &v1::ExtentRef) -> Option<Place> {
        self.get(extent).filter(|place| !place.is_absent())
    }

    pub(crate) fn is_lost(&self, extent: &v1::ExtentRef) -> bool {
        self.get(extent).is_some_and(|place| place.is_lost)
    }

    pub(crate) fn all(&self) -> impl Iterator<Item = &Place> {
        self.0.values()
    }
}

/// The result of loading an extent from the cluster.
pub(crate) enum Loaded {
    Bytes(Bytes),
    /// No file needs it.
    Deleted,
    /// It is needed, but all its copies are damaged or on dead units.
    Lost,
}

/// Writes the packs of one backup.
#[derive(Clone)]
pub(crate) struct Packer {
    pub(crate) archive: Archive,
    pub(crate) backup: u64,
    pub(crate) fs: Fs,
    /// The pin that keeps the extents.
    pub(crate) pin: v1::PinId,
}

impl Packer {
    /// Returns a place for each extent as the packs become durable. `named_lsn` names the extents.
    ///
    /// After an error, no further pack is started. Keep the places of the others, or each attempt leaves more packs.
    pub(crate) fn copy(
        &self,
        extents: Vec<v1::ExtentRef>,
        named_lsn: u64,
    ) -> BoxStream<'static, Result<Vec<Place>, Refusal>> {
        let (mut packs, mut bytes) = (Vec::<Vec<v1::ExtentRef>>::new(), 0);
        for extent in extents {
            let length = u64::from(extent.stored_length);
            bytes += length;
            match packs.last_mut() {
                Some(pack) if bytes <= PACK_BYTES && pack.len() < PACK_EXTENTS => pack.push(extent),
                _ => {
                    bytes = length;
                    packs.push(vec![extent]);
                }
            }
        }
        let (packer, failed) = (self.clone(), Arc::new(AtomicBool::new(false)));
        let has_failed = failed.clone();
        let packs = packs.into_iter();
        let packs = packs.take_while(move |_| !has_failed.load(Ordering::Relaxed));
        let packs = stream::iter(packs).map(move |pack| packer.clone().fill(pack, named_lsn));
        let written = packs.buffered(PACKS_AT_ONCE);
        written
            .inspect_err(move |_| failed.store(true, Ordering::Relaxed))
            .boxed()
    }

    async fn fill(
        self,
        extents: Vec<v1::ExtentRef>,
        named_lsn: u64,
    ) -> Result<Vec<Place>, Refusal> {
        let mut loads = Vec::with_capacity(extents.len());
        for extent in &extents {
            loads.push(load(self.fs.clone(), *extent, named_lsn));
        }
        let loads = stream::iter(loads).buffered(LOADS_AT_ONCE);
        let loaded: Vec<Loaded> = loads.try_collect().await?;
        self.write(&extents, loaded).await
    }

    /// Writes one pack.
    pub(crate) async fn write(
        &self,
        extents: &[v1::ExtentRef],
        loaded: Vec<Loaded>,
    ) -> Result<Vec<Place>, Refusal> {
        let mut places: Vec<Place> = extents.iter().map(Place::absent).collect();
        let (mut present, mut blocks) = (Vec::new(), Vec::new());
        for (index, loaded) in loaded.into_iter().enumerate() {
            match loaded {
                Loaded::Bytes(bytes) => {
                    present.push(index);
                    blocks.push(bytes);
                }
                Loaded::Deleted => {}
                Loaded::Lost => places[index].is_lost = true,
            }
        }
        if blocks.is_empty() {
            return Ok(places);
        }
        let (store, pack) = (&self.archive.store, self.archive.store.env.random_u64());
        let name = pack_name(self.backup, pack);
        let (envelope, own, lineage) = (
            self.archive.envelope.clone(),
            name.clone(),
            self.archive.lineage,
        );
        let encoded = store
            .env
            .blocking(move || envelope.encode(&own, lineage, blocks))
            .await;
        if !store.create(&name, encoded.parts).await? {
            return Err(self.archive.taken(&name));
        }
        let pack_bytes = encoded.spans.last().map_or(0, |span| span.end);
        for (index, span) in present.into_iter().zip(encoded.spans) {
            places[index] = Place {
                backup: self.backup,
                pack,
                pack_bytes,
                offset: span.start,
                bytes: span.end - span.start,
                ..places[index]
            };
        }
        Ok(places)
    }

    /// Call this before absent extents are written down. If the pin still keeps every state from `lsn` on, no such
    /// state needs them: a void frame has named them, or they belong to an earlier version.
    ///
    /// # Errors
    /// TRIMMED if the pin has not kept these states.
    pub(crate) async fn check_kept(&self, lsn: u64) -> Result<(), Refusal> {
        let pin = self.fs.pin(&self.pin).await?.value.pin.unwrap_or_default();
        if pin.cursor().is_some_and(|cursor| cursor <= lsn) {
            return Ok(());
        }
        let what = format!("cannot archive the files of LSN {lsn}");
        let why = format!("{} has not kept them", self.pin);
        let advice = "Try again. If it has exceeded its budget, raise the setting pin_budget_mib";
        Err(Refusal::new(Code::Trimmed, what, why).advice(advice))
    }
}

async fn load(fs: Fs, extent: v1::ExtentRef, named_lsn: u64) -> Result<Loaded, Refusal> {
    match Box::pin(fs.load_extent(&extent, named_lsn)).await {
        Err(refusal) if refusal.code() == Code::Reaped => Ok(Loaded::Deleted),
        Err(refusal) if refusal.is_data_loss() => {
            tracing::warn!(%refusal, "the cluster has lost an extent, and archiving goes on");
            Ok(Loaded::Lost)
        }
        loaded => loaded.map(Loaded::Bytes),
    }
}
