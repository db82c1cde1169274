//! Keeps the copies that a unit lacks, by extent and by group. This module does no I/O.
use std::collections::{BTreeMap, BTreeSet, btree_map};
use std::ops::Bound::{Excluded, Unbounded};

use super::copies::Lack;
use crate::state::ExtentKey;

#[derive(Clone, Debug, Default)]
pub(crate) struct Lacks {
    all: BTreeMap<ExtentKey, Lack>,
    /// The same extents. Groups without any are left out.
    of_group: BTreeMap<u64, BTreeSet<ExtentKey>>,
}

impl Lacks {
    pub(crate) fn insert(&mut self, id: ExtentKey, lack: Lack) {
        self.remove(&id);
        self.of_group.entry(lack.group).or_default().insert(id);
        self.all.insert(id, lack);
    }

    pub(crate) fn remove(&mut self, id: &ExtentKey) {
        let Some(lack) = self.all.remove(id) else {
            return;
        };
        if let Some(ids) = self.of_group.get_mut(&lack.group) {
            ids.remove(id);
            if ids.is_empty() {
                self.of_group.remove(&lack.group);
            }
        }
    }

    /// Notes the checksum of an extent, if it is missing here.
    pub(crate) fn set_checksum(&mut self, id: &ExtentKey, crc32c: u32) {
        if let Some(lack) = self.all.get_mut(id) {
            lack.crc32c = crc32c;
        }
    }

    /// Notes that the unit has read its damaged copy again, and it is damaged.
    pub(crate) fn set_read_again(&mut self, id: &ExtentKey, since: u64) {
        if let Some(lack) = self.all.get_mut(id) {
            lack.read_again = Some(since);
        }
    }

    pub(crate) fn get(&self, id: &ExtentKey) -> Option<&Lack> {
        self.all.get(id)
    }

    pub(crate) fn contains_key(&self, id: &ExtentKey) -> bool {
        self.all.contains_key(id)
    }

    pub(crate) fn last(&self) -> Option<ExtentKey> {
        self.all.keys().next_back().copied()
    }

    pub(crate) fn len(&self) -> usize {
        self.all.len()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    pub(crate) fn iter(&self) -> btree_map::Iter<'_, ExtentKey, Lack> {
        self.all.iter()
    }

    /// Returns the groups in which something is missing.
    pub(crate) fn groups(&self) -> impl Iterator<Item = u64> + '_ {
        self.of_group.keys().copied()
    }

    pub(crate) fn has_group(&self, group: u64) -> bool {
        self.of_group.contains_key(&group)
    }

    /// Returns the missing extents of a group, in order: all of them, or those after `after`.
    pub(crate) fn of_group(
        &self,
        group: u64,
        after: Option<ExtentKey>,
    ) -> impl Iterator<Item = (&ExtentKey, &Lack)> {
        let ids = self.of_group.get(&group).into_iter();
        let ids =
            ids.flat_map(move |ids| ids.range((after.map_or(Unbounded, Excluded), Unbounded)));
        ids.filter_map(|id| self.all.get_key_value(id))
    }
}

impl<'a> IntoIterator for &'a Lacks {
    type Item = (&'a ExtentKey, &'a Lack);
    type IntoIter = btree_map::Iter<'a, ExtentKey, Lack>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}
