//! Makes, finds, compares and deletes branches. A branch is a writable copy of the whole tree (FOLD-J1).

mod left_open;
pub(crate) mod merge;
mod old_names;
mod order;
mod renames;
pub(crate) mod steps;

use std::collections::BTreeSet;

use dfs_wire::v1::answer::Body;
use dfs_wire::v1::request::Op;
use dfs_wire::v1::{NamedPinKind, PinId};
use dfs_wire::{Code, Refusal, v1};

use crate::address::{Address, MAIN_TREE};
use crate::entry::{Committed, Seen};
use crate::fs::Fs;
use crate::when::When;

/// A branch that exists.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Branch {
    pub name: String,
    /// The tree for its addresses ([`Address::in_tree`]). No later branch has the same one.
    pub tree: u64,
    /// The state of the main tree from which it starts.
    pub fork_lsn: u64,
    /// Users other than administrators may use it.
    pub is_shared: bool,
}

impl Branch {
    pub fn of(pin: &v1::NamedPin) -> Branch {
        Branch {
            name: pin.name.clone(),
            tree: pin.created_lsn,
            fork_lsn: pin.lsn,
            is_shared: pin.is_shared,
        }
    }

    pub fn pin_id(name: &str) -> PinId {
        PinId::new(NamedPinKind::Branch, name)
    }
}

impl Fs {
    /// Makes a branch of the main tree at `when`, in one record. The LSN of the answer is the tree of the branch.
    ///
    /// # Errors
    /// `Exists`: there is a branch of this name. `Trimmed`: the moment is no longer kept. `Denied`: the user is no
    /// administrator.
    pub async fn create_branch(
        &self,
        name: &str,
        when: When,
        is_shared: bool,
    ) -> Result<Committed, Refusal> {
        let options = v1::PinOptions {
            is_shared: Some(is_shared),
            ..v1::PinOptions::default()
        };
        let (id, root) = (Branch::pin_id(name), Address::root(MAIN_TREE));
        self.create_pin(&id, &root, when, options).await
    }

    /// Returns a branch. `NotFound` if there is none that this user may see, and `State` while it is being restored.
    pub async fn branch(&self, name: &str) -> Result<Branch, Refusal> {
        let report = self.pin(&Branch::pin_id(name)).await?.value;
        let pin = report.pin.unwrap_or_default();
        if pin.is_restoring() {
            let what = format!("cannot use branch `{name}`");
            let why = "its restore from an archive has not finished";
            let advice = "Wait for it. If it was interrupted, run it again: it continues";
            return Err(Refusal::new(Code::State, what, why).advice(advice));
        }
        Ok(Branch::of(&pin))
    }

    /// Deletes a branch with all its changes. The cluster frees its rows and extents in the background.
    pub async fn delete_branch(&self, name: &str) -> Result<Committed, Refusal> {
        self.remove_pin(&Branch::pin_id(name)).await
    }

    /// Returns the entries that differ between a branch at `when` and its fork, sorted by path. The time and the memory
    /// that it takes grow with the changes, and not with the tree (FOLD-J5).
    pub async fn branch_changes(
        &self,
        branch: &Branch,
        when: When,
    ) -> Result<Seen<Vec<v1::BranchChange>>, Refusal> {
        let moment = self.resolve(when).await?;
        let mut request = v1::BranchChangesRequest {
            tree: branch.tree,
            lsn: moment.lsn,
            ..v1::BranchChangesRequest::default()
        };
        let mut changes = Vec::new();
        loop {
            let op = Op::BranchChanges(request.clone());
            let page = self.ask("the changes of a branch", op, |body| match body {
                Body::BranchChanges(page) => Some(page),
                _ => None,
            });
            let mut page = page.await?.value;
            changes.append(&mut page.changes);
            if page.next.is_empty() {
                break;
            }
            request.from = page.next;
        }
        // A file with several names may be listed under one of them, and also by its inode.
        let named = changes.iter().filter(|it| !is_by_inode(it));
        let named: BTreeSet<u64> = named.filter_map(kept_inode).collect();
        changes
            .retain(|it| !is_by_inode(it) || kept_inode(it).is_none_or(|it| !named.contains(&it)));
        changes.sort_by(|one, other| one.path.cmp(&other.path));
        Ok(Seen {
            lsn: moment.lsn,
            log_time_us: moment.log_time_us,
            value: changes,
        })
    }
}

fn is_by_inode(change: &v1::BranchChange) -> bool {
    let place = change.place.as_ref();
    place.is_some_and(|it| it.name.is_empty() && it.parent != 0)
}

/// Returns the inode of an entry that was changed in its place.
fn kept_inode(change: &v1::BranchChange) -> Option<u64> {
    let inode = change.before?.inode;
    (change.after?.inode == inode).then_some(inode)
}
