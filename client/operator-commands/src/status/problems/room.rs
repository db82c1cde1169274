//! Finds out whether there are too few members, or too little space, for the copies of files and the replicas of the
//! tree. Pure.
use super::{Problem, disks, outdated};
use crate::status::slices::Slices;
use crate::status::{Seen, materializer_drains, spares};
use dfs_cli::figures;
use dfs_wire::jobs::Kind;
use dfs_wire::limits::EXTENT_BYTES_MAX;
use dfs_wire::settings;
use dfs_wire::v1::{self, Setting, UnitState};
use std::collections::BTreeSet;

/// Some writers have this much in flight at once. With less space, they are refused now and then.
const LOW_BYTES: u64 = 8 * EXTENT_BYTES_MAX as u64;
/// With less space, a unit refuses a file of a whole extent with its frame.
const FULL_BYTES: u64 = EXTENT_BYTES_MAX as u64 + (64 << 10);
const FREE_SPACE: &str = "make the disk larger; or start a log unit on another disk: dfsctl serve unit \
                                    --config FILE; or delete files, then dfsctl gc run --keep 0s: what is deleted can \
                                    then not be restored. --keep 1h frees only what was deleted more than an hour ago";
const FREE_MIRROR_SPACE: &str = "make the disk larger; or start a log unit on a larger disk: dfsctl serve unit --config FILE; \
                                 then drain the full one: dfsctl node drain unit/N";

/// Advises what to do about a full unit. A mirror cannot delete files.
pub(crate) fn more_space(seen: &Seen) -> &'static str {
    match seen.members().is_mirror {
        true => FREE_MIRROR_SPACE,
        false => FREE_SPACE,
    }
}

/// Returns the settings that the current members cannot meet.
pub(crate) fn unmet_settings(seen: &Seen) -> Vec<Problem> {
    let files = too_few_units(seen, copies(seen));
    let wanted = setting(seen, Setting::ShardReplicas);
    let replicas = wanted.and_then(|wanted| too_few_replicas(seen, wanted));
    let racks = too_few_racks(seen);
    let holders = Slices::all(seen).filter_map(|it| too_few_holders(seen, &it, wanted?));
    let found = files.into_iter().chain(replicas).chain(holders);
    found.chain(racks).collect()
}

/// Returns how many replicas the cluster has once all materializers have joined. Those that are away count, because
/// they have a problem of their own.
pub(crate) fn possible_replicas(seen: &Seen) -> usize {
    let there = with_tree(seen);
    setting(seen, Setting::ShardReplicas).map_or(there, |allowed| there.min(allowed))
}

/// Counts the materializers that have the tree, or could get it. One whose drain is not finished counts, because advice to
/// require fewer would make it delete copies that no other one has received.
fn with_tree(seen: &Seen) -> usize {
    seen.staying_materializers() + materializer_drains::unfinished(seen).count()
}

/// `allowed` is the setting `shard_replicas`.
fn too_few_holders(seen: &Seen, slices: &Slices<'_>, allowed: usize) -> Option<Problem> {
    let (copies, there) = (slices.map.copies as usize, with_tree(seen));
    let start = "start more materializers: dfsctl serve materializer --config FILE";
    let raise = format!("allow more replicas: dfsctl config set shard_replicas {copies}");
    let more = match (there < copies, allowed < copies) {
        (false, false) => return None,
        (true, false) => start.to_owned(),
        (false, true) => raise,
        (true, true) => format!("{start}; then {raise}"),
    };
    let (title, command) = (slices.of.title(), slices.of.command());
    let replicas = figures::count(possible_replicas(seen) as u64, "replica", "replicas");
    let what =
        format!("the {title} should have {copies} copies, but the cluster has only {replicas}");
    Some(Problem::of(what).act(format!(
        "{more}; or store everything on every replica: {command} all"
    )))
}

