//! Finds slices that too few running materializers store (FOLD-D5, FOLD-D6).
use super::Problem;
use crate::status::Seen;
use crate::status::slices::{Slices, State};
use dfs_cli::figures;

pub(crate) fn problems(seen: &Seen) -> Vec<Problem> {
    let Some(slices) = Slices::of(seen) else {
        return Vec::new();
    };
    let (unreadable, short): (Vec<u32>, Vec<u32>) =
        (slices.short().into_iter()).partition(|place| slices.is_unreadable(*place));
    let counted = |places: &[u32]| figures::count(places.len() as u64, "slice", "slices");
    let mut found = Vec::new();
    if !unreadable.is_empty() {
        let what = format!(
            "no running materializer stores {}: the files there cannot be read or changed",
            counted(&unreadable)
        );
        let otherwise = "the primary lets other replicas compute the slices from the log";
        let act = advice(&slices, &unreadable, otherwise);
        found.push(Problem::of(what).act(act).stops(true));
    }
    // While all materializers run, such slices look the same as those that were just merged.
    if !short.is_empty() && slices.shares.iter().any(|it| it.state == State::Away) {
        let what = match (slices.possible_copies(), counted(&short)) {
            (1, short) => format!("no running materializer has finished loading {short}"),
            (copies, short) => format!("fewer than {copies} running materializers store {short}"),
        };
        let otherwise = "other replicas, if there are any, get the slices after 5 minutes";
        found.push(Problem::of(what).act(advice(&slices, &short, otherwise)));
    }
    found
}

/// Returns no advice if the slices have other nodes already.
fn advice(slices: &Slices<'_>, places: &[u32], otherwise: &str) -> String {
    let away = slices.shares.iter().filter(|it| it.state == State::Away);
    let needed = away.filter(|it| places.iter().any(|place| it.assigned.contains(place)));
    let names = needed.map(|it| format!("materializer/{}", it.member.node_id));
    match Vec::from_iter(names).join(", ").as_str() {
        "" => String::new(),
        names => format!(
            "start or repair {names}; otherwise {otherwise}; to follow this: dfsctl shard copies --wait"
        ),
    }
}
