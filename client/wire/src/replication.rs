//! The bounds of the steps of a replication stream, and the keys of its rows (FOLD-V1).
use crate::v1::{NamedPinKind, Path, PinId, StreamKey, StreamPlace, StreamRow};

/// Stands for the inode of the entry that a request makes. No inode has its highest bit set.
pub const MADE: u64 = u64::MAX;
/// The rows that one record writes and removes. This limits its fold step.
pub const ROWS_MAX: usize = 1024;
/// The clusters that a change may pass, because each record lists them.
pub const VIA_MAX: usize = 64;
/// The entries that a step expects, and its directories. A rename names two of each.
pub const EXPECTED_MAX: usize = 2;

impl PinId {
    pub fn of_stream(name: &str) -> PinId {
        PinId::new(NamedPinKind::Stream, name)
    }
}

impl StreamPlace {
    /// Streams replicate only the main tree.
    pub fn to_path(&self) -> Path {
        Path {
            tree: 0,
            base_inode: self.parent,
            path: self.name.clone(),
        }
    }
}

impl StreamRow {
    pub fn key(&self) -> StreamKey {
        StreamKey {
            is_of_target: self.is_of_target,
            inode: self.inode,
        }
    }

    /// Replaces [`MADE`] by the inode of the new entry.
    pub fn with_made(mut self, made: u64) -> StreamRow {
        for inode in [&mut self.inode, &mut self.partner] {
            if *inode == MADE {
                *inode = made;
            }
        }
        self
    }
}
