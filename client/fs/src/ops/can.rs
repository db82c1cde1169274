//! Asks what a user may do, and adapts changes of attributes to what the user of this client may do.

use dfs_wire::v1::answer::Body;
use dfs_wire::v1::request::Op;
use dfs_wire::v1::{FileAction, UserRole};
use dfs_wire::{Code, Refusal, v1};

use crate::address::Address;
use crate::entry::Seen;
use crate::fs::Fs;
use crate::links::Last;
use crate::ops::set_attr::AttrChange;
use crate::when::When;

/// The owner may list a directory and change its entries.
const OWNER_ALL: u32 = 0o700;

impl Fs {
    /// Returns whether a user may do something now, and why. `Denied` if it is another user, and this client is no
    /// administrator.
    pub async fn can(
        &self,
        user: &str,
        action: FileAction,
        at: &Address,
    ) -> Result<Seen<v1::Verdict>, Refusal> {
        let last = match action {
            FileAction::Stat | FileAction::Create | FileAction::Remove => Last::Kept,
            _ => Last::Followed,
        };
        let ask = |at: Address, _: When| {
            let op = Op::Can(v1::CanRequest {
                user: user.to_owned(),
                action: action as i32,
                path: Some(at.to_wire()),
            });
            self.ask("a permission", op, |body| match body {
                Body::Verdict(verdict) => Some(verdict),
                _ => None,
            })
        };
        match ask(at.clone(), When::Head).await {
            Err(refusal) if refusal.code() == Code::WrongKind => {
                Box::pin(self.past_links(at, When::Head, last, refusal, ask)).await
            }
            answered => answered,
        }
    }

    /// Returns whether permissions limit this client. It is known after the first answer of a materializer.
    pub fn is_restricted(&self) -> bool {
        let role = self.shared.dialog.grants.role();
        role.is_some_and(|role| !role.has_all_files())
    }

    /// Returns true if it is known that the user lacks a role. An optional request can then be left out, so that the audit
    /// shows no refusal.
    pub fn lacks_role(&self, needed: v1::UserRole) -> bool {
        let role = self.shared.dialog.grants.role();
        role.is_some_and(|role| !role.includes(needed))
    }

    /// Returns whether entries that this client makes get this owner and group if it asks for them. Otherwise they belong
    /// to the verified user.
    pub fn keeps_owner(&self, uid: u32, gid: u32) -> bool {
        match self.shared.dialog.grants.role() {
            None => true,
            Some(UserRole::Administer | UserRole::Machine) => {
                self.copies_owners || (uid, gid) != (self.config().uid, self.config().gid)
            }
            Some(_) => false,
        }
    }

    /// Returns the change that gives a copy the attributes of its source, as far as this client can keep them.
    pub fn kept_of(&self, source: AttrChange) -> AttrChange {
        match self.keeps_owner(source.uid.unwrap_or(0), source.gid.unwrap_or(0)) {
            true => source,
            false => AttrChange {
                uid: None,
                gid: None,
                ..source
            },
        }
    }

    /// Returns the mode that a directory needs while this client fills it. The caller sets the final one afterwards.
    pub fn mode_to_fill(&self, mode: u32) -> u32 {
        match self.is_restricted() {
            true => mode | OWNER_ALL,
            false => mode,
        }
    }
}
