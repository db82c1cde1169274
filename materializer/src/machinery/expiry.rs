//! The expiry time (FOLD-C3) decides about deletions, and never advances faster than real time.
//!
//! Log time and the wall clock may both jump ahead, especially at a start. The expiry time follows such a jump only
//! after the clock has been ahead for a whole day, or after a person has confirmed it. It is stored as a row of
//! CONTROL. Otherwise, the second start with a wrong clock would treat the jump of the first start as time that has
//! passed.
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use dfs_env::{Env, Pace};
use dfs_wire::Refusal;

use super::open::view_failed;
use super::saved_expiry::SavedExpiry;
use crate::control::ExpiryTime;
use crate::control::floor::NOTED_EVERY_MAX_US;
use crate::read;
use crate::state;
use crate::view::Snapshot;

/// People notice a wrong clock within a day.
const HOLD_US: u64 = 24 * 3_600_000_000;
/// The clocks of two machines never differ by this much unless one is set wrong.
const JUMP_US: u64 = 60_000_000;

/// Every replica keeps this from the time when it has caught up.
#[derive(Debug)]
pub(crate) struct Expiry {
    shown: Arc<Shown>,
    pace: Option<Pace>,
    saved: Option<SavedExpiry>,
    /// The time that the row contains. Before there is a row, this is where `pace` began.
    noted_us: u64,
}

impl Expiry {
    pub(crate) fn new(shown: Arc<Shown>, saved: Option<SavedExpiry>) -> Expiry {
        Expiry {
            shown,
            pace: None,
            saved,
            noted_us: 0,
        }
    }

    /// Follows the clocks. This is called in every turn, once the log is folded.
    pub(crate) fn follow_clocks(&mut self, env: &Env, folded: &Snapshot) -> Result<(), Refusal> {
        if folded.stamp.lsn == 0 {
            return Ok(());
        }
        let (elapsed_us, own_us) = (env.elapsed_us(), env.wall_us());
        if self.pace.is_none() {
            // A new cluster has no row yet. The log time of its oldest record is not later than the expiry time was.
            let oldest = state::floor(folded).map_err(view_failed)?.max(1);
            let oldest_us = read::moment_of(folded, oldest)?.log_time_us;
            let noted_us = state::expiry_us(folded).map_err(view_failed)?;
            let begun_us = noted_us.max(oldest_us);
            let saved_us = self
                .saved
                .map_or(0, |it| it.time_for(noted_us..=begun_us, own_us));
            self.pace = Some(Pace::new(begun_us.max(saved_us), elapsed_us, HOLD_US));
            self.noted_us = begun_us;
        }
        let believed_us = self.follow(elapsed_us, own_us);
        if believed_us >= NOTED_EVERY_MAX_US {
            let hours = believed_us / 3_600_000_000;
            tracing::info!(
                hours,
                "the clock has been ahead for a whole day: this time now counts for the retention"
            );
        }
        self.show(elapsed_us);
        Ok(())
    }

    fn show(&self, elapsed_us: u64) {
        let paced_us = self.pace.as_ref().map(|pace| pace.at(elapsed_us));
        let ahead_us = paced_us.map_or(0, |paced_us| paced_us.saturating_sub(elapsed_us));
        self.shown.noted_us.store(self.noted_us, Ordering::Relaxed);
        self.shown.ahead_us.store(ahead_us, Ordering::Relaxed);
    }

    /// Returns the expiry time for the shard, which bases every deletion by age on it.
    pub(crate) fn time(&self, env: &Env, folded: &Snapshot) -> ExpiryTime {
        let log_us = folded.stamp.log_time_us;
        let (elapsed_us, own_us) = (env.elapsed_us(), env.wall_us());
        ExpiryTime {
            now_us: self.now_us(elapsed_us, log_us, own_us),
            by_clocks_us: self.now_us(elapsed_us, u64::MAX, own_us),
            noted_us: self.noted_us,
            held_us: self.held_us(elapsed_us, own_us),
        }
    }

