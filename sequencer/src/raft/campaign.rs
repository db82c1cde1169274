//! Starts elections after the leader has been silent, but not while the votes of another election are being synced.
//!
//! openraft has one time-out for both. It would have to suit the slowest disk, even if all disks are fast and only
//! the leader is gone. So openraft's own timer is off.
use crate::raft::handover::hand_over_to;
use crate::raft::journal::Journal;
use crate::raft::standing::Standing;
use crate::raft::timeouts::{LEASE, STAND_AFTER_MS, Timeouts};
use crate::raft::{Group, StoredMembership, Types};
use dfs_env::Env;
use openraft::ServerState;
use openraft::alias::WatchReceiverOf;
use openraft::async_runtime::WatchReceiver;
use openraft::metrics::RaftServerMetrics;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

type Metrics = RaftServerMetrics<Types>;

pub(super) struct Campaign {
    pub(super) env: Env,
    pub(super) group: Group,
    pub(super) journal: Journal,
    pub(super) standing: Arc<Standing>,
    pub(super) timeouts: Timeouts,
}

/// The role of this voter in elections.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Part {
    /// This voter leads, or has no vote.
    None,
    /// It was elected after it lost its vote, because only its journal has that change. It hands over at once.
    DemotedLeader,
    Voter,
    OnlyVoter,
}

/// The state of the elections since the last leader.
struct Round {
    /// The earliest start of the random delay.
    from: Instant,
    /// A random delay, so that voters do not campaign at the same time.
    more: Duration,
    in_vain: u32,
    /// The last election that was counted in `in_vain`.
    counted: Option<Instant>,
}

impl Campaign {
    /// Runs until the group has stopped.
    pub(super) async fn run(self) {
        let mut metrics = self.group.server_metrics();
        let mut round = self.round();
        loop {
            let seen = metrics.borrow_watched().clone();
            // The timer of openraft only sends heartbeats, so a lone member turns it off.
            let has_others = seen.membership_config.nodes().any(|(id, _)| *id != seen.id);
            self.group.runtime_config().tick(has_others);
            let part = part(&seen, self.standing.is_removed());
            if part == Part::DemotedLeader {
                let within = self
                    .timeouts
                    .whole_election(self.journal.slowest_recently());
                hand_over_to(&self.env, &self.group, None, within).await;
            }
            if matches!(part, Part::None | Part::DemotedLeader) {
                if !changed(&mut metrics, &seen).await {
                    return;
                }
                round = self.round();
                continue;
            }
            let due = self.due(&mut round);
            if self.env.now() < due {
                let wait = due - self.env.now();
                if let Ok(false) = self.env.timeout(wait, changed(&mut metrics, &seen)).await {
                    return;
                }
                continue;
            }
            // Begins with a pre-vote, so that no term is used up in vain.
            let asks_first = part == Part::Voter;
            if self.group.trigger().elect(asks_first).await.is_err() {
                return;
            }
            (round.from, round.more) = (self.env.now(), self.by_chance());
        }
    }

    fn round(&self) -> Round {
        Round {
            from: self.env.now(),
            more: self.by_chance(),
            in_vain: 0,
            counted: None,
        }
    }

    fn by_chance(&self) -> Duration {
        let range = STAND_AFTER_MS.end - STAND_AFTER_MS.start;
        Duration::from_millis(STAND_AFTER_MS.start + self.env.random_u64() % range)
    }

    fn due(&self, round: &mut Round) -> Instant {
        if self.journal.is_voting() {
            round.from = self.env.now();
        }
        let (led, voted) = (self.standing.led_at(), self.journal.voted_at());
        let elected = led > voted;
        if elected {
            round.in_vain = 0;
        } else if voted.is_some() && voted != round.counted {
            round.in_vain += u32::from(round.counted.is_some());
            round.counted = voted;
        }
        let recent = self.journal.slowest_recently();
        let time = self.timeouts.election(recent, round.in_vain);
        let led = led.map(|at| at + LEASE);
        let voted = voted.map(|at| at + time);
        let quiet = led.max(voted).map_or(round.from, |at| at.max(round.from));
        quiet + round.more
    }
}

/// Waits for another vote, role or membership. Returns false if the group has stopped.
async fn changed(metrics: &mut WatchReceiverOf<Types, Metrics>, seen: &Metrics) -> bool {
    // The metrics also have the time of the leader's last message.
    let facts = |of: &Metrics| {
        let memberships = [&of.membership_config, &of.committed_membership_config];
        (of.vote, of.state, memberships.map(|it| *it.log_id()))
    };
    while facts(&metrics.borrow_watched()) == facts(seen) {
        if metrics.changed().await.is_err() {
            return false;
        }
    }
    true
}

/// A former voter campaigns until it knows that its removal is committed. Until then, the others may need its vote, which it
/// refuses if its journal is longer. After a restart it learns this only from the others, who then say that it `is_removed`.
fn part(seen: &Metrics, is_removed: bool) -> Part {
    let membership = &seen.membership_config;
    let is_voter_in = |of: &StoredMembership| of.voter_ids().any(|id| id == seen.id);
    match (seen.state == ServerState::Leader, is_voter_in(membership)) {
        (true, true) => Part::None,
        (true, false) => Part::DemotedLeader,
        (false, true) if membership.voter_ids().count() == 1 => Part::OnlyVoter,
        (false, true) => Part::Voter,
        (false, false) if !is_removed && is_voter_in(&seen.committed_membership_config) => {
            Part::Voter
        }
        (false, false) => Part::None,
    }
}
