//! Decides whether a conversion may lower the redundancy of an extent that several files use (FOLD-B13).
use super::Kept;
use super::holds::{ExtentKey, holds_on};
use super::job_files::FileName;
use super::keys::{self, letter};
use super::rows::value_of;
use super::values::{CopyingValue, HoldValue};
use crate::view::{Keyspace, Read, ViewError};
use std::collections::{BTreeMap, BTreeSet};

/// A search remembers at most this many files, and as many extents. With names of 30 bytes, they then take
/// about 130 and 45 MB.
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
    kept: Kept,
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
        Ok(Users {
            read,
            kept: Kept::of(read)?,
            copies,
        })
    }

    /// Returns all files that use the extent, also in snapshots and branches. It may also return removed ones whose holds have not ended yet.
    pub(super) fn of(&self, id: ExtentKey) -> Result<BTreeSet<ContentKey>, ViewError> {
        let mut users = BTreeSet::new();
        for row in holds_on(self.read, id) {
            let (key, row) = row?;
            let holder = content_of(&key);
            let hold = value_of::<HoldValue>(row)?;
            if hold.released == 0 || !self.kept.points_in(hold.made..hold.released).is_empty() {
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
    /// The files of the last step.
    visited: BTreeMap<ContentKey, FileName>,
    /// The files of the conversion that share extents.
    met: BTreeMap<ContentKey, FileName>,
    /// The extents with users that the search has not met, each with the number of visits until its holds are read again.
    kept: BTreeMap<ExtentKey, usize>,
    /// The number of times that `kept` was full. An extent may count several times here.
    overflow: u64,
}

impl Sharing {
    /// Forgets the files of the last step.
    pub(super) fn begin_step(&mut self) {
        self.visited.clear();
    }

    /// Notes a file of the present step.
    pub(super) fn visit(&mut self, file: ContentKey, name: FileName) {
        self.visited.insert(file, name);
    }

    /// Returns `None` if the search has not met the file, or does not remember it.
    pub(super) fn name_of(&self, file: ContentKey) -> Option<&FileName> {
        self.visited.get(&file).or_else(|| self.met.get(&file))
    }

    fn remember(&mut self, file: ContentKey) {
        if self.met.len() < REMEMBERED_MAX
            && let Some(name) = self.visited.get(&file)
        {
            self.met.entry(file).or_insert_with(|| name.clone());
        }
    }

    /// Notes a visit of the extent. Returns true if more users have to come, so that its holds need not be read.
    ///
    /// A file that names the extent twice counts twice. The holds are then read too early, which is safe: only
    /// `may_lower` allows a move.
    pub(super) fn awaits_more_users(&mut self, id: ExtentKey, file: ContentKey) -> bool {
        let Some(visits) = self.kept.get_mut(&id) else {
            return false;
        };
        *visits = visits.saturating_sub(1);
        let awaits = *visits > 0;
        self.remember(file);
        awaits
    }

    /// Returns true if the search has now met all users of the extent. So the last of them moves it.
    pub(super) fn may_lower(
        &mut self,
        id: ExtentKey,
        file: ContentKey,
        users: &BTreeSet<ContentKey>,
    ) -> bool {
        if users.len() > 1 {
            self.remember(file);
        }
        let others = users.iter().filter(|user| **user != file);
        let unmet = others.filter(|user| !self.met.contains_key(*user)).count();
        if unmet == 0 {
            self.kept.remove(&id);
            return true;
        }
        if self.kept.len() < REMEMBERED_MAX || self.kept.contains_key(&id) {
            self.kept.insert(id, unmet);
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
