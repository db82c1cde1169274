//! Finds ranges of the log that cannot be read, are lost, or have one copy left. Ranges that lack the same form one
//! problem. Pure.
use super::{Problem, disks, groups, outdated, where_to_start};
use crate::status::Seen;
use dfs_wire::lsns::joined;
use dfs_wire::v1::{self, StripeReach};
use prost::Message;
use std::collections::{BTreeMap, BTreeSet};

/// This command saves the tree if a part of the log is lost: new materializers then begin from the snapshot.
pub(super) const KEEP_THE_TREE: &str = "dfsctl log snapshot";
/// More ranges than this are only counted.
const RANGES_SHOWN_MAX: usize = 3;

/// First and last LSNs, in ascending order and without overlaps.
type Ranges = Vec<(u64, u64)>;

/// The state of a range, the worst first, with the units that have it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Lack {
    Lost,
    /// Some of its records are lost, but it is not known which.
    SomeLost,
    Away(Vec<u64>),
    OneLeft(u64),
}

pub(super) fn problems(seen: &Seen) -> Vec<Problem> {
    let mut found: BTreeMap<Lack, Ranges> = BTreeMap::new();
    let mut parts: BTreeMap<Lack, BTreeSet<u64>> = BTreeMap::new();
    for stripe in &seen.status.sequencer.stripes {
        let Some((lack, ranges)) = lack(seen, stripe) else {
            continue;
        };
        found.entry(lack.clone()).or_default().extend(ranges);
        let units = stripe.units.iter().chain(&stripe.copies);
        parts
            .entry(lack)
            .or_default()
            .extend(units.map(|unit| unit.unit_id));
    }
    let texts = found
        .into_iter()
        .map(|(lack, ranges)| problem(seen, &lack, joined(ranges), &parts[&lack]));
    texts.collect()
}

/// Returns whether the unit is away and has records that no live unit has. Then its directory must be kept.
pub(super) fn is_needed(seen: &Seen, unit: u64) -> bool {
    let mut stripes = seen.status.sequencer.stripes.iter();
    stripes.any(|stripe| stripe.awaited.contains(&unit))
}

/// Names the LSNs that no live unit can serve. Returns an empty text if the whole log can be read, as far as is
/// known.
pub(crate) fn unreadable(seen: &Seen) -> String {
    let (lacks, ranges) = unreadable_ranges(seen);
    match (ranges.is_empty(), lacks.contains(&Lack::SomeLost)) {
        (true, _) => String::new(),
        (false, true) => format!("some of {}", shown(&ranges)),
        (false, false) => shown(&ranges),
    }
}

fn unreadable_ranges(seen: &Seen) -> (Vec<Lack>, Ranges) {
    let stripes = seen.status.sequencer.stripes.iter();
    let lacks = stripes.filter_map(|stripe| lack(seen, stripe));
    let out = lacks.filter(|(lack, _)| !matches!(lack, Lack::OneLeft(_)));
    let (lacks, ranges): (Vec<Lack>, Vec<Ranges>) = out.unzip();
    (lacks, joined(ranges.concat()))
}

/// Says which part of the log cannot be read, if there is one.
pub(super) fn gap(seen: &Seen) -> Option<String> {
    let lsns = unreadable(seen);
    (!lsns.is_empty()).then(|| format!("{lsns} of the log cannot be read"))
}

/// Says why the state cannot be computed again from the newest snapshot and the log, if a reason is known.
pub(super) fn obstacle(seen: &Seen) -> Option<String> {
    let (_, ranges) = unreadable_ranges(seen);
    let needed = needed_snapshot(seen);
    let saved_lsn = needed.map_or(0, |it| it.lsn);
    if ranges.iter().any(|(_, last)| *last >= saved_lsn) {
        return gap(seen);
    }
    may_lack_extents(seen, needed?)
        .then(|| "one of the last two snapshots of the state cannot be read".to_owned())
}

/// Says why an obstacle may be unknown: only the primary compares the extents of a snapshot with the log units.
pub(super) fn unchecked_snapshot(seen: &Seen) -> Option<&'static str> {
    (needed_snapshot(seen).is_some() && seen.primary().is_none()).then_some(
        "without a primary it is not known whether the snapshot of the state can be read",
    )
}

/// Returns the newest snapshot, unless the whole log can be read from its beginning.
fn needed_snapshot(seen: &Seen) -> Option<&v1::SnapshotRow> {
    let history = seen.status.sequencer.history.as_ref()?;
    let (_, ranges) = unreadable_ranges(seen);
    let newest = history.snapshots.iter().max_by_key(|row| row.lsn);
    newest.filter(|_| history.trim_lsn > 1 || !ranges.is_empty())
}

/// The primary does not report which snapshot has lost an extent, so each loss counts.
fn may_lack_extents(seen: &Seen, snapshot: &v1::SnapshotRow) -> bool {
    let location = v1::SnapshotLocation::decode(snapshot.location.clone()).unwrap_or_default();
    let mut holdings = seen.primary().into_iter().flat_map(|(_, it)| &it.holdings);
    holdings.any(|it| it.snapshot_lost.is_some_and(|lost| lost.extents > 0))
        || location
            .groups
            .iter()
            .any(|it| groups::is_unreadable(seen, it))
}

