//! The facts about slices and buckets that the tasks of a role share.
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use arc_swap::ArcSwapOption;
use dfs_rpc::slow_peers::SlowPeers;
use dfs_wire::v1;
use parking_lot::Mutex;
use tokio::sync::{Notify, Semaphore};
use tokio::time::Instant;

use crate::buckets::Past;
use crate::machinery::peers::Peers;
use crate::slices::{ReplacedEntries, Sizes};
use crate::view::Share;

/// The calls into the store for other materializers. They have their own limit, because all others may wait for such calls.
const CALLS_MAX: usize = 8;
/// A healthy node returns a few rows within a millisecond or two.
const SLOW_FROM: Duration = Duration::from_millis(10);

pub(crate) struct Slices {
    /// `None` if the entries were never divided.
    pub(crate) map: ArcSwapOption<v1::SliceMap>,
    /// Notifies all that wait when there is a new map.
    pub(crate) changed: Notify,
    pub(crate) peers: Peers,
    pub(crate) sizes: Mutex<Sizes>,
    pub(crate) replaced: ReplacedEntries,
    /// The rows that other nodes have said they hold.
    pub(crate) heard: Mutex<BTreeMap<u64, Share>>,
    /// The newest LSN for which each node has failed to answer. It is asked last until it has folded that LSN.
    pub(crate) refused_lsns: Mutex<BTreeMap<u64, u64>>,
    /// The nodes that are slow to return rows. Other holders are asked before them (FOLD-D3).
    pub(crate) slow: Mutex<SlowPeers<u64>>,
    /// The rows that this store has just gained. It does not tell others before they are durable.
    pub(crate) unsynced: Mutex<Share>,
    pub(crate) calls: Semaphore,
    /// The store may lack versions of the states before this LSN (FOLD-D7).
    pub(crate) swept_lsn: AtomicU64,
    /// The states that are read for a long time.
    reading: Mutex<Vec<u64>>,
    pub(crate) is_suspected: AtomicBool,
    /// A snapshot of this store has met damage since the last comparison with the log.
    pub(crate) has_failed_snapshot: AtomicBool,
    /// Counts the reports of damage in any store.
    pub(crate) damages: AtomicU64,
    /// When a difference between copies was last reported.
    pub(crate) last_difference: Mutex<Option<Instant>>,
    /// Locked while this node compares the copies of all slices.
    pub(crate) comparing: tokio::sync::Mutex<()>,
    /// The LSN of the map for which the store has exactly its share.
    pub(crate) settled_lsn: AtomicU64,
    pub(crate) buckets: BucketFacts,
}

#[derive(Default)]
pub(crate) struct BucketFacts {
    /// `None` if the block map was never divided.
    pub(crate) map: ArcSwapOption<v1::SliceMap>,
    /// The LSN of the map for which the store has exactly its share.
    pub(crate) settled_lsn: AtomicU64,
    pub(crate) past: Past,
}

/// Keeps all materializers from deleting the versions of a state.
pub(crate) struct LongRead<'a> {
    slices: &'a Slices,
    lsn: u64,
}

impl Default for Slices {
    fn default() -> Slices {
        Slices {
            map: ArcSwapOption::empty(),
            changed: Notify::new(),
            peers: Peers::default(),
            sizes: Mutex::default(),
            replaced: ReplacedEntries::default(),
            heard: Mutex::default(),
            refused_lsns: Mutex::default(),
            slow: Mutex::new(SlowPeers::new(SLOW_FROM)),
            unsynced: Mutex::default(),
            calls: Semaphore::new(CALLS_MAX),
            swept_lsn: AtomicU64::new(0),
            reading: Mutex::default(),
            is_suspected: AtomicBool::new(false),
            has_failed_snapshot: AtomicBool::new(false),
            damages: AtomicU64::new(0),
            last_difference: Mutex::default(),
            comparing: tokio::sync::Mutex::default(),
            settled_lsn: AtomicU64::new(0),
            buckets: BucketFacts::default(),
        }
    }
}

impl Slices {
    /// Returns whether the store may lack any rows.
    pub(crate) fn are_used(&self) -> bool {
        self.map.load().is_some() || self.buckets.map.load().is_some()
    }

    pub(crate) fn suspect(&self) {
        self.is_suspected.store(true, Ordering::Relaxed);
        self.damages.fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn read_for_long(&self, lsn: u64) -> LongRead<'_> {
        self.reading.lock().push(lsn);
        LongRead { slices: self, lsn }
    }

    pub(crate) fn reading_lsns(&self) -> Vec<u64> {
        self.reading.lock().clone()
    }

    /// Returns 0 if there is no long read.
    pub(crate) fn reading_lsn(&self) -> u64 {
        self.reading.lock().iter().copied().min().unwrap_or(0)
    }
}

impl Drop for LongRead<'_> {
    fn drop(&mut self) {
        let mut reading = self.slices.reading.lock();
        if let Some(place) = reading.iter().position(|lsn| *lsn == self.lsn) {
            reading.swap_remove(place);
        }
    }
}
