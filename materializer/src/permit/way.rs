//! Follows a path for a user. A name is looked up only in a directory that the user may search, so no answer depends on
//! the names in other directories (FOLD-M1).
use super::bits::{Node, READ, SEARCH};
use super::who::Who;
use crate::plan::Unplanned;
use crate::state::ROOT_INODE;
use crate::state::values::EntryValue;
use crate::state::walk::{self, Located, Names, Operation};
use dfs_wire::limits::PATH_BYTES_MAX;
use dfs_wire::{Code, Refusal, v1};

/// A depth that includes all names of a path.
pub(super) const WHOLE_PATH: usize = usize::MAX;

/// A path, and the states in which it is checked.
pub(super) struct Way<'a, N> {
    pub(super) state: &'a N,
    /// The newest state, if `state` is a past one (FOLD-M5).
    pub(super) today: Option<&'a N>,
    pub(super) who: Who<'a>,
    pub(super) operation: Operation<'a>,
}

/// The end of a path, or its first name that does not exist.
pub(super) struct Reached {
    /// `above` is present if the last name was looked up with the permission to search.
    pub(super) located: Located,
    /// The number of names that lead to the directory of the entry.
    pub(super) depth: usize,
    pub(super) is_end: bool,
    /// The user may list all directories above the entry, and so needs no grant for its inode (FOLD-M4).
    pub(super) is_listed: bool,
}

/// Distinguishes a wait for a locked row from a refusal, which may reveal names.
pub(super) trait MayWait {
    fn is_wait(&self) -> bool;
}

impl MayWait for Refusal {
    fn is_wait(&self) -> bool {
        false
    }
}

impl MayWait for Unplanned {
    fn is_wait(&self) -> bool {
        matches!(self, Unplanned::Blocked(_))
    }
}

/// Says whether the directories above a directory let the user through.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Above {
    Open,
    Closed,
    /// The directory does not exist, or was removed with one above it.
    Gone,
}

/// Checks a permission on the directories above one, up to the root or to a directory for which there is a grant.
pub(super) fn climb<N: Names>(
    state: &N,
    who: Who<'_>,
    tree: u64,
    inode: u64,
    wanted: u32,
) -> Result<Above, N::Stop> {
    let mut at = inode;
    for _ in 0..=PATH_BYTES_MAX {
        if at == ROOT_INODE || who.granted(at) != 0 {
            return Ok(Above::Open);
        }
        let Some(place) = state.place(tree, at)?.filter(|place| !place.detached) else {
            return Ok(Above::Gone);
        };
        at = place.parent;
        // Another entry may have the name of a removed directory.
        let above = walk::entry_of(state, tree, at)?.filter(|row| row.value.inode == at);
        if above.is_some_and(|above| !who.may(Node::from(&above.value), wanted)) {
            return Ok(Above::Closed);
        }
    }
    Ok(Above::Closed)
}

/// FOLD-J4: returns false for a branch that only administrators may use.
pub(super) fn is_open_to_users<N: Names>(state: &N, tree: u64) -> Result<bool, N::Stop> {
    Ok(tree == 0 || state.branch(tree)?.is_none_or(|branch| branch.is_shared))
}

/// Returns the first `depth` names of a path, for people.
pub(super) fn shown(path: &v1::Path, depth: usize) -> String {
    let names = path.path.split(|byte| *byte == b'/');
    let names: Vec<&[u8]> = names.filter(|name| !name.is_empty()).take(depth).collect();
    walk::show(&v1::Path {
        path: names.join(&b'/').into(),
        ..path.clone()
    })
}

/// Refuses a read of the past because of a place that the user may not know.
pub(super) fn closed_today(who: Who<'_>, operation: Operation<'_>) -> Refusal {
    let name = &who.user.name;
    let why = format!("{name} may not reach or read it today, which a read of the past needs too");
    let refusal = operation.refuse(Code::Denied, why);
    refusal.advice("Ask its owner or an administrator for the permission")
}

