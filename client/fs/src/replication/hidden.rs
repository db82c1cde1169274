//! Lets `.s3` and its directories belong to the owner of the bucket in each cluster (FS-F22).

use dfs_wire::Refusal;
use dfs_wire::objects::names::{Area, Ending, parse};
use dfs_wire::objects::{HIDDEN, HIDDEN_MODE};

use super::Side;
use super::contents::Version;
use super::names::Decision;
use super::nodes::Node;
use crate::entry::Entry;
use crate::when::When;

/// Returns whether a directory looks like one that S3 makes for the owner of a bucket. That of an upload belongs to its user.
pub(super) fn looks_hidden(entry: &Entry) -> bool {
    let areas = [Area::Keys, Area::Versions, Area::Uploads].map(Area::name);
    entry.is_directory()
        && entry.mode & 0o777 == HIDDEN_MODE
        && entry.acl.is_none()
        && (entry.name == HIDDEN
            || areas.iter().any(|area| entry.name == *area)
            || matches!(parse(&entry.name), Some((_, Ending::More))))
}

impl Decision<'_> {
    /// Returns the directory of the stream in the state that was read.
    pub(super) async fn top(&self, side: Side) -> Result<Entry, Refusal> {
        let end = self.end(side);
        let found = Box::pin(end.fs.stat_itself(&end.top, When::Lsn(end.seen_lsn())));
        Ok(found.await?.value)
    }

    /// Returns whether this is such a directory of the bucket that is the directory of the stream. A `.s3` of another
    /// user does not count: the owner of the other bucket could read it, and that bucket would trust it.
    async fn is_hidden(&self, version: &Version) -> Result<bool, Refusal> {
        let (entry, end) = (&version.entry, self.end(version.side));
        if !looks_hidden(entry) {
            return Ok(false);
        }
        let above = Box::pin(end.way_up(entry.parent, end.top_inode, version.lsn));
        let Some(above) = above.await? else {
            return Ok(false);
        };
        let outermost = above.last().unwrap_or(entry);
        if outermost.name != HIDDEN || !above.iter().all(looks_hidden) {
            return Ok(false);
        }
        let bucket = self.top(version.side).await?;
        Ok(outermost.uid == bucket.uid)
    }

    pub(super) async fn are_hidden(&self, one: &Node, other: &Node) -> Result<bool, Refusal> {
        for node in [one, other] {
            if !node.entry.as_ref().is_some_and(looks_hidden) {
                return Ok(false);
            }
            let Some(version) = self.present_version(node).await? else {
                return Ok(false);
            };
            if !Box::pin(self.is_hidden(&version)).await? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Gives such a directory the owner that it is to have in the other cluster.
    pub(super) async fn give_to_bucket(&self, version: &mut Version) -> Result<(), Refusal> {
        if Box::pin(self.is_hidden(version)).await? {
            let bucket = self.top(version.side.other()).await?;
            (version.entry.uid, version.entry.gid) = (bucket.uid, bucket.gid);
        }
        Ok(())
    }
}
