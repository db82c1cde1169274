//! The user of one request with its grants. Also puts refusals into words.
use super::bits::{self, FOUND, Node, READ, SEARCH, WRITE};
use crate::state::walk::{self, Operation};
use dfs_rpc::access::Gate;
use dfs_rpc::caller::{Acting, Caller};
use dfs_wire::{Code, Refusal, v1};

/// A user whom permissions limit.
#[derive(Clone, Copy)]
pub(crate) struct Who<'a> {
    pub(super) user: &'a v1::User,
    /// Has the names of owners and groups.
    pub(super) gate: &'a Gate,
    /// Their signatures and expiries were checked.
    pub(super) grants: &'a [v1::Grant],
    /// Present if a machine acts for the user. Its word replaces grants (FOLD-M8).
    pub(super) acting: Option<&'a Acting>,
    /// The LSN that is read; `None`: the present.
    pub(super) past_lsn: Option<u64>,
}

impl<'a> Who<'a> {
    /// Returns `None` if the caller may do everything with files.
    pub(crate) fn of(caller: &'a Caller) -> Option<Who<'a>> {
        let verified = caller.restricted()?;
        Some(Who {
            user: &verified.user,
            gate: &verified.gate,
            grants: caller.grants(),
            acting: caller.acting(),
            past_lsn: None,
        })
    }

    pub(super) fn today(self) -> Who<'a> {
        Who {
            past_lsn: None,
            ..self
        }
    }

