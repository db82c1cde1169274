//! The part of a state that one store has (FOLD-D1, FOLD-H1), and the source of the rest.
use super::{Keyspace, Snapshot, ViewError};
use bytes::Bytes;
use dfs_wire::v1;
use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::{Arc, LazyLock};

/// A range of keys. One of head also stands for the versions of these keys in history.
pub(crate) type Keys = Range<Bytes>;
pub(crate) type KeySet = rangemap::RangeSet<Bytes>;

/// All keys of the main tree.
pub(crate) fn all_keys() -> Keys {
    Bytes::new()..Bytes::from_static(&[0, 0, 0, 0, 0, 0, 0, 1])
}

/// Some of the 256 buckets of the block map.
pub(crate) type Buckets = BTreeSet<u8>;

pub(crate) static ALL_BUCKETS: LazyLock<Arc<Buckets>> =
    LazyLock::new(|| Arc::new((0..=u8::MAX).collect()));

/// The slices and buckets that a new store is to have.
#[derive(Clone, Default)]
pub(crate) struct Share {
    pub(crate) keys: KeySet,
    pub(crate) buckets: Buckets,
}

/// The rows of one store.
#[derive(Clone)]
pub(crate) struct Part {
    /// Outside of `held` it may lack entries of files, but those that it has are right.
    pub(crate) rows: Snapshot,
    pub(crate) held: Arc<KeySet>,
    /// Its rows of other buckets may be outdated.
    pub(crate) buckets: Arc<Buckets>,
}

impl Part {
    pub(crate) fn whole(rows: Snapshot) -> Part {
        let held = Arc::new(KeySet::from_iter([all_keys()]));
        let buckets = ALL_BUCKETS.clone();
        Part {
            rows,
            held,
            buckets,
        }
    }

    pub(crate) fn has_all_entries(&self) -> bool {
        self.held.gaps(&all_keys()).next().is_none()
    }

    pub(crate) fn has_all_buckets(&self) -> bool {
        self.buckets.len() == ALL_BUCKETS.len()
    }

    pub(crate) fn share(&self) -> Share {
        Share {
            keys: KeySet::clone(&self.held),
            buckets: Buckets::clone(&self.buckets),
        }
    }
}

/// A page reads at most this many rows of each keyspace, which takes a few milliseconds.
pub(crate) const ROWS_MAX: u32 = 4096;

/// The first rows of a range in the state of one LSN.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Wanted {
    pub(crate) space: Keyspace,
    pub(crate) keys: Keys,
    pub(crate) lsn: u64,
    pub(crate) rows_max: u32,
}

impl Wanted {
    /// Returns these rows from a page that has the first key.
    pub(crate) fn part_of(&self, page: &v1::RowsPage) -> v1::RowsPage {
        let Keys { start, end } = &self.keys;
        let rest = &page.rows[page.rows.partition_point(|row| row.key < start)..];
        let beyond = rest.get(self.rows_max as usize);
        let end = beyond.map_or(&page.end, |row| &row.key).min(end);
        v1::RowsPage {
            rows: rest[..rest.partition_point(|row| row.key < end)].to_vec(),
            end: end.clone(),
            ..v1::RowsPage::default()
        }
    }
}

/// Gives a state the rows that its store lacks.
pub(crate) trait Lender: Send + Sync {
    /// Returns a page that ends after the first key. A page of the block map has the rows of all buckets.
    fn page(&self, wanted: &Wanted) -> Result<v1::RowsPage, ViewError>;
    /// Returns one page for each range, with a single round trip if it can. A read may continue after a failure of this.
    fn pages(&self, all: &[Wanted]) -> Result<Vec<v1::RowsPage>, ViewError> {
        all.iter().map(|wanted| self.page(wanted)).collect()
    }
    /// See [`Snapshot::has_waited_long`].
    fn has_waited_long(&self) -> bool {
        false
    }
    /// Returns true if the entries of the own store must also come from here (FOLD-D8).
    fn confirms(&self) -> bool {
        false
    }
    /// Records that a directory is empty.
    fn note_empty(&self, _directory: u64) {}
}

/// The two sources of a whole state. `slices/joined.rs` reads them.
pub(crate) struct Divided {
    pub(crate) part: Part,
    pub(crate) lender: Arc<dyn Lender>,
}
