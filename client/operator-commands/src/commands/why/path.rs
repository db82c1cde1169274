//! Explains a path: shows which materializer owns it, how far that has folded, and which of its units are away.
use super::spans::Tree;
use super::{bytes, request};
use crate::status;
use crate::status::gather::gather;
use crate::status::problems::{Problem, problems, slices};
use dfs_cli::exit::Exit;
use dfs_cli::failure::Outcome;
use dfs_cli::quote;
use dfs_cli::remote::Cluster;
use dfs_cli::{Call, ResolvedAddress};
use dfs_fs::{Entry, Seen, Status};
use dfs_wire::roles::ShardRole;
use dfs_wire::{CONTROL_SHARD, v1};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::pin::pin;
use std::time::Duration;

/// The units of a group, and those of them that are away.
struct Held {
    group: u64,
    extents: u64,
    units: Vec<u64>,
    away: Vec<u64>,
}

/// Reading an entry takes milliseconds. If it takes longer than this, it hangs, and the answer names what it waits
/// for.
const SEEN_WITHIN: Duration = Duration::from_secs(2);
/// The map of shards may hang for the same reason. The answer then names no shard.
const SHARD_WITHIN: Duration = Duration::from_secs(1);

pub(super) async fn why(call: &Call, typed: &OsStr) -> Outcome {
    let cluster = call.cluster_with(typed).await?;
    let found = gather(&call.env, &cluster.connector).await?;
    // Without a leader and a materializer, reading the path would only wait. This is already the answer.
    if !is_served(&found) {
        let name = typed.as_encoded_bytes();
        return unserved(call, &found, &quote::shown(name), name);
    }
    let mut looking = pin!(look(call, typed));
    let within = SEEN_WITHIN.min(call.options.timeout());
    match call.env.timeout(within, &mut looking).await {
        Ok(looked) => {
            let (place, seen) = looked?;
            there(call, place, seen, &found).await
        }
        // The request is still running, so its spans show what it waits for.
        Err(_) => hangs(call, typed, &cluster, &found).await,
    }
}

async fn look(call: &Call, typed: &OsStr) -> Outcome<(ResolvedAddress, Seen<Entry>)> {
    let place = call.place(typed).await?;
    let seen = place.fs.stat_with_content(&place.at, place.when).await?;
    Ok((place, seen))
}

/// Explains what this command itself waits for. Other users of the path wait for the same.
async fn hangs(call: &Call, typed: &OsStr, cluster: &Cluster, found: &status::Seen) -> Outcome {
    let status = &found.status;
    let (sequencer, connector) = (&status.sequencer, &cluster.connector);
    let (spans, _) = request::kept(call, connector, sequencer, call.trace_id).await?;
    let waits = Tree::of(spans).map(|tree| request::verdict(&tree, sequencer));
    // The spans name the materializer that was asked, and not the holders that are away.
    let (away, advice) = slices::unreadable(found)
        .map(|it| (it.what, it.act))
        .unzip();
    let waits = away
        .or(waits)
        .unwrap_or_else(|| "the reason is not known".into());
    let path = quote::shown(typed.as_encoded_bytes());
    let verdict = format!("{path} cannot be read now: {waits}");
    let shard = async { shard_of(&call.place_unresolved(typed).await?, status).await };
    let shard = call.env.timeout(SHARD_WITHIN, Box::pin(shard)).await;
    let shard = shard.ok().and_then(Result::ok);
    let (owner, mut owned) = owner(status, shard.unwrap_or(CONTROL_SHARD));
    let mut lines = vec![verdict.clone()];
    match shard {
        Some(_) => lines.push(format!("  {owner}")),
        None => owned = json!({ "shard": null, "why": owned["why"] }),
    }
    lines.extend(owned["why"].as_str().map(|why| format!("  {why}")));
    lines.dedup();
    let advice = advice.filter(|it| !it.is_empty());
    lines.extend(advice.map(|it| format!("  do: {it}")));
    let fields = json!({ "verdict": verdict, "shard": owned, "version": null, "groups": [] });
    let name = typed.as_encoded_bytes();
    call.exit.add(Exit::Unavailable);
    call.output.data("Why", 0, fields, name, &lines.join("\n"))
}

