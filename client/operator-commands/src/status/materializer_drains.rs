//! Finds out how far the drain of a materializer has come, and what it waits for (FOLD-T7). Pure.
use super::Seen;
use super::materializer_troubles::with_troubles;
use super::slices::Slices;
use super::spares::is_outside_set;
use dfs_cli::figures;
use dfs_wire::{Refusal, v1};
use std::collections::BTreeSet;

const START_ANOTHER: &str = "Start another one first: dfsctl serve materializer --config FILE";

/// The reason why too few materializers would remain.
pub(crate) struct Shortage {
    pub(crate) why: String,
    pub(crate) advice: String,
}

/// Returns a line for each draining materializer. A drain is no problem, because an operator has asked for it.
pub(super) fn lines(seen: &Seen) -> Vec<String> {
    let all = seen.status.materializers.iter().map(|(member, _)| member);
    let line = |member: &v1::Member| {
        let name = format!("materializer/{}", member.node_id);
        let state = match awaited(seen, member.node_id) {
            Some(awaited) => format!("waits for {awaited}"),
            None => drained(member),
        };
        format!("drain: {name} {state}; to use it again: dfsctl node drain {name} --undo")
    };
    all.filter(|it| it.draining).map(line).collect()
}

/// Describes the end of a drain. `node remove` removes a whole process.
pub(crate) fn drained(member: &v1::Member) -> String {
    match member.roles.len() {
        1 => format!(
            "is drained; to remove it: dfsctl node remove materializer/{}",
            member.node_id
        ),
        _ => "is drained; its process still runs other roles".to_owned(),
    }
}

/// Counts the materializers that could be replicas without this one, also those that are away.
pub(crate) fn heirs(seen: &Seen, node_id: u64) -> usize {
    let all = seen.status.materializers.iter();
    all.filter(|(it, _)| !it.draining && it.node_id != node_id)
        .count()
}

/// Returns the setting `shard_replicas`, if a materializer has answered.
pub(crate) fn replicas_wanted(seen: &Seen) -> Option<usize> {
    Some(seen.settings()?.replicas as usize)
}

/// Returns why the drain cannot end without a further materializer.
pub(crate) fn shortage(seen: &Seen, node_id: u64) -> Option<Shortage> {
    let heirs = heirs(seen, node_id);
    let more = match heirs + 1 < seen.status.materializers.len() {
        true => format!("{START_ANOTHER}; or end another drain with --undo"),
        false => START_ANOTHER.to_owned(),
    };
    if heirs == 0 {
        let why = "no other materializer is left that is not draining".to_owned();
        return Some(Shortage { why, advice: more });
    }
    let slices = Slices::all(seen).max_by_key(|it| it.map.copies)?;
    let copies = slices.map.copies_among(replicas_wanted(seen)?);
    (heirs < copies).then(|| {
        let (parts, heirs) = (
            slices.of.parts(),
            figures::count(heirs as u64, "other materializer", "other materializers"),
        );
        Shortage {
            why: format!("the {parts} have {copies} copies, and only {heirs} could store them"),
            advice: format!("{more}; or lower the copies: {} N", slices.of.command()),
        }
    })
}

/// Returns the draining materializers that still have something to pass on.
pub(crate) fn unfinished(seen: &Seen) -> impl Iterator<Item = u64> {
    let stores = |node_id| Slices::all(seen).any(|it| it.is_stored_by(node_id));
    let all = seen.status.materializers.iter();
    all.filter(move |(it, reply)| it.draining && (!has_left_set(it, reply) || stores(it.node_id)))
        .map(|(it, _)| it.node_id)
}

/// Returns the rack that would have all copies of slices or buckets after the drain, unless it has them already.
pub(crate) fn last_rack(seen: &Seen, node_id: u64) -> Option<&str> {
    let all = seen.status.materializers.iter().map(|(member, _)| member);
    let own = all.clone().find(|it| it.node_id == node_id)?;
    let staying = all.filter(|it| !it.draining && !it.gone && it.node_id != node_id);
    let racks = BTreeSet::from_iter(staying.map(|it| it.rack.as_str()));
    let has_copies = Slices::all(seen).any(|it| it.map.copies > 1);
    let only = racks.first().filter(|_| has_copies && racks.len() == 1);
    only.copied().filter(|rack| *rack != own.rack)
}

/// Returns what the drain waits for. `None`: the materializer has nothing left to pass on.
pub(crate) fn awaited(seen: &Seen, node_id: u64) -> Option<String> {
    let step = step(seen, node_id)?;
    if seen.members().get(node_id).is_some_and(|it| it.gone) {
        return Some("its process, which is away: start it, or remove it".to_owned());
    }
    if let Some(shortage) = shortage(seen, node_id) {
        return Some(format!("another materializer: {}", shortage.why));
    }
    Some(with_troubles(step, seen, |it| may_need(node_id, it)))
}

/// Returns whether the drain of a node may need this member. It is not known whether one that is away is a replica.
pub(crate) fn may_need(node_id: u64, member: &v1::Member) -> bool {
    !member.draining || member.node_id == node_id
}

/// Returns the next step of the drain that is not done.
fn step(seen: &Seen, node_id: u64) -> Option<String> {
    let Some((primary, _)) = seen.primary().filter(|_| seen.is_led()) else {
        return Some("a primary".to_owned());
    };
    if primary.node_id == node_id {
        return Some(
            "a replica that has caught up and has free space, to become the primary".to_owned(),
        );
    }
    let mut all = seen.status.materializers.iter();
    if !all.any(|(member, reply)| member.node_id == node_id && has_left_set(member, reply)) {
        return Some("all other replicas to be ready".to_owned());
    }
    let is_named = |it: &v1::Slice| it.node_ids.contains(&node_id);
    let moving =
        Slices::all(seen).find(|it| !it.are_settled() || it.map.slices.iter().any(is_named))?;
    Some(format!(
        "the {} to move; {} shows how far they are",
        moving.of.parts(),
        moving.of.command()
    ))
}

/// A role that is starting reports no shards, although it may be a replica. For one that is away, the last keep-alive counts.
fn has_left_set(
    member: &v1::Member,
    reply: &Result<v1::MaterializerStatusAnswer, Refusal>,
) -> bool {
    match reply {
        Ok(answer) => is_outside_set(member, answer),
        Err(_) => member.gone && member.applied_lsn > 0 && member.replica_of.is_empty(),
    }
}
