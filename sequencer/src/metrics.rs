//! The counters and figures of a voter.
use crate::board::Seen;
use crate::raft::journal::WRITES_QUEUED;
use crate::role::{CALLERS_QUEUED, SequencerRole, clocks};
use dfs_rpc::metrics::Kind::{Counter, Gauge, Histogram};
use dfs_rpc::metrics::{
    Calls, Figure, Metric, QueueLength, QueueMetrics, Sample, Samples, place_of,
};
use dfs_wire::v1;

/// The positions of the kinds in [`KINDS`].
pub(crate) const REGISTER: usize = place_of(KINDS, "register");
pub(crate) const KEEP_ALIVE: usize = place_of(KINDS, "keep_alive");
pub(crate) const OPEN_LANE: usize = place_of(KINDS, "open_lane");
pub(crate) const MOVE_LANE: usize = place_of(KINDS, "move_lane");
pub(crate) const UNIT: usize = place_of(KINDS, "unit");
pub(crate) const SUBSCRIBE: usize = place_of(KINDS, "subscribe");
pub(crate) const END: usize = place_of(KINDS, "end");
pub(crate) const ADMINISTER: usize = place_of(KINDS, "administer");
pub(crate) const CHANGE_HISTORY: usize = place_of(KINDS, "change_history");
pub(crate) const KINDS: &[&str] = &[
    "register",
    "keep_alive",
    "open_lane",
    "move_lane",
    "unit",
    "subscribe",
    "end",
    "administer",
    "change_history",
];

/// All values of the label `role` of `dfs_sequencer_role`.
const ROLES: [&str; 6] = [
    "leader",
    "follower",
    "candidate",
    "learner",
    "removed",
    "stopped",
];

pub(crate) fn calls() -> Calls {
    Calls::of(KINDS)
}

const VOTER: &[&str] = &["voter"];

