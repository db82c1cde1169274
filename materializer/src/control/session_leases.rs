//! Leases of sessions: how long a session lives if its client sends nothing (FOLD-S1). Leases are kept only in
//! memory. Their length is `dfs_wire::limits::SESSION_LEASE_US`.
use std::collections::BTreeMap;

/// FOLD-C1: the minimum time between two ticks of an idle log that has sessions to expire.
const TICK_EVERY_US: u64 = 1_000_000;
/// An expired session waits this long for others, so that one record ends them all, unless it has locks.
const TOGETHER_AFTER_US: u64 = 10_000_000;
/// The maximum number of sessions that one record ends. This limits the fold step that forgets their results.
const TOGETHER_MAX: usize = 256;

/// The current time by both clocks (FOLD-C2).
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Now {
    /// The time of the monotonic clock.
    pub(crate) own_us: u64,
    pub(crate) log_time_us: u64,
}

/// Every session that is open in folded CONTROL.
#[derive(Default)]
pub(crate) struct Leases {
    open: BTreeMap<u64, Lease>,
    ticked_us: Option<u64>,
}

struct Lease {
    kept: Now,
    /// When the client ended the session, by this process's own clock. No new requests of the session are accepted.
    left_us: Option<u64>,
    /// The end of the session is planned. No new requests of the session are accepted.
    is_ending: bool,
    /// Others may wait for its locks, which end with the session (FOLD-N8). `None` until the lease is over.
    has_locks: Option<bool>,
}

/// How sessions end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Ends {
    /// Each session ends immediately, with its own record. Used below format 4.
    Alone,
    Together,
}

/// A record that is due.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Due {
    End(Vec<u64>),
    /// The lease is over by this process's own clock, but not by log time (FOLD-C1).
    Tick,
}

impl Leases {
    pub(crate) fn restart(ids: impl IntoIterator<Item = u64>, now: Now) -> Leases {
        let open = ids.into_iter().map(|id| (id, Lease::new(now)));
        Leases {
            open: open.collect(),
            ticked_us: None,
        }
    }

    pub(crate) fn opened(&mut self, id: u64, now: Now) {
        self.open.entry(id).or_insert_with(|| Lease::new(now));
    }

    pub(crate) fn expired(&mut self, id: u64) {
        self.open.remove(&id);
    }

    /// FOLD-C2: restarts all leases after the planner was away, because no client could renew its lease in that time.
    pub(crate) fn restart_all(&mut self, now: Now) {
        self.open.values_mut().for_each(|lease| lease.kept = now);
    }

    /// Renews the lease of a session. Returns false if the session does not exist, or no longer exists.
    pub(crate) fn keep(&mut self, id: u64, now: Now) -> bool {
        let open = self.open.get_mut(&id);
        let open = open.filter(|lease| !lease.is_ending && lease.left_us.is_none());
        open.map(|lease| lease.kept = now).is_some()
    }

    /// Notes that the client ended the session.
    pub(crate) fn left(&mut self, id: u64, now: Now) {
        if let Some(lease) = self.open.get_mut(&id) {
            lease.left_us.get_or_insert(now.own_us);
        }
    }

    /// Returns whether the session accepts requests. It accepts none after the client has ended it.
    pub(crate) fn has(&self, id: u64) -> bool {
        let open = self.open.get(&id);
        open.is_some_and(|lease| lease.left_us.is_none())
    }

    /// Notes that the `SessionExpired` record of a session is planned, or that it was void.
    pub(crate) fn set_ending(&mut self, id: u64, is_ending: bool) {
        if let Some(lease) = self.open.get_mut(&id) {
            lease.is_ending = is_ending;
        }
    }

    /// FOLD-S1, C1, C2: ends the expired sessions that have no requests in flight. One tick is enough for all others.
    pub(crate) fn look(
        &mut self,
        now: Now,
        lease_us: u64,
        ends: Ends,
        is_busy: impl Fn(u64) -> bool,
        has_locks: impl Fn(u64) -> bool,
    ) -> Vec<Due> {
        let mut due = Vec::new();
        let (mut over, mut oldest_us, mut wants_tick) = (Vec::new(), now.own_us, false);
        let mut is_awaited = false;
        let mut idle = self.open.iter_mut();
        while let Some((id, lease)) = idle.find(|(id, lease)| !lease.is_ending && !is_busy(**id)) {
            match lease.over(now, lease_us) {
                Over::Since(us) => {
                    over.push(*id);
                    oldest_us = oldest_us.min(us);
                    is_awaited |= *lease.has_locks.get_or_insert_with(|| has_locks(*id));
                }
                Over::ByOwnClock => wants_tick = true,
                Over::No => lease.has_locks = None,
            }
        }
        let has_waited = now.own_us - oldest_us >= TOGETHER_AFTER_US;
        if ends == Ends::Alone || has_waited || is_awaited || over.len() >= TOGETHER_MAX {
            over.truncate(TOGETHER_MAX);
            over.iter().for_each(|id| self.set_ending(*id, true));
            due.extend((!over.is_empty()).then_some(Due::End(over)));
        }
        let ticked_us = self.ticked_us;
        if wants_tick && ticked_us.is_none_or(|at_us| now.own_us - at_us >= TICK_EVERY_US) {
            self.ticked_us = Some(now.own_us);
            due.push(Due::Tick);
        }
        due
    }
}

