//! The metrics of a materializer.
use std::time::Duration;

use dfs_env::Env;
use dfs_rpc::metrics::Kind::{Counter, Gauge, Histogram};
use dfs_rpc::metrics::{Calls, Figure, Metric, QueueMetrics, Samples, Spread, Tally, place_of};
use dfs_wire::jobs::{self, Job, Kind};
use dfs_wire::roles::ShardRole;
use dfs_wire::v1::request::Op as Asked;
use dfs_wire::v1::view::View as Wanted;
use dfs_wire::{Code, v1};
use tokio::time::Instant;

const KINDS: &[&str] = &[
    "other",
    "stat",
    "list",
    "resolve",
    "groups",
    "digest",
    "settings",
    "setting_history",
    "access",
    "can",
    "objects",
    "change_object",
    "voids",
    "checkpoints",
    "open_session",
    "keep_session",
    "close_session",
    "place",
    "take_snapshot",
    "confirm_time",
    "space",
    "known",
    "search",
    "feed",
    "path_history",
    "undo_list",
    "undo",
    "restore_entry",
    "branch_changes",
    "merge_entry",
    "forget_history",
    "plan",
    "make_directory",
    "commit",
    "make_symlink",
    "remove",
    "rename",
    "set_attr",
    "splice",
    "append",
    "truncate",
    "copy",
    "link",
    "set_settings",
    "change_access",
    "change_rules",
    "set_xattr",
    "set_acl",
    "convert",
    "merge",
    "cancel_job",
    "pins",
    "change_pin",
    "shards",
    "slices",
    "change_shards",
    "exchange",
    "make_special",
    "set_times",
    "hold",
    "make_unnamed",
    "release",
    "make_held",
    "write_ranges",
    "copy_range",
    "set_lock",
    "test_lock",
];
const CONSISTENCIES: [&str; 4] = ["linearizable", "at_least", "bounded", "past"];

#[derive(Debug)]
pub(crate) struct Metrics {
    calls: Calls,
    /// The latencies of reads, for each consistency.
    reads: [Spread; CONSISTENCIES.len()],
    fold_records: Spread,
    fold_commits: Spread,
    frames: Tally,
    void_frames: Tally,
    pub(crate) bytes: Tally,
    digests_checked: Tally,
    digests_differ: Tally,
    pub(crate) shard_locks: Tally,
    pub(crate) slice_bytes_copied: Tally,
    redirects: Tally,
    pub(crate) leased_reads: Tally,
    /// The current values that only the shard loop knows.
    pub(crate) queued: Tally,
    pub(crate) in_flight: Tally,
}

impl Default for Metrics {
    fn default() -> Metrics {
        Metrics {
            calls: Calls::of(KINDS),
            reads: std::array::from_fn(|_| Spread::durations()),
            fold_records: Spread::sizes(),
            fold_commits: Spread::durations(),
            frames: Tally::default(),
            void_frames: Tally::default(),
            bytes: Tally::default(),
            digests_checked: Tally::default(),
            digests_differ: Tally::default(),
            shard_locks: Tally::default(),
            slice_bytes_copied: Tally::default(),
            redirects: Tally::default(),
            leased_reads: Tally::default(),
            queued: Tally::default(),
            in_flight: Tally::default(),
        }
    }
}

/// How a request is counted, from its arrival.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Counted {
    kind: usize,
    consistency: Option<usize>,
    since: Instant,
}

impl Counted {
    pub(crate) fn of(request: &v1::Request, since: Instant) -> Counted {
        let kind = request
            .op
            .as_ref()
            .map_or(const { place_of(KINDS, "other") }, kind_of);
        let view = match &request.op {
            Some(Asked::Stat(read)) => Some(read.view),
            Some(Asked::List(read)) => Some(read.view),
            Some(Asked::PathHistory(read)) => Some(read.view),
            Some(Asked::Objects(read)) => Some(read.view),
            Some(Asked::Resolve(read)) => Some(read.view),
            Some(Asked::Settings(read)) => Some(read.view),
            Some(Asked::SettingHistory(read)) => Some(read.view),
            _ => None,
        };
        Counted {
            kind,
            consistency: view.map(|view| consistency(view.unwrap_or_default())),
            since,
        }
    }

