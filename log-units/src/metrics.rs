//! The counters and figures of a unit.
use crate::UnitRole;
use crate::log::ledger::STAGED_BYTES_MAX;
use dfs_rpc::metrics::Kind::{Counter, Gauge, Histogram};
use dfs_rpc::metrics::{
    Calls, Figure, Metric, QueueLength, QueueMetrics, Sample, Samples, Spread, Tally, place_of,
};
use parking_lot::Mutex;
use std::collections::BTreeMap;

/// The positions of the kinds in [`KINDS`].
pub(crate) const APPEND: usize = place_of(KINDS, "append");
pub(crate) const SCAN: usize = place_of(KINDS, "scan");
pub(crate) const STORE: usize = place_of(KINDS, "store");
pub(crate) const LOAD: usize = place_of(KINDS, "load");
pub(crate) const FETCH: usize = place_of(KINDS, "fetch");
pub(crate) const REPORT: usize = place_of(KINDS, "report");
pub(crate) const MEND: usize = place_of(KINDS, "mend");
pub(crate) const DELETE: usize = place_of(KINDS, "delete");
const KINDS: &[&str] = &[
    "append", "scan", "store", "load", "fetch", "report", "mend", "delete",
];

#[derive(Debug)]
pub(crate) struct Metrics {
    pub(crate) calls: Calls,
    pub(crate) frames: Tally,
    pub(crate) records: Tally,
    pub(crate) bytes: Tally,
    pub(crate) log_syncs: Spread,
    /// Requests for frames that were in memory, and for frames that were not.
    pub(crate) cache_hits: Tally,
    pub(crate) cache_misses: Tally,
    pub(crate) bytes_to_fetch: Tally,
    pub(crate) fetched_bytes: Tally,
    pub(crate) mended_frames: Tally,
    pub(crate) scrubbed_bytes: Tally,
    pub(crate) scrub_rounds: Tally,
    pub(crate) scrub_found: Tally,
    pub(crate) loads: Loads,
}

/// Counts loads by the unit whose answer was late, so that this one was asked as well; 0: no unit was late.
#[derive(Debug)]
pub(crate) struct Loads(Mutex<BTreeMap<u64, u64>>);

/// Readers name the late units, so their number is bounded. A unit shares its groups with fewer others.
const LATE_UNITS_MAX: usize = 256;

impl Default for Loads {
    fn default() -> Loads {
        Loads(Mutex::new(BTreeMap::from([(0, 0)])))
    }
}

impl Loads {
    pub(crate) fn add(&self, late: u64) {
        let mut loads = self.0.lock();
        if loads.len() < LATE_UNITS_MAX || loads.contains_key(&late) {
            *loads.entry(late).or_default() += 1;
        }
    }
}

impl Default for Metrics {
    fn default() -> Metrics {
        Metrics {
            calls: Calls::of(KINDS),
            frames: Tally::default(),
            records: Tally::default(),
            bytes: Tally::default(),
            log_syncs: Spread::durations(),
            cache_hits: Tally::default(),
            cache_misses: Tally::default(),
            bytes_to_fetch: Tally::default(),
            fetched_bytes: Tally::default(),
            mended_frames: Tally::default(),
            scrubbed_bytes: Tally::default(),
            scrub_rounds: Tally::default(),
            scrub_found: Tally::default(),
            loads: Loads::default(),
        }
    }
}

const UNIT: &[&str] = &["unit"];

