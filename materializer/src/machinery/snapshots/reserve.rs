//! Takes snapshots when the units are full. Snapshots may use a part of the reserved space, because the log can be
//! trimmed only after a snapshot (FOLD-T5, LOG-U8). The extents of an unfinished snapshot would occupy this space
//! until their session ends, so the snapshot is measured first, and stored only if it fits.
use std::collections::BTreeMap;

use dfs_env::Space;
use dfs_wire::{Code, Refusal, v1};

use super::parts::next_part;
use crate::machinery::hub::RoleHub;
use crate::machinery::own_extents::place_in_reserve;
use crate::snapshot::Encoder;
use crate::view::Snapshot;

/// The list of extents, and the data that units add to each extent, are smaller than this part of the snapshot.
const LIST_PART: u64 = 64;
/// The size of the list for a small snapshot.
const LIST_BYTES: u64 = 1 << 20;

/// Refuses a snapshot that does not fit, or that needs more space than the log that it allows to trim. This happens
/// before any part of it is stored.
pub(super) async fn check(hub: &RoleHub, snapshot: Snapshot, frees: u64) -> Result<(), Refusal> {
    let refused = |why: String| {
        let advice = "Remove files, and repeat dfsctl gc run --keep 0s until this works: what is removed can then not be \
                      restored. Or shorten the history (dfsctl config set retention_seconds N), or enlarge the disks of the log units";
        Err(Refusal::new(Code::NoSpace, "snapshot", why).advice(advice))
    };
    let placement = place_in_reserve(hub, None, &[]).await?;
    let mut encoder = Encoder::new(snapshot, hub.shard);
    let mut bytes = LIST_BYTES;
    loop {
        let (more, part) = next_part(hub, encoder).await?;
        encoder = more;
        let Some(part) = part else { break };
        bytes += part.len() as u64 + part.len() as u64 / LIST_PART;
    }
    if bytes.saturating_mul(2) > frees {
        let why = format!(
            "two snapshots of {bytes} bytes would need more space than the {frees} bytes of log that they free"
        );
        return refused(why);
    }
    match room(&placement) {
        (unit, room) if room < bytes => refused(format!(
            "the units are full: it needs {bytes} bytes, and unit {unit} has reserved {room} for snapshots"
        )),
        _ => Ok(()),
    }
}

/// Returns the unit with the least space, and the size of that space. Units of one node may share a disk.
fn room(placement: &v1::Placement) -> (u64, u64) {
    let mut sharers = BTreeMap::<u64, u64>::new();
    for group in &placement.groups {
        let mut own = BTreeMap::<u64, u64>::new();
        let units = placement.units.iter();
        for unit in units.filter(|unit| group.unit_ids.contains(&unit.unit_id)) {
            *own.entry(unit.node_id).or_default() += 1;
        }
        for (node, count) in own {
            let most = sharers.entry(node).or_default();
            *most = count.max(*most);
        }
    }
    let rooms = placement.units.iter().map(|unit| {
        let space = Space::reported(unit.total_bytes, unit.available_bytes);
        let sharers = sharers.get(&unit.node_id).copied().unwrap_or(1).max(1);
        // The unit has not reported the size of its disk.
        let is_unknown = unit.total_bytes == 0;
        let room = if is_unknown {
            u64::MAX
        } else {
            space.for_snapshots() / sharers
        };
        (unit.unit_id, room)
    });
    rooms.min_by_key(|(_, room)| *room).unwrap_or((0, 0))
}
