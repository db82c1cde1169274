//! The keys of the entries that the last batches have replaced or removed (FOLD-D3).
//!
//! Another materializer usually asks for a state that is only a few records old. Without these keys, the holder would have
//! to search all earlier names of the range for those changes.
use crate::state::{keys, slices};
use crate::view::{Keys, Keyspace, Layer};
use bytes::Bytes;
use parking_lot::Mutex;
use std::collections::{BTreeSet, VecDeque};
use std::ops::RangeInclusive;

/// These are the changes of about a second at full load.
const KEYS_MAX: usize = if cfg!(test) { 6 } else { 16_384 };

#[derive(Default)]
pub(crate) struct ReplacedEntries(Mutex<Noted>);

#[derive(Default)]
struct Noted {
    /// Each with the last LSN of its batch, the oldest first.
    keys: VecDeque<(u64, Bytes)>,
    /// All changes between these two states are noted.
    first_lsn: u64,
    last_lsn: u64,
}

impl ReplacedEntries {
    /// Notes the batch that leads from the first of these states to the last.
    pub(crate) fn follow(&self, batch: &Layer, lsns: RangeInclusive<u64>) {
        let (mut noted, (before_lsn, lsn)) = (self.0.lock(), lsns.into_inner());
        if std::mem::replace(&mut noted.last_lsn, lsn) != before_lsn {
            (noted.keys, noted.first_lsn) = (VecDeque::new(), before_lsn);
        }
        for (at, _) in batch.writes(Keyspace::History) {
            if let Some((key, _)) = keys::split_history(at)
                && slices::is_entry(Keyspace::Head, key)
            {
                noted.keys.push_back((lsn, Bytes::copy_from_slice(key)));
            }
        }
        while noted.keys.len() > KEYS_MAX
            && let Some((lsn, _)) = noted.keys.pop_front()
        {
            noted.first_lsn = lsn;
        }
    }

    /// Returns at least the keys of a range that were replaced between two states. `None` if they are not known.
    pub(super) fn between(
        &self,
        lsns: RangeInclusive<u64>,
        keys: &Keys,
    ) -> Option<BTreeSet<Bytes>> {
        let (noted, (first_lsn, last_lsn)) = (self.0.lock(), lsns.into_inner());
        let later = noted
            .keys
            .iter()
            .rev()
            .take_while(|(lsn, _)| *lsn > first_lsn);
        let within = later.map(|(_, key)| key).filter(|key| keys.contains(*key));
        (noted.first_lsn <= first_lsn && last_lsn <= noted.last_lsn)
            .then(|| within.cloned().collect())
    }
}