    pub(crate) fn kind(self) -> &'static str {
        KINDS.get(self.kind).copied().unwrap_or("other")
    }
}

fn consistency(view: v1::View) -> usize {
    match view.view {
        None | Some(Wanted::Linearizable(_) | Wanted::Leased(_)) => 0,
        Some(Wanted::AtLeastLsn(_)) => 1,
        Some(Wanted::BoundedUs(_)) => 2,
        Some(Wanted::AtLsn(_) | Wanted::AtTimeUs(_) | Wanted::AgoUs(_)) => 3,
    }
}

fn kind_of(asked: &Asked) -> usize {
    match asked {
        Asked::Stat(_) => const { place_of(KINDS, "stat") },
        Asked::List(_) => const { place_of(KINDS, "list") },
        Asked::Resolve(_) => const { place_of(KINDS, "resolve") },
        Asked::Groups(_) => const { place_of(KINDS, "groups") },
        Asked::Digest(_) => const { place_of(KINDS, "digest") },
        Asked::Settings(_) => const { place_of(KINDS, "settings") },
        Asked::SettingHistory(_) => const { place_of(KINDS, "setting_history") },
        Asked::Access(_) => const { place_of(KINDS, "access") },
        Asked::Can(_) => const { place_of(KINDS, "can") },
        Asked::Objects(_) => const { place_of(KINDS, "objects") },
        Asked::Voids(_) => const { place_of(KINDS, "voids") },
        Asked::Checkpoints(_) | Asked::SignLog(_) => const { place_of(KINDS, "checkpoints") },
        Asked::OpenSession(_) => const { place_of(KINDS, "open_session") },
        Asked::KeepSession(_) => const { place_of(KINDS, "keep_session") },
        Asked::CloseSession(_) => const { place_of(KINDS, "close_session") },
        Asked::Place(_) => const { place_of(KINDS, "place") },
        Asked::TakeSnapshot(_) => const { place_of(KINDS, "take_snapshot") },
        Asked::ConfirmTime(_) => const { place_of(KINDS, "confirm_time") },
        Asked::Space(_) | Asked::References(_) => const { place_of(KINDS, "space") },
        Asked::Known(_) => const { place_of(KINDS, "known") },
        Asked::Shards(_) => const { place_of(KINDS, "shards") },
        Asked::Slices(_) => const { place_of(KINDS, "slices") },
        Asked::Pins(_) => const { place_of(KINDS, "pins") },
        Asked::Search(_) => const { place_of(KINDS, "search") },
        Asked::TestLock(_) => const { place_of(KINDS, "test_lock") },
        Asked::Feed(_) => const { place_of(KINDS, "feed") },
        Asked::PathHistory(_) => const { place_of(KINDS, "path_history") },
        Asked::BranchChanges(_) => const { place_of(KINDS, "branch_changes") },
        Asked::UndoList(_) => const { place_of(KINDS, "undo_list") },
        Asked::ForgetHistory(_) => const { place_of(KINDS, "forget_history") },
        Asked::Plan(_) => const { place_of(KINDS, "plan") },
        Asked::Mutate(mutate) => kind_of_change(mutate),
        #[allow(
            unreachable_patterns,
            reason = "a kind that is new is counted as other"
        )]
        _ => const { place_of(KINDS, "other") },
    }
}

