//! Finds the materializers outside the replica set. They answer reads, but do not take over (FOLD-T0). Pure.
use super::Seen;
use super::gather::is_replaced;
use dfs_wire::roles::ShardRole;
use dfs_wire::v1;

pub(super) fn is_outside_set(member: &v1::Member, answer: &v1::MaterializerStatusAnswer) -> bool {
    member.replica_of.is_empty() && answer.shard_role() == Some(ShardRole::Replica)
}

/// Returns whether materializers run, and none is a replica. Then one takes over only when all replicas are removed.
pub(super) fn run_alone(seen: &Seen) -> bool {
    let all = seen.status.materializers.iter();
    let mut running = all.filter(|(member, _)| !member.gone).peekable();
    running.peek().is_some()
        && running
            .all(|(member, answer)| answer.as_ref().is_ok_and(|it| is_outside_set(member, it)))
}

/// A materializer that is about to join is no spare, so there must be more of them than the setting allows.
pub(crate) fn is_spare(
    member: &v1::Member,
    answer: &v1::MaterializerStatusAnswer,
    materializers: usize,
) -> bool {
    let is_full = |it: &v1::Settings| (1..materializers).contains(&(it.replicas as usize));
    !member.gone
        && !member.draining
        && is_outside_set(member, answer)
        && answer.settings.as_ref().is_some_and(is_full)
}

pub(crate) fn all(seen: &Seen) -> Vec<u64> {
    let all = &seen.status.materializers;
    let spares = all.iter().filter(|(member, answer)| {
        answer
            .as_ref()
            .is_ok_and(|it| is_spare(member, it, seen.staying_materializers()))
    });
    spares.map(|(member, _)| member.node_id).collect()
}

/// Spares are no problem, because an operator may want them for reads.
pub(super) fn line(seen: &Seen) -> Option<String> {
    let names = all(seen).into_iter().map(|id| format!("materializer/{id}"));
    let (names, count) = (
        Vec::from_iter(names).join(", "),
        seen.staying_materializers(),
    );
    // The removal of a replaced node makes room for a spare.
    let has_replaced = seen
        .status
        .materializers
        .iter()
        .any(|(_, it)| is_replaced(it));
    (!names.is_empty()).then(|| match seen.primary().filter(|_| !has_replaced) {
        Some(_) => format!("spare: {names}; to let a spare take over or lead a shard: dfsctl config set shard_replicas {count}"),
        None => format!("spare: {names}"),
    })
}
