//! Walks over two trees, and decides which entries are skipped: for diff, and for the dry run and the question of a sync.
use dfs_env::Env;
use dfs_fs::Refusal;
use dfs_transfer::compare::{
    CompareOptions, LostSide, Node, Pair, Side, compare, confirm_by_bytes, is_below,
};
use dfs_transfer::{Obstacle, Obstacles, Special, SyncOptions};
use futures::TryStreamExt;
use futures::stream::BoxStream;

/// The reason why a path is skipped, with everything below it.
pub(crate) enum Skip {
    Special(Special),
    Unreadable(Refusal),
    Obstacle(Obstacle),
}

pub(crate) struct Comparison {
    pairs: BoxStream<'static, Result<Pair, Refusal>>,
    /// The last path that was skipped.
    skipped: Option<Vec<u8>>,
    /// Present if the left side is the target of a sync.
    obstacles: Option<Obstacles>,
    /// True if the sync removes the entries that only its target has.
    deletes: bool,
}

impl Comparison {
    pub(crate) fn new(env: &Env, left: Side, right: Side, options: CompareOptions) -> Comparison {
        Comparison {
            pairs: compare(env, left, right, options),
            skipped: None,
            obstacles: None,
            deletes: false,
        }
    }

    /// The target is the left side, so the differences are the changes that the sync would make.
    pub(crate) fn of_sync(env: &Env, from: Side, to: Side, options: SyncOptions) -> Comparison {
        let comparing = CompareOptions {
            checksum: options.checksum,
            keep: options.keep,
            lost: LostSide::Left,
        };
        let pairs = compare(env, to.clone(), from.clone(), comparing);
        Comparison {
            pairs: confirm_by_bytes(pairs, to.clone(), from),
            skipped: None,
            obstacles: Some(Obstacles::at(to, options.delete)),
            deletes: options.delete,
        }
    }

    /// Returns the next pair that is not below a skipped one, and the reason if it is skipped itself.
    pub(crate) async fn next_pair(&mut self) -> Result<Option<(Pair, Option<Skip>)>, Refusal> {
        while let Some(pair) = self.pairs.try_next().await? {
            if is_below(&pair.path, &self.skipped) {
                continue;
            }
            let skip = self.judge(&pair).await;
            if skip.is_some() {
                self.skipped = Some(pair.path.clone());
            }
            return Ok(Some((pair, skip)));
        }
        Ok(None)
    }

    /// Returns the next path at which a sync with `--delete` removes the entry of its target.
    pub(crate) async fn next_removal(&mut self) -> Result<Option<Vec<u8>>, Refusal> {
        while let Some((pair, skip)) = self.next_pair().await? {
            if skip.is_none() && (pair.right.is_none() || pair.changes.kind) {
                return Ok(Some(pair.path));
            }
        }
        Ok(None)
    }

    async fn judge(&mut self, pair: &Pair) -> Option<Skip> {
        let (left, right) = (pair.left.as_ref(), pair.right.as_ref());
        let is_only_in_target = self.obstacles.is_some() && right.is_none();
        match self.special(pair) {
            // A sync removes it like any other entry.
            Some(_) if self.deletes && right.is_none() => {}
            Some(special) => return Some(Skip::Special(special)),
            // A sync need not look into a directory that only its target has.
            None if is_only_in_target && !self.deletes && left.is_some_and(Node::is_too_long) => {}
            None => {
                let mut nodes = left.into_iter().chain(right);
                if let Some(refusal) = nodes.find_map(|node| node.unreadable.clone()) {
                    return Some(Skip::Unreadable(refusal));
                }
            }
        }
        let obstacles = self.obstacles.as_mut()?;
        let obstacle = obstacles.find(right, left, pair.is_equal()).await;
        obstacle.map(Skip::Obstacle)
    }

    /// Returns the kind of a pipe, socket or device that exists only on one side. It is never transferred, so it is no
    /// difference. A sync also skips one in its source if the target has another entry.
    fn special(&self, pair: &Pair) -> Option<Special> {
        match (&pair.left, &pair.right) {
            (Some(node), None) | (None, Some(node)) => node.special,
            (Some(_), Some(source)) if self.obstacles.is_some() => source.special,
            _ => None,
        }
    }
}
