//! Shows the state of a cluster in raw numbers.
use super::problems::{Problem, problems};
use super::slices::Slices;
use super::{
    Health, Seen, formats, history, members, mirror, removed, repairs, shards, unit_state,
};
use crate::record;
use dfs_env::hex;
use dfs_wire::v1;
use serde_json::{Value, json};

/// Returns all answers, and the problems in them.
pub(crate) fn to_json(seen: &Seen) -> Value {
    let sequencer = &seen.status.sequencer;
    let problems = problems(seen);
    let capacity = members::Capacity::of(seen);
    let units = members::units(seen);
    let materializers = seen.status.materializers.iter();
    let mut fields = json!({
        "health": Health::of(&problems).word(),
        "cluster_id": hex::encode(&sequencer.cluster_id),
        "next_lsn": sequencer.next_lsn,
        "log_time_us": sequencer.log_time_us,
        "log_ahead_us": sequencer.log_ahead_us,
        "cut_seq": sequencer.cut_seq,
        "history": history::to_json(&seen.status),
        "format": formats::to_json(seen),
        "capacity": {
            "log_bytes": capacity.log, "extent_bytes": capacity.extents,
            "available_bytes": capacity.disks.available, "total_bytes": capacity.disks.total,
            "usable_bytes": capacity.disks.usable, "reserved_bytes": capacity.disks.reserve(),
            "disks": capacity.disks.count,
        },
        "sequencer": {
            "node_id": sequencer.node_id, "role": sequencer.role, "term": sequencer.term,
            "leader": sequencer.leader, "raft_last_index": sequencer.raft_last_index,
            "raft_applied_index": sequencer.raft_applied_index, "cuts_held": sequencer.cuts_held,
            "voters": seen.group.group.iter().map(|member| voter_json(seen, member)).collect::<Vec<_>>(),
        },
        "stripes": sequencer.stripes.iter().map(stripe_json).collect::<Vec<_>>(),
        "lanes": sequencer.lanes.iter().map(lane_json).collect::<Vec<_>>(),
        "units": units.map(|(unit, reply)| unit_json(seen, unit, reply.as_ref().ok())).collect::<Vec<_>>(),
        "materializers": materializers.map(|(member, reply)| {
            materializer_json(seen, member, reply.as_ref().ok())
        }).collect::<Vec<_>>(),
        "removed_units": removed::to_json(seen),
        "repairs": repairs::repairs(seen),
        "problems": problems.iter().map(problem_json).collect::<Vec<_>>(),
    });
    if let Some(report) = mirror::report(&seen.status) {
        fields["mirror"] = mirror::to_json(report);
    }
    if let all @ [_, ..] = shards::all(seen) {
        fields["shards"] = shards::to_json(all);
    }
    for slices in Slices::all(seen) {
        fields[slices.of.key()] = slices.to_json();
    }
    fields
}

fn problem_json(problem: &Problem) -> Value {
    json!({ "what": problem.what, "do": problem.act, "stops": problem.stops })
}

/// Only a leading sequencer knows which members are live. Without one, this is null.
fn heard(seen: &Seen, live: bool) -> Option<bool> {
    seen.is_led().then_some(live)
}

fn voter_json(seen: &Seen, member: &v1::GroupMember) -> Value {
    json!({
        "id": member.id, "address": member.address, "voter": member.is_voter,
        "leads": member.leads && seen.is_led(), "live": heard(seen, member.live || member.leads),
        "matched_index": member.matched_index,
        "lag_entries": seen.group.last_index.saturating_sub(member.matched_index),
    })
}

fn stripe_json(stripe: &v1::StripeState) -> Value {
    let units = stripe.units.iter().map(|unit| unit.unit_id);
    json!({
        "stripe": stripe.stripe, "units": units.collect::<Vec<_>>(),
        "write_quorum": stripe.write_quorum,
        "first_lsn": stripe.first_lsn, "last_lsn": stripe.last_lsn, "closed": stripe.closed,
        "reach": reach(stripe), "holders": stripe.holders, "live_holders": stripe.live_holders,
        "awaited": stripe.awaited,
    })
}

