//! The map of buckets, the rows that it divides, and the note of a store that has only some of them (FOLD-H1).
use super::keys::{self, BUCKETS_END, HOLDS_END, letter};
use super::rows::value_of;
use super::{ExtentKey, value};
use crate::view::{ALL_BUCKETS, Buckets, Keys, Keyspace, Read, ViewError};
use bytes::Bytes;
use dfs_wire::v1;
use xxhash_rust::xxh3::xxh3_64;

pub(crate) const KEY: &[u8] = &[letter::SHARDS, b'b'];
/// The row of control with the buckets that this store has. It follows the stamp, so it is in no scan and in no snapshot.
pub(crate) const HELD_KEY: &[u8] = b"\xff\xff\xff\xff\xff\xff\xff\xffstored buckets";
const REAPING: &[u8] = &[letter::SHARDS, b'r'];
/// These bytes of a hold's key choose its bucket: the session, and the counter without its last byte.
const HASHED_BYTES: usize = 15;

/// Returns `None` if the block map was never divided. Once the row exists, it stays.
pub(crate) fn map(read: &dyn Read) -> Result<Option<v1::SliceMap>, ViewError> {
    value(read, KEY)
}

pub(crate) fn are_used(read: &dyn Read) -> Result<bool, ViewError> {
    Ok(read.get(Keyspace::Control, KEY)?.is_some())
}

/// Returns the buckets that a node is to store.
pub(crate) fn share(map: &v1::SliceMap, node_id: u64) -> Buckets {
    let all = (0..=u8::MAX).zip(&map.slices);
    let own = all.filter(|(_, it)| map.copies == 0 || it.node_ids.contains(&node_id));
    own.map(|(bucket, _)| bucket).collect()
}

pub(crate) fn encode(buckets: &Buckets) -> Bytes {
    buckets.iter().copied().collect()
}

pub(crate) fn decode(bytes: &[u8]) -> Buckets {
    bytes.iter().copied().collect()
}

/// Returns the buckets of which a store has all rows.
pub(crate) fn held(stored: &dyn Read) -> Result<Buckets, ViewError> {
    let noted = stored.get(Keyspace::Control, HELD_KEY)?;
    Ok(noted.map_or_else(|| Buckets::clone(&ALL_BUCKETS), |row| decode(&row)))
}

/// The keys of all buckets in blocks.
pub(crate) fn all_rows() -> Keys {
    Bytes::new()..Bytes::from_static(BUCKETS_END)
}

/// Returns whether only the holders of its bucket store a row.
pub(crate) fn is_divided(space: Keyspace, key: &[u8]) -> bool {
    space == Keyspace::Blocks && key < BUCKETS_END
}

/// Returns the bucket of such a row.
pub(crate) fn of_key(key: &[u8]) -> u8 {
    match key.strip_prefix(HOLDS_END) {
        Some([bucket]) => *bucket,
        _ => xxh3_64(key.get(..HASHED_BYTES).unwrap_or(key)) as u8,
    }
}

pub(crate) fn of_extent(id: ExtentKey) -> u8 {
    of_key([id.0, id.1].map(u64::to_be_bytes).as_flattened())
}

/// Returns `None` if the keys of a range may be in any bucket.
pub(crate) fn of_range(from: &[u8], to: &[u8]) -> Option<u8> {
    (from.get(..HASHED_BYTES)? == to.get(..HASHED_BYTES)?).then(|| of_key(from))
}

/// Returns the key up to which the holds after this one are certainly in the same bucket.
pub(crate) fn end_of_run(key: &[u8]) -> Vec<u8> {
    [key.get(..HASHED_BYTES).unwrap_or(key), &[0xff; 18]].concat()
}

pub(crate) fn checksum_key(bucket: u8) -> Vec<u8> {
    [HOLDS_END, &[bucket]].concat()
}

pub(crate) fn is_checksum(key: &[u8]) -> bool {
    key.starts_with(HOLDS_END)
}

pub(crate) fn checksum_in(row: &[u8]) -> u64 {
    keys::last_number(row)
}

/// Returns the key under which an `ExtentsReaped` waits for its `ReapingEnded` (FOLD-H5).
pub(crate) fn reaping_key(lsn: u64) -> Vec<u8> {
    [REAPING, &lsn.to_be_bytes()].concat()
}

/// Returns the oldest of these records, with its LSN.
pub(crate) fn open_reaping(read: &dyn Read) -> Result<Option<(u64, v1::ExtentsReaped)>, ViewError> {
    let mut rows = read.scan(Keyspace::Control, REAPING, &reaping_key(u64::MAX));
    let first = rows.next().transpose()?;
    first
        .map(|(key, row)| Ok((keys::last_number(&key), value_of(row)?)))
        .transpose()
}
