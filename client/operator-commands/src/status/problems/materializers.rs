//! Finds out whether a materializer is the primary, and which ones cannot serve.
use super::removal::{self, Irreplaceable, irreplaceable};
use super::starting::is_opening;
use super::{Problem, digests, disks, log, refused_certificate, room, sequencers};
use crate::status::gather::is_replaced;
use crate::status::{Seen, materializer_drains, spares};
use dfs_wire::limits::CANDIDATE_BEHIND_MAX;
use dfs_wire::roles::ShardRole;
use dfs_wire::{Code, Refusal, v1};

/// `is_written`: no problem stops writes to the log.
pub(super) fn problems(seen: &Seen, is_written: bool) -> Vec<Problem> {
    let materializers = &seen.status.materializers;
    let primary = |answer: &v1::MaterializerStatusAnswer| answer.is_sound_primary();
    let served = materializers
        .iter()
        .any(|(_, it)| it.as_ref().is_ok_and(primary));
    let silent = is_silent(materializers);
    let opens = materializers.iter().any(|(_, answer)| is_opening(answer));
    let mut found = Vec::new();
    if materializers.is_empty() {
        let what = "the cluster has no materializer: it cannot answer any request";
        let act = "start one: dfsctl serve materializer --config FILE";
        return vec![Problem::of(what).act(act).stops(true)];
    }
    if silent && !opens {
        let what = "no materializer answers: no request can be served";
        found.push(Problem::of(what).act(revival(materializers)).stops(true));
    } else if !silent && !served && is_written {
        // Replicas answer reads.
        let missing = Problem::of("no materializer is the primary: nothing can be written");
        let problem = if opens {
            missing
        } else if is_primary_out_of_reach(materializers) {
            Problem::of("the primary materializer does not answer, although the sequencer hears it")
                .act("check its load, and the network between this machine and it")
        } else {
            missing.act(successor(seen))
        };
        found.push(problem.stops(true));
    }
    found.extend(
        materializers
            .iter()
            .filter(|(member, _)| !sequencers::is_stray(seen, member.node_id))
            .filter_map(|(member, answer)| unwell(seen, member, answer)),
    );
    found.extend(digests::differing_replicas(seen));
    found.extend(room::full_stores(seen));
    found
}

type Materializers = [(v1::Member, Result<v1::MaterializerStatusAnswer, Refusal>)];

fn is_silent(materializers: &Materializers) -> bool {
    materializers.iter().all(|(_, answer)| answer.is_err())
}

/// Advises how to get a materializer back. A restart does not help a process that says why its role does not run.
fn revival(materializers: &Materializers) -> String {
    let (mut stopped, mut failing) = (Vec::new(), None);
    for (member, reply) in materializers {
        match disks::cause(reply) {
            Some(cause) => failing = Some(format!("at {}: {}", member.address, cause.get().advice)),
            None => stopped.push(member.address.as_str()),
        }
    }
    let start = || {
        format!(
            "start one of them again: {}; if it hangs, end it first",
            stopped.join(", ")
        )
    };
    failing.filter(|_| stopped.is_empty()).unwrap_or_else(start)
}

fn is_primary_out_of_reach(materializers: &Materializers) -> bool {
    materializers.iter().any(|(member, answer)| {
        let is_silent = answer
            .as_ref()
            .is_err_and(|it| it.code() == Code::Unavailable);
        is_silent && !member.gone && member.primary_of.contains(&dfs_wire::CONTROL_SHARD)
    })
}

/// A replica does not take over from an owner that may come back; removing the owner says that it will not.
fn successor(seen: &Seen) -> String {
    let all = || seen.status.materializers.iter();
    let risk = |member: &v1::Member| irreplaceable(seen, member.node_id);
    let removal = |(it, _): &(v1::Member, _)| removal::command(it.node_id, risk(it).as_ref());
    let replaced = Vec::from_iter(all().filter(|(_, answer)| is_replaced(answer)).map(removal));
    let away = Vec::from_iter(all().filter(|(member, _)| member.gone).map(removal));
    let full = room::full_materializers(seen).map(|(it, _)| format!("materializer/{}", it.node_id));
    let full = Vec::from_iter(full).join(", ");
    if all()
        .any(|(it, answer)| answer.is_err() && matches!(risk(it), Some(Irreplaceable::Known(_))))
    {
        "start the materializers and log units that are away or were replaced, with their old directories".into()
    } else if spares::run_alone(seen) && away.len() > replaced.len() {
        let removals = away.join(" && ");
        format!("start those that are away; if all are lost, let a spare take over: {removals}")
    } else if all().any(|(it, answer)| is_replaced(answer) && risk(it).is_some()) {
        let removals = replaced.join(" && ");
        format!(
            "start the materializers that were replaced, with their old directories; only if these are lost, let another \
             one take over: {removals}"
        )
    } else if !replaced.is_empty() {
        let removals = replaced.join(" && ");
        format!(
            "remove the materializers that were replaced, so that another one takes over: {removals}"
        )
    } else if !full.is_empty() {
        format!(
            "free some space on the full disks of {full}, and start the materializers that are away"
        )
    } else {
        "wait some seconds until another one takes over; if none does, start those that are away"
            .into()
    }
}

