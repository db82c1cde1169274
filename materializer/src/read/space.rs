//! Adds up the extents by their use: for the current state, for the past, or for nothing that can be read.
use crate::state::extent_groups::ExtentGroups;
use crate::state::keys::{self, HOLDS_END};
use crate::state::rows::value_of;
use crate::state::values::HoldValue;
use crate::state::{Kept, REAPED, format, groups, pins, retention_lsn, session};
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
    /// The retention alone would not keep it.
    Pinned,
    History,
    Live,
}

struct Extent {
    id: v1::ExtentId,
    length: u32,
    need: Need,
    /// The group that a hold of an older format names.
    group: u64,
    /// The last LSN at which a file released it, and whether a range pin is before that.
    released: u64,
    is_in_range: bool,
    /// The LSN of the oldest point pin that keeps it, and whether other point pins do so too.
    point: Option<u64>,
    has_more_points: bool,
}

/// Decides who needs extents, and sums up what each pin costs (FOLD-K5).
struct Judge {
    kept: Kept,
    /// Where the floor would be without range pins.
    retention_lsn: u64,
    are_reaped: bool,
    pins: Vec<v1::NamedPin>,
    /// The costs so far, by the LSN of a point pin, and by that of a range pin.
    points: BTreeMap<u64, u64>,
    cursors: BTreeMap<u64, u64>,
    /// The bytes that point pins keep alone or with others, by the LSN of the oldest one.
    shares: BTreeMap<u64, u64>,
}

impl Judge {
    fn new(read: &dyn Read, floor_lsn: u64) -> Result<Judge, ViewError> {
        let mut kept = Kept::of(read)?;
        kept.floor = kept.floor.max(floor_lsn.min(kept.cursor));
        let pins = pins::of_kinds(read, |_| true)?;
        let cursors = pins.iter().filter_map(v1::NamedPin::cursor);
        let cursors = cursors.map(|lsn| (lsn, 0)).collect();
        Ok(Judge {
            kept,
            retention_lsn: retention_lsn(read)?.max(floor_lsn),
            are_reaped: format(read)? >= REAPED,
            pins,
            points: BTreeMap::new(),
            cursors,
            shares: BTreeMap::new(),
        })
    }

    fn add_hold(&self, extent: &mut Extent, key: &[u8], hold: &HoldValue) {
        let need = match hold.released {
            0 => Need::Live,
            // A replaced snapshot does not wait for the floor (FOLD-B10).
            _ if self.are_reaped && keys::is_of_snapshot(key) => Need::Garbage,
            released if released > self.retention_lsn && !hold.is_forgotten => Need::History,
            _ if self.kept.needs(hold) => Need::Pinned,
            _ => Need::Garbage,
        };
        extent.need = extent.need.max(need);
        if need != Need::Pinned {
            return;
        }
        extent.released = extent.released.max(hold.released);
        extent.is_in_range |= hold.released > self.kept.cursor;
        let points = self.kept.points_in(hold.made..hold.released);
        if let Some(first) = points.first() {
            extent.has_more_points |=
                points.len() > 1 || extent.point.is_some_and(|it| it != *first);
            extent.point = Some(extent.point.map_or(*first, |it| it.min(*first)));
        }
    }

    /// An extent counts for the only point pin that keeps it. If none does, it counts for every range pin that keeps it.
    fn charge(&mut self, extent: &Extent, stored_bytes: u64) {
        if let Some(lsn) = extent.point.filter(|_| extent.need == Need::Pinned) {
            *self.shares.entry(lsn).or_default() += stored_bytes;
        }
        match extent.point {
            _ if extent.need != Need::Pinned => {}
            Some(_) if extent.has_more_points || extent.is_in_range => {}
            Some(lsn) => *self.points.entry(lsn).or_default() += stored_bytes,
            None => {
                for (_, bytes) in self.cursors.range_mut(..extent.released) {
                    *bytes += stored_bytes;
                }
            }
        }
    }

    fn costs(&self) -> Vec<v1::PinCost> {
        let costs = self.pins.iter().filter_map(|pin| {
            let stored_bytes = *match pin.cursor() {
                Some(lsn) => self.cursors.get(&lsn)?,
                None => self.points.get(&pin.point()?)?,
            };
            let id = Some(pin.id());
            (stored_bytes > 0).then_some(v1::PinCost { id, stored_bytes })
        });
        costs.collect()
    }
}

pub fn space(read: &dyn Read, request: &v1::SpaceRequest) -> Result<v1::SpaceUse, ViewError> {
    Ok(judged(read, request)?.0)
}

/// Does the same, but `pin_costs` has the shares of point pins: an extent counts for the oldest one that keeps it. Unlike
/// their costs, the shares add up to all that they keep (FOLD-K5).
pub(crate) fn space_with_shares(
    read: &dyn Read,
    request: &v1::SpaceRequest,
) -> Result<v1::SpaceUse, ViewError> {
    let (mut answer, mut judge) = judged(read, request)?;
    let shares = judge.pins.iter().filter_map(|pin| {
        let stored_bytes = judge.shares.remove(&pin.point()?)?;
        let id = Some(pin.id());
        Some(v1::PinCost { id, stored_bytes })
    });
    answer.pin_costs = shares.collect();
    Ok(answer)
}

fn judged(read: &dyn Read, request: &v1::SpaceRequest) -> Result<(v1::SpaceUse, Judge), ViewError> {
    let (mut sizes, mut judge) = (Sizes::new(read)?, Judge::new(read, request.floor_lsn)?);
    let mut answer = v1::SpaceUse::default();
    let mut last: Option<Extent> = None;
    let mut end = |extent: Option<Extent>, judge: &mut Judge| -> Result<(), ViewError> {
        if let Some(extent) = extent {
            let size = sizes.of(extent.id, extent.length, extent.group)?;
            judge.charge(&extent, size.stored_bytes);
            add(&mut answer, extent.need, size);
        }
        Ok(())
    };
    let (from, mut next) = (keys::hold(&request.from.unwrap_or_default(), 0, 0), None);
    let rows = read.scan(Keyspace::Blocks, &from, HOLDS_END);
    for (count, row) in rows.enumerate() {
        let (key, row) = row?;
        let id = keys::held_extent(&key).unwrap_or_default();
        let hold: HoldValue = value_of(row)?;
        end(last.take_if(|extent| extent.id != id), &mut judge)?;
        if last.is_none() && count >= ROWS {
            next = Some(id);
            break;
        }
        let extent = last.get_or_insert(Extent {
            id,
            length: hold.stored_length,
            need: Need::Garbage,
            group: hold.group,
            released: 0,
            is_in_range: false,
            point: None,
            has_more_points: false,
        });
        judge.add_hold(extent, &key, &hold);
    }
    end(last, &mut judge)?;
    (answer.next, answer.pin_costs) = (next, judge.costs());
    Ok((answer, judge))
}

fn add(answer: &mut v1::SpaceUse, need: Need, size: v1::ExtentSize) {
    let count = |sum: &mut Option<v1::ExtentSum>| {
        let sum = sum.get_or_insert_default();
        sum.extents += 1;
        sum.bytes += u64::from(size.length);
        sum.stored_bytes += size.stored_bytes;
    };
    match need {
        Need::Live => count(&mut answer.live),
        Need::History => count(&mut answer.history),
        Need::Pinned => {
            count(&mut answer.history);
            count(&mut answer.pinned);
        }
        Need::Garbage => {
            count(&mut answer.garbage);
            answer.garbage_ids.extend(size.id);
            answer.garbage_sizes.push(size);
        }
    }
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