/// The rule of HDFS needs two racks.
fn too_few_racks(seen: &Seen) -> Option<Problem> {
    let is_asked = setting(seen, Setting::HdfsRacks)? != 0;
    let units = seen.status.units.iter().map(|(unit, _)| unit);
    let active = units.filter(|unit| unit.state() == UnitState::Active);
    let racks: BTreeSet<&str> = active.map(|unit| unit.rack.as_str()).collect();
    let [rack] = Vec::from_iter(racks)[..] else {
        return None;
    };
    let named = match rack {
        "" => "no log unit has a rack".into(),
        rack => format!("all log units are in {rack}"),
    };
    let what = format!("the setting hdfs_racks requires two racks, and {named}");
    let act = "say in which rack each machine is: dfsctl rack set HOST RACK";
    is_asked.then(|| Problem::of(what).act(act))
}

/// Safe mode refuses changes until somebody ends it. After a cold start it only delays deletion and repair, and ends by
/// itself.
pub(super) fn safe_mode(seen: &Seen) -> Option<Problem> {
    if setting(seen, Setting::SafeMode).is_some_and(|value| value != 0) {
        let what = "safe mode is on: changes of files are refused, and nothing is deleted";
        let act = "when no reason for it is left: dfsctl safemode leave";
        return Some(Problem::of(what).act(act).stops(true));
    }
    let (_, primary) = seen.primary()?;
    let start_up = primary.start_up.as_ref()?;
    Some(Problem::of(format!(
        "the cluster has just started: {}; until 99 % are reported, nothing is deleted, repaired or balanced",
        reported(start_up)
    )))
}

/// Says how many extents log units have reported since a cold start, and which units are missing.
pub(crate) fn reported(start_up: &v1::StartUp) -> String {
    let reported = figures::thousands(start_up.reported);
    let extents = figures::count(start_up.extents, "extent", "extents");
    let units = start_up.awaited_units.iter();
    let units: Vec<String> = units.map(|unit| format!("unit {unit}")).collect();
    let missing = match units.split_last() {
        Some((last, [])) => format!("; {last} has not reported all of its extents"),
        Some((last, others)) => {
            let others = others.join(", ");
            format!("; {others} and {last} have not reported all of their extents")
        }
        None => String::new(),
    };
    format!("log units have reported {reported} of {extents}{missing}")
}

pub(super) fn is_repair_paused(seen: &Seen) -> bool {
    seen.settings()
        .is_some_and(|settings| Kind::Repair.is_paused(settings))
}

/// While the repair of files is paused, each further failure may be the one that loses data.
pub(super) fn paused_repair(seen: &Seen) -> Option<Problem> {
    let what = "the repair of files is paused: lost and damaged copies are not replaced";
    let act = "dfsctl job resume job/repair";
    is_repair_paused(seen).then(|| Problem::of(what).act(act))
}

fn copies(seen: &Seen) -> usize {
    setting(seen, Setting::Replication).unwrap_or(1)
}

fn setting(seen: &Seen, setting: Setting) -> Option<usize> {
    Some(settings::of(setting).get(seen.settings()?) as usize)
}

/// FOLD-B0: with three copies or more, one may be missing at first.
fn needed(copies: usize) -> usize {
    copies.min(2)
}

fn is_well(unit: &v1::UnitRef) -> bool {
    unit.live && unit.state() == UnitState::Active
}

/// A healthy unit, with its disk and the space for files. LOG-U8 reserves the rest.
struct UnitSpace {
    unit_id: u64,
    disk: u64,
    left: u64,
}

fn unit_spaces(seen: &Seen) -> impl Iterator<Item = UnitSpace> {
    let well = seen.status.units.iter().filter(|(unit, _)| is_well(unit));
    well.map(|(unit, answer)| {
        let left = match answer {
            Ok(answer) if answer.full => 0,
            Ok(answer) if answer.total_bytes > 0 => {
                dfs_env::Space::reported(answer.total_bytes, answer.available_bytes)
                    .beyond_headroom()
            }
            // The unit has not reported its disk.
            _ => u64::MAX,
        };
        UnitSpace {
            unit_id: unit.unit_id,
            disk: answer.as_ref().map_or(0, |answer| answer.disk),
            left: if unit.full { 0 } else { left },
        }
    })
}

