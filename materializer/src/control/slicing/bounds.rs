//! Splits and merges slices so that few entries have to move (FOLD-D6).
//!
//! Inodes rise, and so do many names. So most new files follow the last written key of some slice, in its *tail*. A tail is
//! almost empty, so it can be given to the emptiest nodes before the files arrive.
use super::{AWAY_US, Node, Places, Shares, add_share, empty_shares, set_copies, spread};
use crate::slices::Writes;
use crate::state::{keys, slices};
use crate::view::{Keys, Keyspace};
use bytes::Bytes;
use dfs_wire::v1;

/// With this many slices for each node, their shares differ by little.
const SLICES_PER_NODE: u64 = 8;
/// Limits the map to about 1,000 slices, which fit into one record with the longest names.
const NODES_COUNTED_MAX: u64 = 64;
/// A tail has at most this part of the aim. Moving a larger one would cost more than it saves.
const TAIL_DIVISOR: u64 = 4;

/// Consecutive entries, and their size.
#[derive(Clone, Debug)]
pub(crate) struct Piece {
    pub(crate) first_key: Bytes,
    pub(crate) bytes: u64,
}

/// The contents of a slice.
#[derive(Clone, Debug)]
pub(crate) struct Measurement {
    /// If the slice was read, each of its [`ranges_to_measure`] begins a piece.
    pub(crate) pieces: Vec<Piece>,
    pub(crate) writes: Option<Writes>,
}

/// A slice of the new map.
struct Part {
    slice: v1::Slice,
    growth: Growth,
}

