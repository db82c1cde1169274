//! The digests after the last frames. Each state that another replica reports ends with a frame (FOLD-X4d).
use std::collections::VecDeque;

use parking_lot::Mutex;

use crate::view::Stamp;

/// A replica that is further behind is asked again.
const FRAMES_MAX: usize = 8192;

/// Pairs of an LSN and its digest, the oldest first.
#[derive(Default)]
pub(crate) struct RecentDigests(Mutex<VecDeque<(u64, u64)>>);

impl RecentDigests {
    pub(crate) fn add(&self, stamp: Stamp) {
        let mut all = self.0.lock();
        if all.len() == FRAMES_MAX {
            all.pop_front();
        }
        all.push_back((stamp.lsn, stamp.digest));
    }

    pub(crate) fn at(&self, lsn: u64) -> Option<u64> {
        let all = self.0.lock();
        let place = all.binary_search_by_key(&lsn, |(lsn, _)| *lsn).ok()?;
        Some(all[place].1)
    }
}