fn kind_of_change(mutate: &v1::Mutate) -> usize {
    use v1::mutate::Op;
    match &mutate.op {
        Some(Op::MakeDirectory(_)) => const { place_of(KINDS, "make_directory") },
        Some(Op::Commit(_)) => const { place_of(KINDS, "commit") },
        Some(Op::MakeSymlink(_)) => const { place_of(KINDS, "make_symlink") },
        Some(Op::Remove(_)) => const { place_of(KINDS, "remove") },
        Some(Op::Rename(_)) => const { place_of(KINDS, "rename") },
        Some(Op::SetAttr(_)) => const { place_of(KINDS, "set_attr") },
        Some(Op::Append(_)) => const { place_of(KINDS, "append") },
        Some(Op::Truncate(_)) => const { place_of(KINDS, "truncate") },
        Some(Op::Splice(_)) => const { place_of(KINDS, "splice") },
        Some(Op::Copy(_)) => const { place_of(KINDS, "copy") },
        Some(Op::Exchange(_)) => const { place_of(KINDS, "exchange") },
        Some(Op::MakeSpecial(_)) => const { place_of(KINDS, "make_special") },
        Some(Op::SetTimes(_)) => const { place_of(KINDS, "set_times") },
        Some(Op::Hold(_)) => const { place_of(KINDS, "hold") },
        Some(Op::MakeUnnamed(_)) => const { place_of(KINDS, "make_unnamed") },
        Some(Op::Release(_)) => const { place_of(KINDS, "release") },
        Some(Op::MakeHeld(_)) => const { place_of(KINDS, "make_held") },
        Some(Op::WriteRanges(_)) => const { place_of(KINDS, "write_ranges") },
        Some(Op::CopyRange(_)) => const { place_of(KINDS, "copy_range") },
        Some(Op::SetLock(_)) => const { place_of(KINDS, "set_lock") },
        Some(Op::Link(_)) => const { place_of(KINDS, "link") },
        Some(Op::SetSettings(_)) => const { place_of(KINDS, "set_settings") },
        Some(Op::ChangeAccess(_)) => const { place_of(KINDS, "change_access") },
        Some(Op::ChangeObject(_)) => const { place_of(KINDS, "change_object") },
        Some(Op::SetXattr(_)) => const { place_of(KINDS, "set_xattr") },
        Some(Op::SetAcl(_)) => const { place_of(KINDS, "set_acl") },
        Some(Op::Convert(_) | Op::ConvertCold(_)) => const { place_of(KINDS, "convert") },
        Some(Op::Merge(_)) => const { place_of(KINDS, "merge") },
        Some(Op::Undo(_)) => const { place_of(KINDS, "undo") },
        Some(Op::RestoreEntry(_)) => const { place_of(KINDS, "restore_entry") },
        Some(Op::MergeEntry(_)) => const { place_of(KINDS, "merge_entry") },
        Some(Op::CancelJob(_)) => const { place_of(KINDS, "cancel_job") },
        Some(Op::ChangeRules(_)) => const { place_of(KINDS, "change_rules") },
        Some(Op::ChangeShards(_)) => const { place_of(KINDS, "change_shards") },
        Some(Op::ChangePin(_)) => const { place_of(KINDS, "change_pin") },
        _ => const { place_of(KINDS, "other") },
    }
}

/// A batch that was written to the store.
pub(crate) struct CommittedBatch {
    pub(crate) took: Duration,
    pub(crate) records: u64,
    pub(crate) frames: usize,
    pub(crate) void_frames: usize,
}

impl Metrics {
    /// Counts a batch that was written to the store.
    pub(crate) fn committed(&self, batch: CommittedBatch) {
        self.fold_commits.took(batch.took);
        self.fold_records.note(batch.records);
        self.frames.add(batch.frames as u64);
        self.void_frames.add(batch.void_frames as u64);
    }