impl Part {
    /// Adds the following slice. The larger one of the two keeps its nodes, unless only the other's have space.
    fn join(&mut self, next: &Part, places: &Places<'_>) {
        let rank = |it: &v1::Slice| (it.node_ids.iter().all(|id| places.has_space(*id)), it.bytes);
        if rank(&next.slice) > rank(&self.slice) {
            self.slice.node_ids.clone_from(&next.slice.node_ids);
        }
        self.slice.bytes += next.slice.bytes;
        self.growth = self.growth.max(next.growth);
    }
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Growth {
    Unlikely,
    /// Files were written to it, so it may grow until it is split.
    Likely,
    /// The same, and it was just split off as a tail.
    Tail,
}

fn slices_wanted(nodes: usize) -> u64 {
    SLICES_PER_NODE * (nodes as u64).clamp(1, NODES_COUNTED_MAX)
}

/// Returns the size that slices should have.
pub(crate) fn aim(total_bytes: u64, nodes: usize) -> u64 {
    (total_bytes / slices_wanted(nodes)).max(1)
}

fn bytes_max(aim: u64) -> u64 {
    2 * aim
}

pub(crate) fn is_too_large(bytes: u64, aim: u64) -> bool {
    bytes > bytes_max(aim)
}

fn bytes_of(pieces: &[Piece]) -> u64 {
    pieces.iter().map(|it| it.bytes).sum()
}

/// Returns the names that follow a key in its directory.
fn names_after(key: &[u8]) -> Keys {
    let (next_directory, _) = keys::names_from(0, keys::parent_of(key) + 1, &[]);
    slices::only(key).end..next_directory.into()
}

/// Divides a slice at the keys where its tail may begin or end.
pub(crate) fn ranges_to_measure(slice: &Keys, writes: Option<&Writes>) -> Vec<Keys> {
    let mut bounds = vec![slice.start.clone()];
    if let Some(Keys { start, end }) = writes.map(|it| names_after(&it.highest_key)) {
        bounds.extend([start, end].into_iter().filter(|key| *key < slice.end));
    }
    bounds.push(slice.end.clone());
    let ranges = bounds.array_windows();
    ranges
        .map(|[start, end]| start.clone()..end.clone())
        .collect()
}

/// Splits the slices that have grown, gives their tails to the emptiest nodes, and merges small neighbours.
pub(crate) fn resize(map: &mut v1::SliceMap, measurements: &[Measurement], nodes: &[Node]) {
    let total = measurements.iter().map(|it| bytes_of(&it.pieces)).sum();
    let aim = aim(total, nodes.len());
    let before = map.slices.iter().zip(measurements);
    let mut parts = Vec::from_iter(before.flat_map(|(slice, found)| split(slice, found, aim)));
    let places = Places::of(nodes);
    let is_restarting = |it: &Node| it.away_us.is_some_and(|us| us < AWAY_US);
    // The restart of a machine moves nothing.
    if !nodes.iter().any(is_restarting) {
        let (copies, shares) = (map.copies as usize, empty_shares(nodes));
        place_tails(&mut parts, copies, shares, &places, aim);
    }
    let parts_max = 2 * slices_wanted(nodes.len()) as usize;
    merge(&mut parts, aim, parts_max, &places);
    map.slices = parts.into_iter().map(|it| it.slice).collect();
}

/// The parts keep the nodes of the slice, so a split moves nothing by itself.
fn split(slice: &v1::Slice, found: &Measurement, aim: u64) -> Vec<Part> {
    let part = |first_key: &Bytes, bytes, growth| Part {
        slice: v1::Slice {
            first_key: first_key.clone(),
            node_ids: slice.node_ids.clone(),
            bytes,
        },
        growth,
    };
    let bytes = bytes_of(&found.pieces);
    if !is_too_large(bytes, aim) {
        let is_written = found.writes.is_some();
        let growth = if is_written {
            Growth::Likely
        } else {
            Growth::Unlikely
        };
        return vec![part(&slice.first_key, bytes, growth)];
    }
    let tail = tail_of(found, aim).unwrap_or_default();
    let (mut parts, mut last) = (Vec::new(), part(&slice.first_key, 0, Growth::Unlikely));
    for (place, piece) in found.pieces.iter().enumerate() {
        let growth = if tail.contains(&place) {
            Growth::Tail
        } else {
            Growth::Unlikely
        };
        let is_full = last.slice.bytes >= aim && slices::is_entry(Keyspace::Head, &piece.first_key);
        if is_full || growth != last.growth {
            parts.push(std::mem::replace(
                &mut last,
                part(&piece.first_key, 0, growth),
            ));
        }
        last.slice.bytes += piece.bytes;
    }
    parts.push(last);
    if let Some(writes) = found.writes.as_ref().filter(|_| tail.is_empty()) {
        let mut highest_first = parts.iter_mut().rev();
        if let Some(written) = highest_first.find(|it| it.slice.first_key <= writes.highest_key) {
            written.growth = Growth::Likely;
        }
    }
    parts
}

/// Returns the places of the pieces in the tail. It ends with the slice, or with the directory if many files follow that.
fn tail_of(found: &Measurement, aim: u64) -> Option<std::ops::Range<usize>> {
    // If the slice grows faster, its tail would be full before it has moved.
    let writes = found.writes.as_ref().filter(|it| it.bytes <= aim)?;
    let (names, pieces) = (names_after(&writes.highest_key), &found.pieces);
    let start = pieces.iter().position(|it| it.first_key == names.start)?;
    let directory_end = pieces.partition_point(|it| it.first_key < names.end);
    [start..pieces.len(), start..directory_end]
        .into_iter()
        .find(|tail| bytes_of(&pieces[tail.clone()]) <= aim / TAIL_DIVISOR)
}

/// Gives each tail to the nodes that will be the emptiest when all growing slices are full. Nodes that are almost as empty keep it.
fn place_tails(
    parts: &mut [Part],
    copies: usize,
    mut shares: Shares,
    places: &Places<'_>,
    aim: u64,
) {
    if shares.keys().filter(|id| places.has_space(**id)).count() < copies.min(shares.len()) {
        return; // a new node could not load them
    }
    for Part { slice, growth } in &*parts {
        let bytes = match growth {
            Growth::Unlikely => slice.bytes,
            Growth::Likely => bytes_max(aim),
            Growth::Tail => 0,
        };
        add_share(&mut shares, &slice.node_ids, bytes);
    }
    for tail in parts.iter_mut().filter(|it| it.growth == Growth::Tail) {
        let mut full = v1::Slice {
            bytes: bytes_max(aim),
            ..tail.slice.clone()
        };
        let with_space = shares.iter().filter(|(id, _)| places.has_space(**id));
        let least = with_space.map(|(_, share)| *share).min().unwrap_or(0);
        full.node_ids.retain(|id| {
            places.has_space(*id) && shares.get(id).is_some_and(|share| *share <= least + aim)
        });
        add_share(&mut shares, &full.node_ids, full.bytes);
        set_copies(&mut full, copies, &mut shares, places);
        spread(&mut full, &mut shares, places);
        full.node_ids.sort_unstable();
        tail.slice.node_ids = full.node_ids;
    }
}

/// Merges small neighbours that have the same nodes. Other merges move entries, so they only keep the number of slices down.
fn merge(parts: &mut Vec<Part>, aim: u64, parts_max: usize, places: &Places<'_>) {
    parts.dedup_by(|next, last| {
        let joins =
            next.slice.node_ids == last.slice.node_ids && last.slice.bytes + next.slice.bytes < aim;
        if joins {
            last.join(next, places);
        }
        joins
    });
    // A new tail is the smallest slice, but it should stay on its nodes.
    let weight = |[one, other]: &[Part; 2]| {
        let grows = one.growth.max(other.growth) != Growth::Unlikely;
        one.slice.bytes + other.slice.bytes + if grows { aim } else { 0 }
    };
    while parts.len() > parts_max
        && let Some((at, _)) = parts
            .array_windows()
            .enumerate()
            .min_by_key(|(_, it)| weight(it))
    {
        let next = parts.remove(at + 1);
        parts[at].join(&next, places);
    }
}
