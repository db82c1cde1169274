//! Makes a FIFO, a socket or a device. Only the kernel of a machine that mounts the tree gives them a meaning.

use dfs_wire::v1::mutate;
use dfs_wire::{Refusal, v1};

use crate::address::Address;
use crate::entry::{Committed, Entry};
use crate::fs::Fs;

impl Fs {
    /// Like `mknod(2)`. `Exists` if there is an entry, `State` while older builds run in the cluster.
    pub async fn make_special(
        &self,
        at: &Address,
        special: v1::Special,
        attr: v1::Attr,
    ) -> Result<Committed, Refusal> {
        let make = v1::MakeSpecial {
            path: Some(at.to_wire()),
            special: Some(special),
            attr: Some(attr),
        };
        self.mutate(at, mutate::Op::MakeSpecial(make)).await
    }

    /// Makes an entry with the type and attributes of `like`. Keeps its time if `keep`.
    pub async fn special_like(
        &self,
        like: &Entry,
        to: &Address,
        keep: bool,
    ) -> Result<Committed, Refusal> {
        let attr = v1::Attr {
            mode: like.mode,
            uid: like.uid,
            gid: like.gid,
            mtime_ns: if keep { like.mtime_ns } else { self.now_ns() },
        };
        let special = like.special.unwrap_or_default();
        self.copying_owners().make_special(to, special, attr).await
    }
}
