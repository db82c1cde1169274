//! Keeps the state of the scrubs of a unit: for the task that reads, for requests, and for the status.

use std::sync::Arc;
use std::time::Duration;

use dfs_env::Disk;
use dfs_rpc::metrics::Tally;
use dfs_wire::v1;
use parking_lot::Mutex;
use tokio::sync::{Mutex as AsyncMutex, MutexGuard, Notify, watch};

use super::record::{DAMAGED_MAX, Record};
use crate::extents::index::{Entry, Id, Index};

/// Lies beside the files of extents.
const FILE: &str = "SCRUB";

pub(crate) struct Control {
    pub(crate) record: Mutex<Record>,
    disk: Arc<dyn Disk>,
    /// The record on the disk.
    saved: AsyncMutex<Record>,
    /// Notified when a pass must begin or continue at once.
    pub(crate) asked: Notify,
    /// The primary materializer has paused all scrubs. It repeats this after a restart of the unit.
    is_paused: watch::Sender<bool>,
    /// Since the start: bytes read, full passes, and damaged copies that nobody knew of.
    pub(crate) bytes: Tally,
    pub(crate) passes: Tally,
    pub(crate) found: Tally,
}

impl Control {
    /// Reads what an earlier run of the unit has noted, and tells the index which copies were damaged then.
    pub(crate) async fn open(disk: Arc<dyn Disk>, index: &Index) -> Control {
        let read = match disk.read_small(FILE).await {
            Ok(Some(text)) => Record::decode(&text),
            Ok(None) => Some(Record::default()),
            Err(_) => None,
        };
        let record = read.unwrap_or_else(|| {
            tracing::warn!(
                file = FILE,
                "the progress of the scrub is unreadable, so the unit begins a new pass"
            );
            Record::default()
        });
        index.is_still_damaged(&record.unreadable);
        index.add_refused_reads(&record.refused_reads);
        index.continue_scrub(record.damaged);
        let asked = Notify::new();
        if record.is_running() && record.is_requested {
            asked.notify_one();
        }
        Control {
            saved: AsyncMutex::new(record.clone()),
            record: Mutex::new(record),
            disk,
            asked,
            is_paused: watch::Sender::new(false),
            bytes: Tally::default(),
            passes: Tally::default(),
            found: Tally::default(),
        }
    }

    pub(super) fn pause(&self, is_paused: bool) {
        self.is_paused.send_replace(is_paused);
    }

    /// Waits while scrubs are paused.
    pub(super) async fn goes_on(&self) {
        let mut is_paused = self.is_paused.subscribe();
        let _ = is_paused.wait_for(|is_paused| !is_paused).await; // the sender lives as long as `self`
    }

    /// Ends the current pass. This does not change the time of the next pass.
    pub(super) fn cancel(&self, now_us: u64) {
        let mut record = self.record.lock();
        if record.is_running() {
            (record.ended_us, record.is_cancelled) = (now_us, true);
        }
    }

    /// Returns the record as it should lie on the disk.
    fn newest(&self, index: &Index) -> Record {
        Record {
            damaged: index.scrub_damage().0,
            refused_reads: index.refused_reads(),
            unreadable: index.damaged(DAMAGED_MAX),
            ..self.record.lock().clone()
        }
    }

    /// Makes the place of the pass and the known damage durable, if something has changed.
    pub(crate) async fn save(&self, index: &Index) {
        let saved = self.saved.lock().await;
        drop(self.replace(saved, index).await);
    }

    /// Notes that a copy is damaged: first on the disk, then in the index, which reports it. Returns false if this was known.
    pub(crate) async fn condemn(&self, index: &Index, id: Id, entry: &Entry) -> bool {
        let saved = self.saved.lock().await;
        let is_news = index.condemn(id, entry);
        if is_news {
            // Without space, it is better to forget the damage after a restart than not to report it.
            let _saved = self.replace(saved, index).await;
            index.report_condemned();
        }
        is_news
    }

    async fn replace<'a>(
        &self,
        mut saved: MutexGuard<'a, Record>,
        index: &Index,
    ) -> MutexGuard<'a, Record> {
        let record = self.newest(index);
        if record == *saved {
            return saved;
        }
        match self.disk.replace_small(FILE, record.encode().into()).await {
            Ok(()) => *saved = record,
            Err(e) => tracing::warn!("save the progress of the scrub: {e}"), // a restart reads more again
        }
        saved
    }

    /// `every`: the interval between two passes; zero: they begin only when a person asks.
    pub(crate) fn describe(&self, index: &Index, every: Duration) -> v1::ExtentScrub {
        let ((met, left), refused) = (index.scrub_damage(), index.refused_reads());
        let record = self.record.lock();
        let pass = (record.pass > 0).then_some(v1::ScrubPass {
            pass: record.pass,
            requested: record.is_requested,
            started_us: record.started_us,
            ended_us: record.ended_us,
            extents: record.extents,
            bytes: record.bytes,
            // A pass also reads the copies that are added to its last file.
            total_bytes: record.total_bytes.max(record.bytes),
            damaged: met,
            left_damaged: left,
            cancelled: record.is_cancelled,
        });
        let next_us = record.since_us + every.as_micros() as u64;
        v1::ExtentScrub {
            pass,
            last_ended_us: record.last_ended_us,
            next_us: if every.is_zero() { 0 } else { next_us },
            refused_reads: refused.count,
            last_refused_read: refused.last,
            paused: *self.is_paused.borrow(),
        }
    }
}
