//! Finds files whose contents are lost at the target. They never count as equal, so running the same transfer again
//! restores them.

use dfs_fs::{Address, Entry, Fs, LostGroups, When};
use dfs_wire::Refusal;
use tokio::sync::OnceCell;

/// The groups of units that are lost. A transfer asks the cluster once, when it finds the first file that may be equal.
#[derive(Debug, Default)]
pub(crate) struct Lost {
    groups: OnceCell<LostGroups>,
}

impl Lost {
    /// If the cluster does not answer, no group counts as lost. The transfer then reports the files that it cannot reach.
    pub(crate) async fn ask(&self, fs: &Fs) -> &LostGroups {
        let asked = async || fs.lost_groups().await.unwrap_or_default();
        self.groups.get_or_init(asked).await
    }

    /// Returns false if nothing has to be asked about this file; `ask` comes first.
    pub(crate) fn may_have(&self, entry: &Entry) -> bool {
        let is_known_whole = self.groups.get().is_some_and(LostGroups::is_empty);
        entry.is_file() && entry.size > 0 && !is_known_whole
    }

    /// Finds out whether the contents of a file are lost. A read without an answer counts as that.
    pub(crate) async fn has(&self, fs: &Fs, at: &Address, when: When) -> Result<bool, Refusal> {
        match fs.is_lost(at, when, self.ask(fs).await).await {
            Err(refusal) if !refusal.is_final() => Ok(true),
            found => found,
        }
    }
}
