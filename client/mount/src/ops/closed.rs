//! Ends the cached names of a directory that a restricted user may no longer search. The kernel does not check permissions
//! for that user, and a grant for an entry further down skips the way to it (FOLD-M4).

use std::collections::BTreeSet;

use fuser::Errno;
use futures::stream::{self, StreamExt};

use crate::mount::Mount;

/// The permission to pass a directory.
const SEARCH: u32 = 1;
/// So many directories are read together, which covers the depth of usual paths in one round trip.
const CHECKS_AT_ONCE: usize = 16;

impl Mount {
    /// Checks the directories above an inode, so that `open` sees a change at once.
    pub(super) async fn expire_closed_above(&self, ino: u64) {
        if self.options.restricted.is_some() {
            let above = self.with(|state| state.table.directories_above(ino));
            Box::pin(self.expire_closed(above)).await;
        }
    }

    /// Reading a directory also watches it again, so its next change is noticed.
    pub(crate) async fn expire_closed(&self, directories: BTreeSet<u64>) {
        let checked = stream::iter(directories);
        let checked = checked.for_each_concurrent(CHECKS_AT_ONCE, |it| self.expire_if_closed(it));
        checked.await;
    }

    async fn expire_if_closed(&self, directory: u64) {
        if !self.with(|state| state.table.has_names(directory)) {
            return;
        }
        let checked = self.check_access(directory, SEARCH).await;
        self.with(|state| match checked {
            Ok(()) => {}
            Err(it) if it == Errno::EACCES => state.table.close(directory),
            Err(_) => state.table.check_later(directory),
        });
    }
}
