//! The part of a state that one store has (FOLD-D1).
use super::Snapshot;
use bytes::Bytes;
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