async fn there(
    call: &Call,
    place: ResolvedAddress,
    seen: Seen<Entry>,
    found: &status::Seen,
) -> Outcome {
    let status = &found.status;
    let path = quote::shown(&[b"/", place.at.path()].concat());
    let content = seen.content.as_ref();
    let mut groups: BTreeMap<u64, u64> = BTreeMap::new();
    for extent in content.iter().flat_map(|content| &content.extents) {
        if extent.extent.is_some() {
            *groups.entry(extent.group).or_insert(0) += 1;
        }
    }
    let known = Box::pin(known_groups(&place, &seen, found)).await?;
    let held: Vec<Held> = groups
        .into_iter()
        .map(|(group, extents)| held(status, &known, group, extents))
        .collect();
    let (owner, owned) = owner(status, shard_of(&place, status).await?);
    let mut away: Vec<String> = held.iter().flat_map(Held::problems).collect();
    let mut is_readable = held.iter().all(Held::is_readable);
    if is_readable && seen.value.is_file() {
        let units: Vec<u64> = held.iter().flat_map(|held| held.units.clone()).collect();
        let place = place.pinned(seen.lsn);
        let doubt = bytes::doubt(call, &place, seen.value.size, &units, status).await;
        is_readable = doubt.as_ref().is_none_or(|doubt| !doubt.is_certain);
        away.extend(doubt.map(|doubt| doubt.message));
    }
    // Every materializer stores the directory, but its files may be in any slice.
    let unlisted = slices::unreadable(found).filter(|_| seen.value.is_directory());
    away.extend(unlisted.map(|it| format!("its listing may fail, because {}", it.what)));
    if !is_readable {
        call.exit.add(Exit::Unavailable);
    }
    let in_the_way: Vec<&str> = owned["why"]
        .as_str()
        .into_iter()
        .chain(away.iter().map(String::as_str))
        .collect();
    let verdict = match in_the_way.is_empty() {
        true => format!("{path}: no problem found"),
        false => format!("{path}: {}", in_the_way.join("; ")),
    };
    let mut lines = vec![verdict.clone(), format!("  {owner}")];
    lines.push(format!(
        "  version lsn {}, read at lsn {}",
        seen.value.lsn, seen.lsn
    ));
    lines.extend(held.iter().map(|held| {
        let units = super::lsn::listed(&held.units);
        format!(
            "  group {} on units {units}, extents {}",
            held.group, held.extents
        )
    }));
    let fields = json!({
        "verdict": verdict, "shard": owned, "version": seen.value.lsn,
        "groups": held.iter().map(to_json).collect::<Vec<_>>(),
    });
    let name = place.typed.name_of(place.at.path());
    call.output
        .data("Why", seen.lsn, fields, &name, &lines.join("\n"))
}

impl Held {
    /// Returns true if at least one unit of the group is live.
    fn is_readable(&self) -> bool {
        self.units.is_empty() || self.away.len() < self.units.len()
    }

    fn problems(&self) -> Vec<String> {
        let group = self.group;
        if !self.is_readable() {
            let units = super::lsn::listed(&self.units);
            return vec![format!(
                "its contents cannot be read: group {group} is stored on units {units}, and all of them are away"
            )];
        }
        let away = self.away.iter();
        away.map(|unit| format!("group {group}: unit {unit} is away"))
            .collect()
    }
}

/// Returns whether a sequencer leads and a materializer answers reads.
fn is_served(seen: &status::Seen) -> bool {
    let mut answers = seen
        .status
        .materializers
        .iter()
        .filter_map(|(_, answer)| answer.as_ref().ok());
    seen.is_led()
        && answers.any(|answer| {
            answer.is_primary()
                || answer.mirror.as_ref().is_some_and(|report| report.lsn > 0)
                || answer.shard_role() == Some(ShardRole::Replica) && answer.halted.is_empty()
        })
}

fn unserved(call: &Call, seen: &status::Seen, path: &str, name: &[u8]) -> Outcome {
    let problems = problems(seen).into_iter().filter(|problem| problem.stops);
    let problems: Vec<Problem> = problems.collect();
    let whats: Vec<&str> = problems
        .iter()
        .map(|problem| problem.what.as_str())
        .collect();
    let verdict = match whats.is_empty() {
        true => format!("{path}: no materializer serves requests yet"),
        false => format!("{path}: {}", whats.join("; ")),
    };
    let acts = Vec::from_iter(problems.iter().map(|problem| match problem.act.as_str() {
        "" => "wait; dfsctl status shows the state",
        act => act,
    }));
    let mut lines = vec![verdict.clone()];
    lines.extend(acts.iter().map(|act| format!("  do: {act}")));
    let fields = json!({ "verdict": verdict, "do": acts });
    call.exit.add(Exit::Unavailable);
    call.output
        .data("Why", seen.last_lsn(), fields, name, &lines.join("\n"))
}

