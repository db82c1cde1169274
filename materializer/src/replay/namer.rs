//! Names the paths that frames change, if they cannot be folded because records before them are lost.
use std::collections::BTreeMap;

use dfs_log::FrameAt;
use dfs_wire::v1::access_changed::Fact;
use dfs_wire::v1::mutation::Kind;
use dfs_wire::{Refusal, settings, v1};

use super::{State, frames};
use crate::read::At;
use crate::state::ROOT_INODE;
use crate::state::values::PlaceValue;
use crate::state::walk::{self, Names};

/// A change of one name by a record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NamedChange {
    pub lsn: u64,
    pub log_time_us: u64,
    pub user: String,
    /// As in the change feed: `create`, `write`, `attributes`, `rename`, `exchange`, `link` or `remove`.
    /// Other actions are not about a name, and have text in place of a path.
    pub action: &'static str,
    /// It begins with `inode N` instead of the root if a lost record has made this directory, and with `branch N:`
    /// in the branch that was made at LSN N.
    pub path: Vec<u8>,
    /// False for branches, and for actions that are not about a name.
    pub is_of_main_tree: bool,
}

/// Finds directories in the last state, and in the frames that it was given since. It cannot know which frames were
/// void, or which directories the lost records have moved.
pub struct Namer {
    state: State,
    /// The parent and the name of each directory that these frames have made or moved, by its tree and inode.
    places: BTreeMap<(u64, u64), PlaceValue>,
}

impl Namer {
    pub fn new(state: State) -> Namer {
        Namer {
            state,
            places: BTreeMap::new(),
        }
    }

    /// Returns the changes of the next frame. A record has one for each name that it changes.
    pub fn changes(&mut self, at: &FrameAt) -> Result<Vec<NamedChange>, Refusal> {
        let mut changes: Vec<NamedChange> = Vec::new();
        for (lsn, record) in (at.first_lsn..).zip(frames::records(at)?) {
            for kind in record.mutations.iter().filter_map(|it| it.kind.as_ref()) {
                let (action, path, is_of_main_tree) = match (changed(kind), other_change(kind)) {
                    (Some((action, tree, parent, name)), _) => {
                        (action, self.path(tree, parent, name)?, tree == 0)
                    }
                    (None, Some((action, what))) if !record.actor.is_empty() => {
                        (action, what.into_bytes(), false)
                    }
                    _ => continue,
                };
                self.note(kind);
                if changes
                    .last()
                    .is_none_or(|last| last.lsn != lsn || last.path != path)
                {
                    changes.push(NamedChange {
                        lsn,
                        log_time_us: at.log_time_us,
                        user: record.actor.clone(),
                        action,
                        path,
                        is_of_main_tree,
                    });
                }
            }
        }
        Ok(changes)
    }

    fn note(&mut self, kind: &Kind) {
        let (inode, parent, name) = match kind {
            Kind::Made(m) if m.kind() == v1::Kind::Directory => (m.inode, m.parent, &m.name),
            Kind::Moved(m) if m.kind() == v1::Kind::Directory => (m.inode, m.to_parent, &m.to_name),
            _ => return,
        };
        let place = PlaceValue {
            parent,
            name: name.clone(),
            ..PlaceValue::default()
        };
        self.places.insert((kind.branch(), inode), place);
    }

    fn place(&self, tree: u64, directory: u64) -> Result<Option<PlaceValue>, Refusal> {
        if let Some(place) = self.places.get(&(tree, directory)) {
            return Ok(Some(place.clone()));
        }
        match At::head(self.state.snapshot()).place(tree, directory)? {
            // The state does not know a branch that was made after it.
            None if tree != 0 => self.place(0, directory),
            place => Ok(place),
        }
    }

    fn path(&self, tree: u64, directory: u64, name: &[u8]) -> Result<Vec<u8>, Refusal> {
        // The lost records may have left a cycle among the known directories. The climb ends there too.
        let (top, names) = walk::climb(directory, |at| self.place(tree, at))?;
        let mut path: Vec<u8> = Vec::new();
        if tree != 0 {
            path.extend(format!("branch {tree}:").into_bytes());
        }
        if top > ROOT_INODE {
            path.extend(format!("inode {top}").into_bytes());
        }
        for part in names.iter().map(|it| &it[..]).chain([name]) {
            path.push(b'/');
            path.extend_from_slice(part);
        }
        Ok(path)
    }
}

