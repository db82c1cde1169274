//! Finds the units on which the bytes of a file lie.

use std::collections::{BTreeMap, BTreeSet};

use dfs_wire::v1::answer::Body;
use dfs_wire::v1::request::Op;
use dfs_wire::{Refusal, v1};

use crate::address::Address;
use crate::entry::Seen;
use crate::fs::Fs;
use crate::when::When;

/// The number of groups in one request. Most files use few groups.
const GROUPS_MAX: usize = 1024;

/// A piece of a file that lies in one place.
#[derive(Clone, Debug, PartialEq)]
pub struct Stretch {
    /// The offset in the file.
    pub offset: u64,
    /// An extent without an id is a hole, or stands for a patch.
    pub extent: v1::ExtentRef,
    /// `None`: a hole, a patch, or a group that the block map does not know.
    pub group: Option<v1::Group>,
}

impl Fs {
    /// Returns the places of a file's bytes in order, or nothing if the record holds them.
    pub async fn locate(&self, at: &Address, when: When) -> Result<Seen<Vec<Stretch>>, Refusal> {
        let found = self.stat_with_extents(at, when, 0..u64::MAX).await?;
        let groups = self.groups_of(found.extents()).await?;
        let mut offset = found.begins;
        let stretches = found.extents().iter().map(|extent| {
            let stretch = Stretch {
                offset,
                extent: *extent,
                group: groups.get(&extent.group).cloned(),
            };
            offset += u64::from(extent.length);
            stretch
        });
        let stretches = stretches.collect();
        Ok(found.entry.map(|_| stretches))
    }

    /// Returns the groups of these extents by their ids, as far as the block map knows them.
    pub async fn groups_of(
        &self,
        extents: &[v1::ExtentRef],
    ) -> Result<BTreeMap<u64, v1::Group>, Refusal> {
        let ids: BTreeSet<u64> = extents
            .iter()
            .filter(|extent| extent.extent.is_some())
            .map(|extent| extent.group)
            .collect();
        let ids: Vec<u64> = ids.into_iter().collect();
        let mut groups = BTreeMap::new();
        for some in ids.chunks(GROUPS_MAX) {
            let request = v1::GroupsRequest {
                groups: some.to_vec(),
            };
            let answer = self.ask("groups", Op::Groups(request), |body| match body {
                Body::Placement(placement) => Some(placement.groups),
                _ => None,
            });
            let found = answer.await?.value.into_iter();
            groups.extend(found.map(|group| (group.group, group)));
        }
        Ok(groups)
    }
}
