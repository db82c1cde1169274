//! Data formats: numbers for the forms of Raft commands, records, guards and their fields that builds may write.
//!
//! An older voter ignores a command that it does not know, and an older materializer halts on an unknown mutation. A
//! form that was added in format N is therefore written only after the cluster has switched to format N. That happens
//! once all its processes have confirmed that they understand the format; a Raft command and a record then switch it
//! on. From that moment, builds that understand less are refused (LOG.md §11).
//!
//! | format | since | what it added |
//! |---|---|---|
//! | 1 | the first release | everything that has no other number |
//! | 2 | the second release | the switch itself: `RaiseFormat`, `FormatRaised`; `BeginRun`, `RestoreUnit` |
//! | 3 | the third release | `Spliced`, `ContentReleased`, `ContentSet.content_id`, `ContentSet.source`, `ContentCopied`; `Exchanged`, `Made.special`, `AttrSet.atime_ns`, `DirectoriesCounted`, `Held`, `LetGo` |
//! | 4 | the fourth release | `SessionsEnded`, `ResultsForgotten`; a `SessionOpened` beside the first change of its session; groups that hold shards of extents, `dfs.redundancy` of directories; rows of files name only the extent (FOLD-B7); `GroupFrozen`, `ExtentsMoved` |
//! | 5 | the fifth release | `ExtentsReaped`, `DirectoryEnded`; units delete extents; `UnitsChosen`, `UnitsChanged` |
//! | 6 | the sixth release | units delete copies of groups that they have left; `UnitsChosen.balances`; safe mode |
//! | 7 | the seventh release | the setting `paused_jobs`, `ScrubRequest.order`; `ConversionBegun`, `ConversionEnded`; units make shards from extents of other groups; `SetRacks` |
//! | 8 | the eighth release | compressed extents (`ExtentRef.codec`), `dfs.compression` of directories; other units take the place of one that is long away (LOG-D7), which an older primary would undo |
//! | 9 | the ninth release | nothing |
//! | 10 | the tenth release | `ConversionBegun.merges` and `.modified_before_ns`, `ConversionEnded.is_cancelled`; the setting `repair_mib_per_s` |
//! | 11 | the eleventh release | `AccessChanged`; `SessionOpened.uid`, `Done.rights`; `Record.verified` |
//! | 12 | the twelfth release | the forms in the first list below |
//! | 13 | the thirteenth release | the forms in the second list below |
//! | 14 | the fourteenth release | the forms in the third list below |
//! | 15 | the fifteenth release | witnessed runs in the files of log units (LOG-U12) |
//! | 16 | the sixteenth release | slices: `SlicesSet`, `CarriedEntries`, `SnapshotList.has_slices`; stores that lack entries (FOLD-D1) |
//! | 17 | the seventeenth release | buckets of the block map: `BucketsSet`, `ReapingEnded`; stores that lack holds (FOLD-H1) |
//! | 18 | the eighteenth release | drains of materializers: the Raft command `DrainMaterializer` (FOLD-T7) |
//!
//! Format 12 has added:
//! - `Content.patches` and references to them, `Spliced.keeps_bytes`, `Locked`; `Refusal.state_cause` in slots
//! - restored clusters: the Raft commands `RestoreBegun` and `RestoreFinished`, `LineageStarted`,
//!   `Renewal.former_cluster_id` and `.former_digest`
//! - `Checkpoint`, and the setting `checkpoint_seconds` (FOLD-Z1)
//! - `NamedPin`, `PinAdvanced`, `PinId` as mutations; the guard `KeptFrom`; `dfs.history` of directories
//! - `Record.operation`; `Undone`, `Made.has_own_row` and `.with_entries`, `AttrSet.clears_atime`,
//!   `ParentTouched.rewind`, `Done.undo_outcome` and `.has_operation`
//! - the attributes `dfs.object`, which ends with its content, and `dfs.bucket.*`; the role `gateway` (FOLD-O rules)
//! - branches: records for trees other than 0, `NamedPin.is_shared`, `BranchCleared` (FOLD-J1)
//!
//! Format 13 has added:
//! - `User.policy` (FOLD-O7)
//! - the role `machine` (FOLD-M8)
//! - quotas and object lock: `TotalsCounted`, `RulesSet`, `Reserved`, `ObjectInfo.lock`, their causes of refusals (FOLD-Q1)
//!
//! Format 14 has added:
//! - shards: `ShardsSet`, `ShardsLocked`, `ShardsUnlocked`, `ShardLoad`; the guard `Unlocked`; terms of other shards than 0
//! - leases for reads: `ShardMap.read_leases` (FOLD-L10)
//! - replication streams: pins of the kind `stream`, `StreamNoted` (FOLD-V1)
//! - mirrors: the Raft command `SetMirror`, a restore into a closed journal, and the records of that journal (LOG-M1);
//!   in their sources, pins of the kind `mirror`
use crate::{Code, Refusal};

