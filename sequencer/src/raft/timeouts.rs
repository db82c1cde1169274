//! The time-outs between voters. Those that include an fsync are derived from one value.
use dfs_env::Env;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use std::cell::Cell;
use std::fmt;
use std::future::Future;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::time::{Instant, Sleep};

/// The leader's lease. Heartbeats are sent every 50 ms and answered without an fsync, so slow disks do not need a
/// longer lease.
pub(crate) const LEASE: Duration = Duration::from_millis(300);
/// The random delay after the lease before a voter campaigns.
pub(crate) const STAND_AFTER_MS: std::ops::Range<u64> = 150..300;
/// If a heartbeat gets no answer for this time, its connection is considered broken.
pub(super) const HEARTBEAT_WITHIN: Duration = Duration::from_millis(500);

/// The time-outs that cover an fsync.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Timeouts {
    /// The longest expected time of one fsync of a voter.
    slowest_fsync: Duration,
}

impl Timeouts {
    pub(crate) fn new(slowest_fsync: Duration) -> Timeouts {
        Timeouts { slowest_fsync }
    }

    /// The time for an answer that waits for a disk: one fsync may be running, the journal may begin a new file, and
    /// then comes the fsync for this request.
    pub(crate) fn answer(&self) -> Duration {
        3 * self.slowest_fsync
    }

    /// How long a leader that offers its place waits until another one has it.
    pub(crate) fn whole_election(&self, recent: Duration) -> Duration {
        /// Two votes, and the first entry on both voters.
        const FSYNCS: u32 = 4;
        const LEAST: Duration = Duration::from_millis(600);
        (2 * FSYNCS * recent).max(LEAST).min(2 * self.answer())
    }

    /// The time that an election gets before this voter begins another one. A new term invalidates the votes of the
    /// last one, so it must not begin too early. `recent`: the slowest of this voter's latest fsyncs. The disks of
    /// other voters may be slower, so the time doubles after each failed election.
    pub(crate) fn election(&self, recent: Duration, in_vain: u32) -> Duration {
        /// The vote on both voters, each after a write that is already running.
        const FSYNCS: u32 = 4;
        const STEP: Duration = Duration::from_millis(100);
        let doubled = STEP * ((1 << in_vain.min(10)) - 1);
        (FSYNCS * recent).max(doubled).min(2 * self.answer())
    }
}

/// Starts further attempts until one ends, and returns its result. A slow attempt may have begun while the voter was away.
/// It keeps running, because the link may only be long. The caller limits the time.
pub(super) async fn hedged<F: Future>(env: &Env, attempt: impl Fn() -> F) -> F::Output {
    const AGAIN_AFTER: Duration = Duration::from_millis(200);
    let mut attempts = FuturesUnordered::new();
    loop {
        attempts.push(attempt());
        if let Ok(Some(ended)) = env.timeout(AGAIN_AFTER, attempts.next()).await {
            return ended;
        }
    }
}

thread_local! {
    /// The time-out that the running future requests.
    static ASKED: Cell<Option<Duration>> = const { Cell::new(None) };
}

/// Extends the time-out that openraft has set for this future to `whole`, counted from its start.
///
/// openraft cancels a vote after 150 ms and a heartbeat after 50 ms, even if the disk or the network needs longer
/// (openraft 0.10.2 does not cancel them).
pub(super) fn wait_for(whole: Duration) {
    ASKED.set(Some(whole));
}

/// A future with a deadline that the future itself can change (`wait_for`).
pub(crate) struct Patient<F> {
    future: Pin<Box<F>>,
    began: Instant,
    deadline: Pin<Box<Sleep>>,
}

impl<F> Patient<F> {
    pub(super) fn new(future: F, began: Instant, deadline: Sleep) -> Patient<F> {
        Patient {
            future: Box::pin(future),
            began,
            deadline: Box::pin(deadline),
        }
    }
}

impl<F: Future> Future for Patient<F> {
    type Output = Result<F::Output, Late>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let around = ASKED.replace(None);
        let polled = self.future.as_mut().poll(context);
        let asked = ASKED.replace(around);
        if let Poll::Ready(output) = polled {
            return Poll::Ready(Ok(output));
        }
        if let Some(whole) = asked {
            let deadline = self.began + whole;
            self.deadline.as_mut().reset(deadline);
        }
        self.deadline.as_mut().poll(context).map(|()| Err(Late))
    }
}

/// The deadline has passed.
#[derive(Debug)]
pub(crate) struct Late;

impl fmt::Display for Late {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("no answer in time")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raft::runtime::EnvRuntime;
    use dfs_env::sim::SimWorld;
    use openraft::AsyncRuntime;

    const MS: Duration = Duration::from_millis(1);

    #[test]
    fn a_time_out_is_as_long_as_its_future_asks() {
        SimWorld::run(1, |world| async move {
            let env = world.node("n");
            let answer = |asks: Option<Duration>, takes: Duration| {
                let env = env.clone();
                EnvRuntime::timeout(50 * MS, async move {
                    if let Some(whole) = asks {
                        wait_for(whole);
                    }
                    env.sleep(takes).await;
                })
            };
            assert!(answer(None, 40 * MS).await.is_ok());
            assert!(answer(None, 60 * MS).await.is_err());
            assert!(answer(Some(900 * MS), 800 * MS).await.is_ok());
            let begun = env.now();
            assert!(answer(Some(900 * MS), 2_000 * MS).await.is_err());
            assert_eq!((env.now() - begun).as_millis(), 900);
        });
    }

    #[test]
    fn an_election_gets_the_time_that_disks_need() {
        let timeouts = Timeouts::new(2_000 * MS);
        assert_eq!(timeouts.election(2 * MS, 0), 8 * MS);
        assert_eq!(timeouts.election(500 * MS, 0), 2_000 * MS);
        // The disk of this voter is fast, but those of the others are not.
        assert_eq!(timeouts.election(2 * MS, 5), 3_100 * MS);
        assert_eq!(timeouts.election(2 * MS, 30), 12_000 * MS);
    }
}
