//! Finds out whether a sequencer leads, which ones are away, and which run outside of the group.
use super::Problem;
use crate::status::Seen;
use dfs_cli::answering::directory_at;
use dfs_wire::roles::RoleName;
use dfs_wire::{Code, v1};
use std::collections::BTreeSet;

/// Which of them has the most is not known here: no removal is safe.
const KEEP_ALL: &str = "keep the directories of all sequencers, and remove none of them: follow \
                        deploy/runbook/DfsSequencerHalted.md in the source tree";

/// The units have more of the log than the sequencer. Its list of members is as old as its directory.
fn older(seen: &Seen) -> Option<Problem> {
    let (own, others) = (&seen.status.sequencer, &seen.unheard);
    let other = others.iter().find(|other| other.units_hold_more);
    let why = match own.units_hold_more {
        true => &own.halted,
        false => &other?.halted,
    };
    let voters = seen.group.group.iter().filter(|member| member.is_voter);
    let voters: Vec<&v1::GroupMember> = voters.collect();
    let act = match voters[..] {
        [only] => {
            let dir = match directory_at(&seen.members(), &only.address) {
                dir if dir.is_empty() => "its data directory".to_owned(),
                dir => dir,
            };
            format!(
                "keep the log units unchanged, and start no new ones. Stop the process at {}, put the newest copy \
                 of sequencer-1 back into {dir}, and start it again. If there is no copy, create one from the \
                 directories of the log units: see dfsctl offline log promote --help",
                only.address
            )
        }
        _ => KEEP_ALL.to_owned(),
    };
    Some(
        Problem::of(format!("no request can be served: {why}"))
            .act(act)
            .stops(true),
    )
}

pub(super) fn problems(seen: &Seen) -> Vec<Problem> {
    if let Some(problem) = older(seen) {
        return vec![problem];
    }
    if !seen.is_led() {
        return vec![leaderless(seen)];
    }
    let mut found = Vec::new();
    for member in seen.group.group.iter().filter(|member| !member.live) {
        let (id, address) = (member.id, &member.address);
        if member.leads {
            continue;
        }
        let mut unheard = seen.unheard.iter();
        found.push(match unheard.find(|answer| answer.group.voter == id) {
            Some(answer) if !answer.halted.is_empty() => halted(address, &answer.halted),
            Some(answer) if is_empty(&answer.group) => emptied(seen, id, address),
            Some(_) => apart(id, address),
            None => away(id, address),
        });
    }
    found.extend(unreachable(seen));
    found.extend(strays(seen));
    found.extend(outside(seen));
    found.extend(too_few(seen));
    found
}

/// Finds followers that have just ended. The leader notices that later, when a script may have stopped the next one.
fn unreachable(seen: &Seen) -> impl Iterator<Item = Problem> {
    let followers = seen.group.group.iter().filter(|it| it.live && !it.leads);
    followers.filter_map(|member| {
        let (id, address) = (member.id, &member.address);
        let process = seen.processes.iter().find(|it| it.address == *address)?;
        let refusal = process.answer.as_ref().err()?;
        let act = format!("check its process, and the network between this machine and {address}");
        let problem = Problem::of(format!("sequencer {id} does not answer")).act(act);
        (refusal.code() == Code::Unavailable).then_some(problem)
    })
}

/// Returns whether the process ignores the sequencer. Then it is there, and nobody has to start or remove it.
pub(super) fn is_stray(seen: &Seen, node_id: u64) -> bool {
    let mut strays = seen.status.sequencer.strays.iter();
    strays.any(|stray| stray.node_id == node_id)
}

/// Finds processes that ignore the sequencer. Either its directory or theirs belongs to a copy of the system, and only a
/// person knows which.
fn strays(seen: &Seen) -> Option<Problem> {
    let strays = &seen.status.sequencer.strays;
    if strays.is_empty() {
        return None;
    }
    let members = seen.members().members;
    let named = strays.iter().map(|stray| {
        let member = members.iter().find(|it| it.node_id == stray.node_id);
        let address = member.map_or("an unknown address", |it| it.address.as_str());
        format!("node {} at {address}", stray.node_id)
    });
    let named: Vec<String> = named.collect();
    let (ignore, directory, them) = match &strays[..] {
        [only] => (
            "ignores the sequencer: one of the two has",
            format!("the data directory of node {}", only.node_id),
            "it",
        ),
        _ => (
            "ignore the sequencer: it has, or they have,",
            "their data directories".to_owned(),
            "them",
        ),
    };
    let what = format!(
        "{} {ignore} the data directory of an older or another copy of this cluster",
        named.join(", ")
    );
    let act = format!(
        "if the directory of the sequencer was restored from a copy, stop its process, put the newest copy back, \
         and start it again; if there is no newer copy, create one from the directories of the log units: see dfsctl \
         offline log promote --help. If a copy of this cluster runs elsewhere, stop that copy. Then move {directory} aside, \
         and start {them} with an empty one"
    );
    let is_served = seen.status.units.iter().any(|(unit, _)| unit.live);
    Some(Problem::of(what).act(act).stops(!is_served))
}

