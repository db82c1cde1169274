//! Stops waiting for a materializer that the sequencer lists as gone (FOLD-R11). A machine that hangs closes no connection.

use std::pin::pin;
use std::time::Duration;

use dfs_wire::v1;
use dfs_wire::v1::request::Op;
use tokio::time::Instant;

use super::{Dialog, KnownLink};

/// The sequencer is first asked after this wait. It notices the silence of a member after 500 ms (LOG-D5).
const SUSPECTED_AFTER: Duration = Duration::from_millis(700);
/// Two lists this far apart must agree, because a new leader lists a member as gone until its first keep-alive.
const CONFIRMED_AFTER: Duration = Duration::from_millis(200);

/// The materializers that were gone in the newest list of members.
pub(super) struct Gone {
    /// Empty if all were gone, because it is then more likely that the sequencer is cut off.
    addresses: Vec<String>,
    listed: Instant,
}

impl Gone {
    pub(super) fn of(members: &v1::Members, listed: Instant) -> Gone {
        let all = members.members.iter().filter(|it| it.is_materializer());
        let (gone, live): (Vec<_>, Vec<_>) = all.partition(|it| it.gone);
        // A new member may have the address of a former one.
        let is_free = |address: &String| live.iter().all(|it| it.address != *address);
        let addresses = gone.into_iter().map(|it| it.address.clone());
        let addresses = addresses.filter(|it| !live.is_empty() && is_free(it));
        Gone {
            addresses: addresses.collect(),
            listed,
        }
    }

    fn has(&self, address: &str, listed_after: Instant) -> bool {
        self.listed > listed_after && self.addresses.iter().any(|it| it == address)
    }
}

/// Returns how long the materializer may keep a read waiting on purpose.
pub(super) fn intended_wait(op: &Op) -> Duration {
    Duration::from_micros(match op {
        Op::Feed(feed) => feed.wait_us,
        Op::TestLock(test) => test.wait_us,
        _ => 0,
    })
}

impl Dialog {
    /// Waits for an answer from `address`. Returns `None` after `limit`, or once that materializer is gone.
    /// `intended` is how long the materializer was asked to wait. That time does not count as silence.
    pub(crate) async fn answer_of<T>(
        &self,
        address: &str,
        intended: Duration,
        limit: Duration,
        answer: impl Future<Output = T>,
    ) -> Option<T> {
        let (mut answer, usual) = (pin!(answer), limit.min(intended + SUSPECTED_AFTER));
        match self.env.timeout(usual, &mut answer).await {
            Err(_) if usual < limit => {}
            answered => return answered.ok(),
        }
        tokio::select! {
            biased;
            answered = self.env.timeout(limit - usual, answer) => answered.ok(),
            () = Box::pin(self.until_gone(address)) => None,
        }
    }

    /// The pauses grow, so that the clients of a cluster that is only slow add little to its load.
    async fn until_gone(&self, address: &str) {
        let mut pause = SUSPECTED_AFTER / 4;
        while !(self.is_gone(address).await && self.stays_gone(address).await) {
            self.env.sleep(pause).await;
            pause = pause.saturating_mul(2);
        }
        self.places.failed(address);
        // The attempt may be opening the stream, and is no longer polled. Later ones would wait for it.
        let is_usable =
            |at: &String, link: &mut KnownLink| at != address || link.cell.initialized();
        self.links.lock().retain(is_usable);
    }

    async fn stays_gone(&self, address: &str) -> bool {
        self.env.sleep(CONFIRMED_AFTER).await;
        self.is_gone(address).await
    }

    /// Returns false if there is no recent list. The request then waits until its limit.
    async fn is_gone(&self, address: &str) -> bool {
        let recent = self.env.now() - CONFIRMED_AFTER / 2;
        let _ = self.refresh_failed_places().await;
        let gone = self.gone.lock();
        gone.as_ref().is_some_and(|it| it.has(address, recent))
    }
}

#[cfg(test)]
mod tests {
    use super::{Duration, Gone, v1};

    #[test]
    fn a_materializer_is_left_only_for_a_live_one_at_another_address() {
        let begun = dfs_env::Env::real().now();
        let listed = begun + Duration::from_secs(1);
        let gone = |all: &[(&str, bool)]| {
            let members = all.iter().map(|(address, gone)| v1::Member {
                address: (*address).into(),
                roles: vec!["materializer".into()],
                gone: *gone,
                ..v1::Member::default()
            });
            let members = v1::Members {
                members: members.collect(),
                ..v1::Members::default()
            };
            Gone::of(&members, listed)
        };
        let one_of_two = gone(&[("a", true), ("b", false)]);
        assert!(one_of_two.has("a", begun));
        assert!(!one_of_two.has("b", begun));
        assert!(!one_of_two.has("a", listed), "it may have returned");
        assert!(!gone(&[("a", true), ("b", true)]).has("a", begun));
        assert!(!gone(&[("a", true), ("a", false)]).has("a", begun));
    }
}
