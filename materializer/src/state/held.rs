//! Inodes that sessions hold, so that they continue to exist after their last name is removed (FOLD-N5).
use super::keys::{self, letter};
use super::values::HoldersValue;
use super::{session, value};
use crate::view::{Keyspace, Read, ViewError};

pub(crate) fn key(session: u64, tree: u64, inode: u64) -> Vec<u8> {
    keys::control(letter::HELD, &[session, tree, inode])
}

pub(crate) fn holders_key(tree: u64, inode: u64) -> Vec<u8> {
    keys::control(letter::HOLDERS, &[tree, inode])
}

/// Returns how many sessions hold an inode.
pub(crate) fn holders(read: &dyn Read, tree: u64, inode: u64) -> Result<u64, ViewError> {
    let holders = value::<HoldersValue>(read, &holders_key(tree, inode))?;
    Ok(holders.map_or(0, |holders| holders.sessions))
}

/// Returns a session that is no longer open but still holds or locks inodes. `kind` is the letter of such rows. This reads
/// one row for each session.
pub(crate) fn gone_holder(read: &dyn Read, kind: u8) -> Result<Option<u64>, ViewError> {
    let (mut from, to) = keys::all(kind);
    while let Some(row) = read.scan(Keyspace::Control, &from, &to).next() {
        let (key, _) = row?;
        let holder = keys::last_number(&key[..9]);
        if session(read, holder)?.is_none() {
            return Ok(Some(holder));
        }
        from = keys::control(kind, &[holder + 1]);
    }
    Ok(None)
}

/// Returns the trees and the inodes of the first ones that a session holds or locks.
pub(crate) fn held_by(
    read: &dyn Read,
    kind: u8,
    session: u64,
    most: usize,
) -> Result<Vec<(u64, u64)>, ViewError> {
    let from = keys::control(kind, &[session]);
    let to = keys::control(kind, &[session + 1]);
    let held = read.scan(Keyspace::Control, &from, &to).take(most);
    let held = held.map(|row| {
        let (key, _) = row?;
        let (above, inode) = key.split_at(key.len() - 8);
        Ok((keys::last_number(above), keys::last_number(inode)))
    });
    held.collect()
}