    /// FOLD-J4: a grant names only an inode, and branches have the inodes of the main tree. So it counts only there.
    pub(super) fn in_tree(self, tree: u64) -> Who<'a> {
        match tree {
            0 => self,
            _ => Who {
                grants: &[],
                ..self
            },
        }
    }

    /// Returns the rights that grants give for an inode at this moment; 0 if there are none.
    pub(super) fn granted(self, inode: u64) -> u32 {
        match self.acting.filter(|_| inode != 0) {
            Some(acting) if acting.has_opened => return FOUND | READ | WRITE,
            Some(_) => return FOUND,
            None => {}
        }
        let applies = |grant: &&v1::Grant| match (grant.is_of_past, self.past_lsn) {
            (true, lsn) => lsn == Some(grant.lsn),
            (false, lsn) => lsn.is_none_or(|lsn| lsn >= grant.lsn),
        };
        let of_inode = self.grants.iter().filter(|grant| grant.inode == inode);
        let valid = of_inode.filter(applies);
        valid.fold(0, |rights, grant| rights | grant.rights)
    }

    pub(super) fn owns(self, node: Node<'_>) -> bool {
        node.attr.uid == self.user.uid
    }

    pub(super) fn is_in(self, gid: u32) -> bool {
        self.user.gids.contains(&gid)
    }

    /// Decides by mode and ACL alone.
    pub(super) fn may(self, node: Node<'_>, wanted: u32) -> bool {
        bits::decide(self.user, node, wanted).1
    }

    /// Does the same for reading or writing a file, which a grant allows too.
    pub(super) fn may_use(self, node: Node<'_>, wanted: u32) -> bool {
        self.granted(node.inode) & wanted == wanted || self.may(node, wanted)
    }

    /// FOLD-M8: checks the permissions with which a process of a machine opens an inode.
    pub(super) fn need_opening(
        self,
        operation: Operation<'_>,
        node: Node<'_>,
    ) -> Result<(), Refusal> {
        let wanted = self.acting.map_or(0, |acting| acting.opens);
        match wanted == 0 || self.may(node, wanted) {
            true => Ok(()),
            false => Err(self.lacks(operation, node, wanted, &walk::show(operation.path))),
        }
    }

    /// Refuses because of mode and ACL. `shown` is the path of the inode.
    pub(super) fn lacks(
        self,
        operation: Operation<'_>,
        node: Node<'_>,
        wanted: u32,
        shown: &str,
    ) -> Refusal {
        let verb = match wanted {
            _ if wanted & WRITE != 0 => "write to",
            READ => "read",
            SEARCH if node.kind == v1::Kind::File && self.acting.is_some() => "run",
            SEARCH => "search",
            _ => "list",
        };
        let name = &self.user.name;
        let then = self.past_lsn.map(|lsn| format!(" as it was at LSN {lsn}"));
        let why = format!(
            "{name} may not {verb} {shown}{}: {}{}",
            then.unwrap_or_default(),
            self.describe(node),
            self.missing(node, wanted)
        );
        operation
            .refuse(Code::Denied, why)
            .advice(match self.past_lsn {
                Some(_) => "Use a moment at which you had the permission, or ask an administrator"
                    .to_owned(),
                None if self.owns(node) => {
                    format!("Change the mode of {shown}, which belongs to you")
                }
                None => format!(
                    "Ask {} to change the mode or the ACL of {shown}",
                    self.in_charge_of(node)
                ),
            })
    }

    /// Returns words such as "; bob lacks wx" for an inode with an ACL, whose mode does not show this.
    fn missing(self, node: Node<'_>, wanted: u32) -> String {
        let letters: String = [(READ, 'r'), (WRITE, 'w'), (SEARCH, 'x')]
            .into_iter()
            .filter(|&(bit, _)| wanted & bit != 0 && !self.may(node, bit))
            .map(|(_, letter)| letter)
            .collect();
        // No single permission is missing if different groups have one each.
        match node.acl.is_none() || letters.is_empty() {
            true => String::new(),
            false => format!("; {} lacks {letters}", self.user.name),
        }
    }

    /// Refuses an action, such as "change the mode of", unless the user owns the inode.
    pub(super) fn need_owner(
        self,
        operation: Operation<'_>,
        node: Node<'_>,
        action: &str,
    ) -> Result<(), Refusal> {
        if self.owns(node) {
            return Ok(());
        }
        let (name, owner) = (&self.user.name, self.user_name(node.attr.uid));
        let why = format!("{name} may not {action} it: only its owner {owner} may");
        let advice = format!("Ask {} to do it", self.in_charge_of(node));
        Err(operation.refuse(Code::Denied, why).advice(advice))
    }

    /// Returns whom to ask for a change. An owner without a name, such as that of the root, cannot be asked.
    fn in_charge_of(self, node: Node<'_>) -> String {
        let access = self.gate.access();
        let owner = access.user(node.attr.uid);
        let owner = owner.map(|owner| format!("{} or ", owner.name));
        format!("{}an administrator", owner.unwrap_or_default())
    }

    /// Refuses what only an administrator may do. `why` follows the name of the user.
    pub(super) fn refuse(self, operation: Operation<'_>, why: &str) -> Refusal {
        let refusal = operation.refuse(Code::Denied, format!("{} {why}", self.user.name));
        refusal.advice("Ask an administrator to do it")
    }

    /// Returns words such as "directory mode 0755, owner bob, group staff".
    pub(super) fn describe(self, node: Node<'_>) -> String {
        let v1::Attr { mode, uid, gid, .. } = node.attr;
        let kind = match node.kind {
            v1::Kind::Directory => "directory",
            v1::Kind::Symlink => "symlink",
            v1::Kind::File | v1::Kind::Unspecified => "file",
        };
        let acl = node.acl.map_or("", |_| " with an ACL");
        let (owner, group) = (self.user_name(uid), self.group_name(gid));
        format!("{kind} mode {mode:04o}{acl}, owner {owner}, group {group}")
    }

    pub(super) fn user_name(self, uid: u32) -> String {
        let access = self.gate.access();
        let name = access.user(uid).map(|user| user.name.clone());
        name.unwrap_or_else(|| format!("uid {uid}"))
    }

    pub(super) fn group_name(self, gid: u32) -> String {
        let access = self.gate.access();
        let name = access.group(gid).map(|group| group.name.clone());
        name.unwrap_or_else(|| gid.to_string())
    }
}
