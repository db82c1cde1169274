//! Stops waiting for a materializer that the sequencer lists as gone (FOLD-R11). A machine that hangs closes no connection.

use std::collections::BTreeMap;
use std::pin::pin;
use std::time::Duration;

use dfs_env::Backoff;
use dfs_wire::v1;
use dfs_wire::v1::request::Op;
use tokio::time::Instant;

use super::{Dialog, KnownLink};

/// The sequencer is first asked after this wait. It notices the silence of a member after 500 ms (LOG-D5).
const SUSPECTED_AFTER: Duration = Duration::from_millis(700);
/// The pauses before it is asked again. They grow, so that the clients of a cluster that is only slow add little to its load.
const BACKOFF: Backoff = Backoff {
    first: Duration::from_millis(200),
    longest: Duration::from_secs(5),
};
/// Lists this far apart must agree, because a new leader lists a member as gone until its first keep-alive.
const CONFIRMED_AFTER: Duration = Duration::from_millis(150);
/// After this time without a list, a materializer may have returned unnoticed.
const LIST_LASTS: Duration = Duration::from_secs(1);

/// The materializers that are gone in the newest list of members. All requests of a client share it.
#[derive(Default)]
pub(super) struct Gone {
    /// The time of the first list, by address. Empty if all are gone, because it is then more likely that the sequencer
    /// is cut off.
    since: BTreeMap<String, Instant>,
    listed: Option<Instant>,
}

impl Gone {
    pub(super) fn learn(&mut self, members: &v1::Members, now: Instant) {
        let mut before = std::mem::take(&mut self.since);
        if self
            .listed
            .replace(now)
            .is_some_and(|it| now - it > LIST_LASTS)
        {
            before.clear();
        }
        let all = members.members.iter().filter(|it| it.is_materializer());
        let (gone, live): (Vec<_>, Vec<_>) = all.partition(|it| it.gone);
        for address in gone.into_iter().map(|it| &it.address) {
            // A new member may have the address of a former one.
            if !live.is_empty() && live.iter().all(|it| it.address != *address) {
                let since = before.get(address).copied().unwrap_or(now);
                self.since.insert(address.clone(), since);
            }
        }
    }

    fn confirms(&self, address: &str, silent_since: Instant) -> bool {
        let both = self.since.get(address).zip(self.listed);
        both.is_some_and(|(since, listed)| {
            listed > silent_since && listed - *since >= CONFIRMED_AFTER
        })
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
    /// Its silence counts from `due` on. That is later than the request if it was asked to wait.
    pub(crate) async fn answer_of<T>(
        &self,
        address: &str,
        due: Instant,
        limit: Duration,
        answer: impl Future<Output = T>,
    ) -> Option<T> {
        let (mut answer, usual) = (pin!(answer), limit.min(self.left(due + SUSPECTED_AFTER)));
        match self.env.timeout(usual, &mut answer).await {
            Err(_) if usual < limit => {}
            answered => return answered.ok(),
        }
        tokio::select! {
            biased;
            answered = self.env.timeout(limit - usual, answer) => answered.ok(),
            () = Box::pin(self.until_gone(address, due)) => None,
        }
    }

    async fn until_gone(&self, address: &str, silent_since: Instant) {
        let mut lists = self.gone.subscribe();
        let is_confirmed = |gone: &Gone| gone.confirms(address, silent_since);
        tokio::select! {
            biased;
            () = async { drop(lists.wait_for(is_confirmed).await) } => {}
            () = self.keep_asking_about(address) => {}
        }
        self.places.failed(address);
        // The attempt may be opening the stream, and is no longer polled. Later ones would wait for it.
        let is_usable =
            |at: &String, link: &mut KnownLink| at != address || link.cell.get().is_some();
        self.links.lock().retain(is_usable);
    }

    /// Never returns.
    async fn keep_asking_about(&self, address: &str) {
        let mut pause = Duration::ZERO;
        loop {
            let _ = self.refresh_failed_places().await; // without a list, the request waits until its limit
            pause = match self.gone.borrow().since.contains_key(address) {
                true => BACKOFF.first,
                false => BACKOFF.after(pause),
            };
            self.env.sleep(pause).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{Duration, Gone, v1};

    /// Addresses, and whether they are gone.
    type List = &'static [(&'static str, bool)];
    const ONE_OF_TWO: List = &[("a", true), ("b", false)];

    /// Returns whether a request that has waited since 300 ms leaves `a` after these lists, each with its time in ms.
    fn leaves(lists: &[(u64, List)]) -> bool {
        let (start, mut gone) = (dfs_env::Env::real().now(), Gone::default());
        for (ms, list) in lists {
            let members = list.iter().map(|(address, gone)| v1::Member {
                address: (*address).into(),
                roles: vec!["materializer".into()],
                gone: *gone,
                ..v1::Member::default()
            });
            let members = v1::Members {
                members: members.collect(),
                ..v1::Members::default()
            };
            gone.learn(&members, start + Duration::from_millis(*ms));
        }
        gone.confirms("a", start + Duration::from_millis(300))
    }

    #[test]
    fn a_materializer_is_left_only_for_a_live_one_at_another_address() {
        let twice = |list| leaves(&[(800, list), (1000, list)]);
        assert!(twice(ONE_OF_TWO));
        assert!(!twice(&[("a", false), ("b", true)]));
        assert!(!twice(&[("a", true), ("b", true)]));
        assert!(!twice(&[("a", true), ("a", false)]));
    }

    #[test]
    fn only_recent_lists_that_agree_for_a_while_count() {
        let at = |times: [u64; 2]| leaves(&times.map(|ms| (ms, ONE_OF_TWO)));
        assert!(!at([800, 900]), "too close");
        assert!(!at([800, 5000]), "too far apart");
        assert!(!at([0, 200]), "older than the request");
        let returned: List = &[("a", false), ("b", false)];
        assert!(!leaves(&[
            (800, ONE_OF_TWO),
            (900, returned),
            (1000, ONE_OF_TWO)
        ]));
    }
}