/// Returns whether several voters run in one process, as `dev up` starts them. Their number was odd at first.
fn share_a_process(voters: &[&v1::GroupMember]) -> bool {
    let addresses: BTreeSet<&str> = voters.iter().map(|it| it.address.as_str()).collect();
    addresses.len() < voters.len()
}

/// Reports too few sequencers, unless all members run on one host: more sequencers there would be lost together.
fn too_few(seen: &Seen) -> Option<Problem> {
    let voters = seen.group.group.iter().filter(|member| member.is_voter);
    let voters: Vec<&v1::GroupMember> = voters.collect();
    let members = seen.members().members;
    let members = members
        .iter()
        .filter(|it| !it.gone && !it.removed && !it.roles.is_empty());
    let hosts = members.filter_map(|member| Some(member.address.rsplit_once(':')?.0));
    let hosts: BTreeSet<&str> = hosts.collect();
    let is_told = hosts.len() > 1 || share_a_process(&voters);
    let known = voters.first().filter(|_| is_told)?;
    let (what, more) = match voters.len() {
        1 => (
            format!(
                "a cluster on {} hosts has only one sequencer: nothing works while it is away, and if its disk is \
                 lost, a new one must be created from the log units",
                hosts.len()
            ),
            "two more, on other hosts",
        ),
        count if count % 2 == 0 => (
            format!(
                "{count} sequencers tolerate no more failures than {}",
                count - 1
            ),
            "one more",
        ),
        _ => return None,
    };
    let act = format!(
        "add {more}: start it with roles = [\"sequencer\"], join = true and sequencers = [\"{}\"] in its configuration, \
         then dfsctl node add ADDRESS",
        known.address
    );
    Some(Problem::of(what).act(act))
}

fn away(id: u64, address: &str) -> Problem {
    let act = format!(
        "start its process at {address} again, with its directory; if it hangs, end it first; only if its disk is lost: \
         dfsctl node remove sequencer/{id}"
    );
    Problem::of(format!("sequencer {id} is away")).act(act)
}

/// Returns whether its journal is empty. A sequencer with an older copy of its directory has not applied anything
/// either, but has entries.
fn is_empty(answer: &v1::GroupStatus) -> bool {
    answer.cluster_id.is_empty() && answer.applied_index.max(answer.last_index) <= 1
}

/// The directory is an older copy, or has entries that the group has lost. The reason says so, and what to do.
fn halted(address: &str, why: &str) -> Problem {
    let what = format!("the sequencer at {address} is excluded from the group: {why}");
    let act = "do what this message says, and keep the directory until the other sequencers are healthy; \
               deploy/runbook/DfsSequencerHalted.md in the source tree explains it";
    Problem::of(what).act(act)
}

/// The other sequencers know it with its former directory. With an empty one, it might vote twice in a term.
fn emptied(seen: &Seen, id: u64, address: &str) -> Problem {
    let what =
        format!("sequencer {id} runs with an empty directory, and is excluded from the group");
    let voters: Vec<&v1::GroupMember> = seen.group.group.iter().collect();
    let then = match share_a_process(&voters) {
        true => "dfsctl status then says how to add another one".to_owned(),
        false => format!(
            "start it with an empty data directory, join = true, and a running sequencer in sequencers, and then dfsctl \
             node add {address}"
        ),
    };
    let act = format!(
        "if its directory still exists, start it with that; if not: dfsctl node remove sequencer/{id}; {then}"
    );
    Problem::of(what).act(act)
}

/// The sequencer has just started, or cannot reach the leader, or its history differs from that of the others.
fn apart(id: u64, address: &str) -> Problem {
    let what = format!("sequencer {id} runs, but takes no part in the group");
    let act = format!(
        "wait for ten seconds; if the problem remains, the log of its process at {address} says why and what to \
         do; keep its directory until then"
    );
    Problem::of(what).act(act)
}

/// A sequencer that answers while none leads.
struct Candidate {
    id: u64,
    last_index: u64,
    /// Its directory does not match those of the others, so it neither votes nor leads.
    has_halted: bool,
}