/// The status of a mirror has no groups, so this function asks the mirror for the groups of the file.
async fn known_groups(
    place: &ResolvedAddress,
    seen: &Seen<Entry>,
    found: &status::Seen,
) -> Outcome<Vec<v1::Group>> {
    if let Some(content) = seen.content.as_ref().filter(|_| found.members().is_mirror) {
        let groups = place.fs.groups_of(&content.extents).await?;
        return Ok(groups.into_values().collect());
    }
    let answers = found
        .status
        .materializers
        .iter()
        .flat_map(|(_, answer)| answer);
    Ok(answers.flat_map(|it| it.groups.clone()).collect())
}

fn held(status: &Status, known: &[v1::Group], group: u64, extents: u64) -> Held {
    let known = known.iter().find(|known| known.group == group);
    let units = known.map_or_else(Vec::new, |known| known.unit_ids.clone());
    let members = status.sequencer.members.iter().flat_map(|all| &all.units);
    let live: Vec<u64> = members
        .filter(|unit| unit.live)
        .map(|unit| unit.unit_id)
        .collect();
    let away = units
        .iter()
        .copied()
        .filter(|unit| !live.contains(unit))
        .collect();
    Held {
        group,
        extents,
        units,
        away,
    }
}

fn to_json(held: &Held) -> Value {
    json!({ "group": held.group, "extents": held.extents, "units": held.units, "away": held.away })
}

/// Returns the shard that has the path. It asks only a cluster with several shards, because older ones refuse the request.
async fn shard_of(place: &ResolvedAddress, status: &Status) -> Outcome<u64> {
    let is_divided = (status.materializers.iter())
        .any(|(_, answer)| answer.as_ref().is_ok_and(|it| !it.shards.is_empty()));
    // FOLD-L1: all branches belong to shard 0.
    if !is_divided || place.at.tree() != 0 {
        return Ok(CONTROL_SHARD);
    }
    let map = place.fs.shards().await?.value.map.unwrap_or_default();
    let shard = map.shards.get(map.place_of(place.at.path()));
    Ok(shard.map_or(CONTROL_SHARD, |it| it.id))
}

/// Returns the materializer that plans for a shard: its own primary, or else that of the cluster.
fn owner(status: &Status, shard: u64) -> (String, Value) {
    if let Some(report) = status::mirror::report(status) {
        let line = format!(
            "this cluster is a mirror, and has its source up to lsn {}",
            report.lsn
        );
        return (
            line,
            json!({ "shard": shard, "applied_lsn": report.lsn, "why": null }),
        );
    }
    let end = status.sequencer.next_lsn;
    let mut answers = status
        .materializers
        .iter()
        .filter_map(|(member, answer)| Some((member, answer.as_ref().ok()?)));
    let own = (answers.clone()).find(|(_, answer)| answer.other_shard() == Some(shard));
    let primary = answers.clone().find(|(_, answer)| answer.is_primary());
    let Some((member, answer)) = own.or(primary) else {
        let why = "no primary materializer answers: nothing can be written";
        let shard = answers.next().map(|_| shard);
        return (why.to_owned(), json!({ "shard": shard, "why": why }));
    };
    let (applied, node) = (answer.applied_lsn, member.node_id);
    let led = answer.shards.iter().find(|it| it.node_id == node);
    let term = led.map_or(answer.term, |it| it.term);
    let line = format!(
        "shard {shard}, primary materializer {node} at {}, term {term}, folded up to {applied}; the log ends before {end}",
        member.address
    );
    let lags = (applied + 1 < end).then(|| {
        format!(
            "shard {shard} has folded up to {applied}, {} to go",
            end - 1 - applied
        )
    });
    let halted =
        (!answer.halted.is_empty()).then(|| format!("shard {shard} is halted: {}", answer.halted));
    let fields = json!({
        "shard": shard, "primary": node, "address": member.address, "term": term,
        "applied_lsn": applied, "next_lsn": end, "why": halted.or(lags),
    });
    (line, fields)
}