    /// Adds the current values.
    pub(crate) fn sample(&self, samples: &mut Samples) {
        let (total, seconds) = (
            "dfs_materializer_requests_total",
            "dfs_materializer_request_seconds",
        );
        self.calls.sample(total, seconds, samples);
        for (consistency, spread) in CONSISTENCIES.iter().zip(&self.reads) {
            let labels = [("consistency", *consistency)];
            let read = Figure::Spread(spread.read());
            samples.add("dfs_materializer_read_seconds", &labels, read);
        }
        let records = Figure::Spread(self.fold_records.read());
        samples.add("dfs_materializer_fold_batch_records", &[], records);
        let commits = Figure::Spread(self.fold_commits.read());
        samples.add("dfs_materializer_fold_commit_seconds", &[], commits);
        for (name, tally) in [
            ("dfs_materializer_folded_frames_total", &self.frames),
            ("dfs_materializer_void_frames_total", &self.void_frames),
            ("dfs_materializer_folded_bytes_total", &self.bytes),
            ("dfs_materializer_shard_locks_total", &self.shard_locks),
            (
                "dfs_materializer_slice_bytes_copied_total",
                &self.slice_bytes_copied,
            ),
            ("dfs_materializer_redirects_total", &self.redirects),
            ("dfs_materializer_leased_reads_total", &self.leased_reads),
            (
                "dfs_materializer_digests_checked_total",
                &self.digests_checked,
            ),
            (
                "dfs_materializer_digests_differ_total",
                &self.digests_differ,
            ),
        ] {
            samples.count(name, tally.get());
        }
    }

    /// Counts a comparison of another replica's digest with the digest of this one.
    pub(crate) fn compared(&self, equal: bool) {
        self.digests_checked.add(1);
        self.digests_differ.add(u64::from(!equal));
    }

    pub(crate) fn answered(&self, env: &Env, counted: Counted, body: Option<&v1::answer::Body>) {
        let took = env.now().saturating_duration_since(counted.since);
        let refused = match body {
            Some(v1::answer::Body::Refusal(refusal)) => {
                Some(Code::try_from(refusal.code).unwrap_or(Code::Unspecified))
            }
            Some(v1::answer::Body::Redirect(_)) => {
                self.redirects.add(1);
                None
            }
            _ => None,
        };
        self.calls.ended(counted.kind, took, refused);
        if let Some(consistency) = counted.consistency {
            self.reads[consistency].took(took);
        }
    }
}

const NODE: &[&str] = &["node"];

