//! Finds the entries that a sync does not remove: the versions and uploads of a bucket that stays.

use dfs_wire::objects::HIDDEN;

use super::Side;
use super::node::{Node, is_below};

/// Judges the entries of a comparison. It must see them in their order.
pub struct Spared {
    /// Only a cluster has buckets, and any of its directories can be one.
    is_remote: bool,
    /// The last entry that is removed. A bucket at or below it is removed with its versions.
    removed: Option<Vec<u8>>,
}

impl Spared {
    pub fn at(target: &Side) -> Spared {
        Spared {
            is_remote: matches!(target, Side::Remote(..)),
            removed: None,
        }
    }

    /// Returns true if the entry of the target must stay, although the source has none of its kind.
    pub fn has(&mut self, source: Option<&Node>, target: Option<&Node>) -> bool {
        let Some(target) = target.filter(|_| self.is_remote) else {
            return false;
        };
        if source.is_some_and(|it| it.kind == target.kind) || is_below(&target.path, &self.removed)
        {
            return false;
        }
        let names = target.path.rsplit(|byte| *byte == b'/');
        let mut directories = names.skip(usize::from(!target.is_directory()));
        let is_spared = directories.any(|name| name == HIDDEN.as_bytes());
        if !is_spared {
            self.removed = Some(target.path.clone());
        }
        is_spared
    }
}
