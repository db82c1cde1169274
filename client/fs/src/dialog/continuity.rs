//! Checks on each new stream that the log still has the newest record that this client has seen (FOLD-S6).
//!
//! A cluster that runs from an older copy of its disks gives the ids of lost sessions and inodes to others.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use dfs_wire::v1::answer::Body;
use dfs_wire::v1::request::Op;
use dfs_wire::v1::view::View as Wanted;
use dfs_wire::{Code, Refusal, v1};
use parking_lot::Mutex;
use tokio::time::Instant;

use super::link::Link;
use super::{Dialog, asks_again, view_of};
use crate::entry::Seen;

/// Identifies a record. The time is compared first, because a promotion can make the log shorter.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Record {
    /// 0: it is not known.
    log_time_us: u64,
    lsn: u64,
}

impl Record {
    /// Returns whether a promotion of the log explains that the record is missing. Then no id is given twice (FOLD-T2).
    fn is_promoted_in(self, history: &v1::HistoryAnswer) -> bool {
        let mut promotions = history.renewals.iter().filter(|it| !it.is_restore());
        promotions.any(|it| it.from_lsn <= self.lsn && self.log_time_us < it.log_time_us)
    }

    /// Returns whether the cluster has become a mirror since, which replaces all its records, and ends its sessions.
    fn is_replaced_in(self, history: &v1::HistoryAnswer) -> bool {
        let mut restores = history.renewals.iter().filter(|it| it.is_restore());
        history.mirror.is_some() || restores.any(|it| self.log_time_us < it.log_time_us)
    }
}

#[derive(Default)]
pub(crate) struct Continuity {
    /// The newest record in the answers of checked streams.
    seen: Mutex<Record>,
    is_broken: AtomicBool,
    /// The client keeps inodes, which may name other files in the log of another cluster.
    keeps_inodes: AtomicBool,
}

impl Continuity {
    pub(crate) fn seen(&self) -> Seen<()> {
        let Record { log_time_us, lsn } = *self.seen.lock();
        Seen {
            value: (),
            lsn,
            log_time_us,
        }
    }

    pub(crate) fn see(&self, lsn: u64, log_time_us: u64) {
        let mut seen = self.seen.lock();
        *seen = Record { log_time_us, lsn }.max(*seen);
    }

    /// Returns whether the last check has found that the log lacks the record.
    pub(crate) fn is_broken(&self) -> bool {
        self.is_broken.load(Ordering::Relaxed)
    }

    pub(crate) fn keep_inodes(&self) {
        self.keeps_inodes.store(true, Ordering::Relaxed);
    }

    fn keeps_inodes(&self) -> bool {
        self.keeps_inodes.load(Ordering::Relaxed)
    }

    fn may_lose(&self, seen: Record, history: &v1::HistoryAnswer) -> bool {
        // The void records before the promotion of a mirror look like a promotion of the log (FOLD-Y6).
        match seen.is_replaced_in(history) {
            true => !self.keeps_inodes(),
            false => seen.is_promoted_in(history),
        }
    }

    /// The check waits for a replica that lags, so requests that such a replica can answer go without it, unless they
    /// may name an inode.
    fn is_needed_for(&self, op: &Op) -> bool {
        match (op, view_of(op)) {
            (Op::Mutate(_) | Op::Place(_), _) => true,
            (Op::OpenSession(_) | Op::KeepSession(_) | Op::CloseSession(_), _) => true,
            (_, Some(Wanted::Linearizable(_) | Wanted::Leased(_))) => true,
            (_, Some(_)) if self.keeps_inodes() => true,
            (_, Some(Wanted::AtLeastLsn(_) | Wanted::BoundedUs(_))) => self.is_broken(),
            _ => false,
        }
    }
}

