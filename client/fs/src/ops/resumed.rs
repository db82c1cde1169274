//! Continues a read whose extents have moved to other groups since they were looked up, because the file gets another
//! redundancy (FOLD-B13), or whose capabilities have expired (FOLD-B20).

use std::ops::Range;
use std::sync::Arc;

use dfs_extents::Parts;
use dfs_wire::{Code, Refusal, v1};
use futures::stream::{StreamExt, TryStreamExt, try_unfold};

use crate::address::Address;
use crate::dialog::with_opened;
use crate::entry::Entry;
use crate::fs::Fs;
use crate::when::When;

/// The version of a file that is read.
pub(super) struct Version {
    fs: Fs,
    at: Address,
    /// The moment at which it was looked up.
    when: When,
    inode: u64,
    /// The LSN of the record that made it.
    lsn: u64,
}

struct Resumed {
    version: Version,
    parts: Parts,
    /// The bytes that were not delivered yet.
    left: Range<u64>,
    /// The extents were looked up again, and nothing has been delivered since.
    is_fresh: bool,
}

/// Looks the same version up again if units have deleted an extent or refuse a capability. `parts` are the bytes `range`
/// of the file.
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
            let is_denied = refusal.code() == Code::Denied;
            if !(is_gone || is_denied) || resumed.is_fresh {
                return Err(refusal);
            }
            let (version, left) = (&resumed.version, resumed.left.clone());
            resumed.parts = match is_denied {
                true => Box::pin(version.renewed(left)).await?,
                false => version.parts(version.when, left).await.map_err(|again| {
                    if is_history_off(&again) {
                        again
                    } else {
                        refusal
                    }
                })?,
            };
            resumed.is_fresh = true;
        }
    });
    parts.boxed()
}

/// Says so if units lack an extent because history is off in the file's directory (FOLD-K8). Otherwise its bytes would look
/// lost.
pub(super) fn explained(version: Version, parts: Parts) -> Parts {
    let version = Arc::new(version);
    let explained = parts.or_else(move |refusal| {
        let version = version.clone();
        async move {
            if !matches!(refusal.code(), Code::Trimmed | Code::Lost) {
                return Err(refusal);
            }
            let Version { fs, at, when, .. } = &*version;
            match Box::pin(fs.stat_with_extents(at, *when, 0..u64::MAX)).await {
                Err(again) if is_history_off(&again) => Err(again),
                _ => Err(refusal),
            }
        }
    });
    explained.boxed()
}

fn is_history_off(refusal: &Refusal) -> bool {
    refusal.state_cause() == v1::StateCause::HistoryOff
}

impl Version {
    pub(super) fn of(fs: &Fs, at: &Address, when: When, entry: &Entry) -> Version {
        Version {
            fs: fs.clone(),
            at: at.clone(),
            when,
            inode: entry.inode,
            lsn: entry.lsn,
        }
    }

    /// Reads with new capabilities. A read may last longer than the retention, if the file does not change.
    async fn renewed(&self, range: Range<u64>) -> Result<Parts, Refusal> {
        match self.parts(self.when, range.clone()).await {
            Err(too_old) if too_old.code() == Code::Trimmed => {
                self.parts(When::Head, range).await.map_err(|_| too_old)
            }
            found => found,
        }
    }

    async fn parts(&self, when: When, range: Range<u64>) -> Result<Parts, Refusal> {
        let (fs, name) = (&self.fs, self.at.to_string());
        let found = Box::pin(fs.stat_with_extents(&self.at, when, range.clone()));
        let found = with_opened(self.inode, found).await?;
        let entry = &found.entry.value;
        let is_same = entry.inode == self.inode && entry.lsn == self.lsn;
        if !is_same && !matches!(when, When::Lsn(_)) {
            let why = "it was changed while it was read";
            return Err(Refusal::new(Code::Conflict, name, why).advice("Read it again"));
        }
        Ok(fs
            .shared
            .extents
            .read_part(found.part(), range, Some(&name)))
    }
}
