//! Decides who may undo a change or restore an entry (FOLD-U7).
//!
//! The owner of a directory or a file needs no permission to write it, because the owner could change its mode.
use super::bits::{Node, READ, SEARCH, SET_GID, SET_IDS, STICKY, WRITE};
use super::subtree;
use super::target::{Imposed, is_regular};
use super::way::{Above, climb, is_open_to_users};
use super::who::Who;
use crate::plan::{Planning, Unplanned};
use crate::read::{At, Name, Version};
use crate::state::values::EntryValue;
use crate::state::walk::{self, Names, Operation};
use crate::view::Snapshot;
use dfs_wire::limits::USER_XATTRS;
use dfs_wire::pins::HISTORY_ATTRIBUTE;
use dfs_wire::v1::SpecialKind;
use dfs_wire::{Code, Refusal, v1};

impl Who<'_> {
    /// Returns the directory of a name if the user may search it, and all directories above it.
    fn reached<N: Names>(self, state: &N, at: &Name) -> Result<Option<EntryValue>, N::Stop> {
        let directory = walk::entry_of(state, at.tree, at.parent)?.map(|row| row.value);
        let Some(directory) = directory.filter(|it| it.inode == at.parent) else {
            return Ok(None);
        };
        let is_open = self.may(Node::from(&directory), SEARCH)
            && climb(state, self, at.tree, at.parent, SEARCH)? == Above::Open;
        Ok(is_open.then_some(directory))
    }

    pub(crate) fn may_reach<N: Names>(self, state: &N, at: &Name) -> Result<bool, N::Stop> {
        let is_root = at.parent == 0;
        Ok(is_open_to_users(state, at.tree)? && (is_root || self.reached(state, at)?.is_some()))
    }

    /// Returns whether the user could reach a version at its time. `shows_data`: its bytes or its extended attributes
    /// come back without its permissions, so the user must also have been able to read it.
    pub(crate) fn may_use_past(
        self,
        snapshot: &Snapshot,
        old: &Version,
        shows_data: bool,
    ) -> Result<bool, Refusal> {
        let who = Who {
            grants: &[],
            ..self
        };
        let node = Node::from(&old.entry);
        let may_read = !shows_data || who.owns(node) || who.may(node, READ);
        Ok(may_read && who.may_reach(&At::lsn(snapshot, old.lsn)?, &old.at)?)
    }

    /// Returns whether the user may add or remove this name of the entry.
    pub(crate) fn may_name(
        self,
        planning: &Planning<'_>,
        at: &Name,
        entry: &EntryValue,
    ) -> Result<bool, Unplanned> {
        let Some(directory) = self.reached(planning, at)? else {
            return Ok(false);
        };
        let directory = Node::from(&directory);
        let is_protected = directory.attr.mode & STICKY != 0 && !self.owns(Node::from(entry));
        Ok(self.owns(directory) || (self.may(directory, WRITE | SEARCH) && !is_protected))
    }

    /// Returns whether the user may give an entry another parent, as far as the entry itself decides.
    pub(crate) fn may_move(self, entry: &EntryValue) -> bool {
        let node = Node::from(entry);
        node.kind != v1::Kind::Directory || self.owns(node) || self.may(node, WRITE)
    }

    /// Returns whether the user may bring back a removed entry with its owner. Devices and programs that run with the
    /// rights of others may have been removed because they were dangerous.
    pub(crate) fn may_revive(self, entry: &EntryValue) -> bool {
        let node = Node::from(entry);
        let kind = entry.special.unwrap_or_default().kind();
        let is_device = matches!(
            kind,
            SpecialKind::CharacterDevice | SpecialKind::BlockDevice
        );
        !is_device && !self.lends_rights(node)
    }

    /// Returns whether the user may bring back an entry that somebody else has removed. A file needs the permission for
    /// a copy. The entries below a directory come back unchecked, so it needs all permissions.
    pub(crate) fn may_bring_back(self, entry: &EntryValue) -> bool {
        let node = Node::from(entry);
        match node.kind {
            _ if self.owns(node) => true,
            v1::Kind::Directory => self.may(node, READ | WRITE | SEARCH),
            v1::Kind::File => self.may(node, READ),
            _ => true,
        }
    }

    /// Returns whether a file has a set-uid or set-gid bit that the user could not set.
    fn lends_rights(self, node: Node<'_>) -> bool {
        let bits = match (self.owns(node), self.is_in(node.attr.gid)) {
            (true, true) => 0,
            (true, false) => SET_GID,
            (false, _) => SET_IDS,
        };
        node.kind != v1::Kind::Directory && node.attr.mode & bits != 0
    }

    /// Returns whether the user may give an existing file a further name, as for a hard link.
    pub(crate) fn may_link(self, entry: &EntryValue) -> bool {
        let node = Node::from(entry);
        let is_shared = is_regular(entry) && self.may(node, READ | WRITE);
        self.owns(node) || (is_shared && !self.lends_rights(node))
    }

    /// Returns whether the user may give an entry other bytes or times, and the attributes of `wanted`.
    pub(crate) fn may_change(self, present: &EntryValue, wanted: &EntryValue) -> bool {
        let (node, new) = (Node::from(present), Node::from(wanted));
        let keeps_group = node.attr.gid == new.attr.gid;
        let may_set = self.may_set_history(&present.xattrs, &wanted.xattrs);
        if node.attr.uid != new.attr.uid || self.lends_rights(new) || !may_set {
            return false;
        }
        if self.owns(node) {
            return keeps_group || self.is_in(new.attr.gid);
        }
        let of_owner = |entry: &EntryValue| {
            let is_sticky = Node::from(entry).attr.mode & STICKY != 0;
            let mut xattrs = entry.xattrs.clone();
            xattrs.retain(|xattr| is_sticky || !xattr.name.starts_with(USER_XATTRS));
            // It belongs to the bytes of a file (FOLD-O3).
            xattrs.retain(|xattr| xattr.name != dfs_wire::objects::INFO);
            (entry.acl.clone(), entry.default_acl.clone(), xattrs)
        };
        (is_regular(present) || node.kind == v1::Kind::Directory)
            && self.may(node, WRITE)
            && keeps_group
            && node.attr.mode == new.attr.mode
            && of_owner(present) == of_owner(wanted)
    }

    /// FOLD-K8: only operators turn history off or on.
    pub(crate) fn may_set_history(self, present: &[v1::Xattr], wanted: &[v1::Xattr]) -> bool {
        let is_it = |xattr: &&v1::Xattr| xattr.name == HISTORY_ATTRIBUTE;
        self.user.role().includes(v1::UserRole::Operate)
            || present.iter().find(is_it) == wanted.iter().find(is_it)
    }

    /// Returns whether the user may remove everything below a directory (FOLD-M3). Also returns false if there are too many
    /// entries to check, because a refusal would end the whole undo.
    pub(crate) fn may_empty(
        self,
        planning: Planning<'_>,
        directory: &EntryValue,
    ) -> Result<bool, Unplanned> {
        let (verb, path) = ("remove", &v1::Path::default());
        match subtree::check(planning, self, Operation { verb, path }, directory, WRITE) {
            Err(Unplanned::Refused(it)) if matches!(it.code(), Code::Denied | Code::NotEmpty) => {
                Ok(false)
            }
            checked => checked.map(|()| true),
        }
    }

    /// Returns the attributes of a new entry that is made from an earlier one. It belongs to the user, like a copy.
    pub(crate) fn attr_of_copy(self, directory: &EntryValue, source: &EntryValue) -> v1::Attr {
        let source = Node::from(source);
        if self.is_in(source.attr.gid) {
            return attr_with_owner(source, self.user.uid, source.attr.gid);
        }
        let imposed = Imposed::new_in(self, Node::from(directory), source.kind);
        imposed.copied_from(source.attr).on(source.attr)
    }

    /// Returns the attributes that an existing entry gets from another inode. It keeps its owner, as after a copy.
    /// The mode of the source was chosen for its group, so a file also gets that group if the user may set it.
    /// A directory does not, because that group could then read its newer entries.
    pub(crate) fn attr_kept(self, present: &EntryValue, source: &EntryValue) -> v1::Attr {
        let (kept, source) = (Node::from(present), Node::from(source));
        let may_set = self.owns(kept) && self.is_in(source.attr.gid);
        let gid = match may_set && kept.kind != v1::Kind::Directory {
            true => source.attr.gid,
            false => kept.attr.gid,
        };
        attr_with_owner(source, kept.attr.uid, gid)
    }
}

/// Returns the attributes of an entry for this owner and group. If they differ, a file loses set-uid and set-gid.
/// A directory keeps these bits with its group, because they lend no rights there.
fn attr_with_owner(source: Node<'_>, uid: u32, gid: u32) -> v1::Attr {
    let keeps_bits =
        gid == source.attr.gid && (uid == source.attr.uid || source.kind == v1::Kind::Directory);
    v1::Attr {
        mode: source.attr.mode & !(if keeps_bits { 0 } else { SET_IDS }),
        uid,
        gid,
        mtime_ns: source.attr.mtime_ns,
    }
}
