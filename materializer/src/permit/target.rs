//! An entry that a change names. Has the rules for adding and removing its name, and for its attributes (FOLD-M2).
use super::bits::{Node, READ, SEARCH, SET_GID, SET_IDS, STICKY, WRITE};
use super::way::{Reached, shown};
use super::who::Who;
use crate::state::values::EntryValue;
use crate::state::walk::{self, Operation};
use dfs_wire::limits::USER_XATTRS;
use dfs_wire::{Code, Refusal, v1};

/// A user who may only write can set a time to "now". Clocks of clients differ by up to this much.
const NOW_WITHIN_NS: u64 = 300 * 1_000_000_000;

/// The end of a path that a user has reached.
pub(super) struct Target<'a> {
    pub(super) who: Who<'a>,
    pub(super) verb: &'static str,
    pub(super) path: v1::Path,
    pub(super) reached: Reached,
}

/// The parts of the attributes of a new or replaced entry that the request cannot choose.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Imposed {
    uid: u32,
    gid: u32,
    mode: Option<u32>,
    mtime_ns: Option<i64>,
    /// Bits of the mode.
    cleared: u32,
    added: u32,
}

impl Imposed {
    pub(crate) fn on(self, asked: v1::Attr) -> v1::Attr {
        v1::Attr {
            mode: self.mode.unwrap_or(asked.mode) & !self.cleared | self.added,
            uid: self.uid,
            gid: self.gid,
            mtime_ns: self.mtime_ns.unwrap_or(asked.mtime_ns),
        }
    }

    /// Returns the attributes for a new entry in a directory.
    pub(super) fn new_in(who: Who<'_>, directory: Node<'_>, kind: v1::Kind) -> Imposed {
        let inherits = directory.attr.mode & SET_GID != 0;
        let primary = who.user.gids.first().copied();
        let gid = primary.filter(|_| !inherits).unwrap_or(directory.attr.gid);
        let is_directory = kind == v1::Kind::Directory;
        Imposed {
            uid: who.user.uid,
            gid,
            cleared: if is_directory || who.is_in(gid) {
                0
            } else {
                SET_GID
            },
            added: if is_directory && inherits { SET_GID } else { 0 },
            ..Imposed::default()
        }
    }

    /// Returns the attributes for a file whose content is replaced. Only its owner chooses the mode and the time.
    pub(super) fn kept(who: Who<'_>, file: Node<'_>, mode: Option<u32>, now_ns: i64) -> Imposed {
        let v1::Attr { uid, gid, .. } = file.attr;
        let mode = mode.filter(|_| who.owns(file));
        Imposed {
            uid,
            gid,
            mode: Some(mode.unwrap_or(file.attr.mode & !SET_IDS)),
            mtime_ns: (!who.owns(file)).then_some(now_ns),
            cleared: if who.is_in(gid) { 0 } else { SET_GID },
            added: 0,
        }
    }

    /// Returns the attributes for an entry whose ACL changes. That changes its mode, so the rule of `chmod` applies.
    pub(super) fn with_acl(who: Who<'_>, node: Node<'_>) -> Imposed {
        let v1::Attr { uid, gid, .. } = node.attr;
        let keeps = node.kind == v1::Kind::Directory || who.is_in(gid);
        Imposed {
            uid,
            gid,
            cleared: if keeps { 0 } else { SET_GID },
            ..Imposed::default()
        }
    }

    /// A copy keeps set-uid and set-gid only with the owner and the group of its source.
    pub(super) fn copied_from(mut self, source: v1::Attr) -> Imposed {
        if (source.uid, source.gid) != (self.uid, self.gid) {
            self.cleared |= SET_IDS;
        }
        self
    }
}

pub(super) fn is_regular(entry: &EntryValue) -> bool {
    entry.kind() == v1::Kind::File && entry.special.is_none()
}

/// Refuses to remove an entry of another user from a sticky directory of another user.
pub(super) fn check_sticky(
    who: Who<'_>,
    operation: Operation<'_>,
    directory: Node<'_>,
    entry: Node<'_>,
    shown: impl FnOnce() -> String,
) -> Result<(), Refusal> {
    if directory.attr.mode & STICKY == 0 || who.owns(directory) || who.owns(entry) {
        return Ok(());
    }
    let (name, owner) = (&who.user.name, who.user_name(entry.attr.uid));
    let why = format!(
        "{name} may not remove an entry of {owner} from {}, which is sticky: {}",
        shown(),
        who.describe(directory)
    );
    let advice = format!("Ask {owner}, the owner of the directory or an administrator to do it");
    Err(operation.refuse(Code::Denied, why).advice(advice))
}

