//! The results that the tasks of a role publish for each other, and for the status and the keep-alive of the role.
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64};

use arc_swap::ArcSwap;
use dfs_wire::v1;

use crate::control::balancing::Step;
use crate::control::repairs::Findings;
use crate::state::{ExtentKey, GroupsInUse};

/// The latest result of each task.
#[derive(Default)]
pub(crate) struct Reports {
    /// The groups that have units away and contain no files, from the last count in `empty_groups.rs`.
    pub(crate) empty_groups: ArcSwap<EmptyGroups>,
    /// The last comparison of units with the block map; empty unless this is the primary.
    pub(crate) inventory: ArcSwap<InventoryReport>,
    /// The extents that units lack; empty unless this is the primary.
    pub(crate) damage: ArcSwap<Damage>,
    /// The number of extents that have left the block map, or their group, since the role began. Units have copies of them to
    /// delete.
    pub(crate) reaped: AtomicU64,
    /// The newest snapshot that this node has registered. Only then are the extents of replaced ones garbage.
    pub(crate) registered_lsn: AtomicU64,
    /// The progress of the units that are to join groups. Empty unless this is the primary.
    pub(crate) findings: ArcSwap<Findings>,
    /// The changes that keep the disks of units about equally full. Empty unless this is the primary.
    pub(crate) steps: ArcSwap<Vec<Step>>,
    /// How full these disks are; `None` unless this is the primary.
    pub(crate) balance: ArcSwap<Option<v1::Balance>>,
    /// The work that the cluster does now; `None` unless this is the primary and knows it.
    pub(crate) jobs: ArcSwap<Option<v1::Jobs>>,
    /// The copies that units are to delete; `None` like `jobs`.
    pub(crate) unneeded_copies: ArcSwap<Option<v1::UnneededCopies>>,
    /// Garbage is being removed from the state.
    pub(crate) is_reaping: AtomicBool,
    /// The last attempt has lacked rows of other materializers.
    pub(crate) is_reaping_blocked: AtomicBool,
    /// The bytes of files that range pins keep, by `KIND/NAME`. Only the primary measures them.
    pub(crate) pinned_bytes: ArcSwap<BTreeMap<String, u64>>,
    /// The shares of point pins while they fill the disks, the largest first. Only the primary measures them.
    pub(crate) filling_pins: ArcSwap<Vec<v1::PinCost>>,
    /// The latest reports of the archivers of this process.
    pub(crate) archives: ArcSwap<Vec<v1::ArchiveReport>>,
    /// The same for its streams.
    pub(crate) streams: ArcSwap<Vec<v1::StreamReport>>,
    pub(crate) converting: Conversions,
    /// The merge that goes on now, by its LSN.
    pub(crate) merging: ArcSwap<BTreeMap<u64, ConversionProgress>>,
    /// The short extents that the last merges of this process have left out.
    pub(crate) unmerged: ArcSwap<Vec<v1::UnmergedExtents>>,
}

/// The values that the process reports about this role in its keep-alive (`v1::Beat`).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    pub applied_lsn: u64,
    pub durable_lsn: u64,
    /// The shards that this node has stepped down from, or that it offers to another replica (FOLD-T4, T6).
    pub stepped_down: Vec<u64>,
    pub store_full: bool,
    /// The shards whose replica set includes this node, and which of them it could serve alone.
    pub replica_of: Vec<u64>,
    pub ready_for: Vec<u64>,
    /// Shards whose primary it is.
    pub primary_of: Vec<u64>,
    /// The units that have last copies of extents, and the `Members.raft_index` that this was judged with
    /// (`v1::Beat`).
    pub last_copies: Vec<v1::LastCopies>,
    pub last_copies_index: u64,
    /// The progress of the units that leave, judged with the same members.
    pub leaving: Vec<v1::LeavingUnit>,
    /// The setting `repair_after_seconds`. Only the primary reports it.
    pub repair_after_s: Option<u64>,
}