/// All metrics of a materializer.
#[rustfmt::skip]
pub const METRICS: &[Metric] = &[
    Metric::of("dfs_materializer_requests_total", Counter, &["node", "kind", "outcome"], "Requests by kind and outcome; those of the kind `slices` come from other materializers."),
    Metric::of("dfs_materializer_request_seconds", Histogram, &["node", "kind"], "Time from the arrival of a request to its answer."),
    Metric::of("dfs_materializer_read_seconds", Histogram, &["node", "consistency"], "Time from the arrival of a read to its answer, by consistency: linearizable, at_least, bounded, past."),
    Metric::of("dfs_materializer_role", Gauge, &["node", "role"], "1 for the present role: primary, replica, catching up."),
    Metric::of("dfs_materializer_term", Gauge, NODE, "The term of the shard: the LSN of its TermStarted record."),
    Metric::of("dfs_materializer_shards", Gauge, NODE, "Shards of the cluster."),
    Metric::of("dfs_materializer_shards_without_primary", Gauge, NODE, "Shards for which the primary of the cluster plans, because they have no primary of their own."),
    Metric::of("dfs_materializer_leads_shard", Gauge, NODE, "1 if this materializer is the primary of a shard, including shard 0."),
    Metric::of("dfs_materializer_shard_locks_total", Counter, NODE, "Folded records that lock shards for changes across them."),
    Metric::of("dfs_materializer_redirects_total", Counter, NODE, "Changes that were sent on to the primary of another shard."),
    Metric::of("dfs_materializer_leased_reads_total", Counter, NODE, "Reads that were answered under a lease, without asking the sequencer."),
    Metric::of("dfs_materializer_slices", Gauge, NODE, "Slices that this materializer is to store; 0 in a cluster without slices."),
    Metric::of("dfs_materializer_slices_missing", Gauge, NODE, "Slices that this materializer is to store, and does not have completely."),
    Metric::of("dfs_materializer_slices_away", Gauge, NODE, "Slices of the cluster whose materializers are all away."),
    Metric::of("dfs_materializer_slice_bytes_copied_total", Counter, NODE, "Bytes of entries and of their versions that this materializer has copied into its store to gain slices."),
    Metric::of("dfs_materializer_buckets", Gauge, NODE, "Buckets of the block map that this materializer is to store; 0 if it was never divided."),
    Metric::of("dfs_materializer_buckets_missing", Gauge, NODE, "Buckets of the block map that this materializer is to store, and does not have."),
    Metric::of("dfs_materializer_applied_lsn", Gauge, NODE, "The last LSN that was folded and is visible to readers."),
    Metric::of("dfs_materializer_durable_lsn", Gauge, NODE, "The last LSN whose result is on disk."),
    Metric::of("dfs_materializer_floor_lsn", Gauge, NODE, "The oldest LSN that can be read; 0: all can."),
    Metric::of("dfs_materializer_agreed_lsn", Gauge, NODE, "The last LSN at which all replicas had the same digest."),
    Metric::of("dfs_materializer_log_time_seconds", Gauge, NODE, "Log time of the last folded record, as a Unix time."),
    Metric::of("dfs_materializer_halted", Gauge, NODE, "1: the materializer has stopped folding."),
    Metric::of("dfs_materializer_doubted", Gauge, NODE, "1: the state differs from that of another replica, and no request is answered from it."),
    Metric::of("dfs_materializer_fold_batch_records", Histogram, NODE, "Records in a batch that is committed to the store."),
    Metric::of("dfs_materializer_fold_commit_seconds", Histogram, NODE, "Time to commit a batch to the store."),
    Metric::of("dfs_materializer_folded_frames_total", Counter, NODE, "Folded frames, including void ones."),
    Metric::of("dfs_materializer_void_frames_total", Counter, NODE, "Frames without effect, because a guard failed."),
    Metric::of("dfs_materializer_folded_bytes_total", Counter, NODE, "Bytes of folded frames."),
    Metric::of("dfs_materializer_digests_checked_total", Counter, NODE, "Digests of other replicas that were compared with that of this one."),
    Metric::of("dfs_materializer_digests_differ_total", Counter, NODE, "Digests of other replicas that differed from that of this one, and differences between copies of slices or buckets."),
    Metric::of("dfs_materializer_queue_depth", Gauge, &["node", "queue"], "Length of a queue: unanswered requests, batches for the main loop, orders to its helpers, requests that are not planned yet, or records that are not folded yet."),
    Metric::of("dfs_materializer_queue_bound", Gauge, &["node", "queue"], "Largest length of a queue; callers wait while it is full."),
    Metric::of("dfs_materializer_sessions", Gauge, NODE, "Open sessions of clients."),
    Metric::of("dfs_materializer_entries", Gauge, NODE, "Entries of the namespace, including those below removed directories."),
    Metric::of("dfs_materializer_groups", Gauge, NODE, "Groups in the block map."),
    Metric::of("dfs_materializer_groups_short", Gauge, NODE, "Groups with extents of present files that have fewer units left than their redundancy needs."),
    Metric::of("dfs_materializer_extents_missing", Gauge, NODE, "Copies of extents that are missing or damaged on units that should have them; 0 unless this is the primary."),
    Metric::of("dfs_materializer_extents_lost", Gauge, NODE, "Copies of extents that no unit has any more, so that their files cannot be read completely; 0 unless this is the primary."),
    Metric::of("dfs_materializer_disks_differ_ratio", Gauge, NODE, "Difference between the used shares of the fullest and the emptiest disk of log units, from 0 to 1; 0 unless this is the primary."),
    Metric::of("dfs_materializer_groups_moving", Gauge, NODE, "Groups of files that are moving to emptier disks; 0 unless this is the primary."),
    Metric::of("dfs_materializer_moving_bytes", Gauge, NODE, "Bytes that units still have to copy for groups that are moving."),
    Metric::of("dfs_materializer_job_running", Gauge, &["node", "job", "work"], "1 while the job works; 0 while it has no work, waits or is paused, and unless this is the primary. Both `job` and `work` name the job; Prometheus renames `job`, so use `work`."),
    Metric::of("dfs_materializer_job_paused", Gauge, &["node", "job", "work"], "1 while the job is paused."),
    Metric::of("dfs_materializer_job_done_bytes", Gauge, &["node", "job", "work"], "Bytes that the job has processed since the primary found the work; 0 unless this is the primary."),
    Metric::of("dfs_materializer_job_total_bytes", Gauge, &["node", "job", "work"], "Processed bytes of the job and those that are left; the value rises if more work is found."),
    Metric::of("dfs_materializer_snapshot_bytes", Gauge, NODE, "Size of the newest snapshot of the state."),
    Metric::of("dfs_materializer_pins", Gauge, &["node", "state"], "Pins of consumers, archives, streams and mirrors by state: active, blocking, dropped, restarted."),
    Metric::of("dfs_materializer_pin_lag_seconds", Gauge, NODE, "Log time by which the slowest consumer, stream or mirror is behind."),
    Metric::of("dfs_materializer_pin_budget_used_ratio", Gauge, NODE, "The largest share of its budget that a consumer, an archive, a stream or a mirror uses. Only the primary counts files."),
    Metric::of("dfs_materializer_filling_pin_bytes", Gauge, &["node", "pin"], "Bytes that the snapshot or branch with the largest share keeps while they fill the disks; otherwise 0, without a pin."),
    Metric::of("dfs_materializer_streams_failing", Gauge, NODE, "Streams from this cluster whose last attempt has failed, and streams to it that have stopped at an error; 0 unless this is the primary."),
    Metric::of("dfs_materializer_archives", Gauge, &["node", "state"], "Scheduled backups by state: scheduled (all), failing, damaged, unverified; 0 unless this is the primary."),
    Metric::of("dfs_materializer_archive_age_seconds", Gauge, NODE, "Age of the newest restorable moment of the archive that is furthest behind; 0 unless this is the primary."),
    Metric::of("dfs_materializer_archive_unverified_seconds", Gauge, NODE, "Longest time since the last verification of an archive; 0 unless this is the primary."),
];