impl Target<'_> {
    pub(super) fn operation(&self) -> Operation<'_> {
        Operation {
            verb: self.verb,
            path: &self.path,
        }
    }

    pub(super) fn entry(&self) -> Option<&EntryValue> {
        self.reached.located.entry.as_ref().map(|row| &row.value)
    }

    /// Returns the directory that has the name.
    pub(super) fn directory(&self) -> Result<Node<'_>, Refusal> {
        let located = &self.reached.located;
        let why = located.stays().unwrap_or("its directory is not known");
        let above = located.above.as_deref().map(Node::from);
        above.ok_or_else(|| self.operation().refuse(Code::Invalid, why))
    }

    pub(super) fn directory_shown(&self) -> String {
        match self.path.path.iter().all(|byte| *byte == b'/') {
            true => "the directory above it".to_owned(),
            false => shown(&self.path, self.reached.depth),
        }
    }

    /// Checks a permission on the entry itself, if there is one.
    pub(super) fn need(&self, wanted: u32) -> Result<(), Refusal> {
        match self.entry().map(Node::from) {
            Some(node) if !self.who.may_use(node, wanted) => {
                let shown = walk::show(&self.path);
                Err(self.who.lacks(self.operation(), node, wanted, &shown))
            }
            _ => Ok(()),
        }
    }

    pub(super) fn need_owner(&self, action: &str) -> Result<(), Refusal> {
        match self.entry() {
            Some(entry) => self
                .who
                .need_owner(self.operation(), Node::from(entry), action),
            None => Ok(()),
        }
    }

    /// Checks that the name may be added. If it exists, checks that it may be removed or replaced.
    pub(super) fn need_name(&self) -> Result<(), Refusal> {
        let (who, operation, directory) = (self.who, self.operation(), self.directory()?);
        let shown = || self.directory_shown();
        if !who.may(directory, WRITE | SEARCH) {
            return Err(who.lacks(operation, directory, WRITE | SEARCH, &shown()));
        }
        match self.entry() {
            Some(entry) => check_sticky(who, operation, directory, Node::from(entry), shown),
            None => Ok(()),
        }
    }

    /// Checks that the entry may move to the place of `to`. A directory that gets another parent is changed too.
    pub(super) fn need_move(&self, to: &Target<'_>) -> Result<(), Refusal> {
        self.need_name()?;
        let is_directory = self
            .entry()
            .is_some_and(|it| it.kind() == v1::Kind::Directory);
        match is_directory && self.reached.located.parent != to.reached.located.parent {
            true => self.need(WRITE),
            false => Ok(()),
        }
    }

    /// As `protected_hardlinks` in Linux: nobody can keep a file of another user without the permission to read and write it.
    pub(super) fn need_link(&self) -> Result<(), Refusal> {
        let is_shared = |entry: &EntryValue| {
            let node = Node::from(entry);
            is_regular(entry)
                && node.attr.mode & SET_IDS == 0
                && self.who.may_use(node, READ | WRITE)
        };
        match self.entry().is_some_and(is_shared) {
            true => Ok(()),
            false => self.need_owner("make a hard link to"),
        }
    }

    /// Checks a change of times. Returns true if they have to become the time of the primary.
    pub(super) fn need_times(&self, times: &[Option<i64>], now_ns: i64) -> Result<bool, Refusal> {
        if self
            .entry()
            .is_none_or(|entry| self.who.owns(Node::from(entry)))
        {
            return Ok(false);
        }
        let mut times = times.iter().flatten();
        if times.any(|time_ns| time_ns.abs_diff(now_ns) > NOW_WITHIN_NS) {
            self.need_owner("choose a time for")?;
        }
        self.need(WRITE).map(|()| true)
    }

    /// Checks a change of mode, owner or group. Returns the mode to set.
    pub(super) fn need_attr(&self, op: &v1::SetAttr) -> Result<Option<u32>, Refusal> {
        let (who, Some(entry)) = (self.who, self.entry()) else {
            return Ok(op.mode);
        };
        let before = entry.attr.unwrap_or_default();
        let is_chown = op.uid.is_some() || op.gid.is_some();
        if op.uid.is_some_and(|uid| uid != before.uid) {
            return Err(who.refuse(self.operation(), "may not give it another owner"));
        }
        if op.mode.is_some() || is_chown {
            self.need_owner("change the mode, owner or group of")?;
        }
        let gid = op.gid.unwrap_or(before.gid);
        if gid != before.gid && !who.is_in(gid) {
            let why = format!("is not a member of the group {}", who.group_name(gid));
            return Err(who.refuse(self.operation(), &why));
        }
        Ok(match op.mode {
            mode if entry.kind() == v1::Kind::Directory => mode,
            Some(mode) if !who.is_in(gid) => Some(mode & !SET_GID),
            None if is_chown => Some(before.mode & !SET_IDS),
            mode => mode,
        })
    }

    /// Writers may change the attributes `user.*` of files, and of directories that are not sticky.
    pub(super) fn need_xattrs(&self, op: &v1::SetXattr) -> Result<(), Refusal> {
        let Some(entry) = self.entry().filter(|it| !self.who.owns(Node::from(*it))) else {
            return Ok(());
        };
        let mut names = op.set.iter().map(|xattr| &xattr.name).chain(&op.remove);
        let is_sticky = entry.attr.unwrap_or_default().mode & STICKY != 0;
        let is_shared = is_regular(entry) || entry.kind() == v1::Kind::Directory && !is_sticky;
        match is_shared && names.all(|name| name.starts_with(USER_XATTRS)) {
            true => self.need(WRITE),
            false => self.need_owner("change these attributes of"),
        }
    }

    /// Returns the mutation that clears set-uid and set-gid of a file that is written.
    pub(super) fn without_set_ids(&self) -> Option<v1::AttrSet> {
        let (at, entry) = (&self.reached.located, self.entry()?);
        let mode = entry.attr?.mode;
        (mode & SET_IDS != 0).then(|| v1::AttrSet {
            tree: at.tree,
            parent: at.parent,
            name: at.name.clone(),
            inode: entry.inode,
            mode: Some(mode & !SET_IDS),
            ..v1::AttrSet::default()
        })
    }
}