/// The published result of the comparison. It is empty unless this replica is the primary.
#[derive(Clone, Debug, Default)]
pub(crate) struct InventoryReport {
    pub(crate) holdings: Vec<v1::UnitHoldings>,
    pub(crate) last_copies: Vec<v1::LastCopies>,
    /// The `Members.raft_index` that the last copies were judged with, or 0 if they were not judged.
    pub(crate) last_copies_index: u64,
    /// The progress of leaving units, judged with the same members.
    pub(crate) leaving: Vec<v1::LeavingUnit>,
    /// The setting `repair_after_seconds`.
    pub(crate) repair_after_s: Option<u64>,
    /// The extents of snapshots that no unit has.
    pub(crate) lost_of_snapshots: Arc<BTreeSet<ExtentKey>>,
}

/// The extents that units lack, as far as the primary knows. Nothing is known about a unit that is not listed.
#[derive(Debug, Default)]
pub(crate) struct Damage {
    pub(crate) units: BTreeMap<u64, UnitDamage>,
    /// False while the primary looks for the correct checksums of extents whose copies differ.
    pub(crate) is_summed: bool,
    /// The groups with such extents, for which no record has a checksum.
    pub(crate) disputed: BTreeSet<u64>,
}

#[derive(Debug, Default)]
pub(crate) struct UnitDamage {
    /// The incarnation of the process that has reported.
    pub(crate) incarnation: u64,
    pub(crate) state: v1::HoldingsState,
    /// The extents that the unit lacks in each group, in order, each with true if its copy is damaged.
    pub(crate) lacks: BTreeMap<u64, Vec<(ExtentKey, bool)>>,
    /// The number of further ones, and their groups.
    pub(crate) unlisted: u64,
    pub(crate) unlisted_groups: BTreeSet<u64>,
}

/// The published state of the start.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct StartUp {
    /// The cluster does not delete, repair or balance yet.
    pub(crate) holds_back: bool,
    /// The missing reports, once it is known that the cluster waits for units.
    pub(crate) waits_for: Option<v1::StartUp>,
}

impl StartUp {
    /// A new primary does not know yet if the cluster has just started. The first reports tell it within a moment.
    pub(crate) fn undecided(has_units: bool) -> StartUp {
        StartUp {
            holds_back: has_units,
            waits_for: None,
        }
    }
}

/// The groups that have units away and contain no current version of a file.
#[derive(Clone, Debug, Default)]
pub(crate) struct EmptyGroups {
    pub(crate) groups: BTreeSet<u64>,
    /// The groups with snapshots or earlier versions of files. It also names groups that are not empty.
    pub(crate) groups_in_use: GroupsInUse,
}

/// The known state of conversions of files.
#[derive(Debug, Default)]
pub(crate) struct Conversions {
    /// The last LSN that was folded when extents moved.
    pub(crate) copied_lsn: AtomicU64,
    /// The groups that extents are to leave as soon as they are frozen.
    pub(crate) left: ArcSwap<BTreeSet<u64>>,
    /// The groups in `left` that can be frozen.
    pub(crate) quiet: ArcSwap<BTreeSet<u64>>,
    /// The groups with copies of extents that have not moved there, with the last LSN that was folded
    /// when the newest list of them was requested.
    pub(crate) unused: ArcSwap<BTreeMap<u64, u64>>,
    /// The conversion that goes on now, by its LSN.
    pub(crate) progress: ArcSwap<BTreeMap<u64, ConversionProgress>>,
    /// The last conversions that this process has ended, if they left shared extents unchanged.
    pub(crate) kept: ArcSwap<Vec<v1::KeptExtents>>,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct ConversionProgress {
    pub(crate) done_bytes: u64,
    pub(crate) total_bytes: u64,
    pub(crate) waits_for: String,
}

impl ConversionProgress {
    pub(crate) fn left_bytes(&self) -> u64 {
        self.total_bytes.saturating_sub(self.done_bytes)
    }
}
