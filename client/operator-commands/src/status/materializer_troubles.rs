//! Names the materializers that may hold up a drain, or a move of slices. Pure.
use super::Seen;
use dfs_wire::roles::ShardRole;
use dfs_wire::{Refusal, v1};

pub(crate) fn troubles(
    seen: &Seen,
    is_needed: impl Fn(&v1::Member) -> bool,
) -> impl Iterator<Item = String> {
    let all = seen.status.materializers.iter();
    let needed = all.filter(move |(it, _)| is_needed(it));
    needed.filter_map(|(member, reply)| {
        let trouble = trouble(member, reply)?;
        Some(format!("materializer/{} {trouble}", member.node_id))
    })
}

/// Appends the troubles to a line that says what a command waits for.
pub(crate) fn with_troubles(
    line: String,
    seen: &Seen,
    is_needed: impl Fn(&v1::Member) -> bool,
) -> String {
    troubles(seen, is_needed).fold(line, |all, next| format!("{all}; {next}"))
}

/// Says what is wrong with a materializer, and what helps.
fn trouble(
    member: &v1::Member,
    reply: &Result<v1::MaterializerStatusAnswer, Refusal>,
) -> Option<&'static str> {
    match reply {
        _ if member.gone => Some("is away: start it, or remove it"),
        Err(_) => Some("does not answer"),
        Ok(it) if !it.halted.is_empty() || !it.doubt.is_empty() => {
            Some("has halted, or doubts its state")
        }
        Ok(it) if it.full => Some("has a full disk"),
        Ok(_) if !member.stepped_down.is_empty() => Some("cannot write"),
        Ok(it) => (it.shard_role() == Some(ShardRole::CatchingUp)).then_some("is catching up"),
    }
}