/// Returns whether the unit lacks records that no unit has. Then a repair is impossible.
pub(crate) fn is_beyond_repair(seen: &Seen, answer: &v1::UnitStatusAnswer) -> bool {
    let stripes = seen.status.sequencer.stripes.iter();
    let lacks = stripes.filter_map(|stripe| lack(seen, stripe));
    let lost = lacks.filter(|(lack, _)| *lack == Lack::Lost);
    let lost = joined(lost.flat_map(|(_, ranges)| ranges).collect());
    let missing = missing(answer);
    let is_lost = |range: &(u64, u64)| common(&lost, &[*range]) == [*range];
    !missing.is_empty() && missing.iter().all(is_lost)
}

fn lack(seen: &Seen, stripe: &v1::StripeState) -> Option<(Lack, Ranges)> {
    let whole = range(seen, stripe);
    let unserved = unserved(seen, stripe);
    let lack = match stripe.reach() {
        StripeReach::Lost => match &unserved {
            Some(ranges) if ranges.is_empty() => Lack::SomeLost,
            _ => Lack::Lost,
        },
        StripeReach::Away => Lack::Away(stripe.awaited.clone()),
        StripeReach::Readable if unserved.as_ref().is_some_and(|it| !it.is_empty()) => {
            let away = parts(seen, stripe).filter(|(unit, _)| !unit.live);
            let away: Vec<u64> = away.map(|(unit, _)| unit.unit_id).collect();
            match away.is_empty() {
                true => Lack::Lost,
                false => Lack::Away(away),
            }
        }
        StripeReach::Readable if stripe.units.len() > 1 => match stripe.live_holders.as_slice() {
            [only] => return Some((Lack::OneLeft(*only), vec![whole])),
            _ => return None,
        },
        StripeReach::Readable | StripeReach::Empty | StripeReach::Unspecified => return None,
    };
    let ranges = unserved.filter(|ranges| !ranges.is_empty());
    Some((lack, ranges.unwrap_or_else(|| vec![whole])))
}

/// Returns the units that hold the stripe or should hold it, with their answers. Units that are copying it count only
/// when they have all of it.
fn parts<'a>(
    seen: &'a Seen,
    stripe: &'a v1::StripeState,
) -> impl Iterator<Item = (&'a v1::UnitRef, Option<&'a v1::UnitStatusAnswer>)> {
    let is_part = |id: u64| {
        stripe.units.iter().any(|unit| unit.unit_id == id) || stripe.locations.contains(&id)
    };
    let units = seen.status.units.iter();
    let units =
        units.filter(move |(unit, _)| is_part(unit.unit_id) && unit.state() != v1::UnitState::Dead);
    units.map(|(unit, answer)| (unit, answer.as_ref().ok()))
}

/// Returns the LSNs of the stripe that every live unit lacks; `None`: none of its units is live. A unit that does not
/// answer may have all of them.
fn unserved(seen: &Seen, stripe: &v1::StripeState) -> Option<Ranges> {
    let whole = range(seen, stripe);
    let live = parts(seen, stripe).filter(|(unit, _)| unit.live);
    let answers: Vec<_> = live.map(|(_, answer)| answer).collect();
    let all = answers.iter().map(|it| it.map_or(Vec::new(), missing));
    let unserved = all.fold(vec![whole], |left, missing| common(&left, &missing));
    (!answers.is_empty()).then_some(unserved)
}

/// Returns the LSNs that a unit cannot serve. It reports them as ranges of lane 0.
fn missing(answer: &v1::UnitStatusAnswer) -> Ranges {
    let ranges = answer.bad_ranges.iter();
    let lsns = ranges.filter(|range| range.lane == 0 && range.first_idx < range.end_idx);
    lsns.map(|range| (range.first_idx, range.end_idx - 1))
        .collect()
}

/// Returns the LSNs that are in both lists.
fn common(one: &[(u64, u64)], other: &[(u64, u64)]) -> Ranges {
    let pairs = one
        .iter()
        .flat_map(|one| other.iter().map(move |other| (one, other)));
    let both = pairs.map(|(one, other)| (one.0.max(other.0), one.1.min(other.1)));
    both.filter(|(first, last)| first <= last).collect()
}

fn range(seen: &Seen, stripe: &v1::StripeState) -> (u64, u64) {
    let history = seen.status.sequencer.history.as_ref();
    let trim_lsn = history.map_or(0, |history| history.trim_lsn);
    let last_lsn = match stripe.closed {
        true => stripe.last_lsn,
        false => seen.last_lsn(),
    };
    (stripe.first_lsn.max(trim_lsn).max(1), last_lsn)
}