/// All figures of a unit.
#[rustfmt::skip]
pub const METRICS: &[Metric] = &[
    Metric::of("dfs_unit_requests_total", Counter, &["unit", "kind", "outcome"], "Requests by kind and outcome; a stream counts when it is opened."),
    Metric::of("dfs_unit_request_seconds", Histogram, &["unit", "kind"], "Time from a request to its answer; for a stream, until it is open."),
    Metric::of("dfs_unit_appended_frames_total", Counter, UNIT, "Frames of the log that were made durable."),
    Metric::of("dfs_unit_appended_records_total", Counter, UNIT, "Records of the log that were made durable."),
    Metric::of("dfs_unit_appended_bytes_total", Counter, UNIT, "Bytes of frames of the log that were made durable."),
    Metric::of("dfs_unit_fsync_seconds", Histogram, &["unit", "of"], "Time to write and sync a batch of the log, or to sync extents."),
    Metric::of("dfs_unit_queue_depth", Gauge, &["unit", "queue"], "Length of a queue: orders to the writer of the log, or received bytes that are not durable yet."),
    Metric::of("dfs_unit_queue_bound", Gauge, &["unit", "queue"], "Largest length of a queue; callers wait while it is full."),
    Metric::of("dfs_unit_credit_bytes", Gauge, UNIT, "Bytes that appenders may send before earlier ones are durable: the bound of the queue staged_bytes minus its depth."),
    Metric::of("dfs_unit_cache_hits_total", Counter, UNIT, "Frames of the log that were read from memory."),
    Metric::of("dfs_unit_cache_misses_total", Counter, UNIT, "Frames of the log that were read from the disk."),
    Metric::of("dfs_unit_stored_bytes_total", Counter, UNIT, "Bytes of extents that were made durable."),
    Metric::of("dfs_unit_loaded_bytes_total", Counter, UNIT, "Bytes of extents that were read for clients and other units."),
    Metric::of("dfs_unit_loads_total", Counter, &["unit", "late"], "Reads of extents. late: the unit that the reader had asked before, and that did not answer in time; 0: there was none."),
    Metric::of("dfs_unit_log_bytes", Gauge, UNIT, "Size of the log on this unit."),
    Metric::of("dfs_unit_extents", Gauge, UNIT, "Number of extents on this unit."),
    Metric::of("dfs_unit_extent_bytes", Gauge, UNIT, "Size of the extents on this unit."),
    Metric::of("dfs_unit_full", Gauge, UNIT, "1: the disk counts as full, and the unit accepts no data."),
    Metric::of("dfs_unit_heard_cut", Gauge, UNIT, "The newest cut that the unit has received from the sequencer."),
    Metric::of("dfs_unit_stamped_cut", Gauge, UNIT, "The newest cut up to which all stored records have their LSNs on disk."),
    Metric::of("dfs_unit_lanes_behind", Gauge, UNIT, "Lanes of which this unit lacks records that have LSNs."),
    Metric::of("dfs_unit_records_behind", Gauge, UNIT, "Records that have LSNs and are missing on this unit."),
    Metric::of("dfs_unit_fetch_left_bytes", Gauge, UNIT, "Bytes of the log that the unit still has to fetch from other units."),
    Metric::of("dfs_unit_fetched_bytes_total", Counter, UNIT, "Bytes of the log that were fetched from other units."),
    Metric::of("dfs_unit_fetched_extents_total", Counter, UNIT, "Extents that were missing or damaged here, and were fetched from other units."),
    Metric::of("dfs_unit_fetched_extent_bytes_total", Counter, UNIT, "Bytes of extents that were fetched from other units."),
    Metric::of("dfs_unit_deleted_extents_total", Counter, UNIT, "Extents that were deleted because nothing needed them any more."),
    Metric::of("dfs_unit_freed_bytes_total", Counter, UNIT, "Disk space that was freed by deleting extents."),
    Metric::of("dfs_unit_mended_frames_total", Counter, UNIT, "Damaged frames of the log that were replaced by those of another unit."),
    Metric::of("dfs_unit_scrubbed_bytes_total", Counter, UNIT, "Bytes of the log that were read in the background to find damage."),
    Metric::of("dfs_unit_scrub_rounds_total", Counter, UNIT, "Complete scrubs of the log."),
    Metric::of("dfs_unit_scrub_found_total", Counter, UNIT, "Damaged frames that scrubs of the log have found."),
    Metric::of("dfs_unit_extents_scrubbed_bytes_total", Counter, UNIT, "Bytes of extents that were read in the background to find damage."),
    Metric::of("dfs_unit_extents_scrub_passes_total", Counter, UNIT, "Complete scrubs of the extents."),
    Metric::of("dfs_unit_extents_scrubbed_timestamp_seconds", Gauge, UNIT, "End of the last complete scrub of the extents, as a Unix time; 0: there was none."),
    Metric::of("dfs_unit_extents_scrub_due_timestamp_seconds", Gauge, UNIT, "When the next scrub of the extents is to begin, as a Unix time; in the past while the last one has not ended in time; 0: there is no schedule."),
    Metric::of("dfs_unit_extents_found_damaged_total", Counter, &["unit", "by"], "Damaged extents that were found by a scrub, or by a read."),
    Metric::of("dfs_unit_refused_reads", Gauge, UNIT, "Reads of extents that the disk has refused since the last complete scrub without such an error."),
    Metric::of("dfs_unit_bad_ranges", Gauge, UNIT, "Ranges of lanes that are damaged on this unit now."),
    Metric::of("dfs_unit_damaged_extents", Gauge, UNIT, "Extents that were acknowledged, and that this unit cannot read completely now."),
    Metric::of("dfs_unit_damage_nameless", Gauge, UNIT, "Damaged places on the disk where the unit cannot tell which extents they contained."),
    Metric::of("dfs_unit_disk_total_bytes", Gauge, UNIT, "Size of the disk with the log."),
    Metric::of("dfs_unit_disk_available_bytes", Gauge, UNIT, "Free space on the disk with the log."),
];

const QUEUE: QueueMetrics = QueueMetrics {
    depth: "dfs_unit_queue_depth",
    bound: "dfs_unit_queue_bound",
};

