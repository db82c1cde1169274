//! The faults that are caused in a cluster, in this order, with the alerts that must fire. The alerts must clear
//! after each fault ends.

/// A fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// The sequencer that leads is killed.
    LeaderKilled,
    /// A follower is paused.
    FollowerPaused,
    /// Most sequencers are killed.
    MostSequencersKilled,
    /// The leader is killed and started again, several times.
    LeadersKilledInTurn,
    /// A materializer is killed and started again, several times.
    ProcessRestartedOften,
    /// A unit is paused.
    UnitPaused,
    /// So many units are killed that too few are left for an append.
    MostUnitsKilled,
    /// All units but one are paused for some seconds, again and again.
    UnitsStall,
    /// The disk of one unit, which is small and separate, is filled completely.
    DiskFilled,
    /// The replica is paused.
    ReplicaPaused,
    /// Both materializers are killed.
    MaterializersKilled,
    /// A stand-in exports figures that a healthy build cannot produce on purpose: halted roles, damage, slow disks,
    /// partitions.
    ShownByStandIn,
}

pub struct Scenario {
    pub fault: Fault,
    /// The name in reports.
    pub name: &'static str,
    pub fires: &'static [&'static str],
}

const fn scenario(fault: Fault, name: &'static str, fires: &'static [&'static str]) -> Scenario {
    Scenario { fault, name, fires }
}

#[rustfmt::skip]
pub const SCENARIOS: &[Scenario] = &[
    scenario(Fault::LeaderKilled, "the leading sequencer is killed", &["DfsNodeDown", "DfsVoterSilent"]),
    scenario(Fault::ShownByStandIn, "reported by a stand-in", &[
        "DfsFoldHalted", "DfsDigestsDiffer", "DfsSequencerHalted", "DfsDamage", "DfsFsyncSlow", "DfsQueueFull",
        "DfsOpenFiles", "DfsMemoryLow", "DfsVersionsDiffer", "DfsMemberCutOff", "DfsFilesUnderReplicated",
        "DfsLogLastCopy", "DfsLogUnreadable", "DfsClockWrong", "DfsRepairPaused", "DfsJobStuck",
        "DfsJobPaused", "DfsScrubOverdue", "DfsPinBlocksWrites", "DfsPinLostChanges", "DfsPinNearBudget", "DfsPinLag",
        "DfsSnapshotsFillDisks", "DfsBackupBehind", "DfsBackupFails", "DfsBackupUnverified",
        "DfsMountLostWrites", "DfsMountCutOff", "DfsMirrorBehind", "DfsStreamFails", "DfsKeysAtRisk", "DfsSlicesMissing",
        "DfsSlicesAway",
    ]),
    scenario(Fault::UnitPaused, "a unit stands still", &["DfsUnitAway", "DfsLogUnderReplicated"]),
    scenario(Fault::ReplicaPaused, "a materializer stands still", &["DfsReplicaLag"]),
    scenario(Fault::DiskFilled, "the disk of a unit is full", &["DfsDiskSpaceLow", "DfsUnitFull"]),
    scenario(Fault::FollowerPaused, "a follower stands still", &["DfsFollowerLag"]),
    scenario(Fault::UnitsStall, "units stall again and again", &["DfsLatencyHigh"]),
    scenario(Fault::LeadersKilledInTurn, "leaders are killed in turn", &["DfsElections"]),
    scenario(Fault::ProcessRestartedOften, "a process is started often", &["DfsRestarts"]),
    scenario(Fault::MostUnitsKilled, "most units are killed", &["DfsWritesBlocked"]),
    scenario(Fault::MostSequencersKilled, "most sequencers are killed", &["DfsNoLeader"]),
    scenario(Fault::MaterializersKilled, "both materializers are killed", &["DfsNoPrimary", "DfsErrorBudgetBurn"]),
];

/// Alerts that last longer than their fault. Files that were written while a unit was away get their last copy half a
/// minute after its return, or later. The clearing of this alert is tested with the stand-in, before any unit fails.
pub const STAYS: &[&str] = &["DfsFilesUnderReplicated"];

/// The number of faults in a short run.
const QUICK: usize = 2;

/// Returns the faults that must fire one of these alerts. If none is named, returns all faults, or those of a short
/// run.
pub fn chosen(quick: bool, only: &[String]) -> Result<Vec<&'static Scenario>, String> {
    let fires = |alert: &String| {
        let mut all = SCENARIOS.iter();
        all.any(|scenario| scenario.fires.contains(&alert.as_str()))
    };
    if let Some(alert) = only.iter().find(|alert| !fires(alert)) {
        return Err(format!("no fault fires {alert}"));
    }
    let count = if quick { QUICK } else { SCENARIOS.len() };
    let is_named = |scenario: &&Scenario| {
        let mut named = only.iter();
        named.any(|alert| scenario.fires.contains(&alert.as_str()))
    };
    Ok(match only.is_empty() {
        true => SCENARIOS[..count].iter().collect(),
        false => SCENARIOS.iter().filter(is_named).collect(),
    })
}

