//! Finds the state that may be lost if a materializer is removed. A removed one cannot return. Pure.
use super::{log, slices};
use crate::status::Seen;
use dfs_wire::roles::ShardRole;
use dfs_wire::{CONTROL_SHARD, v1};

/// The reason to keep a materializer, in words.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Irreplaceable {
    /// The log or the snapshot cannot be read, so its state cannot be computed again.
    Known(String),
    /// Its state depends on a snapshot that only a primary can check. A primary may need this removal first, so the
    /// advice must name it.
    Unchecked(String),
}

/// Describes the state that may be lost if a materializer is removed.
pub(crate) fn irreplaceable(seen: &Seen, node_id: u64) -> Option<Irreplaceable> {
    let is_last = may_have_last_tree(seen, node_id);
    let tree = |obstacle: &str| {
        is_last.then(|| format!("it may have the last copy of the tree, and {obstacle}"))
    };
    // A gap before the snapshot counts too, because no primary can check that snapshot.
    let obstacle = log::gap(seen).or_else(|| log::obstacle(seen));
    let known = obstacle.and_then(|it| tree(&it));
    if let Some(why) = known.or_else(|| slices::irreplaceable(seen, node_id)) {
        return Some(Irreplaceable::Known(why));
    }
    let doubt = log::unchecked_snapshot(seen)?;
    let unchecked = tree(doubt).or_else(|| slices::last_copies(seen, node_id, doubt));
    unchecked.map(Irreplaceable::Unchecked)
}

/// Returns the name of that state for `--give-up`. The sequencer has the same name for the last state, so one flag passes
/// both checks.
pub(crate) fn state_name() -> String {
    format!("shard:{CONTROL_SHARD}")
}

/// Returns the command that removes a materializer whose directory is lost.
pub(super) fn command(node_id: u64, risk: Option<&Irreplaceable>) -> String {
    let command = format!("dfsctl node remove materializer/{node_id}");
    match risk {
        Some(_) => format!("{command} --give-up {}", state_name()),
        None => command,
    }
}

/// Advises what to do about a materializer that is away. `start` says how to bring it back. `without_risk` introduces
/// a removal that loses nothing.
pub(super) fn advice(seen: &Seen, node_id: u64, start: &str, without_risk: &str) -> String {
    let risk = irreplaceable(seen, node_id);
    let removal = command(node_id, risk.as_ref());
    match risk {
        Some(Irreplaceable::Known(why)) => format!("{start}, and do not remove it: {why}"),
        Some(Irreplaceable::Unchecked(why)) => {
            format!("{start}: {why}; only if its directory is lost: {removal}")
        }
        None => format!("{without_risk}: {removal}"),
    }
}

/// Returns whether a materializer is away, and no other one has caught up. The sequencer protects the last running
/// replica itself. A mirror keeps no state in its materializers.
fn may_have_last_tree(seen: &Seen, node_id: u64) -> bool {
    let all = || seen.status.materializers.iter();
    let has_tree = |it: &v1::MaterializerStatusAnswer| {
        let serves = it.halted.is_empty() && it.shard_role() != Some(ShardRole::CatchingUp);
        it.doubt.is_empty() && (serves || it.applied_lsn >= seen.last_lsn())
    };
    let is_away = all().any(|(member, reply)| member.node_id == node_id && reply.is_err());
    let is_last = is_away && !all().any(|(_, reply)| reply.as_ref().is_ok_and(has_tree));
    is_last && !seen.members().is_mirror
}