/// Returns whether too few units have space for a whole extent.
pub(super) fn is_stopped(seen: &Seen) -> bool {
    let with_space = unit_spaces(seen)
        .filter(|space| space.left >= FULL_BYTES)
        .count();
    with_space < needed(copies(seen))
}

/// Reports full disks of units. They stop writes only if too few other units have space.
pub(super) fn full(seen: &Seen) -> Vec<Problem> {
    let is_stopped = is_stopped(seen);
    let low = unit_spaces(seen).filter(|space| space.left < LOW_BYTES);
    // This unit reports a full disk for another reason.
    let low = low.filter(|space| !outdated::has_to_wait(seen, space.unit_id));
    let problems = low.map(
        |UnitSpace {
             unit_id: id, left, ..
         }| {
            let is_full = left < FULL_BYTES;
            let what = match left {
                0 if seen.members().is_mirror => format!("the disk of unit {id} is full"),
                0 => format!("the disk of unit {id} is full: it accepts only deletions"),
                left if is_full => format!(
                    "the disk of unit {id} is full: it accepts only files up to {}",
                    figures::bytes(left)
                ),
                left => format!(
                    "the disk of unit {id} is nearly full: {} are left for files",
                    figures::bytes(left)
                ),
            };
            Problem::of(what)
                .act(free_space(seen, id))
                .stops(is_full && is_stopped)
        },
    );
    problems.collect()
}

/// Returns whether the unit has hardly any space for files.
pub(super) fn is_low(seen: &Seen, id: u64) -> bool {
    unit_spaces(seen).any(|space| space.unit_id == id && space.left < LOW_BYTES)
}

/// Names what else fills the disk of a unit, if that is more than log units have there.
///
/// Stores of materializers and journals of sequencers may be among it: only what is not of dfs can go.
pub(super) fn free_space(seen: &Seen, id: u64) -> String {
    let advice = more_space(seen);
    let answers = seen.status.units.iter();
    let answers = answers.filter_map(|(unit, it)| Some((unit.unit_id, it.as_ref().ok()?)));
    let answers: Vec<(u64, &v1::UnitStatusAnswer)> = answers.collect();
    let Some((_, own)) = answers.iter().find(|(unit, _)| *unit == id) else {
        return advice.to_owned();
    };
    let same = |(unit, it): &&(u64, &v1::UnitStatusAnswer)| {
        *unit == id || it.disk != 0 && it.disk == own.disk
    };
    let units = answers.iter().filter(same);
    let units: u64 = units.map(|(_, it)| it.log_bytes + it.extent_bytes).sum();
    let used = own.total_bytes.saturating_sub(own.available_bytes);
    let others = used.saturating_sub(units);
    if others <= units {
        return advice.to_owned();
    }
    let (units, others) = (figures::bytes(units), figures::bytes(others));
    format!(
        "log units use {units} of this disk, and other files {others}: delete files of other programs; or {advice}"
    )
}

/// A materializer, with its status if its role runs.
type Full<'a> = (&'a v1::Member, Option<&'a v1::MaterializerStatusAnswer>);

/// The error of a failed store does not always say that its disk is full, but the process knows that.
pub(super) fn full_materializers(seen: &Seen) -> impl Iterator<Item = Full<'_>> {
    let is_full = |member: &v1::Member| disks::is_full_at(seen, &member.address);
    let all = seen.status.materializers.iter();
    all.filter_map(move |(member, reply)| match reply {
        Ok(answer) => answer.full.then_some((member, Some(answer))),
        Err(_) => (disks::cause(reply).is_some() && is_full(member)).then_some((member, None)),
    })
}

