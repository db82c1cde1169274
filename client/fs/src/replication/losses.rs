//! Finds the files whose bytes a cluster has lost, so that a stream sends them again (FS-F25).

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::sync::Mutex;
use tokio::time::Instant;

use super::contents::{COMPARED_BYTES_MAX, Version};
use super::end::End;
use crate::ops::lost_groups::LostGroups;
use crate::when::When;

/// The cluster is asked again after this time, so a stream without losses rarely needs a further round trip.
const KNOWN_FOR: Duration = Duration::from_secs(10);
/// Limits the memory for the files that were checked.
const INTACT_MAX: usize = 1 << 16;

#[derive(Default)]
pub(super) struct Losses(Mutex<Known>);

#[derive(Default)]
struct Known {
    groups: LostGroups,
    asked_at: Option<Instant>,
    /// The inodes that were found intact since the groups have changed. Otherwise each append could read its whole file.
    intact: BTreeSet<u64>,
}

impl End {
    /// Returns whether a file of this cluster is known to be unreadable. Without an answer, it counts as intact.
    pub(super) async fn has_lost(&self, file: &Version) -> bool {
        let entry = &file.entry;
        if entry.extents == 0 || entry.size > COMPARED_BYTES_MAX {
            return false;
        }
        let groups = {
            let (mut known, now) = (self.losses.0.lock().await, self.fs.env().now());
            if known.asked_at.is_none_or(|at| now >= at + KNOWN_FOR) {
                let groups = Box::pin(self.fs.lost_groups()).await.unwrap_or_default();
                if groups != known.groups || known.intact.len() >= INTACT_MAX {
                    known.intact.clear();
                }
                (known.groups, known.asked_at) = (groups, Some(self.fs.env().now()));
            }
            if known.groups.is_empty() || known.intact.contains(&entry.inode) {
                return false;
            }
            known.groups.clone()
        };
        let found = Box::pin(self.fs.is_lost(&file.at, When::Lsn(file.lsn), &groups)).await;
        if matches!(found, Ok(false)) {
            self.losses.0.lock().await.intact.insert(entry.inode);
        }
        found.unwrap_or(false)
    }
}
