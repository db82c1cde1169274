//! The loops of a leader: cuts, the seats of voters, and the watch for silent members.
//!
//! After an election, two things wait: a cluster is founded only when all founders know each other
//! (`leader/found.rs`), and the missing units of a stripe count only after `SETTLE_US` (`membership/watches.rs`).
mod found;
mod founders;
mod opening;
mod order_copies;
mod raise;
mod run;

use crate::admin::is_joint;
use crate::board::{Board, Seen};
use crate::config::SequencerConfig;
use crate::membership::pulses::STALL_US;
use crate::order::command::{Kind, ProposedCut, SeatVoter, Trim};
use crate::raft::Group;
use crate::raft::handover::hand_over_to;
use crate::raft::journal::Journal;
use crate::raft::standing::Standing;
use crate::raft::timeouts::Timeouts;
use dfs_env::Env;
use dfs_rpc::trace::Span;
pub(crate) use found::beyond;
use found::{compare, grow};
use opening::{Deposed, open};
use openraft::async_runtime::WatchReceiver;
use openraft::{BasicNode, ChangeMembers, Instant, ReadPolicy, ServerState};
pub(crate) use raise::describe as describe_formats;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tracing::{debug, error, info, warn};

/// The interval between two looks for silent members. A member counts as gone after 500 to 600 ms of silence.
const WATCH_EVERY: Duration = Duration::from_millis(100);
/// The pause before the next attempt to assert leadership.
const ASSERT_AGAIN: Duration = Duration::from_millis(50);
/// The interval at which a leader checks that most voters still answer.
const QUORUM_EVERY: Duration = Duration::from_millis(100);
/// A leader that most voters have not answered for this time stops leading: by then they may have elected another.
const QUORUM_LOST: Duration = Duration::from_millis(600);
/// The interval at which a leader checks that its own disk still answers.
const DISK_EVERY: Duration = Duration::from_secs(1);

/// Follows the elections of the group, and acts as the leader while this voter leads. Returns when the group has
/// stopped.
pub(crate) async fn follow(
    env: Env,
    group: Group,
    board: Arc<Board>,
    standing: Arc<Standing>,
    config: SequencerConfig,
) {
    if group.wait_for_recovery(None).await.is_err() {
        return;
    }
    board.with(|seen| {
        seen.recovered = true;
        compare(seen, &config);
    });
    let mut metrics = group.server_metrics();
    loop {
        let leads = metrics.borrow_watched().state == ServerState::Leader;
        if leads {
            tokio::select! {
                biased;
                () = deposed(&group) => {}
                () = lead(&env, &group, &board, &standing, &config) => {}
            }
            board.lead(false);
            if let Err(refusal) = board.sound() {
                // This voter continues to send heartbeats. Otherwise, another voter with the same old state could
                // become the leader and hide the loss.
                let advice = refusal.get().advice.as_str();
                error!(%refusal, advice, "this sequencer assigns no more places in the log");
                return;
            }
            if group.metrics().borrow_watched().running_state.is_err() {
                return;
            }
            env.sleep(ASSERT_AGAIN).await;
        } else if metrics.changed().await.is_err() {
            return;
        }
    }
}

/// Returns when this voter knows that it no longer leads. An idle leader proposes nothing, so it would not notice
/// otherwise.
async fn deposed(group: &Group) {
    let mut metrics = group.server_metrics();
    while metrics.borrow_watched().state == ServerState::Leader {
        if metrics.changed().await.is_err() {
            return;
        }
    }
}

/// Leads until a proposal or an assertion fails. Then this voter no longer leads, or cannot be sure that it does.
async fn lead(
    env: &Env,
    group: &Group,
    board: &Board,
    standing: &Standing,
    config: &SequencerConfig,
) {
    // This applies everything from before this term, so the first cut includes all earlier ones.
    if let Err(e) = group.ensure_linearizable(ReadPolicy::ReadIndex).await {
        debug!("leadership cannot be asserted yet: {e}");
        return;
    }
    if let Err(Deposed) = open(env, group, board, standing, config).await {
        return;
    }
    board.lead(true);
    let term = group.metrics().borrow_watched().current_term;
    standing.leads(term);
    let (journal, timeouts) = (standing.journal(), Timeouts::new(config.slowest_fsync));
    let mut is_stalled = false;
    tokio::select! {
        biased;
        () = board.halt_requested.notified() => {}
        () = cut(group, board) => {}
        () = carry_out(group, board) => {}
        () = order_copies::entrust(env, board) => {}
        () = seat(group, standing) => {}
        () = settle(env, group, standing, config) => {}
        () = raise::raise(env, group, board, standing) => {}
        stalls = own_disk_stalls(env, group, journal, timeouts) => is_stalled = stalls,
        () = lose_quorum(env, group) => info!("most voters do not answer; this sequencer is no longer the leader"),
    }
    if is_stalled {
        warn!("this sequencer's disk is full or does not answer; another one becomes the leader");
        // openraft does not report the new leader before it has stored its vote, so listeners must not wait for that.
        board.lead(false);
        let within = timeouts.whole_election(journal.slowest_recently());
        hand_over_to(env, group, None, within).await;
    }
}

