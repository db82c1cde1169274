//! Describes the role: its status, and the current values of its metrics.
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use dfs_rpc::metrics::{QueueLength, Sample, Samples};
use dfs_wire::{Refusal, v1};

use super::config::{ARRIVALS_MAX, COMMANDS_MAX, REQUESTS_MAX};
use super::hub::RoleHub;
use super::open::view_failed;
use super::store_watchdog::answer_within;
use super::{empty_groups, file_jobs, formats, inventory, metrics};
use crate::control::sharding;
use crate::shard::{IN_FLIGHT_MAX, QUEUE_FULL};
use crate::{read, state};

/// The status is answered within this time, even if the store does not answer.
const STATUS_WITHIN: Duration = Duration::from_secs(2);

impl RoleHub {
    /// Returns the status, without the parts that are read from the store if it does not answer.
    pub(crate) async fn report(self: &Arc<Self>) -> Result<v1::MaterializerStatusAnswer, Refusal> {
        let hub = self.clone();
        let asked = self.on_store(move || hub.status());
        match answer_within(&self.env, STATUS_WITHIN, asked).await {
            Some(report) => report?,
            None => {
                let mut answer = self.standing();
                if answer.halted.is_empty() {
                    answer.halted = "its store does not answer: check its disk".into();
                }
                Ok(answer)
            }
        }
    }

    /// Returns the part of the status that does not need the store.
    pub(crate) fn standing(&self) -> v1::MaterializerStatusAnswer {
        let (standing, doubt) = (self.standing.load_full(), self.published.doubt());
        v1::MaterializerStatusAnswer {
            node_id: self.owner.node_id,
            shard: self.shard,
            role: standing.role.as_str().into(),
            term: standing.term.map_or(0, |term| term.lsn),
            owner: standing.term.map(|term| term.owner),
            durable_lsn: self.durable_lsn.load(Ordering::Relaxed),
            halted: standing.halted.clone(),
            awaits_log: self.published.stuck().is_some(),
            full: self.store_full.load(Ordering::Relaxed),
            disk: self.store_disk.load(Ordering::Relaxed),
            doubt: doubt.map_or_else(String::new, |doubt| doubt.why.to_string()),
            ..Default::default()
        }
    }

    /// Returns the status. Reads the store.
    pub(crate) fn status(&self) -> Result<v1::MaterializerStatusAnswer, Refusal> {
        let mut answer = self.standing();
        if let Ok(newest) = self.published.newest() {
            answer.applied_lsn = newest.stamp.lsn;
            answer.log_time_us = newest.stamp.log_time_us;
            (answer.expiry_us, answer.expiry_held_us) =
                self.expiry.report(&self.env, answer.log_time_us);
            answer.digest = newest.stamp.digest;
            answer.sessions = state::sessions(&*newest).map_err(view_failed)?.len() as u64;
            answer.entries = state::entries(&*newest).map_err(view_failed)?;
            answer.groups = state::groups(&*newest).map_err(view_failed)?;
            empty_groups::tell(self, &mut answer);
            inventory::tell(self, &mut answer);
            file_jobs::tell(self, &*newest, &mut answer).map_err(view_failed)?;
            let snapshots = state::snapshots(&*newest, self.shard).map_err(view_failed)?;
            answer.snapshot_lsns = snapshots.iter().map(|taken| taken.lsn).collect();
            answer.floor_lsn = state::floor(&*newest).map_err(view_failed)?;
            answer.floor_log_time_us = read::moment_of(&newest, answer.floor_lsn)?.log_time_us;
            answer.history_log_bytes =
                Some(state::log_bytes_since(&*newest, answer.floor_lsn).map_err(view_failed)?);
            answer.snapshot_bytes = snapshots.last().map_or(0, |newest| newest.bytes);
            answer.agreed_lsn = state::agreed(&*newest, self.shard)
                .map_err(view_failed)?
                .lsn;
            answer.settings = Some(state::settings(&*newest).map_err(view_failed)?);
            answer.settings_lsn = self.settings_lsn.load(Ordering::Relaxed);
            answer.formats = Some(formats::describe(self, &newest)?);
            answer.archives = super::archives::reports(self);
            answer.streams = Vec::clone(&self.reports.streams.load());
            answer.pins = read::range_pins(&newest)?;
            super::pins::add_file_bytes(&self.reports.pinned_bytes.load(), &mut answer.pins);
            answer.filling_pins = Vec::clone(&self.reports.filling_pins.load());
            answer.shards = sharding::for_status(&*newest, &self.members()).map_err(view_failed)?;
            super::slices::report::tell(self, &newest, &mut answer).map_err(view_failed)?;
            answer.begun_lsn = self.begun_lsn();
            answer.digests_told = state::digests_told(&*newest, self.shard).map_err(view_failed)?;
        }
        Ok(answer)
    }

    /// Returns the current values of all metrics.
    pub(crate) fn samples(&self, report: Option<v1::MaterializerStatusAnswer>) -> Vec<Sample> {
        let mut samples = Samples::of("node", self.owner.node_id);
        self.metrics.sample(&mut samples);
        self.queues(&mut samples);
        if let Some(status) = report {
            metrics::describe(&status, &self.members(), &mut samples);
        }
        samples.all
    }

    fn queues(&self, samples: &mut Samples) {
        let unanswered = REQUESTS_MAX - self.room.available_permits().min(REQUESTS_MAX);
        let arrivals = ARRIVALS_MAX - self.arrivals.capacity();
        let commands = COMMANDS_MAX - self.commands.capacity();
        let (queued, in_flight) = (self.metrics.queued.get(), self.metrics.in_flight.get());
        for (queue, depth, bound) in [
            ("unanswered", unanswered, REQUESTS_MAX),
            ("arrivals", arrivals, ARRIVALS_MAX),
            ("commands", commands, COMMANDS_MAX),
            ("unplanned", queued as usize, QUEUE_FULL),
            ("in_flight", in_flight as usize, IN_FLIGHT_MAX),
        ] {
            samples.queue(metrics::QUEUE, queue, QueueLength { depth, bound });
        }
    }
}