/// Returns the sequencer that has answered for the cluster, and the others.
fn candidates(seen: &Seen) -> Vec<Candidate> {
    let candidate = |group: &v1::GroupStatus, halted: &str| Candidate {
        id: group.voter,
        last_index: group.last_index,
        has_halted: !halted.is_empty(),
    };
    let others = seen.unheard.iter();
    let others = others.map(|other| candidate(&other.group, &other.halted));
    let own = candidate(&seen.group, &seen.status.sequencer.halted);
    [own].into_iter().chain(others).collect()
}

/// Returns a single problem, because without a leader nothing else is known: too few sequencers answer, too few of them
/// have directories that match, or they are about to elect one.
fn leaderless(seen: &Seen) -> Problem {
    let voters = seen.group.group.iter().filter(|member| member.is_voter);
    let (silent, answer): (Vec<_>, Vec<_>) = voters.partition(|it| seen.silent.contains(&it.id));
    let all = silent.len() + answer.len();
    let needed = all / 2 + 1;
    let candidates = candidates(seen);
    let halted = candidates.iter().filter(|it| it.has_halted).count();
    let able = answer.len().saturating_sub(halted);
    if all == 0 || able >= needed {
        let what = "no sequencer leads: nothing can be written, and the state of the other members is not known";
        let act = "wait some seconds until they have elected one; if they do not, check the network between them";
        return Problem::of(what).act(act).stops(true);
    }
    let most = candidates.iter().max_by_key(|it| it.last_index);
    if let Some(most) = most
        && (most.has_halted || able + silent.len() < needed)
    {
        return old_directories(seen, &candidates, most, all);
    }
    let (away, missing) = (silent.len(), needed - able);
    let halted = match halted {
        0 => String::new(),
        halted => format!(", and {halted} cannot take part, because of old directories"),
    };
    let what = format!(
        "{away} of {all} sequencers do not answer{halted}: nothing can be written until {needed} work, and the state \
         of the other members is not known"
    );
    let named = silent.iter();
    let named = named.map(|it| format!("sequencer {} at {}", it.id, it.address));
    let named: Vec<String> = named.collect();
    let act = format!("start {missing} of them: {}", named.join(", "));
    Problem::of(what).act(act).stops(true)
}

/// Older copies of directories were put back, and the sequencers with the right ones are too few to elect a leader.
fn old_directories(seen: &Seen, all: &[Candidate], most: &Candidate, voters: usize) -> Problem {
    let old = all.iter().filter(|it| it.has_halted && it.id != most.id);
    let what = match old.count() {
        // The others have lost what it has, and wait for a majority.
        0 => format!(
            "sequencer {} has entries that the others have lost: nothing can be written",
            most.id
        ),
        1 => format!("1 of {voters} sequencers has an old directory: nothing can be written"),
        old => format!("{old} of {voters} sequencers have old directories: nothing can be written"),
    };
    let mut members = seen.group.group.iter();
    let address = members.find(|member| member.id == most.id);
    let address = address.map_or("", |member| member.address.as_str());
    let of = match seen.silent.is_empty() {
        true => "",
        false => " of those that answer",
    };
    let act = format!(
        "remove none of them, and keep all their directories. Sequencer {} at {address} has the most{of}: continue from it, \
         see deploy/runbook/DfsSequencerHalted.md in the source tree",
        most.id
    );
    Problem::of(what).act(act).stops(true)
}

/// Finds sequencers that were started to join, or that were removed; the cluster cannot tell which. If a voter was
/// started at a new address, its identity is not known yet, so this returns nothing.
fn outside(seen: &Seen) -> Vec<Problem> {
    let group = &seen.group.group;
    if group.is_empty() || group.iter().any(|voter| voter.node_id == 0) {
        return Vec::new();
    }
    let is_in = |member: &v1::Member| {
        let same =
            |at: &v1::GroupMember| at.node_id == member.node_id || at.address == member.address;
        group.iter().any(same)
    };
    let members = seen.members().members.into_iter();
    let waiting = members.filter(|it| it.runs(RoleName::Sequencer) && !it.gone && !is_in(it));
    let problems = waiting.map(|member| {
        let (node, address) = (member.node_id, &member.address);
        let what = format!("the sequencer of node {node} runs outside of the group");
        let act = format!(
            "add it to the group: dfsctl node add {address}; if you have removed it, stop its \
                           process"
        );
        Problem::of(what).act(act)
    });
    problems.collect()
}