pub(crate) const QUEUE: QueueMetrics = QueueMetrics {
    depth: "dfs_materializer_queue_depth",
    bound: "dfs_materializer_queue_bound",
};

/// Adds the figures of all jobs. Kinds of which there is only one job are there also without work.
fn describe_jobs(status: &v1::MaterializerStatusAnswer, samples: &mut Samples) {
    let settings = status.settings.unwrap_or_default();
    let mut jobs = jobs::reported(status).unwrap_or_default();
    for kind in Kind::ALL.into_iter().filter(|kind| !kind.is_numbered()) {
        if !jobs.iter().any(|job| job.name.kind == kind) {
            jobs.push(Job {
                name: kind.into(),
                is_paused: kind.is_paused(&settings),
                progress: v1::Job::default(),
            });
        }
    }
    for job in jobs {
        let (name, progress) = (job.name.to_string(), &job.progress);
        // Prometheus sets `job` itself, so queries use `work`. `job` stays for other readers.
        let labels = [("job", name.as_str()), ("work", name.as_str())];
        for (metric, level) in [
            ("dfs_materializer_job_running", job.is_running().into()),
            ("dfs_materializer_job_paused", job.is_paused.into()),
            ("dfs_materializer_job_done_bytes", progress.done_bytes),
            ("dfs_materializer_job_total_bytes", progress.total_bytes),
        ] {
            samples.add(metric, &labels, Figure::Level(level as f64));
        }
    }
}