impl<N: Names> Way<'_, N> {
    /// Finds the end of the path, with the refusals of [`walk::locate`].
    pub(super) fn locate(&self) -> Result<Reached, N::Stop> {
        let reached = self.descend()?;
        if reached.is_end {
            return Ok(reached);
        }
        let name = String::from_utf8_lossy(&reached.located.name);
        let why = format!("the directory `{name}` does not exist");
        Err(self.operation.refuse(Code::NotFound, why).into())
    }

    /// Does the same, but needs no permission on the way to an inode for which there is a grant.
    pub(super) fn locate_granted(&self) -> Result<Reached, N::Stop>
    where
        N::Stop: MayWait,
    {
        // FOLD-M8: the process may have come to the inode by another of its names.
        let is_found =
            self.who.acting.is_some() && !matches!(self.operation.path.base_inode, 0 | ROOT_INODE);
        let stop = match self.locate() {
            Err(stop) if is_found || !self.who.grants.is_empty() => stop,
            reached => return reached,
        };
        let is_granted = |located: &Located| {
            let entry = located.entry.as_ref();
            entry.is_some_and(|entry| self.who.granted(entry.value.inode) != 0)
        };
        let located = match walk::locate(self.state, self.operation) {
            Ok(located) if is_granted(&located) => located,
            Err(wait) if wait.is_wait() => return Err(wait),
            _ => return Err(stop),
        };
        Ok(Reached {
            located: Located {
                above: None,
                ..located
            },
            depth: 0,
            is_end: true,
            is_listed: false,
        })
    }

    /// Follows the path as far as it exists.
    pub(super) fn descend(&self) -> Result<Reached, N::Stop> {
        self.check_branch()?;
        let (state, operation) = (self.state, self.operation);
        let tree = operation.path.tree;
        let names = walk::names(operation)?;
        if names.is_empty() {
            return Ok(Reached {
                located: walk::locate(state, operation)?,
                depth: 0,
                is_end: true,
                is_listed: self.check_base()?,
            });
        }
        let base = walk::base(state, operation)?;
        let mut is_listed = self.check_base()?;
        let base = match base {
            ROOT_INODE => state.pass(tree, 0, &[])?,
            _ => walk::entry_of(state, tree, base)?.map(|row| row.value.into()),
        };
        let mut directory = base.ok_or_else(|| operation.not_found())?;
        let (mut depth, mut above) = (0, None);
        let entry = loop {
            self.need(&directory, SEARCH, depth, above)?;
            is_listed &= self.who.may(Node::from(&*directory), READ);
            let name = &names[depth];
            if depth + 1 == names.len() {
                break state.entry(tree, directory.inode, name)?;
            }
            let Some(next) = state.pass(tree, directory.inode, name)? else {
                break None;
            };
            walk::directory(operation, name, &next)?;
            (depth, above) = (depth + 1, Some(directory.inode));
            directory = next;
        };
        Ok(Reached {
            located: Located {
                tree,
                parent: directory.inode,
                name: names[depth].clone(),
                entry,
                above: Some(directory),
            },
            depth,
            is_end: depth + 1 == names.len(),
            is_listed,
        })
    }

    fn check_branch(&self) -> Result<(), N::Stop> {
        if is_open_to_users(self.state, self.operation.path.tree)? {
            return Ok(());
        }
        let why = "may not use this branch: it is not shared";
        Err(self.who.refuse(self.operation, why).into())
    }

    /// FOLD-M4: a path may begin at an inode for which the user has a grant, or which listings from the root would show.
    /// Returns true in the second case.
    fn check_base(&self) -> Result<bool, N::Stop> {
        let (tree, inode) = (self.operation.path.tree, self.operation.path.base_inode);
        if matches!(inode, 0 | ROOT_INODE) {
            return Ok(true);
        }
        if climb(self.state, self.who, tree, inode, READ | SEARCH)? == Above::Open {
            return Ok(self.who.grants.is_empty());
        }
        let name = &self.who.user.name;
        let why = format!("{name} has no grant for inode {inode}, or it has expired");
        let refusal = self.operation.refuse(Code::Denied, why);
        Err(refusal.advice("Look the entry up by its path first").into())
    }

    /// Checks a permission on the directory that `depth` names lead to. `above` is its parent, if the user may search that
    /// one today.
    pub(super) fn need(
        &self,
        directory: &EntryValue,
        wanted: u32,
        depth: usize,
        above: Option<u64>,
    ) -> Result<(), N::Stop> {
        self.check_branch()?;
        let operation = self.operation;
        let need = |who: Who<'_>, directory: &EntryValue| {
            let node = Node::from(directory);
            match who.may(node, wanted) {
                true => Ok(()),
                false => Err(who.lacks(operation, node, wanted, &shown(operation.path, depth))),
            }
        };
        let (tree, inode) = (operation.path.tree, directory.inode);
        if let Some(today) = self.today
            && let Some(place) = today.place(tree, inode)?.filter(|place| !place.detached)
        {
            let who = self.who.today();
            if above != Some(place.parent)
                && climb(today, who, tree, inode, SEARCH)? == Above::Closed
            {
                return Err(closed_today(who, operation).into());
            }
            if let Some(row) = today.entry(tree, place.parent, &place.name)? {
                need(who, &row.value)?;
            }
        }
        Ok(need(self.who, directory)?)
    }
}
