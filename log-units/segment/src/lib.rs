//! Append-only segment files with group commit (LOG.md §7), for log units and for the Raft journal.
//!
//! A stream is a sequence of bytes that grows at its end and is released from its front. It is stored in segment files,
//! which contain batches, which contain entries. [`open`] returns the only [`Writer`], a [`Reader`], which may be
//! cloned, and a [`Report`] of what was found.
//!
//! # Map
//! - `layout.rs`: the headers on disk (FORMAT.md), and checksums.
//! - `stage.rs`: collects entries in batches. Pure.
//! - `cipher.rs`: encrypts and decrypts entries; `usage.rs`: says which files are still in clear.
//! - `walk.rs`: reads one batch of a segment after the other, and skips damaged parts.
//! - `judge.rs`: decides which parts are torn, which are corrupt, and which must be written again. Pure.
//! - `chain.rs`: finds the files that form the stream. Pure.
//! - `recover.rs`: opens a stream: reads the newest segment, writes batches above the mark again, and removes
//!   leftovers.
//! - `look.rs`: finds the stream in the directory of a stopped process, and changes nothing.
//! - `file.rs`: finds and activates segment files; `spare.rs`: makes new ones while the stream is in use.
//! - `writer.rs`, `reader.rs`, `scan.rs`: append, read single entries, and read everything in order.
//! - `verify.rs`: checks all written bytes of a segment on the device, and names the places of damage.
//!
//! # Invariants
//! - S1 A position is written once. Only data that was never acknowledged is discarded above a mark.
//! - S2 `synced_through` in a batch never exceeds what an fdatasync had covered when the batch was built.
//! - S3 Only one incarnation writes to a segment. The header of its successor is written only after everything in it
//!   was synced, so each header also is a mark at its base.
//! - S4 If the disk is full, the result is `CommitError::Full`, and everything staged stays staged. Most file systems
//!   need space only when a segment file is made; others may lack it at any write or sync.
//! - S5 After a failed write or sync, the writer can never be used again (LOG-U3). If only space was lacking, the
//!   segment ends at the last commit instead, and the staged entries are written to the next one.
//! - S6 Files that a successor may need after a crash are not touched before the successor's mark is synced.
//! - S7 The two copies of a header are never written in one sector or by one sync, except at activation. The mark has
//!   its own place, and is written there without a sync. It is in the page of the copy that is written first, so the
//!   other page is not being written at that time.
//! - S8 A writer encrypts only with data keys that it has made itself, and assigns each position once. So no nonce is
//!   used twice with one key, even if files are cut, used again or restored.

mod chain;
mod cipher;
mod file;
mod judge;
mod layout;
mod look;
mod reader;
mod recover;
mod scan;
mod spare;
mod stage;
mod usage;
mod verify;
mod walk;
mod writer;

#[cfg(test)]
mod tests;

use std::fmt;
use std::io;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use dfs_env::Space;
use dfs_keys::KeyRing;

pub use look::look;
pub use reader::{ReadError, Reader};
pub use recover::{OpenError, Opened, Report, open};
pub use scan::{Scan, Scanned};
pub use usage::{Usage, usage};
pub use verify::{DeviceReader, Flaw, Verified};
pub use writer::Writer;

/// A byte offset in the stream. The position of an entry is that of its header.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Position(pub u64);

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// A damaged part of the stream.
pub type Damage = Range<Position>;

/// An entry to append, or one that was read. The caller defines the meaning of the kinds.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Entry {
    /// At most [`KIND_MAX`]. The stream uses higher kinds itself.
    pub kind: u8,
    /// At most [`Options::entry_bytes_max`] bytes.
    pub bytes: Bytes,
}

/// The highest kind that a caller may use.
pub const KIND_MAX: u8 = 239;

/// The settings of a stream.
#[derive(Debug, Clone)]
pub struct Options {
    /// The size of the first segment. Later ones double while they are filled.
    pub segment_bytes_min: u64,
    /// The largest size of a segment.
    pub segment_bytes_max: u64,
    /// A new segment is refused (`Full`) if fewer bytes would stay free on the disk. This does not apply to an open.
    pub keep_free_bytes: u64,
    /// If set, new entries are encrypted. From then on, the stream cannot be opened without these keys.
    pub keys: Option<KeyRing>,
    /// Breaks a rule on purpose, to check that the tests detect it.
    #[cfg(test)]
    pub(crate) sabotage: Option<tests::Sabotage>,
}

impl Default for Options {
    /// As in LOG.md §7: 8 MiB, doubling to 256 MiB. No space is kept free.
    fn default() -> Options {
        Options {
            segment_bytes_min: 8 << 20,
            segment_bytes_max: 256 << 20,
            keep_free_bytes: 0,
            keys: None,
            #[cfg(test)]
            sabotage: None,
        }
    }
}

impl Options {
    /// Returns the size of the largest entry: 4 MiB, or half of the smallest segment if that is less.
    pub fn entry_bytes_max(&self) -> usize {
        (self.segment_bytes_min / 2).min(4 << 20) as usize
    }

    /// Returns the size at which a batch is closed: 1 MiB, or ⅛ of the smallest segment if that is less.
    pub(crate) fn batch_bytes_target(&self) -> usize {
        (self.segment_bytes_min / 8).min(1 << 20) as usize
    }
}

/// The space that is left for entries.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Room {
    /// The bytes left in the active segment, without those that are staged.
    pub in_segment: u64,
    /// The size of the file that is ready for the next segment; 0 if there is none.
    pub in_spare: u64,
    /// The space of the file system.
    pub disk: Space,
}

/// The reason why an entry was not staged.
#[derive(Debug, thiserror::Error)]
pub enum AppendError {
    #[error("an entry of {len} bytes is larger than {max}")]
    TooLarge { len: usize, max: usize },
    #[error("kind {0} belongs to the stream itself")]
    ReservedKind(u8),
}

/// The reason why staged entries are not durable.
#[derive(Debug, Clone, thiserror::Error)]
pub enum CommitError {
    /// Everything that was not acknowledged is still staged. The caller may commit again when there is space.
    #[error("the disk is full: what is staged stays staged")]
    Full,
    /// The stream must be opened again. Entries that were not acknowledged may or may not be in it then.
    #[error("the stream may not be written any more: {0}")]
    Poisoned(Arc<io::Error>),
}