/// Returns whether the stripe has records that are not trimmed. Otherwise no unit finishes its copy of the stripe.
pub(crate) fn has_records(seen: &Seen, stripe: &v1::StripeState) -> bool {
    let (first, last) = range(seen, stripe);
    first <= last
}

/// Names the first of these ranges, and counts the others.
fn shown(joined: &[(u64, u64)]) -> String {
    let texts = joined.iter().take(RANGES_SHOWN_MAX);
    let texts: Vec<String> = texts
        .map(|(first, last)| match first == last {
            true => first.to_string(),
            false => format!("{first} to {last}"),
        })
        .collect();
    let more = match joined.len().saturating_sub(RANGES_SHOWN_MAX) {
        0 => String::new(),
        more => format!(" and {more} more ranges"),
    };
    format!("LSNs {}{more}", texts.join(", "))
}

fn problem(seen: &Seen, lack: &Lack, ranges: Ranges, parts: &BTreeSet<u64>) -> Problem {
    let lsns = shown(&ranges);
    let last = ranges.last().map_or(0, |(_, last)| *last);
    match lack {
        Lack::Lost => lost(seen, &lsns, last, parts),
        Lack::SomeLost => lost(seen, &format!("some of {lsns}"), last, parts),
        Lack::Away(units) => {
            let what = format!(
                "{lsns} of the log cannot be read: only units {units:?} have them, and they are away"
            );
            let at = units.iter().map(|id| with_place(seen, *id));
            let at: Vec<String> = at.collect();
            let start = || {
                format!(
                    "start one of these units with its directory: {}. Until then, files can still be read. If all these \
                     directories are lost, save the tree with {KEEP_THE_TREE}, and then see dfsctl node remove --help",
                    at.join(", ")
                )
            };
            let act = disks::advice(seen, units.iter().copied()).unwrap_or_else(start);
            Problem::of(what).act(act)
        }
        Lack::OneLeft(unit) => {
            let what = format!("only one copy is left of {lsns} of the log: unit {unit} has it");
            let copied = parts.iter().any(|id| is_copying(seen, *id));
            let problem = Problem::of(what);
            match copied {
                true => problem,
                false => problem.act(
                    "start the units that are away. If one of them is lost, remove it: another unit then makes the \
                     missing copy",
                ),
            }
        }
    }
}

/// Returns whether the unit was asked to copy a stripe and has not reported yet that it has all of it.
fn is_copying(seen: &Seen, unit: u64) -> bool {
    let stripes = seen.status.sequencer.stripes.iter();
    stripes.filter(|it| has_records(seen, it)).any(|stripe| {
        let mut copies = stripe.copies.iter();
        copies.any(|copy| copy.unit_id == unit) && !stripe.locations.contains(&unit)
    })
}

/// Describes lost records. Only the state that materializers have folded from them is left, but removed units may
/// return.
fn lost(seen: &Seen, lsns: &str, last: u64, parts: &BTreeSet<u64>) -> Problem {
    let what = format!("{lsns} of the log are lost: no unit of the cluster has them");
    let units = seen.status.units.iter().map(|(unit, _)| unit);
    let back = units.filter(|unit| unit.returned && parts.contains(&unit.unit_id));
    let back: Vec<String> = back.map(|unit| format!("unit/{}", unit.unit_id)).collect();
    if let Some(first) = back.first() {
        let named = back.join(", ");
        let act = format!(
            "removed units are back with their data ({named}): dfsctl node restore {first}"
        );
        return Problem::of(what).act(act);
    }
    let history = seen.status.sequencer.history.as_ref();
    let snapshots = history.map_or(&[][..], |history| &history.snapshots);
    if let Some(lsn) = snapshots.iter().map(|row| row.lsn).max()
        // An older snapshot may lie in a directory that was replaced since.
        && lsn > last
    {
        let safe = format!(
            "{what}; new materializers do not need them, because they start from the snapshot of LSN {lsn}"
        );
        return Problem::of(safe);
    }
    let what =
        format!("{what}, and only the materializers that have applied them know their changes");
    let mut units = seen.status.units.iter();
    let held_back = units.find(|(unit, answer)| outdated::is_held_back(unit, answer));
    let act = match (seen.primary().is_some(), held_back) {
        (true, Some((unit, _))) => format!(
            "do not delete the directory of any materializer; first do what is advised for unit {}, and then save \
             the tree: {KEEP_THE_TREE}",
            unit.unit_id
        ),
        (true, None) => format!(
            "save the tree: {KEEP_THE_TREE}. Until then, do not delete the directory of any materializer. New \
             materializers start from the snapshot; the log is trimmed after a second one"
        ),
        (false, _) => format!(
            "start a materializer that had applied them, with its directory; then {KEEP_THE_TREE}"
        ),
    };
    Problem::of(what).act(act)
}

fn with_place(seen: &Seen, unit: u64) -> String {
    let mut units = seen.status.units.iter();
    let found = units.find(|(own, _)| own.unit_id == unit);
    found.map_or_else(
        || format!("unit {unit}"),
        |(own, _)| where_to_start(seen, own),
    )
}
