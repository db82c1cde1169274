//! Makes a directory, and the missing ones above it if requested.

use dfs_wire::v1::mutate;
use dfs_wire::{Code, Refusal, v1};

use crate::address::Address;
use crate::entry::Committed;
use crate::fs::Fs;
use crate::links::Last;
use crate::when::When;

impl Fs {
    /// Makes a directory. `parents` also makes the missing ones above it, and accepts an existing directory, as
    /// `mkdir -p` does. `mode` `None`: 0755, or what a default ACL gives.
    pub async fn mkdir(
        &self,
        at: &Address,
        mode: Option<u32>,
        parents: bool,
    ) -> Result<Committed, Refusal> {
        let (fs, attr) = self.for_directory(mode);
        fs.make_directory(at, attr, parents).await
    }

    /// Accepts an existing directory as `mkdir -p` does, but makes no missing one above it.
    pub async fn mkdir_if_missing(
        &self,
        at: &Address,
        mode: Option<u32>,
    ) -> Result<Committed, Refusal> {
        let (fs, attr) = self.for_directory(mode);
        let make = v1::MakeDirectory {
            path: Some(at.to_wire()),
            attr: Some(attr),
            parents: false,
            exist_ok: true,
        };
        fs.mutate(at, mutate::Op::MakeDirectory(make)).await
    }

    fn for_directory(&self, mode: Option<u32>) -> (Fs, v1::Attr) {
        let attr = v1::Attr {
            mode: mode.unwrap_or(0o755),
            uid: self.config().uid,
            gid: self.config().gid,
            mtime_ns: self.now_ns(),
        };
        (self.for_mode(mode).for_default_owner(), attr)
    }

    /// Like [`mkdir`](Fs::mkdir), with these attributes.
    pub async fn make_directory(
        &self,
        at: &Address,
        attr: v1::Attr,
        parents: bool,
    ) -> Result<Committed, Refusal> {
        let make = v1::MakeDirectory {
            path: Some(at.to_wire()),
            attr: Some(attr),
            parents,
            exist_ok: parents,
        };
        self.mutate(at, mutate::Op::MakeDirectory(make)).await
    }

    /// Makes the directory above `at` if it is missing, as `mkdir -p` does. Returns the address of `at` after all
    /// symlinks on the way, and the record if a directory was made. A caller that continues with that address puts a
    /// whole tree in one place, even if the symlinks change in the meantime.
    pub async fn make_parent(&self, at: &Address) -> Result<(Address, Option<Committed>), Refusal> {
        let Some(parent) = at.parent().filter(|parent| !parent.is_root()) else {
            return Ok((at.clone(), None));
        };
        let refusal = match self.stat_to_write_below(&parent).await {
            Ok(entry) if entry.is_directory() => return Ok((at.clone(), None)),
            Ok(entry) => {
                let why = format!("it is a {}, not a directory", entry.kind.name());
                Refusal::new(Code::WrongKind, parent.to_string(), why).found(entry.kind.into())
            }
            Err(refusal) if refusal.code() == Code::NotFound => {
                let made = self.mkdir(&parent, None, true).await?;
                return Ok((at.clone(), Some(made)));
            }
            Err(refusal) if refusal.code() == Code::WrongKind => refusal,
            Err(refusal) => return Err(refusal),
        };
        let led = async |led, _| Ok(led);
        let led = self.past_links(at, When::Head, Last::Made, refusal, led);
        let led = led.await?;
        Box::pin(self.make_parent(&led)).await
    }
}