/// All figures of a voter.
#[rustfmt::skip]
pub const METRICS: &[Metric] = &[
    Metric::of("dfs_sequencer_requests_total", Counter, &["voter", "kind", "outcome"], "Requests by kind and outcome; a stream counts when it is opened."),
    Metric::of("dfs_sequencer_request_seconds", Histogram, &["voter", "kind"], "Time from a request to its answer; for a stream, until it is open."),
    Metric::of("dfs_sequencer_fsync_seconds", Histogram, VOTER, "Time to write and sync a batch of journal entries."),
    Metric::of("dfs_sequencer_role", Gauge, &["voter", "role"], "1 for the present role: leader, follower, candidate, learner, removed, stopped."),
    Metric::of("dfs_sequencer_term", Gauge, VOTER, "The present Raft term."),
    Metric::of("dfs_sequencer_elections_total", Counter, VOTER, "Elections since the cluster was created, as far as this voter knows; absent until it knows of one. Each election begins a term."),
    Metric::of("dfs_sequencer_votes_total", Counter, &["voter", "answer"], "Requests of other voters for the vote of this one: granted, refused."),
    Metric::of("dfs_sequencer_heartbeat_seconds", Histogram, VOTER, "Time from a heartbeat to its answer, without any fsync, for all followers; reported by the leader."),
    Metric::of("dfs_sequencer_leader", Gauge, VOTER, "The present leader, as far as this voter knows; 0: none."),
    Metric::of("dfs_sequencer_last_index", Gauge, VOTER, "Index of the last entry in the journal."),
    Metric::of("dfs_sequencer_committed_index", Gauge, VOTER, "Index of the last entry that most voters have."),
    Metric::of("dfs_sequencer_applied_index", Gauge, VOTER, "Index of the last entry that was applied."),
    Metric::of("dfs_sequencer_purged_index", Gauge, VOTER, "Index of the last entry that is only in a snapshot."),
    Metric::of("dfs_sequencer_follower_lag_entries", Gauge, &["voter", "follower"], "Entries that another voter does not have yet; reported by the leader."),
    Metric::of("dfs_sequencer_queue_depth", Gauge, &["voter", "queue"], "Length of a queue: callers that ask for the end of the log, or writes to the journal."),
    Metric::of("dfs_sequencer_queue_bound", Gauge, &["voter", "queue"], "Largest length of a queue; callers wait while it is full."),
    Metric::of("dfs_sequencer_cuts_total", Counter, VOTER, "Cuts since the cluster was created."),
    Metric::of("dfs_sequencer_cuts_held", Gauge, VOTER, "Cuts that are kept for members that have not received them yet."),
    Metric::of("dfs_sequencer_next_lsn", Gauge, VOTER, "The LSN that the next record will get."),
    Metric::of("dfs_sequencer_log_time_seconds", Gauge, VOTER, "Log time of the last cut, as a Unix time."),
    Metric::of("dfs_sequencer_voters", Gauge, &["voter", "state"], "Voters of the group: live, silent; reported by the leader."),
    Metric::of("dfs_sequencer_stripes_open", Gauge, VOTER, "Stripes that accept new lanes."),
    Metric::of("dfs_sequencer_stripes_short", Gauge, VOTER, "Open stripes with fewer copies than configured, because a unit is away; reported by the leader."),
    Metric::of("dfs_sequencer_stripes_weak", Gauge, VOTER, "Open stripes with fewer live units than an append needs, so that their lanes wait; reported by the leader."),
    Metric::of("dfs_sequencer_stripes_last_copy", Gauge, VOTER, "Open and closed stripes with a single live copy although they should have more; reported by the leader."),
    Metric::of("dfs_sequencer_stripes_unreadable", Gauge, VOTER, "Stripes with records that no live unit has; reported by the leader."),
    Metric::of("dfs_sequencer_runs_waiting", Gauge, VOTER, "Runs of closed stripes that wait for their units to return."),
    Metric::of("dfs_sequencer_lanes_open", Gauge, VOTER, "Lanes that accept records."),
    Metric::of("dfs_sequencer_halted", Gauge, VOTER, "1: this sequencer found that it or the log lacks acknowledged records, and stopped; an operator must act."),
    Metric::of("dfs_sequencer_members_gone", Gauge, VOTER, "Members that are silent and have not been removed; reported by the leader."),
    Metric::of("dfs_sequencer_member_gone", Gauge, &["voter", "node"], "1: this member is silent and has not been removed; reported by the leader."),
    Metric::of("dfs_sequencer_units", Gauge, &["voter", "state"], "Log units of the cluster: live, gone; reported by the leader."),
    Metric::of("dfs_sequencer_units_long_away", Gauge, VOTER, "Log units that have been away for so long that other units take their place; reported by the leader."),
    Metric::of("dfs_sequencer_replica_lag_records", Gauge, &["voter", "node"], "Records that a materializer had not folded at its last heartbeat; reported by the leader."),
    Metric::of("dfs_sequencer_replica_lag_seconds", Gauge, &["voter", "node"], "Age, in log time, of the oldest cut that a materializer has not folded completely, at most that of the oldest cut that is kept; reported by the leader."),
    Metric::of("dfs_sequencer_clock_ahead_seconds", Gauge, &["voter", "node"], "Seconds by which the clock of a member is ahead of the log's clock; negative: behind it; reported by the leader."),
];

const QUEUE: QueueMetrics = QueueMetrics {
    depth: "dfs_sequencer_queue_depth",
    bound: "dfs_sequencer_queue_bound",
};

impl SequencerRole {
    /// Returns the term, the vote, the leader, and the progress of all members, as `/raft` shows them.
    pub fn group_status(&self) -> v1::GroupStatus {
        self.view().describe()
    }

    /// Returns the current values of all figures.
    pub fn samples(&self) -> Vec<Sample> {
        let status = self.group_status();
        let (journal, calls, ends) = self.counts();
        let mut samples = Samples::of("voter", status.voter);
        let (total, seconds) = (
            "dfs_sequencer_requests_total",
            "dfs_sequencer_request_seconds",
        );
        calls.sample(total, seconds, &mut samples);
        let syncs = Figure::Spread(journal.syncs.read());
        samples.add("dfs_sequencer_fsync_seconds", &[], syncs);
        let callers = QueueLength {
            depth: ends,
            bound: CALLERS_QUEUED,
        };
        samples.queue(QUEUE, "end_callers", callers);
        let writes = QueueLength {
            depth: journal.queued(),
            bound: WRITES_QUEUED,
        };
        samples.queue(QUEUE, "journal_writes", writes);
        let standing = self.standing();
        let heartbeats = Figure::Spread(standing.heartbeats.read());
        samples.add("dfs_sequencer_heartbeat_seconds", &[], heartbeats);
        for (answer, votes) in standing.votes() {
            let votes = Figure::Count(votes);
            samples.add("dfs_sequencer_votes_total", &[("answer", answer)], votes);
        }
        group(&status, &mut samples);
        let board = self.shared_board();
        let now_us = board.now_us();
        board.with(|seen| order(seen, &status, now_us, &mut samples));
        clocks::sample(&board, &mut samples);
        samples.all
    }
}