/// Finishes a change of voters that a former leader began or that has failed halfway, and updates the addresses of
/// voters in the membership.
async fn settle(env: &Env, group: &Group, standing: &Standing, config: &SequencerConfig) {
    loop {
        let membership = group
            .server_metrics()
            .borrow_watched()
            .membership_config
            .clone();
        let found = standing.places.known();
        let change = match is_joint(membership.membership()) {
            true => ChangeMembers::AddVoterIds(BTreeSet::new()),
            false => match moved(membership.nodes(), config, &found) {
                moved if moved.is_empty() => {
                    tokio::select! {
                        biased;
                        () = standing.places.moved.notified() => {}
                        () = standing.changes.failed.notified() => {}
                    }
                    continue;
                }
                moved => {
                    info!("new addresses of voters: {moved:?}");
                    ChangeMembers::SetNodes(moved)
                }
            },
        };
        let at = *membership.log_id();
        if let Err(e) = standing.changes.make(group, at, change).await {
            debug!("the group cannot be settled yet: {e}");
        }
        env.sleep(ASSERT_AGAIN).await;
    }
}

/// Returns the members whose address has changed: those of this process, and those that were `found` at another
/// address.
fn moved<'a>(
    nodes: impl Iterator<Item = (&'a u64, &'a BasicNode)>,
    config: &SequencerConfig,
    found: &BTreeMap<u64, String>,
) -> BTreeMap<u64, BasicNode> {
    let own = config.own_address();
    let is_here = |id: &u64| *id == config.voter || own.is_some() && config.voters.get(id) == own;
    let now = |id: &u64| match is_here(id) {
        true => own,
        false => found.get(id),
    };
    let moved = nodes.filter_map(|(id, node)| {
        let now = now(id)?;
        (node.addr != *now).then(|| (*id, BasicNode::new(now)))
    });
    moved.collect()
}

fn voters(group: &Group) -> Vec<u64> {
    let metrics = group.server_metrics();
    let membership = metrics.borrow_watched().membership_config.clone();
    membership.voter_ids().collect()
}

/// Records the directory in which each voter keeps its votes. A single voter needs no seat.
async fn seat(group: &Group, standing: &Standing) {
    loop {
        let voters = voters(group);
        let seated = match voters.len() > 1 {
            true => seat_one(group, standing, voters).await,
            false => None,
        };
        match seated {
            Some(true) => {}
            Some(false) => return,
            None => standing.learnt.notified().await,
        }
    }
}

/// `None`: all known voters have a seat. `false`: this voter no longer leads.
async fn seat_one(group: &Group, standing: &Standing, voters: Vec<u64>) -> Option<bool> {
    let (voter, nonce) = standing.unseated(voters)?;
    let nonce = nonce.to_vec();
    let seat = Kind::SeatVoter(SeatVoter { voter, nonce });
    let written = group.client_write(seat.into()).await;
    if let Err(e) = &written {
        debug!("a voter has no seat yet: {e}");
    }
    Some(written.is_ok())
}

/// Returns when most voters do not answer. openraft continues to lead in this case, but clients must look for another
/// leader.
async fn lose_quorum(env: &Env, group: &Group) {
    let mut missed = 0;
    while until_others_vote(group).await {
        env.sleep(QUORUM_EVERY).await;
        let acked = group.metrics().borrow_watched().last_quorum_acked;
        let late = acked.is_none_or(|acked| acked.elapsed() > QUORUM_LOST);
        // Waits for a second miss, because this process may have been paused itself.
        missed = if late { missed + 1 } else { 0 };
        if missed > 1 {
            return;
        }
    }
}

/// Returns true when this voter's disk is full or hangs, while the others commit entries without it. So they can also elect a
/// leader. Returns false if the group has stopped.
async fn own_disk_stalls(env: &Env, group: &Group, journal: &Journal, timeouts: Timeouts) -> bool {
    while until_others_vote(group).await {
        let known = journal.committed();
        env.sleep(DISK_EVERY).await;
        let others_commit = journal.committed() > known.max(journal.synced());
        if others_commit && journal.is_stalled(timeouts.answer()) {
            return true;
        }
    }
    false
}

/// Waits until there is another voter. Returns false if the group has stopped.
async fn until_others_vote(group: &Group) -> bool {
    let mut metrics = group.server_metrics();
    while voters(group).len() < 2 {
        if metrics.changed().await.is_err() {
            return false;
        }
    }
    true
}

