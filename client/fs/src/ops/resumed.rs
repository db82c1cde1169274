//! Continues a read whose extents have moved to other groups since they were looked up, because the file gets another
//! redundancy (FOLD-B13).

use std::ops::Range;

use dfs_extents::Parts;
use dfs_wire::{Code, Refusal};
use futures::stream::{StreamExt, TryStreamExt, try_unfold};

use crate::address::Address;
use crate::dialog::with_opened;
use crate::fs::Fs;
use crate::when::When;

/// The version of a file that is read.
pub(super) struct Version {
    pub(super) fs: Fs,
    pub(super) at: Address,
    pub(super) lsn: u64,
    pub(super) inode: u64,
}

struct Resumed {
    version: Version,
    parts: Parts,
    /// The bytes that were not delivered yet.
    left: Range<u64>,
    /// The extents were looked up again, and nothing has been delivered since.
    is_fresh: bool,
}

/// Looks the same version up again if units have deleted an extent. `parts` are the bytes `range` of the file.
pub(super) fn resumed(version: Version, parts: Parts, range: Range<u64>) -> Parts {
    let resumed = Resumed {
        version,
        parts,
        left: range,
        is_fresh: false,
    };
    let parts = try_unfold(resumed, |mut resumed| async move {
        loop {
            let refusal = match resumed.parts.try_next().await {
                Ok(Some(part)) => {
                    resumed.left.start += part.length();
                    resumed.is_fresh = false;
                    return Ok(Some((part, resumed)));
                }
                Ok(None) => return Ok(None),
                Err(refusal) => refusal,
            };
            // A unit that was started again does not know what it has deleted.
            let is_gone = matches!(refusal.code(), Code::Trimmed | Code::Lost);
            if !is_gone || resumed.is_fresh {
                return Err(refusal);
            }
            let found = resumed.version.parts(resumed.left.clone()).await;
            resumed.parts = found.map_err(|_| refusal)?;
            resumed.is_fresh = true;
        }
    });
    parts.boxed()
}

impl Version {
    async fn parts(&self, range: Range<u64>) -> Result<Parts, Refusal> {
        let (fs, when) = (&self.fs, When::Lsn(self.lsn));
        let found = Box::pin(fs.stat_with_extents(&self.at, when, range.clone()));
        let found = with_opened(self.inode, found).await?;
        let within = range.start - found.begins..range.end - found.begins;
        let extents = &fs.shared.extents;
        Ok(extents.read_parts(found.extents(), within, Some(&self.at.to_string())))
    }
}