/// The state of a lease.
enum Over {
    No,
    /// The session has expired by this process's own clock, but not yet by log time.
    ByOwnClock,
    Since(u64),
}

impl Lease {
    fn new(kept: Now) -> Lease {
        Lease {
            kept,
            left_us: None,
            is_ending: false,
            has_locks: None,
        }
    }

    fn over(&self, now: Now, lease_us: u64) -> Over {
        if let Some(left_us) = self.left_us {
            return Over::Since(left_us);
        }
        let end_us = self.kept.own_us.saturating_add(lease_us);
        if now.own_us <= end_us {
            return Over::No;
        }
        match now.log_time_us.saturating_sub(self.kept.log_time_us) > lease_us {
            true => Over::Since(end_us),
            false => Over::ByOwnClock,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{Due, Ends, Leases, Now, TOGETHER_MAX};

    const LEASE_US: u64 = 30_000_000;

    fn now(seconds: u64, log_seconds: u64) -> Now {
        Now {
            own_us: seconds * 1_000_000,
            log_time_us: log_seconds * 1_000_000,
        }
    }

    #[test]
    fn a_lease_ends_by_both_clocks_and_never_while_something_is_in_flight() {
        let mut leases = Leases::restart([5], now(0, 0));
        let look = |leases: &mut Leases, now, is_busy: bool| {
            leases.look(now, LEASE_US, Ends::Alone, |_| is_busy, |_| false)
        };
        assert_eq!(look(&mut leases, now(30, 100), false), []);
        assert_eq!(look(&mut leases, now(31, 30), false), [Due::Tick]);
        assert_eq!(look(&mut leases, now(31, 31), true), []);
        assert!(leases.keep(5, now(31, 31)));
        assert_eq!(look(&mut leases, now(61, 61), false), []);
        let ends = [Due::End(vec![5])];
        assert_eq!(look(&mut leases, now(62, 62), false), ends);
        assert_eq!(look(&mut leases, now(62, 62), false), [], "once");
        assert!(!leases.keep(5, now(62, 62)));
        leases.set_ending(5, false);
        assert!(leases.keep(5, now(62, 62)), "its end was void");
    }

    #[test]
    fn an_idle_log_is_ticked_once_a_second() {
        let mut leases = Leases::restart([5, 6], now(0, 0));
        let mut look = |at_ms: u64| {
            let now = Now {
                own_us: at_ms * 1000,
                log_time_us: 0,
            };
            leases.look(now, LEASE_US, Ends::Together, |_| false, |_| false)
        };
        assert_eq!(look(30_001), [Due::Tick], "one for both");
        assert_eq!(look(31_000), []);
        assert_eq!(look(31_001), [Due::Tick]);
    }

    #[test]
    fn a_session_with_locks_does_not_wait_for_others() {
        let mut leases = Leases::restart([5], now(0, 0));
        leases.left(5, now(1, 1));
        let due = leases.look(now(1, 1), LEASE_US, Ends::Together, |_| false, |_| true);
        assert_eq!(due, [Due::End(vec![5])]);
    }

    #[test]
    fn sessions_that_are_over_wait_for_others() {
        let all = 1..=TOGETHER_MAX as u64 + 2;
        let mut leases = Leases::restart(all.clone(), now(0, 0));
        let look = |leases: &mut Leases, seconds, busy: u64| {
            let now = now(seconds, 1);
            leases.look(now, LEASE_US, Ends::Together, |id| id == busy, |_| false)
        };
        leases.left(2, now(1, 1));
        assert!(!leases.keep(2, now(1, 1)), "it has said goodbye");
        leases.left(3, now(9, 1));
        assert_eq!(look(&mut leases, 10, 0), []);
        assert_eq!(look(&mut leases, 11, 2), [], "3 has not waited yet");
        assert_eq!(look(&mut leases, 11, 0), [Due::End(vec![2, 3])]);
        all.for_each(|id| leases.left(id, now(12, 1)));
        let ends = look(&mut leases, 12, 0);
        let [Due::End(ended)] = &ends[..] else {
            panic!("a full record waits for nothing: {ends:?}")
        };
        assert_eq!(ended.len(), TOGETHER_MAX);
    }
}