/// Reports full disks of materializers, unless the disk was already reported for a unit. If the disk of the primary is
/// full, it refuses all writes except deletions, even if the units have space (FOLD-P0).
pub(super) fn full_stores(seen: &Seen) -> Vec<Problem> {
    let units = unit_spaces(seen).filter(|space| space.left < FULL_BYTES);
    let reported_disks: Vec<u64> = units.map(|space| space.disk).collect();
    let is_stopped = is_stopped(seen);
    let is_told = |it: &v1::MaterializerStatusAnswer| {
        it.disk != 0 && reported_disks.contains(&it.disk) && (is_stopped || !it.is_primary())
    };
    let full = full_materializers(seen).filter(|(_, answer)| !answer.is_some_and(is_told));
    let has_space = |id: &u64| full_materializers(seen).all(|(it, _)| it.node_id != *id);
    let has_spare = spares::all(seen).iter().any(has_space);
    let problem = |(member, answer): Full<'_>| {
        let (id, is_primary) = (member.node_id, answer.is_some_and(|it| it.is_primary()));
        let refuses = match answer {
            None => "its store may have failed because of that",
            Some(_) if is_primary => "it accepts only deletions",
            Some(_) => "its store may soon fail, and as the primary it would accept only deletions",
        };
        let what = format!("the disk of the materializer of node {id} is full: {refuses}");
        let needed = seen
            .space_at(&member.address)
            .map_or_else(String::new, |it| {
                format!(
                    ", until more than {} are free",
                    figures::bytes(it.headroom())
                )
            });
        let mut act = format!("free some space on it, or make it larger{needed}");
        if is_primary && has_spare {
            let count = seen.staying_materializers();
            act += &format!("; or let a spare take over: dfsctl config set shard_replicas {count}");
        }
        Problem::of(what).act(act).stops(is_primary)
    };
    full.map(problem).collect()
}

fn too_few_units(seen: &Seen, copies: usize) -> Option<Problem> {
    let units = seen.status.units.iter().map(|(unit, _)| unit.state());
    let known = units.filter(|state| *state == UnitState::Active).count();
    let (live, needed) = (unit_spaces(seen).count(), needed(copies));
    let there = figures::count(known as u64, "log unit", "log units");
    let (is, there_are) = match known {
        0 => ("is", "no log unit"),
        1 => ("is", there.as_str()),
        _ => ("are", there.as_str()),
    };
    let refused = format!(
        "files of more than a few KiB are refused: the setting replication requires {copies} copies"
    );
    let more = match known {
        0 => "start a log unit: dfsctl serve unit --config FILE".into(),
        _ => format!(
            "start other log units: dfsctl serve unit --config FILE; or require fewer copies: \
             dfsctl config set replication {known}"
        ),
    };
    let (what, act, stops) = if known < needed {
        let what = format!("{refused}, and there {is} {there_are}");
        (what, more, true)
    } else if (1..needed).contains(&live) {
        // If no unit is live, the log waits for the same units.
        let away = seen.status.units.iter().filter(|(unit, _)| !unit.live);
        let act = disks::advice(seen, away.map(|(unit, _)| unit.unit_id));
        let act = act.unwrap_or_else(|| "start the log units that are away".into());
        (format!("{refused}, and of {there} {live} live"), act, true)
    } else if known < copies {
        let fewer =
            format!("new files get {known} copies instead of {copies}: there {is} only {there}");
        (fewer, more, false)
    } else {
        return None;
    };
    Some(Problem::of(what).act(act).stops(stops))
}

/// A single replica is no problem unless a user has asked for more than the default.
fn too_few_replicas(seen: &Seen, wanted: usize) -> Option<Problem> {
    let there = with_tree(seen);
    let default = settings::of(Setting::ShardReplicas).default as usize;
    let have = figures::count(there as u64, "materializer has", "materializers have");
    let what = format!("only {have} the tree, and the setting shard_replicas requires {wanted}");
    let act = format!(
        "start another: dfsctl serve materializer --config FILE; or require fewer: dfsctl config set shard_replicas {}",
        there.max(1)
    );
    (wanted > there.max(default)).then(|| Problem::of(what).act(act))
}
