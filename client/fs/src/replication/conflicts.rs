//! Reports conflicts with their paths, so that a person can get the losing version before the retention ends.

use std::collections::BTreeMap;

use dfs_wire::v1::StreamPlace;

use super::backlog::Change;
use super::nodes::shown_in;
use super::{Side, Stream, StreamConflict};
use crate::address::Address;

/// The paths of directories by their cluster, their inode, and the LSN from which each holds.
pub(super) type Paths = BTreeMap<(Side, u64, u64), Address>;

/// The version of an entry that a conflict leaves only in the history of its cluster.
#[derive(Clone)]
pub(super) struct Loser {
    pub(super) side: Side,
    /// Its name at `lsn`.
    pub(super) place: StreamPlace,
    pub(super) lsn: u64,
    /// Otherwise only its time, its permissions or its extended attributes have lost.
    pub(super) has_lost_bytes: bool,
}

impl Stream {
    /// Describes each conflict of the last [`Stream::advance`] in a sentence, even if that call has failed afterwards. Each
    /// was also logged as a warning.
    pub fn last_conflicts(&self) -> &[String] {
        &self.last_conflicts
    }

    /// Reports the conflict of a change that was just delivered.
    pub(super) async fn report_conflict(&mut self, side: Side, change: Change) -> StreamConflict {
        let (cluster, lsn) = (side.word(), change.lsn());
        // The directory of a removed entry may have gone with the same record.
        let named_lsn = lsn - u64::from(change.to.is_none());
        // A write through a link outside the directory has no name.
        let known = || self.rows.remembered(side, change.inode)?.places.pop();
        let place = (change.to.or(change.from).or_else(known)).unwrap_or_default();
        let mut conflict = match &change.hidden_key {
            Some(key) => format!(
                "the object {}/{key} at lsn {lsn} of the {cluster} is not sent, because its bucket stores it in .s3",
                self.end(side).top
            ),
            None => {
                let path = Box::pin(self.shown_path(side, &place, named_lsn)).await;
                format!("the change of {path} at lsn {lsn} of the {cluster}")
            }
        };
        if let Some(loser) = self.attempt.loser.take() {
            let path = Box::pin(self.shown_path(loser.side, &loser.place, loser.lsn)).await;
            let (lsn, cluster) = (loser.lsn, loser.side.word());
            conflict += &format!("; the losing version is {path}@{lsn} in the {cluster}");
            if !loser.has_lost_bytes {
                conflict += ", but only attributes have lost";
            }
        }
        let message = match change.hidden_key {
            Some(_) => "a stream cannot send an object",
            None => "a change has met a change of the other cluster",
        };
        tracing::warn!(
            stream = self.end(Side::Source).name.as_str(),
            cluster,
            lsn,
            conflict = conflict.as_str(),
            "{message}"
        );
        self.last_conflicts.push(conflict);
        StreamConflict {
            is_of_target: side == Side::Target,
            lsn,
            name: place.name,
        }
    }

    /// Returns the path that a place had at an LSN, as an address. A failure must not stop the stream, and leaves only the
    /// last name.
    async fn shown_path(&mut self, side: Side, place: &StreamPlace, lsn: u64) -> String {
        let directory = Box::pin(self.path_at(side, place.parent, lsn)).await;
        shown_in(directory, &place.name).replace('@', "@@")
    }

    /// Returns the path of a directory at an LSN that was read. The rows may have later names, so this asks the cluster.
    async fn path_at(&mut self, side: Side, directory: u64, lsn: u64) -> Option<Address> {
        let end = self.end(side);
        // All LSNs since the last rename have the same paths.
        let key = (side, directory, lsn.min(end.renamed_lsn));
        if let Some(path) = self.paths.get(&key) {
            return Some(path.clone());
        }
        let way = Box::pin(end.way_up(directory, end.top_inode, lsn)).await;
        let way = way.ok().flatten()?;
        let path = way
            .iter()
            .try_rfold(end.top.clone(), |path, it| path.join(&it.name).ok())?;
        self.paths.insert(key, path.clone());
        Some(path)
    }
}