/// The newest format that this build understands.
pub const FORMAT: u32 = 18;
/// The first format in which a materializer can be drained (FOLD-T7).
pub const DRAINS_MATERIALIZERS: u32 = 18;
/// The first format in which a materializer can store only a part of the block map (FOLD-H1).
pub const BUCKETS: u32 = 17;
/// The first format in which a materializer can store only some entries (FOLD-D1).
pub const SLICES: u32 = 16;
/// The first format in which log units note the LSNs of other stripes (LOG-U12).
pub const WITNESSED_RUNS: u32 = 15;
/// The first format with several shards (FOLD-L1).
pub const SHARDS: u32 = 14;
/// The first format in which a cluster can mirror another one (LOG-M1).
pub const MIRRORS: u32 = 14;
/// The first format with quotas and object lock (FOLD-Q1).
pub const QUOTAS: u32 = 13;
/// The first format with replication streams (FOLD-V1).
pub const STREAMS: u32 = 14;
/// The first format with signed checkpoints.
pub const CHECKPOINTS: u32 = 12;
/// The first format with named pins, and with directories without history (FOLD-K1, K8).
pub const PINS: u32 = 12;
/// The first format with operation ids, undo and restore (FOLD-U1).
pub const UNDO: u32 = 12;
/// The first format with users and keys.
pub const USERS: u32 = 11;
/// The first format with patches, writes of ranges, and locks of files (FOLD-W6, FOLD-N6).
pub const PATCHES: u32 = 12;
/// The first format in which a cluster can continue the log of another one (LOG-Y1).
pub const LINEAGE: u32 = 12;
/// The first format with objects, and with the role `gateway`.
pub const OBJECTS: u32 = 12;
/// The first format in which users can have policies for S3 (FOLD-O7).
pub const USER_POLICIES: u32 = 13;
/// The first format with the role `machine` (FOLD-M8).
pub const MACHINES: u32 = 13;
/// The first format in which the cluster can refuse changes of files (FOLD-B6).
pub const SAFE_MODE: u32 = 6;
/// The first format in which all jobs can be paused.
pub const PAUSED_JOBS: u32 = 7;
/// The first format in which existing files get another redundancy (FOLD-B13).
pub const CONVERTS: u32 = 7;
/// The first format with merges, with conversions of cold files, and in which both can be cancelled (FOLD-B13, B17).
pub const MERGES: u32 = 10;
/// The first format in which an operator can set the racks of processes.
pub const RACKS: u32 = 7;
/// The first format in which other units take the place of one that is long away (LOG-D7).
pub const LONG_AWAY: u32 = 8;
/// The first format in which an operator can set the speed of repairs.
pub const REPAIR_SPEED: u32 = 10;
/// The first format in which the units of a group can change, for a repair or a drain (FOLD-B9).
pub const CHANGES_UNITS: u32 = 5;
/// The first format with compressed extents.
pub const COMPRESSED: u32 = 8;
/// The first format in which a change opens the session of its client, and sessions end together (FOLD-S1).
pub const ONE_COMMIT: u32 = 4;
/// The format that a process understands if it does not state one.
pub const FIRST_FORMAT: u32 = 1;

