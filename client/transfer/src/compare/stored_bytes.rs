//! Compares the bytes of stored files whose checksums are equal. `same_bytes.rs` says why they can differ.

use dfs_fs::{Address, Fs, Kind, Refusal, When};
use dfs_rpc::trace::carried;
use futures::stream::{BoxStream, StreamExt, TryStreamExt};

use super::{Node, Pair, Side};
use crate::schedule::Aborting;

/// The most pairs that are compared at a time.
const AT_ONCE: usize = 16;

/// Corrects a comparison of two stored trees: files with one checksum but two times are equal only if their bytes are.
/// Other comparisons stay as they are.
pub fn confirm_by_bytes(
    pairs: BoxStream<'static, Result<Pair, Refusal>>,
    left: Side,
    right: Side,
) -> BoxStream<'static, Result<Pair, Refusal>> {
    let (Side::Remote(left_fs, left, _), Side::Remote(right_fs, right, _)) = (left, right) else {
        return pairs;
    };
    let confirm = move |pair: Pair| {
        let is_in_doubt = |it: &&Node| {
            pair.is_equal() && pair.changes.mtime && it.kind == Kind::File && it.size > 0
        };
        let files = pair
            .left
            .as_ref()
            .filter(is_in_doubt)
            .zip(pair.right.as_ref());
        // A task goes on and releases its buffers while nobody takes pairs.
        let task = files.map(|(one, other)| {
            let (one, other) = (
                Stored::of(&left_fs, &left, one),
                Stored::of(&right_fs, &right, other),
            );
            let compare = async move { Box::pin(one?.has_bytes_of(other?)).await };
            Aborting(left_fs.env().spawn("compare", carried(compare)))
        });
        async move {
            if let Some(task) = task
                && !matches!(task.await, Ok(Ok(true)))
            {
                return Ok(pair.by_time());
            }
            Ok(pair)
        }
    };
    pairs.map_ok(confirm).try_buffered(AT_ONCE).boxed()
}

/// The version of a file that a walk has found.
struct Stored {
    fs: Fs,
    at: Address,
    when: When,
}

impl Stored {
    fn of(fs: &Fs, root: &Address, node: &Node) -> Result<Stored, Refusal> {
        Ok(Stored {
            fs: fs.clone(),
            at: root.join(&node.path)?,
            when: When::Lsn(node.seen_lsn),
        })
    }

    /// Reads no bytes of a copy by reference.
    async fn has_bytes_of(self, other: Stored) -> Result<bool, Refusal> {
        let ours = self.fs.stat_with_content(&self.at, self.when).await?;
        let theirs = other.fs.stat_with_content(&other.at, other.when).await?;
        if self.fs.is_same_client(&other.fs)
            && ours.content.is_some()
            && ours.content == theirs.content
        {
            return Ok(true);
        }
        let ours = self.fs.read_entry(&self.at, self.when, &ours, None)?;
        let theirs = other.fs.read_entry(&other.at, other.when, &theirs, None)?;
        dfs_extents::are_equal(ours, theirs).await
    }
}
