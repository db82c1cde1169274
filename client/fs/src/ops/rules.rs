//! Sets quotas and object lock for directories, and reserves bytes below a quota (FOLD-Q rules). All of this is refused
//! with `State` while older builds run in the cluster. [`Fs::ruled_directories`] reads the rules.

use dfs_wire::v1::change_rules::Change;
use dfs_wire::v1::mutate;
use dfs_wire::{Refusal, v1};

use crate::address::Address;
use crate::entry::Committed;
use crate::fs::Fs;

fn request(path: Option<v1::Path>, change: Change) -> mutate::Op {
    let change = Some(change);
    mutate::Op::ChangeRules(Box::new(v1::ChangeRules { path, change }))
}

impl Fs {
    /// Sets or removes the limits of a directory. The first rule makes the cluster count everything below it. If this
    /// takes longer than the deadline, another call continues the count.
    pub async fn set_quota(
        &self,
        at: &Address,
        quota: v1::QuotaChange,
    ) -> Result<Committed, Refusal> {
        let op = request(Some(at.to_wire()), Change::Quota(quota));
        self.mutate(at, op).await
    }

    /// Turns object lock on for a bucket, for ever, or replaces its default retention. `Conflict` unless the bucket keeps
    /// versions.
    pub async fn set_lock_rule(
        &self,
        bucket: &Address,
        rule: v1::LockRule,
    ) -> Result<Committed, Refusal> {
        let op = request(Some(bucket.to_wire()), Change::LockRule(rule));
        self.mutate(bucket, op).await
    }

    /// Replaces the reservation of this session at the nearest directory above a file that has a quota of bytes.
    /// [`Fs::write_ranges`] uses it up. The `inode` of the answer is this directory, or 0 if there is none, and `entries`
    /// is the size of the reservation. `NoSpace` if there is no room for `least_bytes`.
    pub async fn reserve(
        &self,
        at: &Address,
        least_bytes: u64,
        wanted_bytes: u64,
    ) -> Result<Committed, Refusal> {
        let file = &self.file_at(at).await?;
        let send = |path, inode| {
            let reserve = Change::Reserve(v1::Reserve {
                inode,
                least_bytes,
                wanted_bytes,
            });
            self.mutate_there(file, request(Some(path), reserve))
        };
        self.at_its_place(file, send).await
    }

    /// Ends the reservation of this session at the directory with this inode.
    pub async fn release_reservation(&self, directory: u64) -> Result<Committed, Refusal> {
        let (what, op) = (
            format!("inode {directory}"),
            request(None, Change::Release(directory)),
        );
        self.mutate_there(&what, op).await
    }
}
