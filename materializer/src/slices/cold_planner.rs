//! Judges the plans of `Alone` and of the undo tests: a primary that has no slice and no bucket must reach the same result (FOLD-D4).
use super::counted::answer;
use super::{Borrowed, joined};
use crate::alone::{Alone, make, op};
use crate::plan::{Ids, Planned, Planning, Unplanned, carry};
use crate::state::slices;
use crate::view::{Keyspace, Layer, Part, Snapshot};
use std::sync::Arc;

/// The largest plans of the tests need fewer.
const FETCHES_MAX: u32 = 64;
/// Other requests take this many ids during a fetch.
const IDS_OF_OTHERS: usize = 3;

/// Some plans differ once the cluster has slices.
fn with_map(state: &Snapshot) -> Snapshot {
    let mut map = Layer::default();
    map.set(Keyspace::Control, slices::KEY, Some(bytes::Bytes::new()));
    state.clone().with(map, state.stamp)
}

pub(crate) fn check(
    alone: &Alone,
    plan: impl Fn(Planning<'_>, &mut Ids) -> Result<Planned, Unplanned>,
) {
    let (overlay, folded) = (&alone.overlay, &with_map(alone.snapshot()));
    let whole = Planning { overlay, folded };
    let (holder, borrowed) = (folded.part(), Arc::new(Borrowed::default()));
    // Plans use no divided row of the own store (FOLD-D8), so these need not be removed.
    let part = Part {
        rows: holder.rows.clone(),
        held: Arc::default(),
        buckets: Arc::default(),
    };
    let cold = Planning {
        folded: &joined(part, borrowed.clone()),
        ..whole
    };
    let complete = |planning: Planning<'_>, ids: &mut Ids| {
        let mut planned = plan(planning, ids)?;
        carry::add(planning, &mut planned).map(|beside| (planned, beside))
    };
    let mut ids = alone.ids.clone();
    for fetches in 0..FETCHES_MAX {
        let mut before = ids.clone();
        let planned = complete(cold, &mut ids);
        let Some(fetch) = borrowed.take_missed(fetches) else {
            return assert_eq!(planned, complete(whole, &mut before));
        };
        borrowed.add(
            &fetch,
            fetch
                .wanted
                .iter()
                .map(|it| answer(&holder, it).unwrap())
                .collect(),
        );
        (0..IDS_OF_OTHERS).for_each(|_| _ = ids.allocate());
    }
    panic!("each attempt of a plan lacks further rows");
}

#[test]
#[should_panic(expected = "lacks further rows")]
fn the_judge_catches_a_plan_that_reads_another_name_in_each_attempt() {
    let mut alone = Alone::new();
    alone.act(make("d")).unwrap();
    check(&alone, |planning, ids| {
        let request = op(make(&(!ids.allocate()).to_string()));
        crate::plan::mutate(planning, &request, None, &alone.context(), ids)
    });
}
