//! Walks a file tree of the cluster, as it was at one LSN.

use async_trait::async_trait;
use bytes::Bytes;
use dfs_env::Env;
use dfs_fs::{Address, Entry, Fs, When};
use dfs_wire::Refusal;
use futures::stream::{self, StreamExt, TryStreamExt};

use super::node::{Node, Unfinished, below};
use super::walk::{Part, Tree, walk};
use super::{Keep, Nodes};
use crate::listing;

/// The number of entries in one page. With the pages that are read ahead, this takes a few MiB for each level of the
/// tree.
const PAGE_ENTRIES: u32 = 1024;

#[derive(Clone)]
struct Remote {
    fs: Fs,
    at: Address,
    lsn: u64,
    keep: Option<Keep>,
}

/// Returns no nodes if there is no entry at `at`.
pub(super) fn nodes(fs: Fs, at: Address, when: When, keep: Option<Keep>) -> Nodes {
    let begun = async move {
        let lsn = fs.resolve(when).await?.lsn;
        let Some(root) = fs.find(&at, When::Lsn(lsn)).await? else {
            return Ok::<_, Refusal>(stream::empty().boxed());
        };
        let root = Node::of_entry(Vec::new(), &root, lsn);
        Ok(walk(Remote { fs, at, lsn, keep }, root))
    };
    stream::once(begun).try_flatten().boxed()
}

#[async_trait]
impl Tree for Remote {
    /// The last name of the previous page.
    type Rest = Bytes;
    const GOES_ON: bool = false;

    fn env(&self) -> &Env {
        self.fs.env()
    }

    async fn list(&self, path: &[u8], rest: Option<Bytes>) -> Result<Part<Bytes>, Refusal> {
        let when = When::Lsn(self.lsn);
        let at = self.fs.address_below(&self.at, path, when).await?;
        let after = rest.unwrap_or_default();
        let listed = listing::list(&self.fs, &at, when, &after, PAGE_ENTRIES);
        let listed = listed.await?.value;
        let has_unfinished = !listed.unfinished.is_empty();
        let unfinished = listed.unfinished.iter().map(|entry| {
            let unfinished = Unfinished {
                since_us: entry.log_time_us,
                version: entry.lsn,
            };
            Node::unfinished(below(path, &entry.name), unfinished)
        });
        let entries = listed.entries.iter().map(|entry| self.node(path, entry));
        let mut nodes: Vec<Node> = entries.chain(unfinished).collect();
        if has_unfinished {
            nodes.sort_by(|a, b| a.path.cmp(&b.path));
        }
        Ok(Part {
            nodes: nodes.into(),
            rest: listed.rest,
        })
    }
}

impl Remote {
    fn node(&self, above: &[u8], entry: &Entry) -> Node {
        let path = below(above, &entry.name);
        if !Keep::all(&self.keep, &path, entry.is_directory()) {
            return Node::left_out(path);
        }
        Node::of_entry(path, entry, self.lsn)
    }
}
