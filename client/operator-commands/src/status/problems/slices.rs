//! Finds slices and buckets that too few running materializers store (FOLD-D5, FOLD-D6, FOLD-H4).
use super::{Problem, log};
use crate::status::Seen;
use crate::status::slices::{Divided, Slices, State};

const RESCUE: &str = "deploy/docs/slices.md#if-slices-cannot-be-computed";

pub(crate) fn problems(seen: &Seen) -> Vec<Problem> {
    Slices::all(seen).flat_map(|it| of(seen, &it)).collect()
}

/// Returns the problem of the slices whose files cannot be read, if there are any.
pub(crate) fn unreadable(seen: &Seen) -> Option<Problem> {
    problems(seen).into_iter().find(|it| it.stops)
}

pub(crate) fn of(seen: &Seen, slices: &Slices<'_>) -> Vec<Problem> {
    let (unreadable, short): (Vec<u32>, Vec<u32>) =
        (slices.short().into_iter()).partition(|place| slices.is_unreadable(*place));
    let counted = |places: &[u32]| slices.of.counted(places.len());
    let (parts, has_files) = (slices.of.parts(), slices.of == Divided::Entries);
    let mut found = Vec::new();
    if !unreadable.is_empty() {
        let effect = match has_files {
            true => "the files there cannot be read or changed",
            false => "repairs, deletions of extents and snapshots of the state wait",
        };
        let what = format!(
            "no running materializer stores {}: {effect}",
            counted(&unreadable)
        );
        let otherwise =
            &format!("the primary lets other replicas compute the {parts} from the log");
        let act = match log::obstacle(seen) {
            Some(obstacle) => format!(
                "the {parts} may not be computable, because {obstacle}; start the materializers and log units that are away; if \
                 their last holder was removed, give its store to a new materializer; if its directory is lost, restore a backup or \
                 salvage the log: see {RESCUE}"
            ),
            None => advice(slices, &unreadable, otherwise),
        };
        found.push(Problem::of(what).act(act).stops(has_files));
    }
    // While all materializers run, such slices look the same as those that were just merged.
    if !short.is_empty() && slices.shares.iter().any(|it| it.state == State::Away) {
        let what = match (slices.possible_copies(), counted(&short)) {
            (1, short) => format!("no running materializer has finished loading {short}"),
            (2, short) if !has_files => {
                format!("only one running materializer stores {short}: garbage is not deleted")
            }
            (copies, short) => format!("fewer than {copies} running materializers store {short}"),
        };
        let otherwise =
            &format!("other replicas, if there are any, get the {parts} after 5 minutes");
        found.push(Problem::of(what).act(advice(slices, &short, otherwise)));
    }
    found.extend(unloaded(slices, &short));
    found
}

/// Reports the running materializers that cannot load the missing copies.
fn unloaded(slices: &Slices<'_>, short: &[u32]) -> impl Iterator<Item = Problem> {
    let shares = slices.shares.iter();
    let full = shares.filter(|it| it.is_full && it.state != State::Away);
    full.filter_map(move |share| {
        let lacks = |place: &&u32| short.contains(place) && !share.may_hold(**place);
        let count = share.assigned.iter().filter(lacks).count();
        let (id, counted) = (share.member.node_id, slices.of.counted(count));
        let what = format!("too few materializers store {counted}, because the disk of materializer/{id} is full");
        let act = format!(
            "free some space on that disk; or, if other materializers have space: dfsctl node drain materializer/{id}"
        );
        (count > 0).then(|| Problem::of(what).act(act))
    })
}

/// Describes the slices and buckets that may be lost with a materializer, because they cannot be computed again.
pub(crate) fn irreplaceable(seen: &Seen, node_id: u64) -> Option<String> {
    last_copies(seen, node_id, &log::obstacle(seen)?)
}

/// Describes the slices and buckets that only this materializer may have, and then the obstacle to computing them again.
pub(super) fn last_copies(seen: &Seen, node_id: u64, obstacle: &str) -> Option<String> {
    let last = Slices::all(seen).filter_map(|slices| {
        let count = slices.last_copies(node_id);
        (count > 0).then(|| slices.of.counted(count))
    });
    let last = Vec::from_iter(last).join(" and ");
    (!last.is_empty()).then(|| format!("it may have the last copy of {last}, and {obstacle}"))
}

/// Returns no advice if the slices have other nodes already. A replaced node has a problem of its own, with advice.
fn advice(slices: &Slices<'_>, places: &[u32], otherwise: &str) -> String {
    let away = slices
        .shares
        .iter()
        .filter(|it| it.state == State::Away && !it.is_replaced);
    let needed = away.filter(|it| places.iter().any(|place| it.assigned.contains(place)));
    let names = needed.map(|it| format!("materializer/{}", it.member.node_id));
    match Vec::from_iter(names).join(", ").as_str() {
        "" => String::new(),
        // The problem of the missing primary says how a spare can take over.
        names if slices.running_replicas() == 0 => format!(
            "start or repair {names}; waiting does not help, because no materializer of the replica set runs"
        ),
        names => format!(
            "start or repair {names}; otherwise {otherwise}; to follow this: {} --wait",
            slices.of.command()
        ),
    }
}
