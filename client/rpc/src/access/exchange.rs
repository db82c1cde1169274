//! A member's side of the exchange of the table over its keep-alive stream (FOLD-A4).
use super::Gate;
use dfs_wire::{CONTROL_SHARD, v1};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

/// The state of one stream.
pub(crate) struct Exchange {
    gate: Gate,
    /// The LSN of the table that the sequencer has named last, or that is on its way there.
    sequencer_lsn: AtomicU64,
    has_news: AtomicBool,
}

impl Exchange {
    pub(crate) fn new(gate: Gate) -> Exchange {
        Exchange {
            gate,
            sequencer_lsn: AtomicU64::new(0),
            has_news: AtomicBool::new(false),
        }
    }

    /// Says in a beat which table this process has stored, and adds the table if the sequencer lacks it.
    ///
    /// Only the primary does so before the sequencer has named its table. Otherwise every member would send the whole
    /// table to each new leader.
    pub(crate) fn complete(&self, beat: &mut v1::Beat) {
        beat.access_lsn = self.gate.stored_lsn();
        if !beat.primary_of.contains(&CONTROL_SHARD) && !self.has_news.load(Ordering::Acquire) {
            return;
        }
        let access = self.gate.access();
        let lsn = access.lsn();
        if self.sequencer_lsn.fetch_max(lsn, Ordering::Relaxed) < lsn {
            beat.access = Some(Box::new(access.table().clone()));
        }
    }

    pub(crate) fn hear(&self, news: v1::AccessNews) {
        self.sequencer_lsn.store(news.lsn, Ordering::Relaxed);
        self.has_news.store(true, Ordering::Release);
        self.gate.hear_time(news.now_us);
        if let Some(table) = news.table {
            self.gate.hear(table);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use dfs_env::Env;

    #[tokio::test]
    async fn every_member_offers_its_table_once_to_a_sequencer_with_an_older_one() {
        let gate = Gate::new(Env::real());
        gate.hear(v1::Access {
            lsn: 5,
            ..v1::Access::default()
        });
        let exchange = Exchange::new(gate);
        let offers = || {
            let mut beat = v1::Beat::default();
            exchange.complete(&mut beat);
            beat.access.is_some()
        };
        assert!(!offers(), "the sequencer has not named its table");
        for (lsn, is_older) in [(5, false), (4, true)] {
            exchange.hear(v1::AccessNews {
                lsn,
                ..v1::AccessNews::default()
            });
            assert_eq!(offers(), is_older);
            assert!(!offers());
        }
    }
}
