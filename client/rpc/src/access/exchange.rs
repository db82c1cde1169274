//! A member's side of the exchange of the table over its keep-alive stream (FOLD-A4).
use super::Gate;
use dfs_wire::{CONTROL_SHARD, v1};
use std::sync::atomic::{AtomicU64, Ordering};

/// The state of one stream.
pub(crate) struct Exchange {
    gate: Gate,
    /// The LSN of the table that the sequencer has named last, or that is on its way there.
    sequencer_lsn: AtomicU64,
}

impl Exchange {
    pub(crate) fn new(gate: Gate) -> Exchange {
        Exchange {
            gate,
            sequencer_lsn: AtomicU64::new(0),
        }
    }

    /// Says in a beat which table this process has stored. The primary adds the table if the sequencer lacks it.
    pub(crate) fn complete(&self, beat: &mut v1::Beat) {
        beat.access_lsn = self.gate.stored_lsn();
        if !beat.primary_of.contains(&CONTROL_SHARD) {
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
        self.gate.hear_time(news.now_us);
        if let Some(table) = news.table {
            self.gate.hear(table);
        }
    }
}
