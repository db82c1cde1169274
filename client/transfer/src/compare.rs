//! Compares two trees from any place and any moment, by a merge of two sorted walks.

mod local;
mod node;
mod remote;
mod spared;
mod stored_bytes;
mod walk;

pub(crate) use node::Unfinished;
pub use node::{Changes, Node, is_below};
pub use spared::Spared;
pub use stored_bytes::confirm_by_bytes;

use std::collections::VecDeque;
use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;

use dfs_env::Env;
use dfs_fs::{Address, Fs, Kind, When};
use dfs_rpc::trace::carried;
use dfs_wire::{Code, Refusal};
use futures::future::ready;
use futures::stream::{self, BoxStream, StreamExt, TryStreamExt};
use tokio::sync::mpsc;

use crate::contents::checksum;
use crate::local as files;
use crate::lost::Lost;
use crate::opened::Opened;
use crate::schedule::Aborting;
use crate::tally::stops;

/// A side of a comparison.
#[derive(Clone)]
pub enum Side {
    Local(PathBuf),
    /// A tree of a cluster. All listings have the LSN of the first one.
    Remote(Fs, Address, When),
}

impl Side {
    /// Returns the place of the entry at this path, for messages.
    pub(crate) fn shown(&self, path: &[u8]) -> String {
        match self {
            Side::Local(root) => crate::local::below(root, path).display().to_string(),
            Side::Remote(_, root, _) => shown_below(root, path),
        }
    }
}

/// Returns a stored path for messages, even if it is too long for an address.
pub(crate) fn shown_below(root: &Address, path: &[u8]) -> String {
    let root = root.to_string();
    match path {
        b"" => root,
        _ => format!(
            "{}/{}",
            root.trim_end_matches('/'),
            String::from_utf8_lossy(path)
        ),
    }
}

/// Decides which entries are compared, by their path below the root and whether they are directories. An entry that
/// is left out on one side is left out on both, with everything below it.
#[derive(Clone)]
pub struct Keep(pub Arc<Counts>);

type Counts = dyn Fn(&[u8], bool) -> bool + Send + Sync;

impl fmt::Debug for Keep {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Keep")
    }
}

impl Keep {
    fn all(keep: &Option<Keep>, path: &[u8], is_directory: bool) -> bool {
        keep.as_ref()
            .is_none_or(|keep| (keep.0)(path, is_directory))
    }
}

/// How two trees are compared.
#[derive(Clone, Debug, Default)]
pub struct CompareOptions {
    /// Compares files of the same size by checksum, and reads local files for this. Without it, files are compared by
    /// mtime, with two exceptions: two remote sides are compared by checksum, because they store checksums. So are
    /// local files whose file system keeps times so coarsely that they can hide a change.
    pub checksum: bool,
    pub keep: Option<Keep>,
    pub lost: LostSide,
}

/// The side on which a file with lost contents differs from all others. For a transfer, this is the target, because a
/// source that has lost contents cannot mend anything.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum LostSide {
    Left,
    #[default]
    Right,
    Both,
}

impl LostSide {
    pub fn has_left(self) -> bool {
        matches!(self, LostSide::Left | LostSide::Both)
    }

    pub fn has_right(self) -> bool {
        matches!(self, LostSide::Right | LostSide::Both)
    }
}

/// The entries at one path: on the left, on the right, or on both sides.
#[derive(Clone, Debug)]
pub struct Pair {
    /// The path below the roots; empty: the roots themselves.
    pub path: Vec<u8>,
    pub left: Option<Node>,
    pub right: Option<Node>,
    /// The differences, if both entries exist.
    pub changes: Changes,
}

impl Pair {
    /// Counts files with different times as different, even if their checksums are equal.
    pub fn by_time(mut self) -> Pair {
        self.changes.content |=
            self.changes.mtime && self.left.as_ref().is_some_and(|it| it.kind == Kind::File);
        self
    }

    /// Returns whether both sides have the same entry. Owner, mode and times may differ.
    pub fn is_equal(&self) -> bool {
        self.left.is_some() && self.right.is_some() && !self.changes.content
    }
}

/// The number of listings by which a walk is ahead of the comparison: as many as it begins before their turn.
const AHEAD_MAX: usize = 16;

/// Nodes in groups. No group is empty.
type Nodes = BoxStream<'static, Result<VecDeque<Node>, Refusal>>;

