//! Adds transfers as methods to the client of the file system.

use std::path::Path;
use std::sync::Arc;

use dfs_fs::{Address, Committed, Entry, Fs, When};
use dfs_wire::Refusal;

use crate::alone::Original;
use crate::durable::Durable;
use crate::put::There;
use crate::{Progress, Summary, Syncing, TransferOptions, alone, extended, get_tree, put_tree};

/// The transfers of a client ([`Fs`]) between local files and the cluster, and within the cluster.
pub trait Transfers {
    /// Puts `local` (a file, a symlink or a directory with everything below it) at exactly `remote`. Makes missing
    /// directories above `remote`. Does not follow symlinks. Failures are listed in the summary; returns `Err` only
    /// if nothing could be started. A second run puts only entries that are missing or differ, and removes nothing.
    fn put_tree(
        &self,
        local: &Path,
        remote: &Address,
        options: TransferOptions,
        progress: Arc<Progress>,
    ) -> impl Future<Output = Result<Summary, Refusal>> + Send;

    /// Does the same for a part of a directory: other names of a file that it replaces keep the old version.
    fn put_alone(
        &self,
        local: &Path,
        remote: &Address,
        options: TransferOptions,
        progress: Arc<Progress>,
    ) -> impl Future<Output = Result<Summary, Refusal>> + Send;

    /// Puts a single file in the same way. `there`: the entry that the caller has just read at `remote`, so that it is
    /// not read again. If it has changed since, the file is compared with the new one.
    fn put_file(
        &self,
        local: &Path,
        remote: &Address,
        there: Option<Entry>,
        options: TransferOptions,
        progress: Arc<Progress>,
    ) -> impl Future<Output = Result<Summary, Refusal>> + Send;

    /// Gets `remote` as it was at `when` to exactly the path `local`, all at one LSN. Files are written under
    /// temporary names and then renamed, so no file is ever incomplete. All entries that are not reported as failures
    /// are durable when this returns. Failures are listed in the summary; returns `Err` only if nothing could be
    /// started.
    fn get_tree(
        &self,
        remote: &Address,
        when: When,
        local: &Path,
        options: TransferOptions,
        progress: Arc<Progress>,
    ) -> impl Future<Output = Result<Summary, Refusal>> + Send;

    /// Like [`Fs::copy_with`], and replaces an existing file. If that file has other names, these keep the old
    /// version. If `from` is restored to a place where it still stands, nothing is changed.
    fn copy_alone(
        &self,
        from: Original<'_>,
        to: &Address,
        keep_time: bool,
    ) -> impl Future<Output = Result<Committed, Refusal>> + Send;

    /// Gives the entry at `to` the extended attributes and ACLs that `from` had at `when`, and removes all others. A
    /// copy of a file has them without this call.
    fn copy_extended(
        &self,
        from: &Address,
        when: When,
        to: &Address,
    ) -> impl Future<Output = Result<(), Refusal>> + Send;

    /// Does the same with those of the local file or directory `from`. The summary has the LSN and the attributes
    /// that could not be set.
    fn put_extended(&self, from: &Path, to: &Address) -> impl Future<Output = Summary> + Send;

    /// Returns the same client, which uses these calls to make local files durable.
    fn with_syncing(&self, syncing: Arc<dyn Syncing>) -> Fs;
}

impl Transfers for Fs {
    fn put_tree(
        &self,
        local: &Path,
        remote: &Address,
        options: TransferOptions,
        progress: Arc<Progress>,
    ) -> impl Future<Output = Result<Summary, Refusal>> + Send {
        put_tree::put(
            self,
            local,
            remote,
            There::Unknown,
            false,
            options,
            progress,
        )
    }

    fn put_alone(
        &self,
        local: &Path,
        remote: &Address,
        options: TransferOptions,
        progress: Arc<Progress>,
    ) -> impl Future<Output = Result<Summary, Refusal>> + Send {
        put_tree::put(self, local, remote, There::Unknown, true, options, progress)
    }

    fn put_file(
        &self,
        local: &Path,
        remote: &Address,
        there: Option<Entry>,
        options: TransferOptions,
        progress: Arc<Progress>,
    ) -> impl Future<Output = Result<Summary, Refusal>> + Send {
        let there = There::from(there);
        put_tree::put(self, local, remote, there, false, options, progress)
    }

    fn get_tree(
        &self,
        remote: &Address,
        when: When,
        local: &Path,
        options: TransferOptions,
        progress: Arc<Progress>,
    ) -> impl Future<Output = Result<Summary, Refusal>> + Send {
        get_tree::get(self, remote, when, local, options, progress)
    }

    fn copy_alone(
        &self,
        from: Original<'_>,
        to: &Address,
        keep_time: bool,
    ) -> impl Future<Output = Result<Committed, Refusal>> + Send {
        alone::copy(self, from, to, keep_time)
    }

    fn copy_extended(
        &self,
        from: &Address,
        when: When,
        to: &Address,
    ) -> impl Future<Output = Result<(), Refusal>> + Send {
        extended::copy_one(self, from, when, to)
    }

    fn put_extended(&self, from: &Path, to: &Address) -> impl Future<Output = Summary> + Send {
        extended::put_one(self, from, to)
    }

    fn with_syncing(&self, syncing: Arc<dyn Syncing>) -> Fs {
        self.with_extension(Durable::new(syncing))
    }
}
