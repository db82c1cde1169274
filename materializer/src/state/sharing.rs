//! Decides whether a conversion may lower the redundancy of an extent that several files use (FOLD-B13).
use super::holds::{ExtentKey, id_of};
use super::keys::{self, HOLDS_END, letter};
use super::rows::value_of;
use super::values::{CopyingValue, HoldValue};
use crate::view::{Keyspace, Read, ViewError};
use std::collections::{BTreeMap, BTreeSet};

/// A search remembers at most this many files, and as many extents. Each set then takes about 30 MB.
const REMEMBERED_MAX: usize = 1 << 20;

/// The tree and the content key of a file, as in the keys of holds.
pub(super) type ContentKey = (u64, u64);

/// Reads the tree and the content key at the end of a key.
fn content_of(key: &[u8]) -> ContentKey {
    let before = &key[..key.len().saturating_sub(8)];
    (keys::last_number(before), keys::last_number(key))
}

/// Finds the files that use an extent.
pub(super) struct Users<'a> {
    read: &'a dyn Read,
    /// The large copies that do not have all their holds yet, by their sources (FOLD-W5).
    copies: BTreeMap<ContentKey, Vec<ContentKey>>,
}

impl<'a> Users<'a> {
    pub(super) fn new(read: &'a dyn Read) -> Result<Users<'a>, ViewError> {
        let mut copies: BTreeMap<ContentKey, Vec<ContentKey>> = BTreeMap::new();
        let (from, to) = keys::all(letter::COPYING);
        for row in read.scan(Keyspace::Control, &from, &to) {
            let (key, row) = row?;
            let source = value_of::<CopyingValue>(row)?.source.unwrap_or_default();
            let of_source = copies.entry((source.tree, source.content_id)).or_default();
            of_source.push(content_of(&key));
        }
        Ok(Users { read, copies })
    }

    /// Returns all files that use the extent. It may also return removed ones whose holds have not ended yet.
    pub(super) fn of(&self, id: ExtentKey) -> Result<BTreeSet<ContentKey>, ViewError> {
        let from = [id.0.to_be_bytes(), id.1.to_be_bytes()].concat();
        let mut users = BTreeSet::new();
        for row in self.read.scan(Keyspace::Blocks, &from, HOLDS_END) {
            let (key, row) = row?;
            if id_of(&key)? != id {
                break;
            }
            let holder = content_of(&key);
            if value_of::<HoldValue>(row)?.released == 0 {
                users.insert(holder);
            }
            // The source of a copy may be an earlier version, so released holds count here.
            users.extend(self.copies.get(&holder).into_iter().flatten().copied());
        }
        Ok(users)
    }
}

/// Remembers which files one search has met. A hold names no directory, so only this shows that a file is converted too.
#[derive(Clone, Debug, Default)]
pub(crate) struct Sharing {
    /// The files of the conversion that share extents.
    met: BTreeSet<ContentKey>,
    /// The extents with a user that the search has not met.
    kept: BTreeSet<ExtentKey>,
    /// The number of times that `kept` was full. An extent may count several times here.
    overflow: u64,
}

impl Sharing {
    /// Returns true if the search has now met all users of the extent. So the last of them moves it.
    pub(super) fn may_lower(
        &mut self,
        id: ExtentKey,
        file: ContentKey,
        users: &BTreeSet<ContentKey>,
    ) -> bool {
        if users.len() > 1 && self.met.len() < REMEMBERED_MAX {
            self.met.insert(file);
        }
        let is_met = |user: &ContentKey| *user == file || self.met.contains(user);
        if users.iter().all(is_met) {
            self.kept.remove(&id);
            return true;
        }
        if self.kept.len() < REMEMBERED_MAX {
            self.kept.insert(id);
        } else {
            self.overflow += 1;
        }
        false
    }

    /// Returns the number of extents that keep their redundancy, if the search ends now.
    pub(super) fn kept_extents(&self) -> u64 {
        self.kept.len() as u64 + self.overflow
    }
}
