//! Pipes, sockets and devices have no contents that can be stored, so a transfer of a tree skips them.

use std::fs::FileType;
use std::os::unix::fs::FileTypeExt;

use dfs_fs::Entry;
use dfs_fs::v1::SpecialKind;

/// An entry that is no file, directory or symlink.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Special {
    Pipe,
    Socket,
    Device,
}

impl Special {
    /// Returns the kind of a special local entry.
    pub fn of(kind: FileType) -> Option<Special> {
        match () {
            () if kind.is_file() || kind.is_dir() || kind.is_symlink() => None,
            () if kind.is_socket() => Some(Special::Socket),
            () if kind.is_fifo() => Some(Special::Pipe),
            () => Some(Special::Device),
        }
    }

    /// Returns the kind of a special entry of the cluster.
    pub(crate) fn of_entry(entry: &Entry) -> Option<Special> {
        entry.special.map(|special| match special.kind() {
            SpecialKind::Fifo => Special::Pipe,
            SpecialKind::Socket => Special::Socket,
            _ => Special::Device,
        })
    }

    pub fn name(self) -> &'static str {
        match self {
            Special::Pipe => "pipe",
            Special::Socket => "socket",
            Special::Device => "device",
        }
    }
}

/// The number of special entries that were skipped, by kind.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Specials {
    pub pipes: u64,
    pub sockets: u64,
    pub devices: u64,
}

impl Specials {
    pub fn add(&mut self, special: Special) {
        match special {
            Special::Pipe => self.pipes += 1,
            Special::Socket => self.sockets += 1,
            Special::Device => self.devices += 1,
        }
    }

    pub fn total(&self) -> u64 {
        self.pipes + self.sockets + self.devices
    }
}
