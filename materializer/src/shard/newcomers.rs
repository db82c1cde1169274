//! Clients that have no session yet, and the id that each gets with its first change (FOLD-S1). They are kept only in
//! memory.
use bytes::Bytes;
use std::collections::BTreeMap;

/// A new client is forgotten if it sends nothing for this long. Clients do not wait that long for an answer.
const SILENT_US: u64 = 60_000_000;
/// Refused changes open no session, and if the log makes no progress, their clients cannot be forgotten. If there are
/// more clients than this, a tick allows it.
const TICK_ABOVE: usize = 1 << 14;

#[derive(Default)]
pub(crate) struct Newcomers {
    by_nonce: BTreeMap<Bytes, Newcomer>,
    /// A request that was routed at or below this LSN may come from a client that was forgotten.
    forgotten_lsn: u64,
}

struct Newcomer {
    session: u64,
    /// The newest LSN that any request of the client was routed by.
    routed_lsn: u64,
    heard_us: u64,
}

impl Newcomers {
    /// Returns the session that the client has or gets. Returns `None` if the request might be a duplicate of a
    /// refused one.
    pub(crate) fn session(
        &mut self,
        nonce: &Bytes,
        routed_lsn: u64,
        now_us: u64,
        allocate: impl FnOnce() -> u64,
    ) -> Option<u64> {
        if let Some(known) = self.by_nonce.get_mut(nonce) {
            known.routed_lsn = known.routed_lsn.max(routed_lsn);
            known.heard_us = now_us;
            return Some(known.session);
        }
        if routed_lsn <= self.forgotten_lsn {
            return None;
        }
        let session = allocate();
        let newcomer = Newcomer {
            session,
            routed_lsn,
            heard_us: now_us,
        };
        self.by_nonce.insert(nonce.clone(), newcomer);
        Some(session)
    }

    pub(crate) fn known(&self, nonce: &Bytes) -> Option<u64> {
        self.by_nonce.get(nonce).map(|known| known.session)
    }

    /// Notes that CONTROL contains the session from now on.
    pub(crate) fn opened(&mut self, nonce: &Bytes) {
        self.by_nonce.remove(nonce);
    }

    /// Forgets clients that have sent nothing for a long time, if the log has advanced since. Returns their sessions.
    pub(crate) fn forget(
        &mut self,
        now_us: u64,
        folded_lsn: u64,
        is_busy: impl Fn(u64) -> bool,
    ) -> Vec<u64> {
        let is_old = |newcomer: &Newcomer| {
            newcomer.heard_us + SILENT_US <= now_us
                && newcomer.routed_lsn < folded_lsn
                && !is_busy(newcomer.session)
        };
        let old = self.by_nonce.extract_if(.., |_, newcomer| is_old(newcomer));
        let old: Vec<Newcomer> = old.map(|(_, newcomer)| newcomer).collect();
        for newcomer in &old {
            self.forgotten_lsn = self.forgotten_lsn.max(newcomer.routed_lsn);
        }
        old.into_iter().map(|newcomer| newcomer.session).collect()
    }

    /// FOLD-C1: returns whether too many clients wait to be forgotten because the log makes no progress.
    pub(crate) fn wants_tick(&self) -> bool {
        self.by_nonce.len() > TICK_ABOVE
    }
}

#[cfg(test)]
mod tests {
    use super::{Newcomers, SILENT_US};

    #[test]
    fn a_double_of_a_refused_request_is_known_or_turned_away() {
        let mut newcomers = Newcomers::default();
        let (anna, bert) = ("anna".into(), "bert".into());
        let idle = |_| false;
        assert_eq!(newcomers.session(&anna, 7, 0, || 20), Some(20));
        assert_eq!(newcomers.session(&anna, 7, 5, || 21), Some(20));
        let later_us = 5 + SILENT_US;
        assert_eq!(newcomers.forget(later_us - 1, 9, idle), [0u64; 0]);
        assert_eq!(newcomers.forget(later_us, 9, |_| true), [0u64; 0]);
        assert_eq!(
            newcomers.forget(later_us, 7, idle),
            [0u64; 0],
            "the log is idle"
        );
        assert_eq!(newcomers.forget(later_us, 8, idle), [20]);
        assert_eq!(newcomers.session(&anna, 7, later_us, || 22), None);
        assert_eq!(newcomers.session(&bert, 8, later_us, || 22), Some(22));
    }
}
