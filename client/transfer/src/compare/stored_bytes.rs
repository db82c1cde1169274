//! Compares the bytes of files whose checksums are equal. `same_bytes.rs` says why they can differ.

use dfs_fs::{Address, Fs, Kind, Refusal, When};
use dfs_rpc::trace::carried;
use futures::future::BoxFuture;
use futures::stream::{BoxStream, StreamExt, TryStreamExt};

use super::{Node, Pair, Side};
use crate::local;
use crate::same_bytes::are_equal;
use crate::schedule::Aborting;

/// The most pairs that are compared at a time.
const AT_ONCE: usize = 16;

/// Corrects a comparison: files with one checksum but two times are equal only if their bytes are. Otherwise a sync would
/// give the old bytes the new time, and no later one would find the difference.
pub fn confirm_by_bytes(
    pairs: BoxStream<'static, Result<Pair, Refusal>>,
    left: Side,
    right: Side,
) -> BoxStream<'static, Result<Pair, Refusal>> {
    let confirm = move |pair: Pair| {
        let is_in_doubt = |it: &&Node| {
            pair.is_equal() && pair.changes.mtime && it.kind == Kind::File && it.size > 0
        };
        let files = pair
            .left
            .as_ref()
            .filter(is_in_doubt)
            .zip(pair.right.as_ref());
        let task = files.and_then(|(one, other)| begin(&left, one, &right, other));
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

/// Starts a task, which goes on and releases its buffers while nobody takes pairs. Returns `None` for two local files.
fn begin(
    side: &Side,
    node: &Node,
    other_side: &Side,
    other_node: &Node,
) -> Option<Aborting<Result<bool, Refusal>>> {
    let (fs, root) = match (side, other_side) {
        (Side::Remote(fs, root, _), _) => (fs, root),
        (Side::Local(_), Side::Remote(..)) => return begin(other_side, other_node, side, node),
        (Side::Local(_), Side::Local(_)) => return None,
    };
    let one = Stored::of(fs, root, node);
    let compare: BoxFuture<'static, Result<bool, Refusal>> = match other_side {
        Side::Remote(other_fs, other_root, _) => {
            let other = Stored::of(other_fs, other_root, other_node);
            Box::pin(async move { Box::pin(one.await?.has_bytes_of(other.await?)).await })
        }
        Side::Local(other_root) => {
            let path = local::below(other_root, &other_node.path);
            Box::pin(async move {
                let Stored { fs, at, when } = one.await?;
                Ok::<_, Refusal>(are_equal(&fs, &at, when, &path).await)
            })
        }
    };
    Some(Aborting(fs.env().spawn("compare", carried(compare))))
}

/// The version of a file that a walk has found.
struct Stored {
    fs: Fs,
    at: Address,
    when: When,
}

impl Stored {
    fn of(fs: &Fs, root: &Address, node: &Node) -> BoxFuture<'static, Result<Stored, Refusal>> {
        let (fs, root, path) = (fs.clone(), root.clone(), node.path.clone());
        let when = When::Lsn(node.seen_lsn);
        Box::pin(async move {
            let at = fs.address_below(&root, &path, when).await?;
            Ok(Stored { fs, at, when })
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
