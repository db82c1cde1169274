//! Makes a symlink. The target may have any bytes, and is not followed here.

use bytes::Bytes;
use dfs_wire::v1::mutate;
use dfs_wire::{Code, Refusal, limits, v1};

use crate::address::Address;
use crate::entry::{Committed, Entry};
use crate::fs::Fs;

impl Fs {
    /// Makes a symlink. With `replace`, replaces an existing symlink or file. Otherwise refused with `Exists` if
    /// there is one.
    pub async fn symlink(
        &self,
        at: &Address,
        target: impl AsRef<[u8]>,
        replace: bool,
    ) -> Result<Committed, Refusal> {
        let attr = v1::Attr {
            mode: 0o777,
            uid: self.config().uid,
            gid: self.config().gid,
            mtime_ns: self.now_ns(),
        };
        let fs = self.for_default_owner();
        fs.make_symlink(at, target.as_ref(), attr, replace).await
    }

    /// Like [`symlink`](Fs::symlink), with the target, owner and time of `like`.
    pub async fn symlink_like(
        &self,
        like: &Entry,
        to: &Address,
        replace: bool,
    ) -> Result<Committed, Refusal> {
        let attr = v1::Attr {
            mode: like.mode,
            uid: like.uid,
            gid: like.gid,
            mtime_ns: like.mtime_ns,
        };
        let fs = self.copying_owners();
        fs.make_symlink(to, &like.link_target, attr, replace).await
    }

    /// Like [`symlink`](Fs::symlink), with these attributes.
    pub async fn make_symlink(
        &self,
        at: &Address,
        target: &[u8],
        attr: v1::Attr,
        replace: bool,
    ) -> Result<Committed, Refusal> {
        if target.is_empty() || target.len() > limits::PATH_BYTES_MAX || target.contains(&0) {
            let why = "a target has 1 to 4,096 bytes, none of them NUL";
            return Err(Refusal::new(Code::Invalid, format!("symlink {at}"), why));
        }
        let make = v1::MakeSymlink {
            path: Some(at.to_wire()),
            target: Bytes::copy_from_slice(target),
            attr: Some(attr),
            replace,
        };
        self.mutate(at, mutate::Op::MakeSymlink(make)).await
    }
}
