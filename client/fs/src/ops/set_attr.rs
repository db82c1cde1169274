//! Sets permission bits, owner and time.

use dfs_wire::v1::mutate;
use dfs_wire::{Code, Refusal, v1};

use crate::address::Address;
use crate::entry::{Committed, Entry};
use crate::fs::Fs;

/// Attributes to set. Absent ones do not change.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct AttrChange {
    pub mode: Option<u32>,
    pub uid: Option<u32>,
    pub gid: Option<u32>,
    pub mtime_ns: Option<i64>,
}

impl AttrChange {
    /// Changes only the mode.
    pub fn mode(mode: u32) -> AttrChange {
        AttrChange {
            mode: Some(mode),
            ..AttrChange::default()
        }
    }

    /// Returns all attributes of `entry`.
    pub fn of(entry: &Entry) -> AttrChange {
        AttrChange {
            mode: Some(entry.mode),
            uid: Some(entry.uid),
            gid: Some(entry.gid),
            mtime_ns: Some(entry.mtime_ns),
        }
    }
}

impl Fs {
    pub async fn set_attr(&self, at: &Address, change: AttrChange) -> Result<Committed, Refusal> {
        if change.mode.is_some_and(|mode| mode > 0o7777) {
            let what = format!("mode of {at}");
            return Err(Refusal::new(
                Code::Invalid,
                what,
                "permissions must be between 0 and 07777",
            ));
        }
        let set = v1::SetAttr {
            path: Some(at.to_wire()),
            mode: change.mode,
            uid: change.uid,
            gid: change.gid,
            mtime_ns: change.mtime_ns,
        };
        self.mutate(at, mutate::Op::SetAttr(set)).await
    }
}
