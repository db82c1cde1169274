//! Reads extents, and the contents of files, from the packs of an archive.
use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use dfs_extents::compression::decompress;
use dfs_extents::{Crc32c, Part, Parts};
use dfs_materializer::replay::ExtentSource;
use dfs_wire::contents::patched;
use dfs_wire::{Code, Refusal, v1};
use futures::future::{BoxFuture, FutureExt, Shared};
use futures::stream::{self, StreamExt, TryStreamExt};
use parking_lot::{Mutex, RwLock};

use crate::archive::{Archive, flawed};
use crate::catalog::base_name;
use crate::messages::Place;
use crate::packing::Places;

/// Extents of up to this size are read together with their neighbours, which are mostly needed next.
const SMALL_BYTES: u32 = 256 << 10;
/// A request reads all small extents in this many bytes of a pack.
const WINDOW_BYTES: u32 = 2 << 20;
const WINDOWS_KEPT: usize = 64;
/// The number of extents of one file that are read at the same time.
const AHEAD: usize = 3;

type Fetching = Shared<BoxFuture<'static, Result<Bytes, Refusal>>>;

struct Window {
    pack: u64,
    offset: u32,
    bytes: Fetching,
}

/// The extents of one backup.
pub(crate) struct Packs {
    archive: Archive,
    backup: u64,
    pub(crate) places: RwLock<Places>,
    windows: Mutex<VecDeque<Window>>,
}

impl Packs {
    pub(crate) fn new(archive: &Archive, backup: u64, known: &[Place]) -> Arc<Packs> {
        let mut places = Places::default();
        places.add(known);
        Arc::new(Packs {
            archive: archive.clone(),
            backup,
            places: RwLock::new(places),
            windows: Mutex::default(),
        })
    }

    /// Returns the place of an extent, which may be absent.
    pub(crate) fn place(&self, extent: &v1::ExtentRef) -> Result<Place, Refusal> {
        let place = self.places.read().get(extent);
        place.ok_or_else(|| {
            let why = format!("its backup has no place for {}", name_of(extent));
            self.archive.store.damaged(&base_name(self.backup), why)
        })
    }

    /// Returns whether no pack has an extent. Holes and patches need none.
    pub(crate) fn lacks(&self, extent: &v1::ExtentRef) -> bool {
        extent.extent.is_some() && self.places.read().stored(extent).is_none()
    }

    /// Returns whether the cluster had deleted or lost any extent before it was archived.
    pub(crate) fn lacks_some(&self) -> bool {
        self.places.read().all().any(Place::is_absent)
    }

    /// Returns whether a failed load can never succeed. Packs also seem to be missing while their disk is away.
    pub(crate) async fn is_final(&self, refusal: &Refusal) -> bool {
        match refusal.code() {
            Code::Lost | Code::Reaped => true,
            Code::Corrupt => self.archive.check_present().await.is_ok(),
            _ => false,
        }
    }

    fn window(&self, place: Place) -> (u32, Fetching) {
        let offset = place.offset - place.offset % WINDOW_BYTES;
        let mut windows = self.windows.lock();
        let known = windows
            .iter()
            .position(|it| (it.pack, it.offset) == (place.pack, offset));
        let window = known.and_then(|at| windows.remove(at)).unwrap_or_else(|| {
            let range = offset
                ..place
                    .pack_bytes
                    .min(offset.saturating_add(WINDOW_BYTES + SMALL_BYTES));
            let bytes = fetch(self.archive.clone(), place, range).boxed().shared();
            Window {
                pack: place.pack,
                offset,
                bytes,
            }
        });
        let bytes = window.bytes.clone();
        windows.push_front(window);
        windows.truncate(WINDOWS_KEPT);
        (offset, bytes)
    }

    /// Returns the contents of a file. They end with a refusal unless they have the checksum of the file.
    pub(crate) fn contents(self: &Arc<Packs>, content: v1::Content) -> Parts {
        let (packs, expected) = (self.clone(), content.crc32c);
        let patches = content.patches().to_vec();
        let inline = (!content.inline.is_empty()).then_some(Ok(Part::Bytes(content.inline)));
        let mut end = 0_u64;
        let stored = stream::iter(content.extents).map(move |extent| {
            let start = end;
            end += u64::from(extent.length);
            let patch = extent
                .is_patch()
                .then(|| patched(&patches, start..end))
                .flatten();
            packs.clone().part(extent, patch)
        });
        let parts: Parts = stream::iter(inline).chain(stored.buffered(AHEAD)).boxed();
        let checked = stream::try_unfold(
            (parts, Crc32c::default()),
            move |(mut parts, mut sum)| async move {
                match parts.try_next().await? {
                    Some(part) => {
                        sum.add(&part);
                        Ok(Some((part, (parts, sum))))
                    }
                    // 0 means that the checksum of the file is not known.
                    None if expected == 0 || expected == sum.value() => Ok(None),
                    None => {
                        let why = "its bytes do not have the checksum of its record";
                        let refusal = Refusal::new(Code::Corrupt, "an archived file", why);
                        Err(refusal.advice("Restore another version of it"))
                    }
                }
            },
        );
        checked.boxed()
    }