/// The figures that the stand-in exports while its fault lasts. Counters grow by `(name and labels, per second)`.
#[rustfmt::skip]
pub const STAND_IN: (&[&str], &[(&str, f64)]) = (
    &[
        "dfs_materializer_halted{node=\"99\"} 1",
        "dfs_materializer_doubted{node=\"99\"} 1",
        "dfs_materializer_slices_missing{node=\"99\"} 1",
        "dfs_materializer_slices_away{node=\"99\"} 1",
        "dfs_sequencer_halted{voter=\"99\"} 1",
        "dfs_sequencer_stripes_last_copy{voter=\"99\"} 1",
        "dfs_sequencer_stripes_unreadable{voter=\"99\"} 1",
        "dfs_sequencer_member_gone{voter=\"99\",node=\"99\"} 1",
        "dfs_sequencer_clock_ahead_seconds{voter=\"99\",node=\"99\"} 864000",
        "dfs_node_damaged_key_directories{node=\"99\"} 1",
        "dfs_node_master_key_missing{node=\"99\"} 0",
        "dfs_unit_bad_ranges{unit=\"99\"} 1",
        "dfs_unit_damaged_extents{unit=\"99\"} 0",
        "dfs_unit_damage_nameless{unit=\"99\"} 0",
        "dfs_unit_extents_scrub_due_timestamp_seconds{unit=\"99\"} 1",
        "dfs_unit_queue_depth{unit=\"99\",queue=\"orders\"} 64",
        "dfs_unit_queue_bound{unit=\"99\",queue=\"orders\"} 64",
        "dfs_materializer_groups_short{node=\"99\"} 2",
        "dfs_materializer_job_paused{node=\"99\",job=\"repair\",work=\"repair\"} 1",
        "dfs_materializer_job_paused{node=\"99\",job=\"scrub\",work=\"scrub\"} 0",
        "dfs_materializer_job_paused{node=\"99\",job=\"collect\",work=\"collect\"} 1",
        "dfs_materializer_job_done_bytes{node=\"99\",job=\"scrub\",work=\"scrub\"} 5",
        "dfs_materializer_job_total_bytes{node=\"99\",job=\"scrub\",work=\"scrub\"} 9",
        "dfs_materializer_pins{node=\"99\",state=\"blocking\"} 1",
        "dfs_materializer_pins{node=\"99\",state=\"dropped\"} 1",
        "dfs_materializer_pin_budget_used_ratio{node=\"99\"} 1.5",
        "dfs_materializer_pin_lag_seconds{node=\"99\"} 86400",
        "dfs_materializer_filling_pin_bytes{node=\"99\",pin=\"snapshot/a\"} 1000000",
        "dfs_materializer_streams_failing{node=\"99\"} 1",
        "dfs_mirror_lag_seconds{node=\"99\"} 3600",
        "dfs_materializer_archive_age_seconds{node=\"99\"} 3600",
        "dfs_materializer_archives{node=\"99\",state=\"failing\"} 1",
        "dfs_materializer_archives{node=\"99\",state=\"damaged\"} 1",
        "dfs_mount_has_stream 0",
        "dfs_node_info{node=\"99\",version=\"0.0.9\",roles=\"unit\"} 1",
        "dfs_node_open_files{node=\"99\"} 900",
        "dfs_node_open_files_max{node=\"99\"} 1000",
        "dfs_node_memory_total_bytes{node=\"99\"} 100",
        "dfs_node_memory_available_bytes{node=\"99\"} 1",
    ],
    &[
        ("dfs_unit_fsync_seconds_sum{unit=\"99\",of=\"log\"}", 0.9),
        ("dfs_unit_fsync_seconds_count{unit=\"99\",of=\"log\"}", 3.0),
        ("dfs_mount_lost_files_total", 1.0),
        ("dfs_materializer_digests_differ_total{node=\"99\"}", 1.0),
    ],
);
