//! Finds the shards that a change needs (FOLD-L2).
//!
//! The rows that this reads may belong to other shards, and may be out of date. But if the planner has all shards of the
//! result, then it also has all these rows.
use super::totals::Bound;
use super::{Planning, Unplanned};
use crate::state::walk::{self, Names};
use crate::state::{ROOT_INODE, held, locks, totals};
use crate::view::Keyspace;
use bytes::Bytes;
use dfs_wire::limits::PATH_BYTES_MAX;
use dfs_wire::shards::{Scope, ShardSet, names};
use dfs_wire::v1;
use dfs_wire::v1::mutate::Op;

/// The shards that a change needs, and the paths from the root because of which it needs them.
#[derive(Debug, Default)]
pub(crate) struct Reach {
    pub(crate) shards: ShardSet,
    pub(crate) paths: Vec<Bytes>,
}

/// The place of one path of a request.
enum Place {
    Path(Bytes),
    Shards(ShardSet),
}

impl Reach {
    pub(crate) fn everything() -> Reach {
        Reach {
            shards: ShardSet::ALL,
            paths: Vec::new(),
        }
    }

    pub(crate) fn of(
        planning: Planning<'_>,
        map: &v1::ShardMap,
        request: &v1::Mutate,
    ) -> Result<Reach, Unplanned> {
        let mut reach = Reach::default();
        let paths = match request.scope() {
            Scope::Everything => return Ok(Reach::everything()),
            Scope::Paths(paths) => paths,
            Scope::WithControl(paths) => {
                reach.shards = ShardSet::CONTROL;
                paths
            }
        };
        let makes_parents = matches!(&request.op, Some(Op::MakeDirectory(op)) if op.parents);
        for path in paths {
            let shards = match from_root(planning, path)? {
                Place::Shards(shards) => shards,
                Place::Path(path) => {
                    let path = widened(planning, path, makes_parents)?;
                    let shards = map.covering(&path);
                    reach.paths.push(path);
                    shards
                }
            };
            reach.shards = reach.shards.with(shards);
        }
        Ok(reach)
    }
}

fn from_root(planning: Planning<'_>, path: v1::Path) -> Result<Place, Unplanned> {
    // Shard 0 has all branches. It also refuses the paths that are too long.
    if path.tree != 0 || path.path.len() > PATH_BYTES_MAX {
        return Ok(Place::Shards(ShardSet::CONTROL));
    }
    if matches!(path.base_inode, 0 | ROOT_INODE) {
        return Ok(Place::Path(path.path));
    }
    let base = path.base_inode;
    if let Some(mut parts) = walk::names_to(base, |at| planning.place(0, at))? {
        parts.push(path.path);
        return Ok(Place::Path(Bytes::from(parts.join(&b'/'))));
    }
    if planning.place(0, base)?.is_none() && is_unnamed(planning, base)? {
        return Ok(Place::Shards(ShardSet::CONTROL));
    }
    // It is a file with several names, or was removed, or another shard has just made it.
    Ok(Place::Shards(ShardSet::ALL))
}

fn is_unnamed(planning: Planning<'_>, inode: u64) -> Result<bool, Unplanned> {
    let own = planning.entry(0, inode, &[])?;
    if !own.is_some_and(|own| own.value.is_unnamed) {
        return Ok(false);
    }
    // A release in flight may have been planned while the file had a name in another shard. The overlay then lacks the
    // last holds and locks from there, and does not show that the release deletes the file.
    let rows = [held::holders_key(0, inode), locks::key(0, inode)];
    let releasing = rows
        .iter()
        .find_map(|key| planning.overlay.writer(Keyspace::Control, key));
    releasing.map_or(Ok(true), |ticket| Err(Unplanned::Blocked(ticket)))
}

/// Shortens the path to its first directory with rules, because all changes below that one share its totals (FOLD-Q4), or
/// to its first missing directory, which the change may make.
fn widened(planning: Planning<'_>, path: Bytes, makes_parents: bool) -> Result<Bytes, Unplanned> {
    let has_totals = planning.overlay.totals.are_used(planning.folded)?;
    if !has_totals && !makes_parents {
        return Ok(path);
    }
    let seen = planning.overlay.bounded(planning.folded, Bound::Most);
    let parts: Vec<&[u8]> = names(&path).collect();
    let mut at = ROOT_INODE;
    for (depth, name) in parts.iter().enumerate() {
        if has_totals && totals::of(&seen, at)?.is_some_and(|row| !row.rules.is_empty()) {
            return Ok(joined(&parts[..depth]));
        }
        match planning.entry(0, at, name)? {
            Some(entry) if entry.value.kind() == v1::Kind::Directory => at = entry.value.inode,
            _ => return Ok(joined(&parts[..=depth])),
        }
    }
    Ok(joined(&parts))
}

fn joined(parts: &[&[u8]]) -> Bytes {
    Bytes::from(parts.join(&b'/'))
}