    /// `patch` has the bytes of a reference that stands for a patch (FOLD-W6).
    async fn part(
        self: Arc<Packs>,
        extent: v1::ExtentRef,
        patch: Option<Bytes>,
    ) -> Result<Part, Refusal> {
        let corrupt = |why: &str| {
            Refusal::new(Code::Corrupt, name_of(&extent), why)
                .advice("Restore another version of its file")
        };
        if extent.is_patch() {
            return patch
                .map(Part::Bytes)
                .ok_or_else(|| corrupt("its file lacks the patch"));
        }
        if extent.extent.is_none() {
            return Ok(Part::Hole(extent.length.into()));
        }
        let mut bytes = self.load(&extent).await?;
        if extent.is_compressed() {
            let decoded = self
                .archive
                .store
                .env
                .blocking(move || decompress(&bytes))
                .await;
            bytes = decoded.map_err(corrupt)?;
        }
        let used = extent.skip as usize..extent.skip as usize + extent.length as usize;
        match used.end <= bytes.len() {
            true => Ok(Part::Bytes(bytes.slice(used))),
            false => Err(corrupt("a file refers to bytes beyond its end")),
        }
    }
}

#[async_trait]
impl ExtentSource for Packs {
    /// Refuses with REAPED or LOST if the cluster no longer had the extent, and with CORRUPT if the archive has lost it.
    async fn load(&self, extent: &v1::ExtentRef) -> Result<Bytes, Refusal> {
        let place = self.place(extent)?;
        if place.is_lost {
            let why = "the cluster had lost it before it could be archived";
            return Err(Refusal::new(Code::Lost, name_of(extent), why));
        }
        if place.is_absent() {
            let why = "the cluster had deleted it before it could be archived";
            return Err(
                Refusal::new(Code::Reaped, name_of(extent), why).advice("Use a later moment")
            );
        }
        let rest = if place.bytes <= SMALL_BYTES {
            let (offset, window) = self.window(place);
            let window = window.await?;
            window.slice(window.len().min((place.offset - offset) as usize)..)
        } else {
            let range = place.offset..place.offset.saturating_add(place.bytes);
            fetch(self.archive.clone(), place, range).await?
        };
        let (archive, extent) = (self.archive.clone(), *extent);
        let open = move || -> Result<Bytes, Refusal> {
            let (name, offset) = (place.pack_name(), place.offset as usize);
            let block = archive.envelope.block(&name, offset, &rest);
            let bytes = block
                .map_err(|flaw| flawed(&archive.store, &name, flaw))?
                .bytes;
            let wrong = |why: Refusal| {
                archive
                    .store
                    .damaged(&name, format!("at offset {offset}, {why}"))
            };
            extent.check_stored(&bytes).map_err(wrong)?;
            Ok(bytes)
        };
        match place.bytes <= SMALL_BYTES {
            true => open(),
            false => self.archive.store.env.blocking(open).await,
        }
    }
}

fn name_of(extent: &v1::ExtentRef) -> String {
    let id = extent.extent.unwrap_or_default();
    format!("extent {}/{}", id.session, id.counter)
}

async fn fetch(archive: Archive, place: Place, range: Range<u32>) -> Result<Bytes, Refusal> {
    let (name, range) = (
        place.pack_name(),
        u64::from(range.start)..u64::from(range.end),
    );
    let refusal = match archive.store.get(&name, Some(range)).await {
        Ok(found) => return found.ok_or_else(|| archive.missing(&name)),
        Err(refusal) => refusal,
    };
    // Stores have no code of their own for a range beyond the end.
    match archive.store.size(&name).await {
        Ok(Some(size)) if size < u64::from(place.pack_bytes) => Err(archive
            .store
            .damaged(&name, format!("at offset {size}, it is cut off"))),
        _ => Err(refusal),
    }
}
