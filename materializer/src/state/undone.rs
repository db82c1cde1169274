//! Remembers which changes were undone, and by which record (FOLD-U4).
use super::keys::{self, letter};
use super::value;
use crate::view::{Read, ViewError};
use prost::Message;

/// The most records that are followed from one change, because each costs a read of the planner.
const CHAIN_MAX: usize = 64;

/// The last record that undid a change. This is not an effect.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct UndoneValue {
    #[prost(uint64, tag = "1")]
    pub(crate) by_lsn: u64,
}

pub(crate) fn key(lsn: u64, inode: u64) -> Vec<u8> {
    keys::control(letter::UNDONE, &[lsn, inode])
}

/// Returns whether the change of an inode at `lsn` was undone by a record that is not undone itself. A longer chain than
/// the bound counts as not undone, so the state of the entry decides.
pub(crate) fn is_undone(read: &dyn Read, mut lsn: u64, inode: u64) -> Result<bool, ViewError> {
    for undos in 0..CHAIN_MAX {
        match value::<UndoneValue>(read, &key(lsn, inode))? {
            Some(undone) => lsn = undone.by_lsn,
            None => return Ok(undos % 2 == 1),
        }
    }
    Ok(false)
}
