//! Adds up the extents by their use: for the current state, for the past, or for nothing that can be read.
use crate::state::extent_groups::ExtentGroups;
use crate::state::keys::{self, HOLDS_END};
use crate::state::rows::value_of;
use crate::state::values::HoldValue;
use crate::state::{REAPED, floor, format, groups, session};
use crate::view::{Keyspace, Read, ViewError};
use dfs_extents::coding::Scheme;
use dfs_wire::v1;
use std::collections::BTreeMap;

/// The maximum number of rows for one answer. Reading them takes a few milliseconds.
const ROWS: usize = 16_384;

/// The uses of an extent, in ascending order of importance.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Need {
    Garbage,
    History,
    Live,
}

struct Extent {
    id: v1::ExtentId,
    length: u32,
    need: Need,
    /// The group that a hold of an older format names.
    group: u64,
}

pub fn space(read: &dyn Read, request: &v1::SpaceRequest) -> Result<v1::SpaceUse, ViewError> {
    let floor = floor(read)?.max(request.floor_lsn);
    let (mut sizes, are_reaped) = (Sizes::new(read)?, format(read)? >= REAPED);
    let mut answer = v1::SpaceUse::default();
    let mut last: Option<Extent> = None;
    let mut end = |extent: Extent, answer: &mut v1::SpaceUse| -> Result<(), ViewError> {
        let size = sizes.of(extent.id, extent.length, extent.group)?;
        add(answer, extent.need, size);
        Ok(())
    };
    let from = keys::hold(&request.from.unwrap_or_default(), 0, 0);
    let rows = read.scan(Keyspace::Blocks, &from, HOLDS_END);
    for (count, row) in rows.enumerate() {
        let (key, row) = row?;
        let id = keys::held_extent(&key).unwrap_or_default();
        let hold: HoldValue = value_of(row)?;
        let need = match hold.released {
            0 => Need::Live,
            // A replaced snapshot does not wait for the floor (FOLD-B10).
            _ if are_reaped && keys::is_of_snapshot(&key) => Need::Garbage,
            released if released > floor => Need::History,
            _ => Need::Garbage,
        };
        if let Some(extent) = last.as_mut().filter(|extent| extent.id == id) {
            extent.need = extent.need.max(need);
            continue;
        }
        if let Some(extent) = last.take() {
            end(extent, &mut answer)?;
        }
        if count >= ROWS {
            answer.next = Some(id);
            return Ok(answer);
        }
        last = Some(Extent {
            id,
            length: hold.stored_length,
            need,
            group: hold.group,
        });
    }
    last.map_or(Ok(()), |extent| end(extent, &mut answer))?;
    Ok(answer)
}

fn add(answer: &mut v1::SpaceUse, need: Need, size: v1::ExtentSize) {
    let sum = match need {
        Need::Live => &mut answer.live,
        Need::History => &mut answer.history,
        Need::Garbage => {
            answer.garbage_ids.extend(size.id);
            answer.garbage_sizes.push(size);
            &mut answer.garbage
        }
    };
    let sum = sum.get_or_insert_default();
    sum.extents += 1;
    sum.bytes += u64::from(size.length);
    sum.stored_bytes += size.stored_bytes;
}

/// Finds the space that extents take in their present groups.
pub(super) struct Sizes<'a> {
    read: &'a dyn Read,
    groups: BTreeMap<u64, v1::Group>,
    places: ExtentGroups<'a>,
    /// The last session that was read, and whether it is open.
    session: Option<(u64, bool)>,
}

impl<'a> Sizes<'a> {
    pub(super) fn new(read: &'a dyn Read) -> Result<Sizes<'a>, ViewError> {
        let groups = groups(read)?.into_iter().map(|group| (group.group, group));
        Ok(Sizes {
            read,
            groups: groups.collect(),
            places: ExtentGroups::new(read),
            session: None,
        })
    }

    /// `group` is the one that a row of an older format names.
    fn of(
        &mut self,
        id: v1::ExtentId,
        length: u32,
        group: u64,
    ) -> Result<v1::ExtentSize, ViewError> {
        let in_open_session = match self.session {
            Some((known, is_open)) if known == id.session => is_open,
            _ => session(self.read, id.session)?.is_some(),
        };
        self.session = Some((id.session, in_open_session));
        let place = self.places.get((id.session, id.counter))?;
        let group = self.groups.get(&place.map_or(group, |at| at.group));
        Ok(v1::ExtentSize {
            id: Some(id),
            length,
            stored_bytes: group.map_or(0, |group| stored_bytes(group, length)),
            in_open_session,
        })
    }

    /// Leaves out holes.
    pub(super) fn of_all(
        &mut self,
        extents: &[v1::ExtentRef],
    ) -> Result<Vec<v1::ExtentSize>, ViewError> {
        let sizes = extents
            .iter()
            .filter_map(|it| Some(self.of(it.extent?, it.stored_length, it.group)));
        sizes.collect()
    }
}

/// Returns the bytes of all copies or shards.
fn stored_bytes(group: &v1::Group, length: u32) -> u64 {
    let scheme = Scheme::of(group).ok().flatten();
    let copy = Scheme::copy_length(scheme, length);
    u64::from(copy) * group.unit_ids.len() as u64
}
