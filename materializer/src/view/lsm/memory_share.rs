//! Keeps the block cache and the memtables in proportion to the store's share of the entries (FOLD-D10).
//!
//! fjall cannot change either size while it is open. So empty blocks take the place of the rest of the cache, and
//! memtables are flushed early. Both limits apply only from time to time, and a busy store may exceed them in between.
use super::Open;
use super::opening::memtable_bytes;
use crate::view::Keyspace;
use fjall::AbstractTree;
use lsm_tree::table::block::{BlockType, Header};
use lsm_tree::table::{Block, BlockOffset};
use lsm_tree::{Cache, Checksum, Slice};
use std::sync::atomic::{AtomicU64, Ordering};

/// The size that the cache counts for a placeholder. On a machine with many cores, each part of the cache has only 96 KiB.
const PLACEHOLDER_BYTES: u32 = 16 << 10;
/// No keyspace and no table has these numbers, so nobody reads a placeholder.
const NO_TABLE: (u64, u64) = (u64::MAX, u64::MAX);
/// At this many runs, fjall begins to compact them.
const RUNS_USUAL: usize = 4;

#[derive(Default)]
pub(super) struct MemoryShare {
    /// The part of the memory that the store should not use.
    unused_percent: AtomicU64,
    placeholders: AtomicU64,
}

impl MemoryShare {
    pub(super) fn set(&self, share: f64) {
        let percent = ((1.0 - share) * 100.0) as u64;
        self.unused_percent.store(percent, Ordering::Relaxed);
    }

    /// Frees the memory above the share. Blocks on the disk.
    pub(super) fn apply(&self, open: &Open) -> fjall::Result<()> {
        let percent = self.unused_percent.load(Ordering::Relaxed);
        let cache = block_cache(open);
        self.reserve(cache, cache.capacity() * percent / 100);
        if percent == 0 {
            return Ok(());
        }
        for (name, space) in Keyspace::ALL.into_iter().zip(&open.spaces) {
            let limit = memtable_bytes(name) * (100 - percent) / 100;
            if space.tree.active_memtable().size() > limit && has_room_for_flush(space) {
                space.rotate_memtable()?;
            }
        }
        Ok(())
    }

    fn reserve(&self, cache: &Cache, bytes: u64) {
        let (table, count) = (NO_TABLE.into(), bytes / u64::from(PLACEHOLDER_BYTES));
        let before = self.placeholders.swap(count, Ordering::Relaxed);
        for offset in (0..count).map(BlockOffset) {
            cache.insert_block(table, offset, placeholder(PLACEHOLDER_BYTES));
            let _ = cache.get_block(table, offset); // the cache prefers blocks that were read again
        }
        // The cache has no call that removes a block.
        for offset in (count..before).map(BlockOffset) {
            cache.insert_block(table, offset, placeholder(0));
        }
    }
}

/// A second sealed memtable would make the fold wait, and further runs would end a complete compaction sooner.
fn has_room_for_flush(space: &fjall::Keyspace) -> bool {
    space.tree.sealed_memtable_count() == 0 && space.tree.l0_run_count() < RUNS_USUAL
}

/// All keyspaces have the same one.
fn block_cache(open: &Open) -> &Cache {
    &open.spaces[0].tree.tree_config().cache
}

fn placeholder(counted_bytes: u32) -> Block {
    let header = Header {
        block_type: BlockType::Data,
        checksum: Checksum::from_raw(0),
        data_length: 0,
        uncompressed_length: counted_bytes,
    };
    let data = Slice::empty();
    Block { header, data }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::view::lsm::LsmView;
    use crate::view::{Layer, Read, Stamp, View};
    use bytes::Bytes;

    #[test]
    fn the_cached_blocks_follow_the_share() {
        let directory = tempfile::tempdir().unwrap();
        let view = LsmView::open(directory.path()).unwrap();
        let cache = block_cache(&view.store);
        let fitting = cache.capacity() / 4096;
        for (table, share, expected) in [(1, 0.01, 0.15..0.35), (2, 1.0, 0.7..1.0)] {
            view.set_share(share);
            view.persist().unwrap();
            let (table, scanned) = ((1000, table).into(), (0..2 * fitting).map(BlockOffset));
            for offset in scanned.clone() {
                cache.insert_block(table, offset, placeholder(4096));
            }
            let kept = scanned.filter_map(|offset| cache.get_block(table, offset));
            let part = kept.count() as f64 / fitting as f64;
            assert!(expected.contains(&part), "{part} with a share of {share}");
        }
    }

    #[test]
    fn a_memtable_above_the_share_is_flushed() {
        let directory = tempfile::tempdir().unwrap();
        let view = LsmView::open(directory.path()).unwrap();
        let (head, mut layer) = (Keyspace::Head, Layer::default());
        let row = Some(Bytes::from(vec![7; memtable_bytes(head) as usize / 3]));
        layer.set(head, b"key", row.clone());
        view.commit(layer, Stamp::default()).unwrap();
        for (share, is_flushed) in [(1.0, false), (0.5, false), (0.25, true)] {
            view.set_share(share);
            view.persist().unwrap();
            let memtable = view.store.spaces[head as usize].tree.active_memtable();
            assert_eq!(memtable.is_empty(), is_flushed, "{share}");
        }
        drop(view);
        let view = LsmView::open(directory.path()).unwrap();
        assert_eq!(view.snapshot().get(head, b"key").unwrap(), row);
    }

    #[test]
    fn nothing_is_flushed_early_while_runs_wait_for_a_compaction() {
        let directory = tempfile::tempdir().unwrap();
        let view = LsmView::open(directory.path()).unwrap();
        let space = &view.store.spaces[Keyspace::Slots as usize];
        for _ in 0..RUNS_USUAL {
            space.insert("key", "row").unwrap();
            space.tree.flush_active_memtable(0).unwrap(); // this wakes no worker
        }
        let half = memtable_bytes(Keyspace::Slots) as usize / 2;
        space.insert("key", vec![7; half]).unwrap();
        view.set_share(0.25);
        view.persist().unwrap();
        assert!(!space.tree.active_memtable().is_empty());
    }
}