/// Refuses a process whose build does not understand the format of the cluster. `said` is the format that the process
/// stated; 0: none.
///
/// # Errors
/// [`Code::Mismatch`]. Trying again does not help.
pub fn admit(what: impl Into<String>, in_force: u32, said: u32) -> Result<(), Refusal> {
    let understood = said.max(FIRST_FORMAT);
    if understood >= in_force {
        return Ok(());
    }
    let why = format!(
        "the cluster uses data format {in_force}, and this process runs an older build, which understands \
         formats up to {understood}"
    );
    Err(Refusal::new(Code::Mismatch, what, why)
        .advice("Start it with the build that the other processes of the cluster run"))
}

/// Refuses to take part in a cluster, or to use a directory, whose format is newer than this build.
///
/// # Errors
/// [`Code::Mismatch`]. Trying again does not help.
pub fn understand(what: impl Into<String>, in_force: u32) -> Result<(), Refusal> {
    if in_force <= FORMAT {
        return Ok(());
    }
    let why = format!(
        "it uses data format {in_force}, and this build understands formats up to {FORMAT}"
    );
    Err(Refusal::new(Code::Mismatch, what, why)
        .advice("Start the build that the other processes of the cluster run"))
}

/// Refuses to bring data of this format into a cluster that may still run builds which do not understand it.
///
/// # Errors
/// [`Code::Mismatch`], until `cluster` has switched the format on.
pub fn import(what: &str, format: u32, cluster: &str, in_force: u32) -> Result<(), Refusal> {
    if format <= in_force.max(FIRST_FORMAT) {
        return Ok(());
    }
    let why = format!("it uses data format {format}, and {cluster} only {in_force}");
    let advice = format!(
        "Upgrade all processes of {cluster}; dfsctl status there names those that are left"
    );
    Err(Refusal::new(Code::Mismatch, what, why).advice(advice))
}

/// `PeerHead.to` has the voter in this many low bits, and the format that the voter must understand above them.
const VOTER_BITS: u32 = 32;

/// Addresses a message to a voter that must understand this format. An older build reads another voter's id from it,
/// and refuses the message.
pub fn address_voter(voter: u64, format: u32) -> u64 {
    match format {
        0 | FIRST_FORMAT => voter,
        format => u64::from(format) << VOTER_BITS | voter,
    }
}

/// Splits `PeerHead.to` into the voter and the format that it must understand.
pub fn addressed_voter(to: u64) -> (u64, u32) {
    (to & u64::from(u32::MAX), (to >> VOTER_BITS) as u32)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_older_build_takes_newer_messages_for_those_of_another_voter() {
        assert_eq!(address_voter(3, FIRST_FORMAT), 3);
        assert_eq!(addressed_voter(3), (3, 0));
        assert_ne!(address_voter(3, 2), 3);
        assert_eq!(addressed_voter(address_voter(3, 2)), (3, 2));
    }

    #[test]
    fn a_cluster_imports_no_format_above_its_own() {
        let fits = |format, in_force| import("the source", format, "the mirror", in_force).is_ok();
        assert!(fits(1, 0) && fits(14, 14) && fits(14, 15) && !fits(15, 14));
    }

    #[test]
    fn silence_means_the_first_format() {
        assert_eq!(admit("node 1", 0, 0), Ok(()));
        assert_eq!(admit("node 1", 1, 0), Ok(()));
        assert_eq!(admit("node 1", 2, 2), Ok(()));
        let refused = admit("node 1", 2, 0).expect_err("it is silent");
        assert!(!refused.is_retryable());
        assert!(refused.to_string().contains("formats up to 1"), "{refused}");
        assert_eq!(understand("cluster", FORMAT), Ok(()));
        assert!(understand("cluster", FORMAT + 1).is_err());
    }
}
