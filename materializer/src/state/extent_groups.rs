//! Finds the groups that contain extents, by the ids of the extents (FOLD-B7).
//!
//! The extents of a session are numbered in sequence. One row contains the groups of 256 extents, as runs of
//! successive extents. So each run of extents of a large file needs only a few bytes and one read.
use super::holds::ExtentKey;
use super::keys::{self, EXTENTS_PER_GROUPS_ROW};
use super::rows::value_of;
use super::values::{ExtentGroupsValue, GroupAt};
use crate::view::{Keyspace, Read, ViewError};
use bytes::Bytes;
use dfs_wire::v1;

/// The first format in which rows of files name only the extent.
pub(crate) const PLACED: u32 = 4;

/// Returns the position of an extent in its row.
pub(crate) fn index(counter: u64) -> usize {
    (counter % EXTENTS_PER_GROUPS_ROW) as usize
}

impl GroupAt {
    pub(crate) fn of(extent: &v1::ExtentRef) -> GroupAt {
        GroupAt {
            group: extent.group,
            generation: extent.generation,
        }
    }
}

impl ExtentGroupsValue {
    /// Encodes `groups`, which has one element for each extent, from the first one of the row on.
    pub(crate) fn encode_runs(groups: &[GroupAt]) -> ExtentGroupsValue {
        let (mut named, mut runs) = (Vec::new(), Vec::new());
        for run in groups.chunk_by(|a, b| a == b) {
            let known = named.iter().position(|group| *group == run[0]);
            let index = known.unwrap_or_else(|| {
                named.push(run[0]);
                named.len() - 1
            });
            runs.extend([(run.len() - 1) as u8, index as u8]);
        }
        ExtentGroupsValue {
            groups: named,
            runs: Bytes::from(runs),
        }
    }

    fn runs(&self) -> impl Iterator<Item = (usize, GroupAt)> {
        let runs = self.runs.as_chunks::<2>().0.iter();
        runs.map(|[more, index]| {
            let group = self.groups.get(usize::from(*index));
            (usize::from(*more) + 1, group.copied().unwrap_or_default())
        })
    }

    /// Returns the group of each extent, up to the last one that is known.
    pub(crate) fn decode_runs(&self) -> Vec<GroupAt> {
        let groups = self
            .runs()
            .flat_map(|(extents, group)| std::iter::repeat_n(group, extents));
        groups.collect()
    }

    fn get(&self, index: usize) -> Option<GroupAt> {
        let mut end = 0;
        let mut runs = self.runs();
        let run = runs.find(|(extents, _)| {
            end += extents;
            index < end
        });
        run.map(|(_, group)| group).filter(|group| group.group != 0)
    }
}

/// Finds groups and keeps the last row, so that successive extents need only one read.
pub(crate) struct ExtentGroups<'a> {
    read: &'a dyn Read,
    /// The row, with its session and its number.
    last: Option<((u64, u64), ExtentGroupsValue)>,
}

impl<'a> ExtentGroups<'a> {
    pub(crate) fn new(read: &'a dyn Read) -> ExtentGroups<'a> {
        ExtentGroups { read, last: None }
    }

    /// Returns `None` if only rows of older formats name the extent. These rows also name its group.
    pub(crate) fn get(&mut self, id: ExtentKey) -> Result<Option<GroupAt>, ViewError> {
        let (session, counter) = id;
        let row_id = (session, counter / EXTENTS_PER_GROUPS_ROW);
        if self.last.as_ref().is_none_or(|(last, _)| *last != row_id) {
            let key = keys::extent_groups(session, counter);
            let row = self.read.get(Keyspace::Blocks, &key)?;
            let row = row.map(value_of).transpose()?;
            self.last = Some((row_id, row.unwrap_or_default()));
        }
        let row = self.last.as_ref().map(|(_, row)| row);
        Ok(row.and_then(|row| row.get(index(counter))))
    }
}

/// Adds the current groups to the extents of a file.
pub(crate) fn add(read: &dyn Read, extents: &mut [v1::ExtentRef]) -> Result<(), ViewError> {
    let mut groups = ExtentGroups::new(read);
    for extent in extents {
        let Some(id) = extent.extent else {
            continue;
        };
        match groups.get((id.session, id.counter))? {
            Some(at) => (extent.group, extent.generation) = (at.group, at.generation),
            None if extent.group != 0 => {}
            None => {
                let what = format!("extent {}/{} lies in no group", id.session, id.counter);
                return Err(ViewError::Format(what));
            }
        }
    }
    Ok(())
}

/// Returns an extent in the form in which rows name it.
pub(crate) fn without_group(extent: &v1::ExtentRef) -> v1::ExtentRef {
    v1::ExtentRef {
        group: 0,
        generation: 0,
        ..*extent
    }
}

#[cfg(test)]
mod tests {
    use super::{ExtentGroupsValue, GroupAt};
    use proptest::prelude::{Strategy, any};
    use prost::Message;

    fn groups() -> impl Strategy<Value = Vec<GroupAt>> {
        let run = (0u64..4, 1usize..60);
        proptest::collection::vec(run, 0..20).prop_map(|runs| {
            let groups = runs.into_iter().flat_map(|(group, extents)| {
                let generation = u32::from(group > 1);
                std::iter::repeat_n(GroupAt { group, generation }, extents)
            });
            groups.take(256).collect()
        })
    }

    proptest::proptest! {
        #[test]
        fn each_extent_has_its_group(groups in groups(), index in any::<u8>()) {
            let row = ExtentGroupsValue::encode_runs(&groups);
            proptest::prop_assert_eq!(row.decode_runs(), groups.clone());
            let known = groups.get(usize::from(index)).copied();
            let known = known.filter(|group| group.group != 0);
            proptest::prop_assert_eq!(row.get(usize::from(index)), known);
        }
    }

    /// All extents of a row may be in one group, or each may be in another one.
    #[test]
    fn a_row_grows_with_runs_and_not_with_extents() {
        let row_of = |group_of: fn(u64) -> u64| {
            let groups = (0..256).map(|nth| GroupAt {
                group: group_of(nth),
                generation: 1,
            });
            let groups: Vec<_> = groups.collect();
            let row = ExtentGroupsValue::encode_runs(&groups);
            assert_eq!(row.decode_runs(), groups);
            row.encoded_len()
        };
        assert_eq!(row_of(|_| 7), 10);
        assert_eq!(row_of(|nth| 7 + nth % 4), 539);
        assert!(row_of(|nth| 1 + nth) < 2500);
    }
}
