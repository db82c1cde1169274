//! Returns the paths of a request to restore an entry (FOLD-U8).
use crate::v1::{Path, RestoreEntry};

impl RestoreEntry {
    /// Returns the path that is read at `lsn`.
    pub fn source(&self) -> Path {
        Path {
            tree: self.tree,
            base_inode: 0,
            path: self.from.clone(),
        }
    }

    /// Returns the path that is changed.
    pub fn target(&self) -> Path {
        Path {
            path: self.to.clone(),
            ..self.source()
        }
    }
}