fn group(status: &v1::GroupStatus, samples: &mut Samples) {
    for role in ROLES {
        let is = f64::from(u8::from(role == status.role));
        samples.add("dfs_sequencer_role", &[("role", role)], Figure::Level(is));
    }
    samples.level("dfs_sequencer_term", status.term);
    // A new voter begins with term 0. Its jump to the current term must not look like new elections.
    if status.term > 0 {
        samples.count("dfs_sequencer_elections_total", status.term);
    }
    samples.level("dfs_sequencer_leader", status.leader);
    samples.level("dfs_sequencer_last_index", status.last_index);
    samples.level("dfs_sequencer_committed_index", status.committed_index);
    samples.level("dfs_sequencer_applied_index", status.applied_index);
    samples.level("dfs_sequencer_purged_index", status.purged_index);
    if !status.is_of_leader() {
        return;
    }
    let voters = || status.group.iter().filter(|member| member.is_voter);
    let live = voters().filter(|m| m.live || m.id == status.voter).count();
    for (state, voters) in [("live", live), ("silent", voters().count() - live)] {
        let voters = Figure::Level(voters as f64);
        samples.add("dfs_sequencer_voters", &[("state", state)], voters);
    }
    for member in status.group.iter().filter(|m| m.id != status.voter) {
        let lag = status.last_index.saturating_sub(member.matched_index);
        let follower = member.id.to_string();
        let labels = [("follower", follower.as_str())];
        let lag = Figure::Level(lag as f64);
        samples.add("dfs_sequencer_follower_lag_entries", &labels, lag);
    }
}

fn order(seen: &Seen, status: &v1::GroupStatus, now_us: u64, samples: &mut Samples) {
    let order = &seen.order;
    samples.count("dfs_sequencer_cuts_total", order.cut_seq);
    samples.level("dfs_sequencer_cuts_held", order.cuts.len() as u64);
    samples.level("dfs_sequencer_next_lsn", order.next_lsn);
    let log_time = Figure::Level(order.log_time_us as f64 / 1e6);
    samples.add("dfs_sequencer_log_time_seconds", &[], log_time);
    let open = order.lanes.values().filter(|lane| !lane.sealed).count();
    samples.level("dfs_sequencer_lanes_open", open as u64);
    let open = order.stripes.values().filter(|stripe| !stripe.closed);
    samples.level("dfs_sequencer_stripes_open", open.count() as u64);
    let closed = order.stripes.values().filter(|stripe| stripe.closed);
    let rows = closed.flat_map(|stripe| &stripe.waiting);
    let waiting = rows.map(|row| row.runs.len() as u64).sum();
    samples.level("dfs_sequencer_runs_waiting", waiting);
    let halted = u64::from(seen.went_back.is_some());
    samples.level("dfs_sequencer_halted", halted);
    if !status.is_of_leader() {
        return;
    }
    stripes(seen, samples);
    copies(seen, now_us, samples);
    let members = seen.members();
    let group = Vec::from_iter(status.group.iter().map(|it| it.address.clone()));
    silent(&members.expected_with(&group), samples);
    let known = || {
        members
            .units
            .iter()
            .filter(|unit| unit.state() != v1::UnitState::Dead)
    };
    let live = known().filter(|unit| unit.live).count();
    for (state, units) in [("live", live), ("gone", known().count() - live)] {
        let units = Figure::Level(units as f64);
        samples.add("dfs_sequencer_units", &[("state", state)], units);
    }
    let long_away = known().filter(|unit| unit.long_away).count();
    samples.level("dfs_sequencer_units_long_away", long_away as u64);
    let materializers = members.members.iter();
    for member in materializers.filter(|member| member.is_materializer()) {
        replica(seen, member, samples);
    }
}