/// Returns the problem that keeps one materializer from answering. An empty data directory helps only if its own
/// state is wrong.
pub(super) fn unwell(
    seen: &Seen,
    member: &v1::Member,
    reply: &Result<v1::MaterializerStatusAnswer, Refusal>,
) -> Option<Problem> {
    let id = member.node_id;
    if let Some(problem) = refused_certificate(&format!("the materializer of node {id}"), reply) {
        return Some(problem);
    }
    let replace = replace(seen, id);
    let (what, act) = match reply {
        Err(refusal) if is_replaced(reply) => {
            let why = &refusal.get().why;
            let start = "start it with its old directory, if that still exists";
            let act = removal::advice(seen, id, start, "remove it from the cluster");
            (
                format!("materializer of node {id} was replaced: {why}"),
                act,
            )
        }
        Err(_) if disks::failing("", "", reply).is_some() => {
            let name = format!("the materializer of node {id}");
            return disks::failing(&name, &member.address, reply);
        }
        Err(_) if is_opening(reply) => {
            let what = format!("the materializer of node {id} is opening its data");
            return Some(Problem::of(what).stops(is_silent(&seen.status.materializers)));
        }
        Err(refusal) => (
            format!("materializer of node {id}: {}", refusal.get().why),
            start_or_remove(seen, member),
        ),
        Ok(reply) if reply.awaits_log => (
            format!("materializer of node {id} waits for the {}", reply.halted),
            format!(
                "start the units that it names, with their directories: it then continues automatically; if they \
                 are lost, and another materializer serves: {}",
                log::KEEP_THE_TREE
            ),
        ),
        Ok(reply) if !reply.halted.is_empty() => (
            format!("materializer of node {id} has halted: {}", reply.halted),
            format!("do what this message says; if it gives no advice: {replace}"),
        ),
        Ok(reply) if !reply.doubt.is_empty() => {
            let what = format!(
                "materializer of node {id} answers no requests: {}",
                reply.doubt
            );
            (what, replace)
        }
        Ok(reply) if is_far_behind(seen, member, reply) => {
            let what = format!(
                "materializer of node {id} is catching up, and cannot replace another one yet"
            );
            (what, String::new())
        }
        Ok(_) => return None,
    };
    Some(Problem::of(what).act(act))
}

/// Such a replica or spare does not campaign, and reads of its slices wait for it.
fn is_far_behind(seen: &Seen, member: &v1::Member, reply: &v1::MaterializerStatusAnswer) -> bool {
    reply.shard_role() == Some(ShardRole::CatchingUp)
        && !member.draining
        && !seen.members().is_mirror
        && seen.lag(member, Some(reply)) > CANDIDATE_BEHIND_MAX
}

/// Advises what to do about a materializer that does not answer.
fn start_or_remove(seen: &Seen, member: &v1::Member) -> String {
    let (id, address) = (member.node_id, &member.address);
    let start = format!("start its process at {address} again; if it hangs, end it first");
    let is_drained = member.draining && materializer_drains::awaited(seen, id).is_none();
    let without_risk = match is_drained {
        true => "it was drained, so it can be removed".to_owned(),
        false => format!("{start}; if it never comes back"),
    };
    removal::advice(seen, id, &start, &without_risk)
}

/// Advises how to replace a materializer. Its directory may hold the only remaining state, so it is kept until
/// another one serves.
fn replace(seen: &Seen, id: u64) -> String {
    match log::obstacle(seen) {
        None => format!(
            "start it with an empty data directory, and keep the old one until it serves; then dfsctl node remove \
             materializer/{id}"
        ),
        Some(obstacle) => format!(
            "keep its directory: {obstacle}, so a new materializer could not compute \
             the tree again; first do what is advised for that problem"
        ),
    }
}
