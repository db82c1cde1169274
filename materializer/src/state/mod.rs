//! The rows of the state, with their keys and encodings, and typed access to CONTROL for guards and the machinery.
mod checksums;
mod control;
mod conversions;
pub(crate) mod detached;
mod fetched_holds;
mod garbage;
mod holds;
mod job_files;
mod kept;
mod left_behind;
mod named_extents;
mod settings;
mod sharing;
mod short_extents;

pub(crate) mod access;
pub(crate) mod branches;
pub(crate) mod buckets;
pub(crate) mod checkpoints;
pub(crate) mod content;
pub(crate) mod copying;
pub(crate) mod extent_groups;
pub(crate) mod held;
pub(crate) mod inherited;
pub(crate) mod keys;
pub(crate) mod linked;
pub(crate) mod locks;
pub(crate) mod pins;
pub(crate) mod row_sum;
pub(crate) mod rows;
pub(crate) mod scan_at;
pub(crate) mod shards;
pub(crate) mod slices;
pub(crate) mod stream_rows;
pub(crate) mod swept;
pub(crate) mod totals;
pub(crate) mod undone;
pub(crate) mod values;
pub(crate) mod walk;

pub(crate) use checksums::checksums;
pub(crate) use control::{
    agreed, bytes_before, counting, counts, ended_until, forgotten_lsn, has_results, is_replica,
    largest_id, log_bytes, log_bytes_before, log_bytes_since, old_snapshots, session_user, value,
    voids_noted,
};
pub use control::{
    cluster, digest, digest_every, digests_told, entries, floor, format, group, groups, replicas,
    session, session_of_nonce, sessions, slot, snapshots, term,
};
pub(crate) use conversions::{
    Convertible, Search, cancelled, conversion, conversions, is_converting,
};
pub(crate) use fetched_holds::with_holds;
pub(crate) use garbage::{Garbage, REAPED, garbage, garbage_in};
pub(crate) use holds::{
    Extent, ExtentKey, GroupsInUse, Reference, extent, extents, groups_in_use, ids_in, reference,
    runs_of,
};
pub(crate) use job_files::JobFiles;
pub(crate) use kept::{Kept, LogKept, history_off, is_readable, log_kept_from, retention_lsn};
pub(crate) use left_behind::{LEFT_BEHIND, awaits_freezing, has_place, left_behind};
pub(crate) use named_extents::NamedExtents;
pub use settings::settings;
pub(crate) use settings::{
    EXPIRY, expiry_us, made_with, safe_mode_left_lsn, setting_key, settings_lsn,
};
pub(crate) use short_extents::{LeftOut, Obstacle, ShortRun, newest_fork, short_runs};

use dfs_wire::v1;

/// The first format that contains the operations which only a mount requests (FOLD-N rules).
pub(crate) const POSIX: u32 = 3;

/// The root directory of tree 0.
pub const ROOT_INODE: u64 = 1;

/// The current term of a shard, according to the folded log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Term {
    /// The LSN of its `TermStarted`.
    pub lsn: u64,
    pub owner: v1::Owner,
    /// The number of folded frames of this term. The next frame has the number `frames + 1` (FOLD-X5).
    pub frames: u64,
}

/// A session that is open.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Session {
    pub session: u64,
    pub actor: String,
    pub opened_lsn: u64,
    pub opened_log_time_us: u64,
}

/// The last result of a slot.
#[derive(Clone, Debug, PartialEq)]
pub struct Slot {
    pub seq: u64,
    pub attempt: u32,
    /// The LSN of the record that contained the result.
    pub lsn: u64,
    pub log_time_us: u64,
    pub result: v1::SlotResult,
}
