//! Finds the files whose bytes a cluster has lost, so that a stream sends them again (FS-F25).

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::sync::Mutex;
use tokio::time::Instant;

use super::contents::COMPARED_BYTES_MAX;
use super::end::{End, address, place_of};
use crate::entry::Entry;
use crate::ops::lost_groups::LostGroups;
use crate::when::When;

/// The cluster is asked again after this time, so a stream without losses rarely needs a further round trip.
const KNOWN_FOR: Duration = Duration::from_secs(10);
/// The same groups may lose further extents, so intact files are checked again after so many answers.
const INTACT_FOR_ANSWERS: u32 = 60;

#[derive(Default)]
pub(super) struct Losses(Mutex<Known>);

#[derive(Default)]
struct Known {
    groups: LostGroups,
    asked_at: Option<Instant>,
    /// The inodes that were found intact. Otherwise each append could read its whole file.
    intact: BTreeSet<u64>,
    /// The number of answers since `intact` was emptied.
    answers: u32,
}

impl Known {
    fn learn(&mut self, groups: LostGroups) {
        self.answers += 1;
        if groups != self.groups || self.answers >= INTACT_FOR_ANSWERS {
            (self.groups, self.intact, self.answers) = (groups, BTreeSet::new(), 0);
        }
    }
}

impl End {
    /// Returns whether a file that this cluster has at `lsn` is known to be unreadable. Without an answer, it is not.
    pub(super) async fn has_lost(&self, file: &Entry, lsn: u64) -> bool {
        if file.extents == 0 {
            return false;
        }
        let mut groups = {
            let (mut known, env) = (self.losses.0.lock().await, self.fs.env());
            if known.asked_at.is_none_or(|at| env.now() >= at + KNOWN_FOR) {
                if let Ok(groups) = Box::pin(self.fs.lost_groups()).await {
                    known.learn(groups);
                }
                known.asked_at = Some(env.now());
            }
            if known.groups.is_empty() || known.intact.contains(&file.inode) {
                return false;
            }
            known.groups.clone()
        };
        if file.size > COMPARED_BYTES_MAX {
            groups.partly.clear(); // only a read shows whether these have lost the file
        }
        let Ok(at) = address(&place_of(file)) else {
            return false;
        };
        let found = Box::pin(self.fs.is_lost(&at, When::Lsn(lsn), &groups)).await;
        if matches!(found, Ok(false)) {
            self.losses.0.lock().await.intact.insert(file.inode);
        }
        found.unwrap_or(false)
    }
}
