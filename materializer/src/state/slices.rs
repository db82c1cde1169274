//! The map of slices, the rows that it divides, and the note of a store that has only some of them (FOLD-D1).
use super::keys::{self, letter};
use super::{rows, value};
use crate::view::{KeySet, Keys, Keyspace, Read, ViewError, all_keys};
use bytes::Bytes;
use dfs_wire::v1;
use prost::Message;
use std::collections::BTreeSet;

pub(crate) const KEY: &[u8] = &[letter::SHARDS, b's'];
/// The row of control with the ranges that this store has. It follows the stamp, so it is in no scan and in no snapshot.
pub(crate) const HELD_KEY: &[u8] = b"\xff\xff\xff\xff\xff\xff\xff\xffstored";

/// Returns `None` if the entries were never divided. Once the row exists, it stays.
pub(crate) fn map(read: &dyn Read) -> Result<Option<v1::SliceMap>, ViewError> {
    value(read, KEY)
}

pub(crate) fn are_used(read: &dyn Read) -> Result<bool, ViewError> {
    Ok(read.get(Keyspace::Control, KEY)?.is_some())
}

/// Returns each slice with its keys.
pub(crate) fn with_keys(map: &v1::SliceMap) -> impl Iterator<Item = (Keys, &v1::Slice)> {
    let ends = map.slices.iter().skip(1).map(|it| it.first_key.clone());
    let slices = map.slices.iter().zip(ends.chain([all_keys().end]));
    slices.map(|(slice, end)| (slice.first_key.clone()..end, slice))
}

/// Returns the keys that a node is to store.
pub(crate) fn share(map: &v1::SliceMap, node_id: u64) -> KeySet {
    let own = with_keys(map).filter(|(_, it)| map.copies == 0 || it.node_ids.contains(&node_id));
    own.map(|(keys, _)| keys).collect()
}

/// Returns the fraction of the entries that a node stores on average.
pub(crate) fn average_share(map: &v1::SliceMap) -> f64 {
    let nodes = BTreeSet::from_iter(map.slices.iter().flat_map(|it| &it.node_ids));
    match map.copies as usize {
        copies if copies == 0 || copies >= nodes.len() => 1.0,
        copies => copies as f64 / nodes.len() as f64,
    }
}

pub(crate) fn covers(set: &KeySet, keys: &Keys) -> bool {
    set.gaps(keys).next().is_none()
}

pub(crate) fn without(set: &KeySet, other: &KeySet) -> KeySet {
    set.iter().flat_map(|keys| other.gaps(keys)).collect()
}

pub(crate) fn to_wire(keys: &Keys) -> v1::KeyRange {
    let (first, end) = (keys.start.clone(), keys.end.clone());
    v1::KeyRange { first, end }
}

pub(crate) fn held_in(holding: &v1::Holding) -> KeySet {
    let ranges = holding.held.iter().filter(|it| it.first < it.end);
    ranges.map(|it| it.first.clone()..it.end.clone()).collect()
}

/// Returns the keys of which a store has all entries.
pub(crate) fn held(stored: &dyn Read) -> Result<KeySet, ViewError> {
    let noted = value::<v1::Holding>(stored, HELD_KEY)?;
    Ok(noted.map_or_else(|| KeySet::from_iter([all_keys()]), |it| held_in(&it)))
}

pub(crate) fn held_row(held: &KeySet) -> Bytes {
    let holding = v1::Holding {
        held: held.iter().map(to_wire).collect(),
        ..v1::Holding::default()
    };
    holding.encode_to_vec().into()
}

/// Returns whether a key belongs to an entry of the main tree, or to one of its versions.
pub(crate) fn is_entry(space: Keyspace, key: &[u8]) -> bool {
    let head = match space {
        Keyspace::Head => Some(key),
        Keyspace::History => keys::split_history(key).map(|(head, _)| head),
        Keyspace::Slots | Keyspace::Control | Keyspace::Blocks => None,
    };
    head.is_some_and(|head| keys::is_of_main_tree(head) && keys::is_entry(head))
}

/// The only field of an entry that decides where it is stored.
#[derive(Message)]
struct OnlyKind {
    #[prost(enumeration = "v1::Kind", tag = "2")]
    kind: i32,
}

/// Returns whether only the holders of its slice store a row: it is an entry, and not that of a directory.
pub(crate) fn is_divided(space: Keyspace, key: &[u8], row: &Bytes) -> Result<bool, ViewError> {
    if !is_entry(space, key) {
        return Ok(false);
    }
    let row = match space {
        Keyspace::History => &rows::split_superseded(row)?.1,
        _ => row,
    };
    Ok(rows::decode::<OnlyKind>(row)?.value.kind() != v1::Kind::Directory)
}

/// Returns the range that has only this entry and its versions. No name has a zero byte.
pub(crate) fn only(key: &[u8]) -> Keys {
    let end = Bytes::from([key, &[1]].concat());
    end.slice(..key.len())..end
}