/// Returns every path that exists on either side, in the order of their names. A missing root counts as empty, and a
/// refusal ends the stream. Unfinished files of transfers are ignored.
pub fn compare(
    env: &Env,
    left: Side,
    right: Side,
    options: CompareOptions,
) -> BoxStream<'static, Result<Pair, Refusal>> {
    let is_finished = |pair: &Pair| {
        let right = pair.right.as_ref();
        right.is_none_or(|node| node.unfinished.is_none())
    };
    pairs(env, left, right, options, None)
        .try_filter(move |pair| ready(is_finished(pair)))
        .boxed()
}

/// Does the same, and also returns the unfinished files on the right side, which a sync makes like the left one. If
/// the right side is local, `opened` records the directories that were opened because their owner had closed them.
pub(crate) fn compare_for_sync(
    env: &Env,
    left: Side,
    right: Side,
    options: CompareOptions,
    opened: Arc<Opened>,
) -> BoxStream<'static, Result<Pair, Refusal>> {
    let pairs = pairs(env, left.clone(), right.clone(), options, Some(opened));
    confirm_by_bytes(pairs, left, right)
}

fn pairs(
    env: &Env,
    left: Side,
    right: Side,
    options: CompareOptions,
    opened: Option<Arc<Opened>>,
) -> BoxStream<'static, Result<Pair, Refusal>> {
    let is_target = opened.is_some();
    let merge = Merge {
        ahead: Default::default(),
        left_out: None,
        nodes: (
            nodes(env, &left, &options.keep, None),
            nodes(env, &right, &options.keep, opened),
        ),
        terms: Terms {
            env: env.clone(),
            sides: (left, right),
            options,
            is_target,
            lost: Default::default(),
        },
    };
    let pairs = stream::try_unfold(merge, |mut merge| async move {
        Ok(merge.next().await?.map(|pair| (pair, merge)))
    });
    pairs.boxed()
}

/// A separate task walks each side, so that neither waits for the other.
fn nodes(env: &Env, side: &Side, keep: &Option<Keep>, opened: Option<Arc<Opened>>) -> Nodes {
    let mut walk = match side {
        Side::Local(path) => local::nodes(env.clone(), path.clone(), keep.clone(), opened),
        Side::Remote(fs, at, when) => remote::nodes(fs.clone(), at.clone(), *when, keep.clone()),
    };
    let (ahead, nodes) = mpsc::channel(AHEAD_MAX);
    let walking = Aborting(env.spawn(
        "walk",
        carried(async move {
            while let Some(next) = walk.next().await {
                if ahead.send(next).await.is_err() {
                    return; // the comparison has ended
                }
            }
        }),
    ));
    let nodes = stream::try_unfold((nodes, walking), |(mut nodes, mut walking)| async move {
        match nodes.recv().await {
            Some(next) => Ok(Some((next?, (nodes, walking)))),
            // If the walk has failed, the rest of the tree is unknown. Without this check it would look empty.
            None => match (&mut walking).await {
                Ok(()) => Ok(None),
                Err(why) => Err(Refusal::new(Code::Unavailable, "the walk", why.to_string())),
            },
        }
    });
    nodes.boxed()
}

struct Merge {
    nodes: (Nodes, Nodes),
    /// The next nodes of each side.
    ahead: (VecDeque<Node>, VecDeque<Node>),
    /// The path that was left out on one side. It is left out on the other side too, with everything below it.
    left_out: Option<Vec<u8>>,
    terms: Terms,
}

/// The rules for comparing two entries.
struct Terms {
    env: Env,
    sides: (Side, Side),
    options: CompareOptions,
    /// The right side is made like the left: a file that cannot be read there is replaced.
    is_target: bool,
    lost: (Lost, Lost),
}

impl Merge {
    async fn next(&mut self) -> Result<Option<Pair>, Refusal> {
        loop {
            let (left, right) = self.both().await?;
            let Some(node) = left.as_ref().or(right.as_ref()) else {
                return Ok(None);
            };
            let of_neither = left.as_ref().is_some_and(|node| node.unfinished.is_some());
            if of_neither || is_below(&node.path, &self.left_out) {
                continue;
            }
            if [&left, &right]
                .into_iter()
                .flatten()
                .any(|node| node.is_left_out)
            {
                self.left_out = Some(node.path.clone());
                continue;
            }
            return self.terms.pair(left, right).await.map(Some);
        }
    }

