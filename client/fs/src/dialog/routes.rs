//! Chooses the primary for a change in a cluster with several shards (FOLD-L9). All that it knows comes from redirects, and
//! a wrong choice only costs another one.

use std::collections::BTreeMap;

use bytes::Bytes;
use dfs_wire::shards::{Scope, ShardSet};
use dfs_wire::v1::mutate;
use dfs_wire::v1::request::Op;
use dfs_wire::{CONTROL_SHARD, v1};
use parking_lot::Mutex;
use tokio::time::Instant;

/// The number of directories whose shards are remembered. A client rarely writes to more at the same time.
const DIRECTORIES_MAX: usize = 4096;
/// A path that begins at a greater inode than this does not begin at the root.
const ROOT_INODE: u64 = 1;

/// The target of an attempt.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Route {
    /// The primary of the cluster, which may redirect.
    Primary,
    /// The primary of the cluster, which must plan the change itself.
    PrimaryOnly,
    Shard {
        id: u64,
        address: String,
    },
}

#[derive(Default)]
pub(crate) struct Routes {
    /// `None` until the first redirect.
    known: Mutex<Option<Known>>,
}

#[derive(Default)]
struct Known {
    list: v1::ShardList,
    /// For the paths that the map does not decide: the shard that was last named for their directory.
    directories: BTreeMap<Directory, u64>,
    /// The shard that was named last. A new directory usually lies beside the last one.
    last_shard: u64,
    /// The addresses that have failed for this client, and until when they are not asked.
    avoided: BTreeMap<String, Instant>,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Directory {
    base_inode: u64,
    path: Bytes,
}

impl Routes {
    /// Returns the target of the first attempt.
    pub(crate) fn first(&self, op: &Op, now: impl FnOnce() -> Instant) -> Route {
        match (&*self.known.lock(), op) {
            // In place of an avoided node, the primary of the cluster may know a new one.
            (Some(known), Op::Mutate(change)) => {
                let route = known.route(known.guess(change), now());
                route.unwrap_or(Route::Primary)
            }
            _ => Route::Primary,
        }
    }

    /// Learns from a redirect, and returns the target of the next attempt.
    pub(crate) fn follow(&self, op: &Op, redirect: v1::Redirect, now: Instant) -> Route {
        let mut known = self.known.lock();
        let known = known.get_or_insert_default();
        known.list = redirect.shards.unwrap_or_default();
        if redirect.is_final {
            return Route::PrimaryOnly;
        }
        if let Op::Mutate(change) = op
            && let Scope::Paths(paths) = change.scope()
            && let Some(path) = paths.first()
        {
            if known.directories.len() >= DIRECTORIES_MAX {
                known.directories.clear();
            }
            let directory = Directory::of(change, path);
            known.directories.insert(directory, redirect.shard);
        }
        known.last_shard = redirect.shard;
        let route = known.route(redirect.shard, now);
        route.unwrap_or(Route::PrimaryOnly)
    }

    /// Forgets the primary of a shard, because that node says that it is not.
    pub(crate) fn forget(&self, shard: u64) {
        if let Some(known) = &mut *self.known.lock() {
            known.list.primaries.retain(|it| it.shard != shard);
        }
    }

    pub(crate) fn avoid(&self, address: &str, until: Instant) {
        if let Some(known) = &mut *self.known.lock() {
            known.avoided.insert(address.to_owned(), until);
        }
    }
}

impl Known {
    fn guess(&self, change: &v1::Mutate) -> u64 {
        let Scope::Paths(paths) = change.scope() else {
            return CONTROL_SHARD;
        };
        // Shard 0 has all branches, and the files that are named by their inodes.
        let is_of_control =
            |it: &v1::Path| it.tree != 0 || (it.base_inode > ROOT_INODE && it.path.is_empty());
        let Some(first) = paths.first().filter(|_| !paths.iter().any(is_of_control)) else {
            return CONTROL_SHARD;
        };
        match &self.list.map {
            Some(map) if paths.iter().all(|it| it.base_inode <= ROOT_INODE) => {
                let sets = paths.iter().map(|it| map.covering(&it.path));
                let all = sets.fold(ShardSet::default(), ShardSet::with);
                all.only().unwrap_or(CONTROL_SHARD)
            }
            _ => {
                let named = self.directories.get(&Directory::of(change, first));
                named.copied().unwrap_or(self.last_shard)
            }
        }
    }

    /// Returns `None` if the primary of the shard is avoided.
    fn route(&self, id: u64, now: Instant) -> Option<Route> {
        let Some(primary) = self.list.primary(id).filter(|_| id != CONTROL_SHARD) else {
            return Some(Route::Primary);
        };
        let address = primary.address.clone();
        let is_asked = self.avoided.get(&address).is_none_or(|until| *until <= now);
        is_asked.then_some(Route::Shard { id, address })
    }
}

impl Directory {
    /// Returns the directory that contains the path. The path of a change of an object is its bucket already.
    fn of(change: &v1::Mutate, path: &v1::Path) -> Directory {
        let end = match change.op {
            Some(mutate::Op::ChangeObject(_)) => Some(path.path.len()),
            _ => path.path.iter().rposition(|byte| *byte == b'/'),
        };
        Directory {
            base_inode: path.base_inode,
            path: path.path.slice(..end.unwrap_or(0)),
        }
    }
}
