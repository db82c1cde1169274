//! Lists the extents that a state needs. The block map says which these are, and only the rows of files have their
//! checksums.
use std::collections::{BTreeMap, BTreeSet};

use dfs_wire::{Refusal, v1};

use crate::state::keys::{self, HOLDS_END};
use crate::state::rows::value_of;
use crate::state::walk::store_failed;
use crate::state::{self, Extent, ExtentKey, Kept, NamedExtents, extent_groups};
use crate::view::{Keyspace, Read, Snapshot, ViewError};

/// The number of rows of the block map that are read at a time.
const ROWS: usize = 1024;

/// A set of extents. A session numbers its extents in sequence, so 64 of them share an element.
#[derive(Default)]
struct ExtentSet(BTreeMap<ExtentKey, u64>);

impl ExtentSet {
    fn insert(&mut self, id: ExtentKey) {
        *self.0.entry((id.0, id.1 / 64)).or_default() |= 1u64 << (id.1 % 64);
    }

    /// Returns whether the extent was in the set.
    fn remove(&mut self, id: v1::ExtentId) -> bool {
        let (key, bit) = ((id.session, id.counter / 64), 1u64 << (id.counter % 64));
        let bits = self.0.get(&key).copied().unwrap_or(0);
        match bits & !bit {
            0 => self.0.remove(&key),
            left => self.0.insert(key, left),
        };
        bits & bit != 0
    }
}

/// The contents of the block map.
#[derive(Default)]
pub(crate) struct Census {
    needed: ExtentSet,
    /// The number of extents that files need.
    pub(crate) extents: u64,
    /// Their stored bytes in each group. Also has the groups in which only garbage is left.
    pub(crate) bytes_in: BTreeMap<u64, u64>,
    /// The extents of the materializers' snapshots.
    pub(crate) of_snapshots: BTreeSet<ExtentKey>,
}

impl Census {
    pub(crate) fn of(read: &dyn Read) -> Result<Census, ViewError> {
        let mut census = Census::default();
        for row in read.scan(Keyspace::Blocks, &[], HOLDS_END) {
            let (key, _) = row?;
            if let Some(id) = keys::held_extent(&key).filter(|_| keys::is_of_snapshot(&key)) {
                census.of_snapshots.insert((id.session, id.counter));
            }
        }
        let mut from = Some((0, 0));
        while let Some(first) = from {
            let (extents, next) = state::extents(read, first, ROWS)?;
            for extent in extents {
                if census.of_snapshots.contains(&extent.id) {
                    continue;
                }
                census.bytes_in.entry(extent.group).or_default();
                if extent.is_needed {
                    census.add(&extent);
                }
            }
            from = next;
        }
        Ok(census)
    }

    /// Counts the dormant extents (FOLD-K8) in place of the needed ones.
    pub(crate) fn of_dormant(read: &dyn Read) -> Result<Census, ViewError> {
        let (mut census, kept) = (Census::default(), Kept::of(read)?);
        if kept.forgotten_lsn <= kept.floor {
            return Ok(census);
        }
        let mut last = None;
        for row in read.scan(Keyspace::Blocks, &[], HOLDS_END) {
            let (key, row) = row?;
            if kept.may_need(&value_of(row)?)
                && let Some(id) = keys::held_extent(&key)
                && last.replace(id) != Some(id)
                && let Some(extent) = state::extent(read, (id.session, id.counter))?
                && !extent.is_needed
            {
                census.add(&extent);
            }
        }
        Ok(census)
    }

    fn add(&mut self, extent: &Extent) {
        *self.bytes_in.entry(extent.group).or_default() += u64::from(extent.length);
        self.extents += 1;
        self.needed.insert(extent.id);
    }

    /// `snapshot` is the state of the census.
    pub(crate) fn into_extents(self, snapshot: Snapshot) -> NeededExtents {
        NeededExtents {
            count: self.extents,
            bytes: self.bytes_in.values().sum(),
            snapshot,
            left: self.needed,
            named: NamedExtents::new(),
            found: Vec::new().into_iter(),
        }
    }
}

/// Returns references to all stored bytes of extents, with the groups that had them. Those of current files come first.
/// An error is the last item.
pub struct NeededExtents {
    /// The number of extents in the block map that files need. No more than these are returned.
    pub count: u64,
    /// Their stored bytes, without copies and parity.
    pub bytes: u64,
    snapshot: Snapshot,
    left: ExtentSet,
    named: NamedExtents,
    found: std::vec::IntoIter<v1::ExtentRef>,
}

impl NeededExtents {
    fn read(&mut self) -> Result<(), ViewError> {
        let mut found = self.named.next(&self.snapshot)?;
        found.retain(|extent| extent.extent.is_some_and(|id| self.left.remove(id)));
        let mut found = Vec::from_iter(found.iter().map(|extent| extent.as_stored()));
        extent_groups::add(&self.snapshot, &mut found)?;
        self.found = found.into_iter();
        Ok(())
    }
}

impl Iterator for NeededExtents {
    type Item = Result<v1::ExtentRef, Refusal>;

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            if let Some(extent) = self.found.next() {
                return Some(Ok(extent));
            }
            if self.named.is_ended() || self.left.0.is_empty() {
                return None;
            }
            if let Err(error) = self.read() {
                self.left.0.clear();
                return Some(Err(store_failed(error)));
            }
        }
    }
}
