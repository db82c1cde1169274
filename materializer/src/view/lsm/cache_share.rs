//! Keeps the block cache in proportion to the store's share of the entries (FOLD-D10).
//!
//! fjall cannot change the size of its cache while it is open. So empty blocks take the place of the rest. Blocks that
//! are read again and again displace these placeholders, until they are renewed.
use super::Open;
use fjall::AbstractTree;
use lsm_tree::table::block::{BlockType, Header};
use lsm_tree::table::{Block, BlockOffset};
use lsm_tree::{Cache, Checksum, Slice};
use std::sync::atomic::{AtomicU64, Ordering};

/// The size that the cache counts for a placeholder. On a machine with many cores, each part of the cache has only 96 KiB.
const PLACEHOLDER_BYTES: u32 = 16 << 10;
/// No keyspace and no table has these numbers, so nobody reads a placeholder.
const NO_TABLE: (u64, u64) = (u64::MAX, u64::MAX);

#[derive(Default)]
pub(super) struct CacheShare {
    /// The part of the cache that the store should not use.
    unused_percent: AtomicU64,
    placeholders: AtomicU64,
}

impl CacheShare {
    pub(super) fn set(&self, share: f64) {
        let percent = ((1.0 - share) * 100.0) as u64;
        self.unused_percent.store(percent, Ordering::Relaxed);
    }

    /// Frees the blocks above the share.
    pub(super) fn renew_placeholders(&self, open: &Open) {
        let cache = block_cache(open);
        let bytes = cache.capacity() * self.unused_percent.load(Ordering::Relaxed) / 100;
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
    use crate::view::View;
    use crate::view::lsm::LsmView;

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
}