fn silent(members: &[&v1::Member], samples: &mut Samples) {
    let (mut all, members) = (0, members.iter().filter(|member| !member.removed));
    for member in members {
        all += u64::from(member.gone);
        let node = member.node_id.to_string();
        let gone = Figure::Level(f64::from(u8::from(member.gone)));
        samples.add("dfs_sequencer_member_gone", &[("node", &node)], gone);
    }
    samples.level("dfs_sequencer_members_gone", all);
}

/// Counts open stripes. Closed stripes have their own figures.
fn stripes(seen: &Seen, samples: &mut Samples) {
    let (sight, mut short, mut weak) = (seen.sight(), 0, 0);
    for stripe in seen.order.stripes.values().filter(|stripe| !stripe.closed) {
        let live = stripe.units.iter().filter(|unit| sight.is_there(**unit));
        let live = live.count();
        short += u64::from(live < stripe.units.len());
        weak += u64::from(live < stripe.write_quorum as usize);
    }
    samples.level("dfs_sequencer_stripes_short", short);
    samples.level("dfs_sequencer_stripes_weak", weak);
}

/// Counts stripes with one live copy left, and stripes that cannot be read.
fn copies(seen: &Seen, now_us: u64, samples: &mut Samples) {
    let census = seen.census(now_us);
    let (mut last, mut unreadable) = (0, 0);
    for (id, stripe) in &seen.order.stripes {
        let found = census.holders(*id, stripe);
        last += u64::from(found.is_last_copy(stripe));
        let is_out = matches!(found.reach, v1::StripeReach::Away | v1::StripeReach::Lost);
        unreadable += u64::from(is_out);
    }
    samples.level("dfs_sequencer_stripes_last_copy", last);
    samples.level("dfs_sequencer_stripes_unreadable", unreadable);
}

fn replica(seen: &Seen, member: &v1::Member, samples: &mut Samples) {
    let order = &seen.order;
    let behind = (order.next_lsn.saturating_sub(1)).saturating_sub(member.applied_lsn);
    let missing = order.cuts.iter().find(|cut| {
        let records: u64 = cut.lanes.iter().map(|l| l.to_idx - l.from_idx).sum();
        cut.first_lsn + records > member.applied_lsn + 1
    });
    let since = missing.filter(|_| behind > 0).map(|cut| cut.log_time_us);
    let seconds = since.map_or(0, |us| order.log_time_us.saturating_sub(us)) as f64 / 1e6;
    let node = member.node_id.to_string();
    let labels = [("node", node.as_str())];
    let records = Figure::Level(behind as f64);
    samples.add("dfs_sequencer_replica_lag_records", &labels, records);
    let seconds = Figure::Level(seconds);
    samples.add("dfs_sequencer_replica_lag_seconds", &labels, seconds);
}

#[cfg(test)]
mod tests {
    use super::*;

    fn told(name: &str, samples: &Samples) -> Vec<Sample> {
        let all = samples.all.iter().filter(|sample| sample.name == name);
        all.cloned().collect()
    }

    #[test]
    fn a_voter_that_knows_of_no_election_counts_none() {
        let elections = |term| {
            let mut samples = Samples::of("voter", 4);
            let status = v1::GroupStatus {
                term,
                ..Default::default()
            };
            group(&status, &mut samples);
            told("dfs_sequencer_elections_total", &samples).len()
        };
        assert_eq!((elections(0), elections(57)), (0, 1));
    }

    #[test]
    fn members_that_are_silent_are_told_by_name_unless_removed() {
        let member = |node_id, gone, removed| v1::Member {
            node_id,
            gone,
            removed,
            ..Default::default()
        };
        let members = [
            member(4, false, false),
            member(5, true, false),
            member(6, true, true),
        ];
        let mut samples = Samples::of("voter", 1);
        silent(&members.each_ref(), &mut samples);
        let named = told("dfs_sequencer_member_gone", &samples);
        assert_eq!(named.len(), 2);
        for (sample, (node, gone)) in named.iter().zip([("4", 0.0), ("5", 1.0)]) {
            assert_eq!(sample.labels[1], ("node", node.to_string()));
            assert!(matches!(sample.figure, Figure::Level(level) if level == gone));
        }
        let all = told("dfs_sequencer_members_gone", &samples);
        assert!(matches!(all[0].figure, Figure::Level(1.0)));
    }
}
