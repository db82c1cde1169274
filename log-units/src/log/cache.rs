//! Keeps recently written frames in memory, so that followers need not wait for the disk. The oldest frames leave
//! first.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use dfs_wire::frame::Frame;
use parking_lot::Mutex;

/// The memory that a frame takes besides its bytes: its parsed header, its tags, and its entries in [`Kept`].
const OVERHEAD_BYTES: usize = size_of::<Frame>() + 128;

/// (lane, end idx).
type Key = (u64, u64);

#[derive(Debug, Default)]
struct Kept {
    frames: BTreeMap<Key, Arc<Frame>>,
    order: VecDeque<(Key, usize)>,
    bytes: usize,
    /// The number of frames at the end that are not on the disk yet. These are never removed.
    unwritten: usize,
}

#[derive(Debug)]
pub(crate) struct Cache {
    bytes_max: usize,
    kept: Mutex<Kept>,
}

impl Cache {
    pub(crate) fn new(bytes_max: usize) -> Cache {
        Cache {
            bytes_max,
            kept: Mutex::default(),
        }
    }

    /// Adds a frame that was staged.
    pub(crate) fn insert(&self, frame: Arc<Frame>) {
        let key = (frame.header.lane, frame.end_idx());
        let bytes = frame.bytes().len() + OVERHEAD_BYTES;
        let mut kept = self.kept.lock();
        kept.frames.insert(key, frame);
        kept.order.push_back((key, bytes));
        kept.bytes += bytes;
        kept.unwritten += 1;
    }

    /// Notes that the oldest `count` unwritten frames are now written.
    pub(crate) fn written(&self, count: usize) {
        let mut kept = self.kept.lock();
        kept.unwritten = kept.unwritten.saturating_sub(count);
        while kept.bytes > self.bytes_max && kept.order.len() > kept.unwritten {
            let Some((key, bytes)) = kept.order.pop_front() else {
                break;
            };
            kept.bytes -= bytes;
            kept.frames.remove(&key);
        }
    }

    pub(crate) fn get(&self, lane: u64, end_idx: u64, chain: u128) -> Option<Arc<Frame>> {
        let frame = self.kept.lock().frames.get(&(lane, end_idx)).cloned();
        frame.filter(|frame| frame.chain_after() == chain)
    }
}

#[cfg(test)]
mod tests {
    use dfs_wire::frame::FrameDraft;

    use super::*;

    #[test]
    fn short_frames_count_with_their_parsed_headers() {
        let cache = Cache::new(10 * size_of::<Frame>());
        let draft = FrameDraft {
            records: vec!["a".into()],
            ..FrameDraft::default()
        };
        for idx in 0..20 {
            cache.insert(Arc::new(draft.freeze(1, idx, 0)));
        }
        cache.written(20);
        assert!((1..10).contains(&cache.kept.lock().frames.len()));
    }
}