/// Proposes the commands that seal lanes and close stripes after a loss (LOG-D5, LOG-D6, LOG-D8).
async fn carry_out(group: &Group, board: &Board) {
    loop {
        board.judged.notified().await;
        while let Some(kind) = board.with(|seen| seen.memory.verdicts.pop_front()) {
            info!("propose: {kind:?}");
            if let Err(e) = group.client_write(kind.into()).await {
                debug!("a verdict was not taken: {e}");
                return;
            }
        }
    }
}

/// LOG-D3: proposes one cut at a time. The next one follows when it is applied and something has advanced. There are
/// no timers.
async fn cut(group: &Group, board: &Board) {
    loop {
        while let Some(proposed) = next(board) {
            let (kind, spans) = proposed;
            let written = group.client_write(kind.into()).await;
            drop(spans);
            if let Err(e) = written {
                debug!("a cut was not taken: {e}");
                return;
            }
        }
        board.advanced.notified().await;
    }
}

/// Returns the next command, with the spans of the sampled requests whose records it cuts.
fn next(board: &Board) -> Option<(Kind, Vec<Span>)> {
    if let Some(trim) = next_trim(board) {
        return Some((Kind::Trim(trim), Vec::new()));
    }
    let cut = next_cut(board)?;
    let spans = board.with(|seen| seen.memory.traced.proposed(board.env(), &cut.ends));
    Some((Kind::Cut(cut), spans))
}

/// Returns a trim as far as pins allow it. After that, there is no other one until a pin moves (LOG.md §8).
fn next_trim(board: &Board) -> Option<Trim> {
    let order = |seen: &mut Seen| (seen.order.trim_bound(), seen.order.history.trim_lsn);
    let (lsn, trimmed) = board.with(order);
    (lsn > trimmed.max(1)).then_some(Trim { lsn })
}

fn next_cut(board: &Board) -> Option<ProposedCut> {
    board.with(|seen| {
        if seen.memory.later_stamp.is_some() {
            return None;
        }
        let log_time_us = board.clock_us(seen);
        let proposal = seen
            .memory
            .holdings
            .propose(&seen.order, seen.set_aside_from)?;
        let forget_through = proposal.forget_through;
        Some(ProposedCut {
            ends: proposal.ends,
            log_time_us,
            forget_through,
            waits: proposal.waits,
        })
    })
}

/// The number of watches between two reports of the members' space and progress, and of members that came or went.
const TELL_EVERY: u32 = 10;
/// Up to this number of members, they are reported every second. With more members the interval grows, because every
/// member gets the whole list, and the traffic would grow with the square of their number.
const TOLD_EVERY_SECOND: usize = 50;

/// Returns the interval of the reports, as a number of watches.
fn tell_every(seen: &Seen) -> u32 {
    TELL_EVERY * (1 + seen.order.members.len() / TOLD_EVERY_SECOND) as u32
}

/// LOG-D5: marks members that have been silent for too long. Rests while no member beats.
pub(crate) async fn watch_silence(env: Env, board: Arc<Board>, config: SequencerConfig) {
    let mut before_us = board.now_us();
    let mut watches = 0_u32;
    loop {
        if !board.with(|seen| seen.memory.pulses.any_beating()) {
            board.members_returned.notified().await;
            before_us = board.now_us();
            board.with(|seen| seen.memory.watches.restart());
        }
        env.sleep(WATCH_EVERY).await;
        let now_us = board.now_us();
        let stood_us = (now_us - before_us).saturating_sub(WATCH_EVERY.as_micros() as u64);
        before_us = now_us;
        watches = watches.wrapping_add(1);
        board.with(|seen| {
            if stood_us > STALL_US {
                info!(
                    "this process was stopped for {} ms; timers are restarted",
                    stood_us / 1000
                );
                seen.memory.pulses.restart(now_us);
                seen.memory.watches.restart();
            } else if seen.memory.pulses.silence(now_us) || watches.is_multiple_of(tell_every(seen))
            {
                board.tell_members(seen);
            }
            if seen.leads && watches.is_multiple_of(TELL_EVERY) {
                let members = seen.members();
                let changes = seen.memory.attendance.look(&members);
                changes.iter().for_each(|change| info!("{change}"));
            }
            if seen.judge_absences(now_us) {
                board.tell_members(seen);
            }
            seen.judge(now_us);
            if seen.leads && seen.memory.verdicts.is_empty() {
                seen.memory
                    .verdicts
                    .extend(grow(seen, &config).into_iter().flatten());
            }
            if !seen.memory.verdicts.is_empty() {
                board.judged.notify_one();
            }
        });
    }
}
