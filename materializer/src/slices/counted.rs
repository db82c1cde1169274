//! A state whose entries of files and holds are all in another store. Tests compare its answers, and count its round trips.
use super::{RecentPages, joined, page};
use crate::state::{buckets, slices};
use crate::view::{Keyspace, Layer, Lender, Part, Read, STAMP_KEY, Snapshot, ViewError, Wanted};
use dfs_wire::v1;
use std::fmt::Debug;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// Answers from a whole store.
pub(crate) fn answer(whole: &Part, wanted: &Wanted) -> Result<v1::RowsPage, ViewError> {
    match wanted.space {
        Keyspace::Blocks => crate::buckets::page(whole, wanted, &whole.buckets),
        _ => Ok(page(whole, &wanted.request())?.unwrap()),
    }
}

struct Counted {
    whole: Part,
    trips: Arc<AtomicUsize>,
}

impl Lender for Counted {
    fn page(&self, wanted: &Wanted) -> Result<v1::RowsPage, ViewError> {
        Ok(self.pages(std::slice::from_ref(wanted))?.remove(0))
    }

    fn pages(&self, all: &[Wanted]) -> Result<Vec<v1::RowsPage>, ViewError> {
        self.trips.fetch_add(1, Ordering::Relaxed);
        all.iter().map(|it| answer(&self.whole, it)).collect()
    }
}

/// Returns the rows that every store has.
pub(crate) fn bare(whole: &Snapshot) -> Part {
    let mut removed = Layer::default();
    for space in Keyspace::DIVIDED {
        for (key, row) in whole.scan(space, &[], STAMP_KEY).map(Result::unwrap) {
            if buckets::is_divided(space, &key) || slices::is_divided(space, &key, &row).unwrap() {
                removed.set(space, &key, None);
            }
        }
    }
    let (rows, held) = (whole.clone().with(removed, whole.stamp), Arc::default());
    Part {
        rows,
        held,
        buckets: Arc::default(),
    }
}

/// Asserts that a read has the same result without any slice. Returns the result, and the round trips that it takes there.
pub(crate) fn round_trips<T: PartialEq + Debug>(
    whole: &Snapshot,
    read: impl Fn(&Snapshot) -> T,
) -> (T, usize) {
    let trips = Arc::new(AtomicUsize::new(0));
    let others = RecentPages::of(Counted {
        whole: whole.part(),
        trips: trips.clone(),
    });
    let result = read(whole);
    assert_eq!(read(&joined(bare(whole), Arc::new(others))), result);
    (result, trips.load(Ordering::Relaxed))
}

/// Another store that is slow, and with which every fetch for several reads fails.
struct Distant(Part);

impl Lender for Distant {
    fn page(&self, wanted: &Wanted) -> Result<v1::RowsPage, ViewError> {
        answer(&self.0, wanted)
    }

    fn pages(&self, _: &[Wanted]) -> Result<Vec<v1::RowsPage>, ViewError> {
        Err(ViewError::SliceAway("it is silent".to_owned()))
    }

    fn has_waited_long(&self) -> bool {
        true
    }
}

/// Returns a state in which every page ends as early as it may.
pub(crate) fn distant(whole: &Snapshot) -> Snapshot {
    joined(
        bare(whole),
        Arc::new(RecentPages::of(Distant(whole.part()))),
    )
}