    /// Reads the row after a setting was changed, because it may be this one.
    pub(crate) fn read(&mut self, env: &Env, folded: &Snapshot) -> Result<(), Refusal> {
        let noted_us = state::expiry_us(folded).map_err(view_failed)?;
        let elapsed_us = env.elapsed_us();
        self.noted(elapsed_us, noted_us);
        self.show(elapsed_us);
        Ok(())
    }

    /// Returns the expiry time, or 0 if it is not known yet.
    fn now_us(&self, elapsed_us: u64, log_us: u64, own_us: u64) -> u64 {
        let paced = self.pace.as_ref().map(|pace| pace.at(elapsed_us));
        paced.unwrap_or(0).min(log_us).min(own_us)
    }

    /// Returns how far this node's own clock is ahead of the expiry time.
    fn held_us(&self, elapsed_us: u64, own_us: u64) -> u64 {
        let paced = self.pace.as_ref().map(|pace| pace.at(elapsed_us));
        paced.map_or(0, |paced| own_us.saturating_sub(paced))
    }

    /// Must be called in every turn. With long pauses between the calls, it would be unclear how long a clock was
    /// ahead.
    fn follow(&mut self, elapsed_us: u64, own_us: u64) -> u64 {
        let pace = self.pace.as_mut();
        pace.map_or(0, |pace| pace.follow(elapsed_us, own_us))
    }

    /// Notes a new value of the row. The primary has recorded the time, or a person has confirmed it.
    fn noted(&mut self, elapsed_us: u64, noted_us: u64) {
        self.noted_us = self.noted_us.max(noted_us);
        if let Some(pace) = &mut self.pace {
            pace.believe(elapsed_us, noted_us);
        }
    }
}

/// The expiry time for tasks outside the shard loop.
#[derive(Debug, Default)]
pub(crate) struct Shown {
    /// How far the expiry time is ahead of `Env::elapsed_us`, or 0 if it is not known yet.
    ahead_us: AtomicU64,
    noted_us: AtomicU64,
}

impl Shown {
    fn paced_us(&self, env: &Env) -> Option<u64> {
        let ahead_us = self.ahead_us.load(Ordering::Relaxed);
        (ahead_us > 0).then(|| env.elapsed_us().saturating_add(ahead_us))
    }

    pub(super) fn to_save(&self, env: &Env) -> Option<SavedExpiry> {
        Some(SavedExpiry {
            reached_us: self.paced_us(env)?.min(env.wall_us()),
            noted_us: self.noted_us.load(Ordering::Relaxed),
        })
    }

    /// Returns the values for status: this time, and how far this node's own clock is ahead of it.
    pub(crate) fn report(&self, env: &Env, log_us: u64) -> (u64, u64) {
        let (paced_us, own_us) = (self.paced_us(env), env.wall_us());
        paced_us.map_or((0, 0), |paced_us| {
            let now_us = paced_us.min(own_us).min(log_us);
            (now_us, own_us.saturating_sub(paced_us))
        })
    }

    /// Returns `now` for clients that remove what has been idle for a long time. A jump that nobody has confirmed is
    /// left out.
    pub(crate) fn without_jump(&self, env: &Env, now_us: u64) -> u64 {
        let paced_us = self.paced_us(env);
        let jumped = paced_us.filter(|paced_us| paced_us.saturating_add(JUMP_US) < now_us);
        jumped.unwrap_or(now_us)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hourly_notes_do_not_prolong_the_day_after_a_jump() {
        let mut expiry = Expiry::new(Arc::default(), None);
        expiry.pace = Some(Pace::new(1, 0, HOLD_US));
        let mut minutes = (0..2 * HOLD_US).step_by(60_000_000);
        let believed_us = minutes.find(|&elapsed_us| {
            let wall_us = elapsed_us + 10 * HOLD_US;
            expiry.follow(elapsed_us, wall_us);
            if elapsed_us % NOTED_EVERY_MAX_US == 0 {
                // The primary is a little ahead of this replica.
                expiry.noted(
                    elapsed_us,
                    expiry.now_us(elapsed_us, u64::MAX, wall_us) + 10,
                );
            }
            expiry.held_us(elapsed_us, wall_us) == 0
        });
        assert_eq!(believed_us, Some(HOLD_US));
    }
}