/// Returns the action, and the tree, the parent and the name that it changes.
fn changed(kind: &Kind) -> Option<(&'static str, u64, u64, &[u8])> {
    Some(match kind {
        Kind::Made(m) => ("create", m.tree, m.parent, &m.name[..]),
        Kind::Removed(m) => ("remove", m.tree, m.parent, &m.name[..]),
        Kind::Moved(m) => ("rename", m.tree, m.to_parent, &m.to_name[..]),
        Kind::Exchanged(m) => ("exchange", m.tree, m.first_parent, &m.first_name[..]),
        Kind::Linked(m) => ("link", m.tree, m.to_parent, &m.to_name[..]),
        Kind::ContentSet(m) => ("write", m.tree, m.parent, &m.name[..]),
        Kind::Spliced(m) => ("write", m.tree, m.parent, &m.name[..]),
        Kind::AttrSet(m) => ("attributes", m.tree, m.parent, &m.name[..]),
        Kind::XattrSet(m) => ("attributes", m.tree, m.parent, &m.name[..]),
        Kind::AclSet(m) => ("attributes", m.tree, m.parent, &m.name[..]),
        _ => return None,
    })
}

/// Returns the action and the subject of a change of the cluster that somebody may have to repeat.
fn other_change(kind: &Kind) -> Option<(&'static str, String)> {
    Some(match kind {
        Kind::AccessChanged(changed) => (
            "access",
            match changed.fact.as_ref()? {
                Fact::User(user) => format!("user {} changed", user.name),
                Fact::UserRemoved(uid) => format!("uid {uid} removed"),
                Fact::KeyRemoved(id) => format!("key {id} removed"),
                Fact::Security(_) => "mode of security changed".to_owned(),
                _ => "groups, keys, tokens or issuers changed".to_owned(),
            },
        ),
        Kind::PinSet(pin) => (
            "pin",
            v1::PinId::new(pin.kind(), pin.name.clone()).to_string(),
        ),
        Kind::PinRemoved(id) => ("unpin", id.to_string()),
        Kind::RulesSet(set) => ("set rules", set.path.clone()),
        Kind::SettingChanged(changed) => {
            let known = settings::by_number(changed.setting);
            ("config", known.map_or("a setting", |it| it.name).to_owned())
        }
        Kind::ShardsSet(map) => {
            let paths = map
                .shards
                .iter()
                .map(|it| String::from_utf8_lossy(&it.first_path));
            let paths = Vec::from_iter(paths.map(|it| format!("/{it}")));
            (
                "shards",
                format!("the map, with shards from {}", paths.join(", ")),
            )
        }
        Kind::SlicesSet(map) => ("shards", format!("copies of entries: {}", copies(map))),
        Kind::BucketsSet(map) => (
            "shards",
            format!("copies of the block map: {}", copies(map)),
        ),
        _ => return None,
    })
}

fn copies(map: &v1::SliceMap) -> String {
    match map.copies {
        0 => "all".to_owned(),
        copies => copies.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::{Kind, other_change, v1};

    #[test]
    fn changes_of_shards_and_slices_can_be_repeated_from_their_names() {
        let mut shards = v1::ShardMap::undivided();
        shards.shards.push(v1::Shard {
            first_path: "a/b".into(),
            ..v1::Shard::default()
        });
        let slices = |copies| v1::SliceMap {
            copies,
            ..v1::SliceMap::default()
        };
        for (kind, subject) in [
            (Kind::ShardsSet(shards), "the map, with shards from /, /a/b"),
            (Kind::SlicesSet(slices(2)), "copies of entries: 2"),
            (Kind::BucketsSet(slices(0)), "copies of the block map: all"),
        ] {
            assert_eq!(other_change(&kind), Some(("shards", subject.to_owned())));
        }
    }
}
