//! Starts elections after the leader has been silent, but not while the votes of another election are being synced.
//!
//! openraft has one time-out for both. It would have to suit the slowest disk, even if all disks are fast and only
//! the leader is gone. So openraft's own timer is off.
use crate::raft::journal::Journal;
use crate::raft::standing::Standing;
use crate::raft::timeouts::{LEASE, STAND_AFTER_MS, Timeouts};
use crate::raft::{Group, Types};
use dfs_env::Env;
use openraft::ServerState;
use openraft::async_runtime::WatchReceiver;
use openraft::metrics::RaftServerMetrics;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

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
            // The timer of openraft fires 100 times a second and only sends heartbeats, so a lone member turns it off.
            let has_others = seen.membership_config.nodes().any(|(id, _)| *id != seen.id);
            self.group.runtime_config().tick(has_others);
            let part = part(&seen);
            if part == Part::None {
                if metrics.changed().await.is_err() {
                    return;
                }
                round = self.round();
                continue;
            }
            let due = self.due(&mut round);
            if self.env.now() < due {
                let wait = due - self.env.now();
                if let Ok(Err(_)) = self.env.timeout(wait, metrics.changed()).await {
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

fn part(seen: &RaftServerMetrics<Types>) -> Part {
    let membership = &seen.membership_config;
    if seen.state == ServerState::Leader || !membership.voter_ids().any(|id| id == seen.id) {
        return Part::None;
    }
    match membership.voter_ids().count() {
        1 => Part::OnlyVoter,
        _ => Part::Voter,
    }
}