/// Adds the figures of range pins. Names are no labels, because users choose them.
fn describe_pins(reports: &[v1::PinReport], samples: &mut Samples) {
    for state in ["active", "blocking", "dropped", "restarted"] {
        let pins = reports.iter().filter_map(|report| report.pin.as_ref());
        let count = Figure::Level(pins.filter(|pin| pin.state_word() == state).count() as f64);
        samples.add("dfs_materializer_pins", &[("state", state)], count);
    }
    let lag_us = reports.iter().map(v1::PinReport::consumer_lag_us).max();
    samples.level(
        "dfs_materializer_pin_lag_seconds",
        lag_us.unwrap_or(0) / 1_000_000,
    );
    let shares = reports
        .iter()
        .map(|it| it.used_bytes() as f64 / it.budget_bytes.max(1) as f64);
    let share = Figure::Level(shares.fold(0.0, f64::max));
    samples.add("dfs_materializer_pin_budget_used_ratio", &[], share);
}

/// Names only the largest of the point pins that fill the disks, so that there is one series at a time.
fn describe_filling(costs: &[v1::PinCost], samples: &mut Samples) {
    let largest = costs.first().cloned().unwrap_or_default();
    let pin = largest.id.map(|id| id.to_string()).unwrap_or_default();
    let bytes = Figure::Level(largest.stored_bytes as f64);
    samples.add(
        "dfs_materializer_filling_pin_bytes",
        &[("pin", pin.as_str())],
        bytes,
    );
}

fn describe_streams(reports: &[v1::StreamReport], samples: &mut Samples) {
    let failing = reports.iter().filter(|it| !it.trouble.is_empty()).count();
    samples.level("dfs_materializer_streams_failing", failing as u64);
}

fn describe_shards(status: &v1::MaterializerStatusAnswer, samples: &mut Samples) {
    let all = &status.shards;
    let without = all.iter().filter(|it| it.node_id == 0).count();
    let leads = status.shard_role() == Some(ShardRole::Primary) || status.other_shard().is_some();
    samples.level("dfs_materializer_shards", all.len().max(1) as u64);
    samples.level("dfs_materializer_shards_without_primary", without as u64);
    samples.level("dfs_materializer_leads_shard", u64::from(leads));
}

/// Counts the slices or buckets that a node is to store, and those of them that it lacks.
fn count_share(report: Option<&v1::SliceReport>, node_id: u64) -> (u64, u64) {
    let (mut assigned, mut missing) = (0, 0);
    if let Some(report) = report
        && let Some(map) = &report.map
    {
        for (place, slice) in (0..).zip(&map.slices) {
            if map.copies == 0 || slice.node_ids.contains(&node_id) {
                assigned += 1;
                missing += u64::from(!report.held.contains(&place));
            }
        }
    }
    (assigned, missing)
}

/// Counts the slices whose nodes are all away.
fn count_away(report: &v1::SliceReport, members: &v1::Members) -> u64 {
    let is_gone = |id: &u64| {
        members
            .members
            .iter()
            .any(|it| it.node_id == *id && it.gone)
    };
    let slices = report
        .map
        .iter()
        .filter(|map| map.copies > 0)
        .flat_map(|map| &map.slices);
    slices
        .filter(|slice| slice.node_ids.iter().all(is_gone))
        .count() as u64
}

fn describe_slices(
    status: &v1::MaterializerStatusAnswer,
    members: &v1::Members,
    samples: &mut Samples,
) {
    let away = status
        .slices
        .as_deref()
        .map_or(0, |it| count_away(it, members));
    samples.level("dfs_materializer_slices_away", away);
    let (assigned, missing) = count_share(status.slices.as_deref(), status.node_id);
    samples.level("dfs_materializer_slices", assigned);
    samples.level("dfs_materializer_slices_missing", missing);
    let (assigned, missing) = count_share(status.buckets.as_deref(), status.node_id);
    samples.level("dfs_materializer_buckets", assigned);
    samples.level("dfs_materializer_buckets_missing", missing);
}

