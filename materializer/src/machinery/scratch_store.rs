//! A store for one refold. It is on the role's disk if a second state may not fit into memory, which is twice as fast.
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use dfs_wire::{Code, Refusal};

use super::hub::RoleHub;
use super::open::VIEW_DIR;
use crate::control::slicing;
use crate::view::{LsmView, MemoryView, View};

const DIR: &str = "refold";
/// Memory is used if it is this many times larger than the role's own store, whose rows are compressed.
const STORES_IN_MEMORY: u64 = 32;
/// The disk must have space for this many stores like the role's own: a refold sweeps nothing, and compactions copy tables.
const STORES: u64 = 3;
/// And for the journals of a new store.
const JOURNALS_BYTES: u64 = 256 << 20;

/// Where refolds have their stores. Only one runs at a time.
#[derive(Default)]
pub(crate) struct ScratchPlace {
    is_on_disk: AtomicBool,
    /// The disk has failed a refold, or has become full during one.
    avoids_disk: AtomicBool,
    /// Only tests set it, to force a refold onto the disk. It replaces the memory that the system reports.
    pub(super) memory_bytes: OnceLock<u64>,
}

/// Returns an empty store that is deleted with its last user. Without space on the disk it is in memory, because replicas that
/// differ answer nothing until a refold has ended.
pub(super) async fn open(hub: &RoleHub) -> Arc<dyn View> {
    let on_disk = open_on_disk(hub).await;
    hub.scratch
        .is_on_disk
        .store(on_disk.is_some(), Ordering::Relaxed);
    match on_disk {
        Some(view) => Arc::new(view),
        None => Arc::new(MemoryView::new()),
    }
}

async fn open_on_disk(hub: &RoleHub) -> Option<LsmView> {
    let avoids_disk = hub.scratch.avoids_disk.load(Ordering::Relaxed);
    let dir = hub.dir().filter(|_| !avoids_disk)?;
    // The previous one may still be closing.
    let path = dir.join(DIR).join(hub.env.wall_us().to_string());
    let memory_bytes = hub.scratch.memory_bytes.get().copied();
    let of_slices = hub
        .slices
        .map
        .load()
        .as_deref()
        .map_or(0, slicing::total_bytes);
    let opening = move || {
        let memory_bytes = memory_bytes.or_else(dfs_env::memory::usable_bytes);
        // It may get all slices, if it begins before their first map.
        let memory_bytes = memory_bytes.map(|it| it.saturating_sub(of_slices * STORES_IN_MEMORY));
        uses_disk(&dir, memory_bytes).then(|| LsmView::temporary(&path))
    };
    hub.env.blocking(opening).await?.ok()
}

/// Ends a refold whose disk fails, or is needed for the role's own store. The next one uses memory.
pub(super) fn check_disk(hub: &RoleHub, has_failed: bool) -> Result<(), Refusal> {
    let is_unfit = has_failed || hub.store_full.load(Ordering::Relaxed);
    if is_unfit && hub.scratch.is_on_disk.load(Ordering::Relaxed) {
        hub.scratch.avoids_disk.store(true, Ordering::Relaxed);
        let why = "the disk is full or has failed; the next attempt uses memory";
        return Err(Refusal::new(Code::Busy, "refold", why));
    }
    Ok(())
}

/// `memory_bytes` is `None` if it is not known.
fn uses_disk(dir: &Path, memory_bytes: Option<u64>) -> bool {
    let own = bytes_below(&dir.join(VIEW_DIR));
    let free = dfs_env::space_of(dir).map_or(0, |space| space.beyond_headroom());
    memory_bytes.is_none_or(|bytes| bytes <= own * STORES_IN_MEMORY)
        && free > own * STORES + JOURNALS_BYTES
}

/// Returns whether the disk has space for a second copy of the role's store. Blocks on the disk.
pub(super) fn fits_again(dir: &Path) -> bool {
    dfs_env::space_of(dir).is_ok_and(|it| it.beyond_headroom() > bytes_below(&dir.join(VIEW_DIR)))
}

/// Ignores files that a compaction deletes at the same time.
fn bytes_below(dir: &Path) -> u64 {
    let entries = std::fs::read_dir(dir).into_iter().flatten().flatten();
    let sizes = entries.map(|entry| match entry.metadata() {
        Ok(found) if found.is_dir() => bytes_below(&entry.path()),
        found => found.map_or(0, |it| it.len()),
    });
    sizes.sum()
}

/// Deletes what a killed process has left. Blocks on the disk.
pub(super) fn remove_leftovers(dir: &Path) {
    let _ = std::fs::remove_dir_all(dir.join(DIR)); // usually there is none
}
