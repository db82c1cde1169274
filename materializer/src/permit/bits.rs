//! Compares a user with the mode and the ACL of an inode, as POSIX.1e does (FOLD-M1).
use crate::state::values::EntryValue;
pub(crate) use dfs_wire::modes::{SET_GID, SET_IDS, SET_UID};
use dfs_wire::v1::{self, AclTag};

pub(super) const READ: u32 = 4;
pub(super) const WRITE: u32 = 2;
pub(super) const SEARCH: u32 = 1;
/// Every grant has this right beside `READ` and `WRITE`: the user has found the inode.
pub(super) const FOUND: u32 = 8;

pub(super) const STICKY: u32 = 0o1000;

/// The attributes of an inode that permissions depend on.
#[derive(Clone, Copy)]
pub(super) struct Node<'a> {
    pub(super) inode: u64,
    pub(super) kind: v1::Kind,
    pub(super) attr: v1::Attr,
    pub(super) acl: Option<&'a v1::Acl>,
}

impl<'a> From<&'a EntryValue> for Node<'a> {
    fn from(entry: &'a EntryValue) -> Node<'a> {
        Node {
            inode: entry.inode,
            kind: entry.kind(),
            attr: entry.attr.unwrap_or_default(),
            acl: entry.acl.as_ref(),
        }
    }
}

impl<'a> From<&'a v1::Entry> for Node<'a> {
    fn from(entry: &'a v1::Entry) -> Node<'a> {
        Node {
            inode: entry.inode,
            kind: entry.kind(),
            attr: entry.attr.unwrap_or_default(),
            acl: entry.acl.as_ref(),
        }
    }
}

/// The class of users whose permissions apply. Only the first class that includes the user counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Class {
    Owner,
    NamedUser,
    Group,
    Other,
}

/// Returns the class of the user, and whether it has all wanted permissions.
pub(super) fn decide(user: &v1::User, node: Node<'_>, wanted: u32) -> (Class, bool) {
    let v1::Attr { mode, uid, gid, .. } = node.attr;
    let has = |bits: u32| bits & wanted == wanted;
    if uid == user.uid {
        return (Class::Owner, has(mode >> 6));
    }
    // With an ACL, the bits of the group are its mask.
    let mask = mode >> 3;
    let Some(acl) = node.acl else {
        return match user.gids.contains(&gid) {
            true => (Class::Group, has(mask)),
            false => (Class::Other, has(mode)),
        };
    };
    let mut of_groups = None;
    for entry in &acl.entries {
        let group = match entry.tag() {
            AclTag::User if entry.id == user.uid => {
                return (Class::NamedUser, has(entry.perms & mask));
            }
            AclTag::GroupObj => gid,
            AclTag::Group => entry.id,
            _ => continue,
        };
        if user.gids.contains(&group) {
            // A single entry must have all permissions.
            of_groups = Some(of_groups == Some(true) || has(entry.perms & mask));
        }
    }
    match of_groups {
        Some(is_allowed) => (Class::Group, is_allowed),
        None => (Class::Other, has(mode)),
    }
}