/// Adds the figures of a status.
pub(crate) fn describe(
    status: &v1::MaterializerStatusAnswer,
    members: &v1::Members,
    samples: &mut Samples,
) {
    describe_jobs(status, samples);
    describe_shards(status, samples);
    describe_slices(status, members, samples);
    describe_pins(&status.pins, samples);
    describe_filling(&status.filling_pins, samples);
    describe_streams(&status.streams, samples);
    super::archives::describe(&status.archives, samples);
    for role in ShardRole::ALL {
        let is = f64::from(u8::from(status.shard_role() == Some(role)));
        samples.add(
            "dfs_materializer_role",
            &[("role", role.as_str())],
            Figure::Level(is),
        );
    }
    let log_time = Figure::Level(status.log_time_us as f64 / 1e6);
    samples.add("dfs_materializer_log_time_seconds", &[], log_time);
    let sum = |of: fn(&v1::UnitHoldings) -> Option<v1::Amount>| {
        let amounts = status.holdings.iter().filter_map(of);
        amounts.map(|amount| amount.extents).sum::<u64>()
    };
    let (missing, damaged) = (sum(|it| it.missing), sum(|it| it.damaged));
    let lost = sum(|it| it.lost);
    let balance = status.balance.clone().unwrap_or_default();
    let differ = Figure::Level(f64::from(balance.gap_permille) / 1000.0);
    samples.add("dfs_materializer_disks_differ_ratio", &[], differ);
    for (name, level) in [
        (
            "dfs_materializer_groups_moving",
            balance.under_way.len() as u64,
        ),
        ("dfs_materializer_moving_bytes", balance.bytes_to_copy),
        ("dfs_materializer_term", status.term),
        ("dfs_materializer_applied_lsn", status.applied_lsn),
        ("dfs_materializer_durable_lsn", status.durable_lsn),
        ("dfs_materializer_floor_lsn", status.floor_lsn),
        ("dfs_materializer_agreed_lsn", status.agreed_lsn),
        (
            "dfs_materializer_halted",
            u64::from(!status.halted.is_empty()),
        ),
        (
            "dfs_materializer_doubted",
            u64::from(!status.doubt.is_empty()),
        ),
        ("dfs_materializer_sessions", status.sessions),
        ("dfs_materializer_entries", status.entries),
        ("dfs_materializer_groups", status.groups.len() as u64),
        (
            "dfs_materializer_groups_short",
            status.short_groups.len() as u64,
        ),
        ("dfs_materializer_extents_missing", missing + damaged),
        ("dfs_materializer_extents_lost", lost),
        ("dfs_materializer_snapshot_bytes", status.snapshot_bytes),
    ] {
        samples.level(name, level);
    }
}

#[cfg(test)]
mod tests {
    use super::{Figure, Samples, describe, v1};

    #[test]
    fn only_streams_with_trouble_count_as_failing() {
        let stream = |trouble: &str| v1::StreamReport {
            trouble: trouble.to_owned(),
            ..v1::StreamReport::default()
        };
        for (streams, failing) in [
            (Vec::new(), 0.0),
            (vec![stream(""), stream("full"), stream("denied")], 2.0),
        ] {
            let status = v1::MaterializerStatusAnswer {
                streams,
                ..v1::MaterializerStatusAnswer::default()
            };
            let mut samples = Samples::of("node", 1);
            describe(&status, &v1::Members::default(), &mut samples);
            let name = "dfs_materializer_streams_failing";
            let found = samples.all.iter().find(|it| it.name == name);
            let figure = &found.expect("the metric").figure;
            assert!(matches!(figure, Figure::Level(it) if *it == failing));
        }
    }

    #[test]
    fn a_slice_is_away_if_all_its_nodes_are() {
        let slice = |node_ids: [u64; 2]| v1::Slice {
            node_ids: node_ids.into(),
            ..v1::Slice::default()
        };
        let mut report = v1::SliceReport::default();
        let map = report.map.get_or_insert_default();
        (map.copies, map.slices) = (2, [[1, 2], [2, 3], [3, 1]].map(slice).into());
        let member = |node_id| v1::Member {
            node_id,
            gone: node_id < 3,
            ..v1::Member::default()
        };
        let members = v1::Members {
            members: [1, 2, 3].map(member).into(),
            ..v1::Members::default()
        };
        assert_eq!(super::count_away(&report, &members), 1);
    }
}
