//! The part of a state that one store has (FOLD-D1), and the source of the rest.
use super::{Keyspace, Snapshot, ViewError};
use bytes::Bytes;
use dfs_wire::v1;
use std::ops::Range;
use std::sync::Arc;

/// A range of keys of head. It also stands for the versions of these keys in history.
pub(crate) type Keys = Range<Bytes>;
pub(crate) type KeySet = rangemap::RangeSet<Bytes>;

/// All keys of the main tree.
pub(crate) fn all_keys() -> Keys {
    Bytes::new()..Bytes::from_static(&[0, 0, 0, 0, 0, 0, 0, 1])
}

/// The rows of one store.
#[derive(Clone)]
pub(crate) struct Part {
    /// Outside of `held` it may lack entries of files, but those that it has are right.
    pub(crate) rows: Snapshot,
    pub(crate) held: Arc<KeySet>,
}

impl Part {
    pub(crate) fn whole(rows: Snapshot) -> Part {
        let held = Arc::new(KeySet::from_iter([all_keys()]));
        Part { rows, held }
    }
}

/// The first rows of a range in the state of one LSN.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Wanted {
    pub(crate) space: Keyspace,
    pub(crate) keys: Keys,
    pub(crate) lsn: u64,
    pub(crate) rows_max: u32,
}

/// Gives a state the entries that its store lacks.
pub(crate) trait Lender: Send + Sync {
    /// Returns a page that ends after the first key.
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