impl Dialog {
    /// Refuses if `op` must not be sent on this stream. A refusal is not final, because the newest disks may return.
    pub(super) async fn check_continuity(
        &self,
        link: &Arc<Link>,
        op: &Op,
        deadline: Instant,
    ) -> Result<(), Refusal> {
        let continuity = &self.continuity;
        let seen = *continuity.seen.lock();
        if seen.log_time_us == 0 {
            link.set_checked();
            return Ok(());
        }
        if !continuity.is_needed_for(op) {
            return Ok(());
        }
        let answer = self.resolve_on(link, seen.lsn, deadline).await?;
        let refusal = match answer.body {
            Some(Body::Refusal(refusal)) => Some(Refusal::from(refusal)),
            _ => None,
        };
        let is_missing = match refusal {
            None if answer.log_time_us == 0 => continuity.is_broken(),
            None => answer.log_time_us != seen.log_time_us,
            Some(refusal) => match refusal.code() {
                // The log ends before this LSN.
                Code::Invalid => true,
                Code::Trimmed => continuity.is_broken(),
                Code::NotYet if self.history().await.mirror.is_some() => {
                    return self.at_mirror_behind(op, refusal);
                }
                code if asks_again(code) || continuity.is_broken() => return Err(refusal),
                // The node denies the caller or cannot read the log. Its answer to `op` may name the primary.
                _ => return Ok(()),
            },
        };
        if is_missing && !continuity.may_lose(seen, &self.history().await) {
            return Err(self.note_missing(seen));
        }
        continuity.is_broken.store(false, Ordering::Relaxed);
        link.set_checked();
        Ok(())
    }

    /// A mirror that lacks the state still refuses changes at once. But it may have another record there when a read arrives.
    fn at_mirror_behind(&self, op: &Op, not_yet: Refusal) -> Result<(), Refusal> {
        if view_of(op).is_none() || !self.continuity.keeps_inodes() {
            return Ok(());
        }
        self.newest.count_older();
        Err(not_yet)
    }

    /// Asks for the time of a record. Concurrent requests share the answer, and each stops waiting at its own time.
    async fn resolve_on(
        &self,
        link: &Arc<Link>,
        lsn: u64,
        deadline: Instant,
    ) -> Result<v1::Answer, Refusal> {
        let view = Some(Wanted::AtLsn(lsn));
        let view = Some(v1::View { view });
        let request = self.request(Op::Resolve(v1::ResolveRequest { view }), None, deadline);
        // The attempt that follows a silent one must ask again.
        let shared_for = self.left(deadline).min(self.config.attempt_timeout / 2);
        let answer = link.ask_together(lsn, request, self.env.now(), shared_for);
        answer.await
    }

    /// Returns an empty history if the sequencer does not answer.
    async fn history(&self) -> v1::HistoryAnswer {
        let asking = async { self.connector.sequencer().await?.status().await };
        let status: Result<v1::SequencerStatusAnswer, Refusal> = asking.await;
        status.ok().and_then(|it| it.history).unwrap_or_default()
    }

    fn note_missing(&self, seen: Record) -> Refusal {
        let why = format!(
            "its log lacks the record that this client has seen at LSN {}",
            seen.lsn
        );
        let advice =
            "If the cluster was rewound, or restored from an older copy, restart this client";
        let refusal = Refusal::new(Code::Unavailable, "cannot use the cluster", why).advice(advice);
        if !self.continuity.is_broken.swap(true, Ordering::Relaxed) {
            tracing::error!(%refusal, advice, "the cluster has lost records");
        }
        self.newest.count_older();
        refusal
    }
}

#[cfg(test)]
mod tests {
    use super::{Continuity, Record, v1};

    #[test]
    fn a_client_with_inodes_continues_only_after_a_promotion_of_the_log() {
        let seen = Record {
            log_time_us: 50,
            lsn: 9,
        };
        let renewal = |former: &'static str, log_time_us| v1::Renewal {
            from_lsn: 5,
            log_time_us,
            former_cluster_id: former.into(),
            ..v1::Renewal::default()
        };
        let (plain, with_inodes) = (Continuity::default(), Continuity::default());
        with_inodes.keep_inodes();
        for (renewals, expected) in [
            (vec![], [false, false]),
            (vec![renewal("", 60)], [true, true]),
            (vec![renewal("east", 40), renewal("", 60)], [true, true]),
            (vec![renewal("east", 60)], [true, false]),
            (vec![renewal("", 60), renewal("east", 70)], [true, false]),
        ] {
            let history = v1::HistoryAnswer {
                renewals,
                ..v1::HistoryAnswer::default()
            };
            let continues = [&plain, &with_inodes].map(|it| it.may_lose(seen, &history));
            assert_eq!(continues, expected, "{:?}", history.renewals);
        }
    }
}
