//! Bounds that both sides of a connection must agree on, each with its reason.

/// The encoded mutations of one request. A larger record would delay all frames behind it on its lane.
pub const RECORD_BYTES_MAX: usize = 1 << 20;
/// Records in a frame. Bounds the work of one fold step.
pub const FRAME_RECORDS_MAX: usize = 512;
/// The files of one `Release`. Each may free extents, so this bounds the fold of its record.
pub const RELEASED_FILES_MAX: usize = 16;
/// The body of a frame with more than one record. Writing this much still costs about one fdatasync.
pub const FRAME_BODY_BYTES: usize = 64 << 10;
/// Tags of a frame. A record may need tags for shards, CONTROL, SKELETON and block-map buckets.
pub const FRAME_TAGS_MAX: usize = 1024;
/// The encoded guards of a frame.
pub const FRAME_GUARDS_BYTES_MAX: usize = 64 << 10;
/// The name of an entry, in bytes (as in POSIX).
pub const NAME_BYTES_MAX: usize = 255;
/// A whole path, in bytes (as PATH_MAX).
pub const PATH_BYTES_MAX: usize = 4096;
/// An extent. It is large enough to make the cost of a request small, and small enough to send again.
pub const EXTENT_BYTES_MAX: usize = 8 << 20;
/// Units store extents in whole pages.
const PAGE_BYTES: u64 = 4096;
/// The header before an extent and the trailer behind its checksums, on the disk of a unit.
const EXTENT_FRAME_BYTES: u64 = 64 + 48;
/// Returns the space that a copy of this length takes on the disk of a unit. A shard takes up to a page more.
#[must_use]
pub fn disk_bytes(length: u32) -> u64 {
    let sums = 4 * u64::from(length).div_ceil(BLOCK_BYTES as u64);
    (EXTENT_FRAME_BYTES + u64::from(length) + sums).next_multiple_of(PAGE_BYTES)
}
/// Moves in [`crate::v1::Balance::planned`]. More may follow.
pub const PLANNED_MOVES_MAX: usize = 256;
/// Shards of an encoded extent. With more, the extra requests of each write would cost more than the saved bytes, and
/// each repair would need more reads.
pub const SHARDS_MAX: u32 = 32;
/// A checksummed block of an extent. A range read reads at least one block.
pub const BLOCK_BYTES: usize = 64 << 10;
/// The data in one part of a Store or Load.
pub const PART_BYTES_MAX: usize = 1 << 20;

/// Returns whether a copy or a shard needs several parts. Log units keep those out of the page cache at first.
pub fn is_long_extent(stored_bytes: u32) -> bool {
    stored_bytes as usize > PART_BYTES_MAX
}

/// By default, contents up to this size are stored in the record.
pub const INLINE_BYTES_DEFAULT: usize = 16 << 10;
/// The largest value that [`INLINE_BYTES_DEFAULT`] can be changed to.
pub const INLINE_BYTES_MAX: usize = 64 << 10;
/// The size of a file (as in ext4). The holes of a longer file might not fit in one record.
pub const FILE_BYTES_MAX: u64 = 1 << 44;
/// The length of a hole. It fits its field, and even the largest file has few such holes.
pub const HOLE_BYTES_MAX: u64 = 1 << 31;
/// Ranges of one write. The fold writes the entry of the file again for each of them.
pub const WRITTEN_RANGES_MAX: usize = 64;
/// A stream sends a longer written range with its whole file. One write of ranges takes twice as many whole extents.
pub const SENT_RANGE_BYTES_MAX: u64 = 4 << 30;
/// Patches of a file, if a write adds bytes to them. All of them are written again with each version of the file.
pub const PATCHES_MAX: usize = 32;
/// Locks on one file. They are in one row, which each lock writes again.
pub const FILE_LOCKS_MAX: usize = 1024;
/// Locks of one session. The primary removes those of an ended session in a few seconds.
pub const SESSION_LOCKS_MAX: u64 = 1 << 16;
/// The prefix of the extended attributes that users set and streams send. The other namespaces of Linux belong to
/// the system, and `dfs.` to the cluster.
pub const USER_XATTRS: &[u8] = b"user.";
/// The name of an extended attribute, in bytes, with its `user.` (as in Linux).
pub const XATTR_NAME_BYTES_MAX: usize = 255;
/// Names and values of all extended attributes of an inode, which are stored in its row. The longest name does not count,
/// because Linux has this limit for one value. Only plans check it, so older builds fold larger rows in the same way.
pub const XATTR_BYTES_MAX: usize = 64 << 10;
/// Entries of an ACL (as in HDFS). They are part of every page of a listing.
pub const ACL_ENTRIES_MAX: usize = 32;
/// Slots of a session: the requests that one client may have in flight.
pub const SESSION_SLOTS: u32 = 64;
/// How long a session lives without a keep-alive, in µs.
pub const SESSION_LEASE_US: u64 = 30_000_000;
/// FOLD-T3: a replica that lacks more records than this does not campaign.
pub const CANDIDATE_BEHIND_MAX: u64 = 1_000;
/// Frames that an appender keeps for units that lag (LOG-A3).
pub const APPENDER_KEEPS_BYTES: usize = 64 << 20;
/// A gRPC message: the largest batch of frames, and room for its envelope.
pub const MESSAGE_BYTES_MAX: usize = 16 << 20;
/// Extents of a file that is returned as a whole. They fit in a message, even beside other entries of a listing.
pub const WHOLE_EXTENTS_MAX: u32 = 1 << 17;
/// The approximate number of extents in a part of a file. Such a part is a small message, and reading a large file
/// needs few of them.
pub const PART_EXTENTS: u32 = 4096;
/// Steps of one `Undo`, so that it does not keep the thread that plans from other requests for long.
pub const UNDO_STEPS_MAX: usize = 256;
/// Entries of one Listing.
pub const LIST_ENTRIES_MAX: u32 = 4096;
/// The entries in one page of a listing whose request names no limit.
pub const LIST_ENTRIES_DEFAULT: u32 = 1000;
/// Frame ends above a lane's cut that the sequencer keeps for each unit; it keeps the first ones (LOG-D2).
pub const FRAME_ENDS_KEPT: usize = 1024;
/// The version of the protocol. The handshake refuses any other.
pub const PROTOCOL_VERSION: u32 = 1;
/// Steps of one `WatchRequest`. They are carried out without a pause.
pub const WATCH_STEPS_MAX: usize = 4096;
