//! Fetches the holds of many extents together, for work that then looks them up one by one (FOLD-H3).
use super::holds::ExtentKey;
use super::{buckets, keys};
use crate::view::{Divided, Keyspace, Lender, Snapshot, ViewError, Wanted};
use bytes::Bytes;
use dfs_wire::v1;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The requests of one round trip. They fit into one message for each store.
const RANGES_AT_ONCE: usize = 256;
/// An extent with more holds needs its own fetch, unless its neighbours have fewer.
const HOLDS_PER_EXTENT: u32 = 8;

/// Returns the state for these look-ups. If a fetch fails, the look-up that needs it tries again, and reports the error.
pub(crate) fn with_holds(state: &Snapshot, ids: impl Iterator<Item = ExtentKey>) -> Snapshot {
    let part = state.part();
    let Some(others) = state.lender().filter(|_| !part.has_all_buckets()).cloned() else {
        return state.clone();
    };
    let lacking = ids.filter(|id| !part.buckets.contains(&buckets::of_extent(*id)));
    let ids = Vec::from_iter(BTreeSet::from_iter(lacking));
    let runs = ids.chunk_by(|&(session, counter), &next| {
        next == (session, counter + 1)
            && buckets::of_extent((session, counter)) == buckets::of_extent(next)
    });
    let all = Vec::from_iter(runs.map(|run| wanted(run, state.stamp.lsn)));
    let mut pages = BTreeMap::new();
    // A single range gains nothing here, and its look-up may find a page that was read ahead.
    for some in all.chunks(RANGES_AT_ONCE).filter(|it| it.len() > 1) {
        let Ok(fetched) = others.pages(some) else {
            break;
        };
        pages.extend(some.iter().map(|it| it.keys.start.clone()).zip(fetched));
    }
    let lender = Arc::new(FetchedHolds { pages, others });
    Snapshot::around(Divided { part, lender })
}

fn wanted(run: &[ExtentKey], lsn: u64) -> Wanted {
    let ((session, first_counter), extents) = (run[0], run.len() as u32);
    Wanted {
        space: Keyspace::Blocks,
        keys: keys::holds(&v1::ExtentRun {
            session,
            first_counter,
            extents,
        }),
        lsn,
        rows_max: extents * HOLDS_PER_EXTENT,
    }
}

struct FetchedHolds {
    /// By their first keys.
    pages: BTreeMap<Bytes, v1::RowsPage>,
    others: Arc<dyn Lender>,
}

impl Lender for FetchedHolds {
    fn page(&self, wanted: &Wanted) -> Result<v1::RowsPage, ViewError> {
        let first = &wanted.keys.start;
        match self.pages.range::<Bytes, _>(..=first).next_back() {
            Some((_, page)) if wanted.space == Keyspace::Blocks && *first < page.end => {
                Ok(wanted.part_of(page))
            }
            _ => self.others.page(wanted),
        }
    }
}