impl UnitRole {
    /// Returns the current values of all figures.
    pub async fn samples(&self) -> Vec<Sample> {
        let (ledger, extents, orders) = self.counts();
        let (metrics, unit) = (&ledger.metrics, ledger.config.unit_id);
        let mut samples = Samples::of("unit", unit);
        let (total, seconds) = ("dfs_unit_requests_total", "dfs_unit_request_seconds");
        metrics.calls.sample(total, seconds, &mut samples);
        for (of, spread) in [("log", &metrics.log_syncs), ("extents", &*extents.syncs)] {
            let figure = Figure::Spread(spread.read());
            samples.add("dfs_unit_fsync_seconds", &[("of", of)], figure);
        }
        samples.queue(QUEUE, "orders", orders);
        let staged = STAGED_BYTES_MAX - ledger.room.available_permits().min(STAGED_BYTES_MAX);
        let staged_bytes = QueueLength {
            depth: staged,
            bound: STAGED_BYTES_MAX,
        };
        samples.queue(QUEUE, "staged_bytes", staged_bytes);
        let credit = STAGED_BYTES_MAX - staged;
        samples.level("dfs_unit_credit_bytes", credit as u64);
        for (name, tally) in [
            ("dfs_unit_appended_bytes_total", &metrics.bytes),
            ("dfs_unit_cache_hits_total", &metrics.cache_hits),
            ("dfs_unit_cache_misses_total", &metrics.cache_misses),
            ("dfs_unit_stored_bytes_total", &*extents.stored_bytes),
            ("dfs_unit_loaded_bytes_total", &*extents.loads.bytes),
            (
                "dfs_unit_extents_scrubbed_bytes_total",
                &extents.scrub.bytes,
            ),
            ("dfs_unit_extents_scrub_passes_total", &extents.scrub.passes),
            ("dfs_unit_deleted_extents_total", &extents.deleted_copies),
            ("dfs_unit_freed_bytes_total", &extents.freed_bytes),
        ] {
            samples.count(name, tally.get());
        }
        for (late, count) in metrics.loads.0.lock().iter() {
            let late = late.to_string();
            let labels = [("late", late.as_str())];
            samples.add("dfs_unit_loads_total", &labels, Figure::Count(*count));
        }
        for (by, found) in [
            ("scrub", &extents.scrub.found),
            ("load", &*extents.loads.found_damaged),
        ] {
            let figure = Figure::Count(found.get());
            samples.add(
                "dfs_unit_extents_found_damaged_total",
                &[("by", by)],
                figure,
            );
        }
        if let Ok(status) = self.described().await {
            describe(&status, &mut samples);
        }
        samples.all
    }
}

fn describe(status: &dfs_wire::v1::UnitStatusAnswer, samples: &mut Samples) {
    let scrub = status.extent_scrub.clone().unwrap_or_default();
    for (name, count) in [
        ("dfs_unit_appended_frames_total", status.appended_frames),
        ("dfs_unit_appended_records_total", status.appended_records),
        ("dfs_unit_fetched_bytes_total", status.fetched_bytes),
        ("dfs_unit_fetched_extents_total", status.fetched_extents),
        (
            "dfs_unit_fetched_extent_bytes_total",
            status.fetched_extent_bytes,
        ),
        ("dfs_unit_mended_frames_total", status.mended_frames),
        ("dfs_unit_scrubbed_bytes_total", status.scrubbed_bytes),
        ("dfs_unit_scrub_rounds_total", status.scrub_rounds),
        ("dfs_unit_scrub_found_total", status.scrub_found),
    ] {
        samples.count(name, count);
    }
    for (name, level) in [
        ("dfs_unit_log_bytes", status.log_bytes),
        ("dfs_unit_extents", status.extents),
        ("dfs_unit_extent_bytes", status.extent_bytes),
        ("dfs_unit_full", u64::from(status.full)),
        ("dfs_unit_heard_cut", status.heard_cut_seq),
        ("dfs_unit_stamped_cut", status.stamped_through),
        ("dfs_unit_lanes_behind", status.lanes_behind),
        ("dfs_unit_records_behind", status.records_behind),
        ("dfs_unit_fetch_left_bytes", status.bytes_to_fetch),
        (
            "dfs_unit_bad_ranges",
            status.bad_ranges.iter().filter(|it| it.lane != 0).count() as u64,
        ),
        (
            "dfs_unit_extents_scrubbed_timestamp_seconds",
            scrub.last_ended_us / 1_000_000,
        ),
        (
            "dfs_unit_extents_scrub_due_timestamp_seconds",
            scrub.next_us / 1_000_000,
        ),
        ("dfs_unit_refused_reads", scrub.refused_reads),
        ("dfs_unit_damaged_extents", status.damaged_extents),
        ("dfs_unit_damage_nameless", status.nameless_damage),
        ("dfs_unit_disk_total_bytes", status.total_bytes),
        ("dfs_unit_disk_available_bytes", status.available_bytes),
    ] {
        samples.level(name, level);
    }
}
