//! Says which events a record has. Their order is a part of their ids, so it must never change (FOLD-R6).
use bytes::Bytes;
use dfs_wire::v1::mutation::Kind;
use dfs_wire::v1::{self, FeedAction};

/// A name in a directory. The root has the parent 0. A file that is named by its inode is its own parent.
#[derive(Clone, Copy)]
pub(crate) struct Spot<'a> {
    pub(crate) tree: u64,
    pub(crate) parent: u64,
    pub(crate) name: &'a Bytes,
}

/// An event whose paths are not resolved yet.
pub(crate) struct Change<'a> {
    pub(crate) tree: u64,
    pub(crate) action: FeedAction,
    pub(crate) before: Option<Spot<'a>>,
    pub(crate) after: Option<Spot<'a>>,
    pub(crate) inode: u64,
    /// The second entry of an exchange, or 0.
    pub(crate) other_inode: u64,
    /// The kind of the entry. Only mutations of names have it.
    pub(crate) kind: Option<i32>,
    /// Its record undoes other changes.
    pub(crate) is_undo: bool,
}

/// The cluster's own work, such as merging extents and reaping, has neither a slot nor a name.
pub(super) fn is_own_work(record: &v1::Record) -> bool {
    record.slot.is_none() && record.actor.is_empty()
}

pub(crate) fn of(record: &v1::Record) -> Vec<Change<'_>> {
    let mut changes: Vec<Change<'_>> = Vec::new();
    if is_own_work(record) {
        return changes;
    }
    for kind in record.mutations.iter().filter_map(|it| it.kind.as_ref()) {
        if let Some(change) = of_name(kind) {
            changes.push(change);
        } else if let Some(change) = of_entry(kind) {
            // A request that makes or writes a file also sets its attributes, and is still one event.
            match changes.iter().rposition(|it| it.inode == change.inode) {
                None => changes.push(change),
                Some(n) if changes[n].action == FeedAction::Attributes => changes[n] = change,
                Some(_) => {}
            }
        } else if let Kind::Undone(_) = kind {
            // It follows the mutations that it describes.
            changes.iter_mut().for_each(|it| it.is_undo = true);
        }
    }
    changes
}

fn spot(tree: u64, parent: u64, name: &Bytes) -> Option<Spot<'_>> {
    Some(Spot { tree, parent, name })
}

/// Describes a mutation that makes, removes or moves names.
fn of_name(kind: &Kind) -> Option<Change<'_>> {
    let tree = kind.branch();
    let other_inode = match kind {
        Kind::Exchanged(m) => m.second_inode,
        _ => 0,
    };
    let (action, before, after, inode, kind) = match kind {
        Kind::Made(m) => {
            let at = spot(tree, m.parent, &m.name);
            match m.with_entries {
                true => (FeedAction::Restore, None, at, m.inode, m.kind),
                false => (FeedAction::Create, None, at, m.inode, m.kind),
            }
        }
        Kind::Removed(m) => {
            let at = spot(tree, m.parent, &m.name);
            (FeedAction::Remove, at, None, m.inode, m.kind)
        }
        Kind::Moved(m) => {
            let from = spot(tree, m.from_parent, &m.from_name);
            let to = spot(tree, m.to_parent, &m.to_name);
            (FeedAction::Rename, from, to, m.inode, m.kind)
        }
        Kind::Linked(m) => {
            let from = spot(tree, m.from_parent, &m.from_name);
            let to = spot(tree, m.to_parent, &m.to_name);
            (FeedAction::Link, from, to, m.inode, m.kind)
        }
        Kind::Exchanged(m) => {
            let from = spot(tree, m.first_parent, &m.first_name);
            let to = spot(tree, m.second_parent, &m.second_name);
            (FeedAction::Exchange, from, to, m.first_inode, m.first_kind)
        }
        _ => return None,
    };
    Some(Change {
        tree,
        action,
        before,
        after,
        inode,
        other_inode,
        kind: Some(kind),
        is_undo: false,
    })
}

/// Describes a mutation that changes an entry in its place.
fn of_entry(kind: &Kind) -> Option<Change<'_>> {
    let tree = kind.branch();
    let (action, at, inode) = match kind {
        Kind::ContentSet(m) => (FeedAction::Write, spot(tree, m.parent, &m.name), m.inode),
        Kind::Spliced(m) if !m.keeps_bytes => {
            (FeedAction::Write, spot(tree, m.parent, &m.name), m.inode)
        }
        Kind::AttrSet(m) => (
            FeedAction::Attributes,
            spot(tree, m.parent, &m.name),
            m.inode,
        ),
        Kind::XattrSet(m) => (
            FeedAction::Attributes,
            spot(tree, m.parent, &m.name),
            m.inode,
        ),
        Kind::AclSet(m) => (
            FeedAction::Attributes,
            spot(tree, m.parent, &m.name),
            m.inode,
        ),
        _ => return None,
    };
    Some(Change {
        tree,
        action,
        before: at,
        after: at,
        inode,
        other_inode: 0,
        kind: None,
        is_undo: false,
    })
}
