//! The configuration of a unit.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use dfs_env::Disk;
use dfs_keys::KeyRing;
use dfs_wire::v1;

/// The size of the frames that are kept in memory for followers: some seconds of a busy log.
const CACHE_BYTES: usize = 64 << 20;
/// A credit then covers several frames of a single writer, and is still far too early to look like a stall.
const CREDIT_DELAY: Duration = Duration::from_millis(20);
/// The size of an extent file. It is so large that a full disk has only some thousand of them.
const EXTENT_FILE_BYTES: u64 = 1 << 30;
/// The speed at which the log is read in the background to find damage: a tenth of a slow disk.
const SCRUB_BYTES_PER_S: u64 = 8 << 20;
/// Limit for fetching extents from other units: a quarter of a gigabit link.
const MEND_BYTES_PER_S: u64 = 32 << 20;
/// The time between two scrubs. The first one begins an hour after the start.
const SCRUB_EVERY: Duration = Duration::from_secs(24 * 3600);
/// The highest speed at which all extents are read in the background: a fifth of a slow disk.
pub const EXTENT_SCRUB_BYTES_PER_S: u64 = 32 << 20;
/// The time from the begin of one pass through all extents to the next. Operators of other storage systems expect one
/// every week or two.
pub const EXTENT_SCRUB_EVERY: Duration = Duration::from_secs(7 * 24 * 3600);

/// The configuration of a unit, with its identity and its disks. `log` and `extents` are separate disks (LOG-U7b),
/// which are already locked and identified (`format_or_open`).
#[derive(Clone)]
pub struct UnitConfig {
    /// The id from `Register`.
    pub unit_id: u64,
    /// The nonce of the unit's directories, 16 bytes.
    pub nonce: Bytes,
    /// The cluster id from `Register`, 16 bytes.
    pub cluster_id: Bytes,
    /// The process: node id and incarnation.
    pub node: v1::Owner,
    pub log: Arc<dyn Disk>,
    pub extents: Arc<dyn Disk>,
    /// The keys of the two disks, from [`crate::unlock`]; `None`: new data is stored in clear.
    pub log_keys: Option<KeyRing>,
    pub extent_keys: Option<KeyRing>,
    /// The path of the directory behind `extents`, for people; empty: there is none on this machine.
    pub extents_directory: String,
    /// The same for `log`.
    pub log_directory: String,
    /// The number of bytes of frames that are kept in memory.
    pub cache_bytes: usize,
    /// The longest delay of a credit that only reports progress (LOG.md §3).
    pub credit_delay: Duration,
    /// The log's first segment, and the size up to which each next one doubles (LOG.md §7).
    pub segment_bytes_min: u64,
    pub segment_bytes_max: u64,
    /// The largest size of an extent file, unless it holds a single extent.
    pub extent_file_bytes: u64,
    /// Long extents bypass the page cache until they are read for the second time.
    pub direct_io: bool,
    /// 0: damage is found only when the data is read.
    pub scrub_bytes_per_s: u64,
    pub scrub_every: Duration,
    /// The highest speed at which all extents are read in the background.
    pub extent_scrub_bytes_per_s: u64,
    /// The time from the begin of one pass to the next; zero: a pass begins only when a person asks for it.
    pub extent_scrub_every: Duration,
    /// The highest speed at which missing extents are fetched, if the request names none.
    pub mend_bytes_per_s: u64,
    /// An intentional defect, which the checks in the tests must find.
    #[cfg(test)]
    pub(crate) reports_before_sync: bool,
    /// Another one: the scrub of extents believes what it reads.
    #[cfg(test)]
    pub(crate) scrub_believes: bool,
}

impl UnitConfig {
    /// Returns a configuration with the usual sizes.
    pub fn new(
        unit_id: u64,
        nonce: Bytes,
        cluster_id: Bytes,
        node: v1::Owner,
        log: Arc<dyn Disk>,
        extents: Arc<dyn Disk>,
    ) -> UnitConfig {
        UnitConfig {
            unit_id,
            nonce,
            cluster_id,
            node,
            log,
            extents,
            log_keys: None,
            extent_keys: None,
            extents_directory: String::new(),
            log_directory: String::new(),
            cache_bytes: CACHE_BYTES,
            credit_delay: CREDIT_DELAY,
            segment_bytes_min: 8 << 20,
            segment_bytes_max: 256 << 20,
            extent_file_bytes: EXTENT_FILE_BYTES,
            direct_io: true,
            scrub_bytes_per_s: SCRUB_BYTES_PER_S,
            scrub_every: SCRUB_EVERY,
            extent_scrub_bytes_per_s: EXTENT_SCRUB_BYTES_PER_S,
            extent_scrub_every: EXTENT_SCRUB_EVERY,
            mend_bytes_per_s: MEND_BYTES_PER_S,
            #[cfg(test)]
            reports_before_sync: false,
            #[cfg(test)]
            scrub_believes: false,
        }
    }
}