    /// Returns the entries at the next path, or none at the end.
    async fn both(&mut self) -> Result<(Option<Node>, Option<Node>), Refusal> {
        let (left, right) = &mut self.ahead;
        if left.is_empty() {
            *left = self.nodes.0.next().await.transpose()?.unwrap_or_default();
        }
        if right.is_empty() {
            *right = self.nodes.1.next().await.transpose()?.unwrap_or_default();
        }
        let order = match (left.front(), right.front()) {
            (None, None) => return Ok((None, None)),
            (Some(_), None) => std::cmp::Ordering::Less,
            (None, Some(_)) => std::cmp::Ordering::Greater,
            (Some(left), Some(right)) => node::order(&left.path, &right.path),
        };
        let left = left.pop_front_if(|_| order.is_le());
        let right = right.pop_front_if(|_| order.is_ge());
        Ok((left, right))
    }
}

impl Terms {
    async fn pair(&self, mut left: Option<Node>, mut right: Option<Node>) -> Result<Pair, Refusal> {
        let (mut by_content, mut is_read) = (self.options.checksum || self.are_remote(), true);
        if let (Some(left), Some(right)) = (&mut left, &mut right)
            && node::are_files_of_one_size(left, right)
            && (self.options.checksum || left.may_hide_change(right, self.is_target))
        {
            by_content = true;
            is_read = self.sum(&self.sides.0, left, true).await?
                && self.sum(&self.sides.1, right, !self.is_target).await?;
        }
        let mut changes = match (&left, &right) {
            (Some(left), Some(right)) => Changes::between(left, right, by_content),
            _ => Changes::default(),
        };
        // A file that was not read does not count as equal, nor does one that cannot be read again.
        changes.content |= !is_read;
        if let (Some(left), Some(right)) = (&left, &right)
            && !changes.content
        {
            let lost = self.lost_side(left, right).await?;
            changes.content = lost.is_some();
            changes.lost = lost.filter(|_| self.options.lost == LostSide::Both);
        }
        let path = left
            .as_ref()
            .or(right.as_ref())
            .map(|node| node.path.clone());
        Ok(Pair {
            path: path.unwrap_or_default(),
            left,
            right,
            changes,
        })
    }

    async fn lost_side(&self, left: &Node, right: &Node) -> Result<Option<LostSide>, Refusal> {
        let (asked, sides, lost) = (self.options.lost, &self.sides, &self.lost);
        let is_left = asked.has_left() && Self::is_lost(&lost.0, &sides.0, left).await?;
        let is_right = asked.has_right() && Self::is_lost(&lost.1, &sides.1, right).await?;
        Ok(match (is_left, is_right) {
            (true, true) => Some(LostSide::Both),
            (true, false) => Some(LostSide::Left),
            (false, true) => Some(LostSide::Right),
            (false, false) => None,
        })
    }

    async fn is_lost(lost: &Lost, side: &Side, node: &Node) -> Result<bool, Refusal> {
        match side {
            Side::Remote(fs, at, _) if node.kind == Kind::File && node.size > 0 => {
                if lost.ask(fs).await.is_empty() {
                    return Ok(false);
                }
                let when = When::Lsn(node.seen_lsn);
                let at = fs.address_below(at, &node.path, when).await?;
                lost.has(fs, &at, when).await
            }
            Side::Remote(..) | Side::Local(_) => Ok(false),
        }
    }

    fn are_remote(&self) -> bool {
        matches!(self.sides, (Side::Remote(..), Side::Remote(..)))
    }

    /// Computes the checksum if it is not known. Returns false if the file cannot be read. If `tells`, notes the
    /// reason in the node.
    async fn sum(&self, side: &Side, node: &mut Node, tells: bool) -> Result<bool, Refusal> {
        if node.crc32c.is_some() {
            return Ok(true);
        }
        let crc32c = match side {
            Side::Local(root) => {
                let path = files::below(root, &node.path);
                self.env.blocking(move || checksum(&path)).await
            }
            Side::Remote(fs, at, _) => {
                let when = When::Lsn(node.seen_lsn);
                let sum = async {
                    let at = fs.address_below(at, &node.path, when).await?;
                    fs.checksum(&at, when).await
                };
                sum.await.map(|sum| sum.crc32c)
            }
        };
        match crc32c {
            Ok(crc32c) => node.crc32c = Some(crc32c),
            Err(refusal) if stops(&refusal) => return Err(refusal),
            Err(refusal) if tells => node.unreadable = Some(refusal),
            Err(_) => {}
        }
        Ok(node.crc32c.is_some())
    }
}
