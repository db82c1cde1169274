//! Shows the buckets of a store as they were a short time ago, or when a long read began (FOLD-H3).
use crate::state::buckets;
use crate::view::{Buckets, Keys, Keyspace, Layer, Part, Stamp};
use bytes::Bytes;
use parking_lot::Mutex;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

/// Longer than the fetches of one read may take, and than the time between two reports of a long read.
pub(super) const KEPT_US: u64 = 30_000_000;
/// These rows take about 50 MB.
const ROWS_MAX: usize = 1 << 18;

/// A row before the record with this LSN. `None` if there was none.
#[derive(Clone, Debug)]
pub(crate) struct Replaced {
    pub(super) lsn: u64,
    pub(super) key: Bytes,
    pub(super) row: Option<Bytes>,
}

/// The fold and all requests share this. No work on rows is done under its lock.
#[derive(Default)]
pub(crate) struct Past(Mutex<Noted>);

#[derive(Default)]
struct Noted {
    /// Each with the time at which it was folded, the oldest first.
    batches: VecDeque<(u64, Arc<[Replaced]>)>,
    rows: usize,
    /// The changes up to this LSN are forgotten.
    forgotten_lsn: u64,
    /// The buckets of the store, and the LSNs since which their changes are noted.
    since: BTreeMap<u8, u64>,
    /// The states of long reads by their LSNs, each with the time at which it was last named.
    kept: BTreeMap<u64, (u64, Part)>,
}

fn last_lsn(batch: &[Replaced]) -> u64 {
    batch.last().map_or(0, |it| it.lsn)
}

impl Noted {
    fn expire(&mut self, now_us: u64) {
        while let Some((_, oldest)) = self
            .batches
            .pop_front_if(|(at_us, _)| self.rows > ROWS_MAX || *at_us + KEPT_US < now_us)
        {
            (self.forgotten_lsn, self.rows) = (last_lsn(&oldest), self.rows - oldest.len());
        }
    }

    fn reaches(&self, bucket: u8, lsn: u64) -> bool {
        lsn >= self.forgotten_lsn && self.since.get(&bucket).is_some_and(|since| lsn >= *since)
    }
}

impl Past {
    /// Notes the buckets that the store has. Changes of new ones are added from this LSN on.
    pub(crate) fn hold(&self, held: &Buckets, lsn: u64) {
        let since = &mut self.0.lock().since;
        *since = held
            .iter()
            .map(|it| (*it, since.get(it).copied().unwrap_or(lsn)))
            .collect();
    }

    /// Adds a batch before its state is published.
    pub(crate) fn add(&self, replaced: &[Replaced], now_us: u64) {
        if !replaced.is_empty() {
            let (batch, mut noted) = (replaced.into(), self.0.lock());
            noted.batches.push_back((now_us, batch));
            noted.rows += replaced.len();
            noted.expire(now_us);
        }
    }

    /// Keeps the states of these long reads, and forgets what has expired.
    pub(crate) fn keep(&self, newest: &Part, lsns: impl IntoIterator<Item = u64>, now_us: u64) {
        for lsn in lsns.into_iter().filter(|lsn| *lsn <= newest.rows.stamp.lsn) {
            let state = self.at(newest, lsn, &buckets::all_rows(), &newest.buckets);
            self.0.lock().kept.insert(lsn, (now_us, state));
        }
        let mut noted = self.0.lock();
        noted
            .kept
            .retain(|_, (at_us, _)| now_us <= *at_us + KEPT_US);
        noted.expire(now_us);
    }

    /// Such a state keeps deleted rows on the disk.
    pub(crate) fn keeps_states(&self) -> bool {
        !self.0.lock().kept.is_empty()
    }

    /// Returns a part that has a range of keys as it was at an LSN which `newest` has folded. It lacks those of the wanted
    /// buckets for which that is not known.
    pub(crate) fn at(&self, newest: &Part, lsn: u64, keys: &Keys, wanted: &Buckets) -> Part {
        let (mut buckets, noted) = (wanted & &newest.buckets, self.0.lock());
        buckets.retain(|it| noted.reaches(*it, lsn));
        if let Some((_, kept)) = noted.kept.get(&lsn)
            && buckets.is_subset(&kept.buckets)
        {
            return kept.clone();
        }
        let backwards = noted.batches.iter().rev().map(|(_, batch)| batch.clone());
        let later =
            Vec::from_iter(backwards.take_while(|it| last_lsn(it) > lsn && !buckets.is_empty()));
        drop(noted);
        let mut earlier = Layer::default();
        for it in later.iter().flat_map(|batch| batch.iter().rev()) {
            if it.lsn > lsn && keys.contains(&it.key) {
                earlier.set(Keyspace::Blocks, &it.key, it.row.clone());
            }
        }
        let stamp = Stamp {
            lsn,
            ..Stamp::default()
        };
        Part {
            rows: newest.rows.clone().with(earlier, stamp),
            held: Arc::default(),
            buckets: Arc::new(buckets),
        }
    }
}