/// Null if the sequencer does not say.
fn reach(stripe: &v1::StripeState) -> Option<&'static str> {
    match stripe.reach() {
        v1::StripeReach::Unspecified => None,
        v1::StripeReach::Empty => Some("empty"),
        v1::StripeReach::Readable => Some("readable"),
        v1::StripeReach::Away => Some("away"),
        v1::StripeReach::Lost => Some("lost"),
    }
}

fn lane_json(lane: &v1::LaneState) -> Value {
    json!({
        "lane": lane.lane, "stripe": lane.stripe, "length": lane.length, "sealed": lane.sealed,
        "successor": lane.successor, "owner": lane.owner.map(|owner| owner.node_id),
    })
}

fn unit_json(seen: &Seen, unit: &v1::UnitRef, answer: Option<&v1::UnitStatusAnswer>) -> Value {
    let answered = answer.map(|answer| {
        json!({
            "log_bytes": answer.log_bytes, "extent_bytes": answer.extent_bytes,
            "extents": answer.extents, "fsyncs": answer.fsyncs,
            "appended_frames": answer.appended_frames,
            "appended_records": answer.appended_records,
            "heard_cut_seq": answer.heard_cut_seq, "stamped_through": answer.stamped_through,
            "lanes_behind": answer.lanes_behind, "records_behind": answer.records_behind,
            "bytes_to_fetch": answer.bytes_to_fetch,
            "total_bytes": answer.total_bytes, "available_bytes": answer.available_bytes,
            "damaged_extents": answer.damaged_extents,
            "nameless_damage": answer.nameless_damage,
            "scrub": answer.extent_scrub.as_ref().map(scrub_json),
            "bad_ranges": answer.bad_ranges.iter().filter(|range| range.lane != 0).count(), "full": answer.full, "refused": answer.refused,
        })
    });
    json!({
        "unit_id": unit.unit_id, "node_id": unit.node_id, "slot": unit.slot,
        "address": unit.address, "rack": unit.rack, "state": unit_state(unit),
        "live": heard(seen, unit.live), "full": unit.full, "status": answered,
        "last_copy_stripes": unit.last_copy_stripes, "last_copy_extents": unit.last_copy_extents,
    })
}

fn scrub_json(scrub: &v1::ExtentScrub) -> Value {
    let pass = scrub.pass.unwrap_or_default();
    json!({
        "last_ended_us": scrub.last_ended_us, "next_us": scrub.next_us,
        "refused_reads": scrub.refused_reads, "last_refused_read": scrub.last_refused_read,
        "pass": pass.pass, "started_us": pass.started_us, "ended_us": pass.ended_us,
        "extents": pass.extents, "bytes": pass.bytes, "total_bytes": pass.total_bytes,
        "damaged": pass.damaged, "left_damaged": pass.left_damaged,
    })
}

fn materializer_json(
    seen: &Seen,
    member: &v1::Member,
    answer: Option<&v1::MaterializerStatusAnswer>,
) -> Value {
    let answered = answer.map(|answer| {
        let groups = answer.groups.iter().map(|group| {
            json!({
                "group": group.group, "generation": group.generation, "units": group.unit_ids,
                "next_units": group.next_unit_ids,
                "redundancy": record::redundancy(group.redundancy.as_ref()),
                "closed": group.closed,
                "under_replicated": answer.short_groups.contains(&group.group),
                "empty": answer.empty_groups.contains(&group.group),
            })
        });
        json!({
            "shard": answer.shard, "role": answer.role, "term": answer.term,
            "applied_lsn": answer.applied_lsn, "durable_lsn": answer.durable_lsn,
            "lag_records": seen.lag(member, Some(answer)),
            "digest": format!("{:016x}", answer.digest), "sessions": answer.sessions,
            "entries": answer.entries, "halted": answer.halted,
            "awaits_log": answer.awaits_log, "full": answer.full, "doubt": answer.doubt,
            "agreed_lsn": answer.agreed_lsn,
            "digests_told": answer.digests_told.iter().map(|one| json!({
                "node_id": one.node_id, "lsn": one.lsn, "digest": format!("{:016x}", one.digest),
            })).collect::<Vec<_>>(),
            "groups": groups.collect::<Vec<_>>(),
        })
    });
    let space = seen.space_at(&member.address);
    json!({
        "node_id": member.node_id, "address": member.address, "gone": heard(seen, member.gone),
        "total_bytes": space.map(|it| it.total), "available_bytes": space.map(|it| it.available),
        "status": answered,
    })
}
