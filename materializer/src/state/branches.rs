//! Reads the rows of branches (FOLD-J1, FOLD-J3).
//!
//! | key in control | row |
//! |---|---|
//! | `A`, tree | the branch; it outlives its pin until its other rows are removed |
//! | `G`, tree, key of a hold | empty; the branch has this hold in the block map |
use super::keys::{self, letter};
use super::rows::value_of;
use super::value;
use crate::view::{Keys, Keyspace, Read, ViewError};
use bytes::Bytes;
use prost::Message;

/// The most holds, entries or directories that one record removes of a deleted branch. This limits its fold step.
pub(crate) const CLEARED_AT_ONCE: usize = if cfg!(test) { 7 } else { 256 };

#[derive(Clone, Copy, PartialEq, Message)]
pub(crate) struct BranchValue {
    /// The branch inherits the main tree of this LSN.
    #[prost(uint64, tag = "1")]
    pub(crate) fork_lsn: u64,
    /// Users whom permissions limit may use it (FOLD-J4).
    #[prost(bool, tag = "2")]
    pub(crate) is_shared: bool,
    #[prost(bool, tag = "3")]
    pub(crate) is_deleted: bool,
}

pub(crate) fn key(tree: u64) -> Vec<u8> {
    keys::control(letter::BRANCH, &[tree])
}

/// Returns the row of a branch, also of a deleted one.
pub(crate) fn get(read: &dyn Read, tree: u64) -> Result<Option<BranchValue>, ViewError> {
    value(read, &key(tree))
}

/// Returns a branch that is not deleted.
pub(crate) fn live(read: &dyn Read, tree: u64) -> Result<Option<BranchValue>, ViewError> {
    Ok(get(read, tree)?.filter(|branch| !branch.is_deleted))
}

/// Returns whether this is the main tree, or a branch that is not deleted.
pub(crate) fn exists(read: &dyn Read, tree: u64) -> Result<bool, ViewError> {
    Ok(tree == 0 || live(read, tree)?.is_some())
}

/// Returns a deleted branch that still has rows.
pub(crate) fn deleted(read: &dyn Read) -> Result<Option<u64>, ViewError> {
    let (from, to) = keys::all(letter::BRANCH);
    for row in read.scan(Keyspace::Control, &from, &to) {
        let (key, row) = row?;
        if value_of::<BranchValue>(row)?.is_deleted {
            return Ok(Some(keys::last_number(&key)));
        }
    }
    Ok(None)
}

/// Returns the key under which a branch lists one of its holds; `None` for all other holds.
pub(crate) fn listed(hold: &[u8]) -> Option<Vec<u8>> {
    let tree = hold.get(16..24).filter(|tree| **tree != [0; 8])?;
    (!keys::is_of_snapshot(hold)).then(|| [&[letter::BRANCH_HOLD][..], tree, hold].concat())
}

/// Returns the keys of the holds that the next record removes from the list of a deleted branch.
pub(crate) fn next_holds(read: &dyn Read, tree: u64) -> Result<Vec<Bytes>, ViewError> {
    let [from, to] = [tree, tree + 1].map(|it| keys::control(letter::BRANCH_HOLD, &[it]));
    let rows = read.scan(Keyspace::Control, &from, &to);
    let holds = rows.map(|row| Ok(row?.0.slice(from.len()..)));
    holds.take(CLEARED_AT_ONCE).collect()
}

/// Returns the holds in a range that any branch lists.
pub(crate) fn listed_in(read: &dyn Read, holds: &Keys) -> Result<Vec<Bytes>, ViewError> {
    let (mut found, (from, to)) = (Vec::new(), keys::all(letter::BRANCH));
    for branch in read.scan(Keyspace::Control, &from, &to) {
        let list = keys::control(letter::BRANCH_HOLD, &[keys::last_number(&branch?.0)]);
        let [from, to] = [&holds.start, &holds.end].map(|hold| [&list[..], hold].concat());
        for row in read.scan(Keyspace::Control, &from, &to) {
            found.push(row?.0.slice(list.len()..));
        }
    }
    Ok(found)
}
