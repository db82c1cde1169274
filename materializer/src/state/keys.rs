//! The keys of rows. Numbers are big-endian, so that the order of the keys is the order of the numbers.
//!
//! | keyspace | key | row |
//! |---|---|---|
//! | head | tree, parent, name | entry; the root's is (0, 0, "") |
//! | head | tree, inode, "" | a directory's own row; or that of a file or symlink that was linked, or has no name |
//! | head | tree, inode, "/", offset | a run of extents of a file; no name contains a slash (FOLD-W4: or a content's
//! id) |
//! | history | a key of head, 0, !lsn | a superseded row of it; no name contains a zero byte |
//! | slots | session, shard, slot | last result |
//! | blocks | session and counter of an extent, tree, inode | hold |
//! | blocks | session and counter of an extent, 2^64 − 1, shard | hold of a snapshot |
//! | blocks | 2^64 − 512 + bucket | the checksum of a bucket (FOLD-H6) |
//! | blocks | 2^64 − 1, session, counter / 256 | the groups that contain extents; no session has that number |
//! | control | a letter, then as below | |
use crate::view::{Keys, REMEMBERED};
use dfs_wire::CONTROL_SHARD;
use dfs_wire::v1::{ExtentId, ExtentRun};
use std::borrow::Cow;

/// Comes before every name of an entry.
pub(crate) const FIRST_NAME: &[u8] = &[1];
const CHUNK: u8 = b'/';

/// The first bytes of keys in control. A letter that is no longer used is never used again.
pub(crate) mod letter {
    pub(crate) const AGREED: u8 = b'a';
    pub(crate) const BRANCH: u8 = b'A';
    pub(crate) const BRANCH_HOLD: u8 = b'G';
    pub(crate) const BEGUN_OF: u8 = b'B';
    pub(crate) const LOG_BYTES: u8 = b'b';
    pub(crate) const CLUSTER: u8 = b'c';
    pub(crate) const COPYING: u8 = b'C';
    pub(crate) const DIGEST: u8 = b'd';
    pub(crate) const DIGEST_OF: u8 = b'D';
    pub(crate) const SETTING: u8 = b'e';
    pub(crate) const SETTING_HISTORY: u8 = b'E';
    pub(crate) const FLOOR: u8 = b'f';
    pub(crate) const FORMAT: u8 = b'F';
    pub(crate) const GROUP: u8 = b'g';
    pub(crate) const HELD: u8 = b'h';
    pub(crate) const HOLDERS: u8 = b'H';
    pub(crate) const COUNTS: u8 = b'i';
    pub(crate) const SHARDS: u8 = b'I';
    pub(crate) const UNDONE: u8 = b'j';
    pub(crate) const ROW_SUM: u8 = b'J';
    pub(crate) const PLACE: u8 = b'k';
    pub(crate) const PLACE_HISTORY: u8 = b'K';
    pub(crate) const LINEAGE: u8 = b'l';
    pub(crate) const TIME_OF: u8 = b'L';
    pub(crate) const LOCKS: u8 = b'm';
    pub(crate) const LOCKER: u8 = b'M';
    pub(crate) const NONCE: u8 = b'n';
    pub(crate) const RESERVED: u8 = b'N';
    pub(crate) const ORDER: u8 = b'o';
    pub(crate) const STREAM_ROW: u8 = b'O';
    pub(crate) const PIN: u8 = b'p';
    pub(crate) const POINTS: u8 = b'P';
    pub(crate) const CURSORS: u8 = b'q';
    pub(crate) const HISTORY_OFF: u8 = b'Q';
    pub(crate) const REPLICA: u8 = b'r';
    pub(crate) const REMAINS: u8 = b'R';
    pub(crate) const SESSION: u8 = b's';
    pub(crate) const SESSION_USER: u8 = b'w';
    pub(crate) const SNAPSHOT: u8 = b'S';
    pub(crate) const TERM: u8 = b't';
    pub(crate) const LSN_OF: u8 = b'T';
    pub(crate) const COUNTING: u8 = b'u';
    pub(crate) const ACCESS: u8 = b'U';
    pub(crate) const VOID: u8 = b'v';
    pub(crate) const VOIDS_NOTED: u8 = b'V';
    pub(crate) const TOTALS: u8 = b'W';
    pub(crate) const ENDED: u8 = b'x';
    pub(crate) const FORGOTTEN: u8 = b'X';
    pub(crate) const CONVERSION: u8 = b'y';
    pub(crate) const CANCELLED: u8 = b'Y';
    pub(crate) const CHECKPOINT: u8 = b'z';
    pub(crate) const CHECKPOINT_KEYS: u8 = b'Z';
}

/// Holds are below this key of blocks. The checksums of the buckets follow.
pub(crate) const HOLDS_END: &[u8] = &[0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xfe];
/// The rows of buckets are below this key of blocks, and the groups of extents are above it.
pub(crate) const BUCKETS_END: &[u8] = &REMEMBERED;

/// The number of extents whose groups are in one row.
pub(crate) const EXTENTS_PER_GROUPS_ROW: u64 = 256;

/// Returns the key of the row that contains the group of an extent.
pub(crate) fn extent_groups(session: u64, counter: u64) -> Vec<u8> {
    let row = counter / EXTENTS_PER_GROUPS_ROW;
    join(&REMEMBERED, &[session, row], &[])
}

/// Takes the place of the tree if a snapshot holds an extent. No tree has this number.
const SNAPSHOTS: u64 = u64::MAX;

pub(crate) fn snapshot_hold(extent: &ExtentId, shard: u64) -> Vec<u8> {
    hold(extent, SNAPSHOTS, shard)
}

fn join(first: &[u8], numbers: &[u64], last: &[u8]) -> Vec<u8> {
    let mut key = Vec::with_capacity(first.len() + numbers.len() * 8 + last.len());
    key.extend_from_slice(first);
    for number in numbers {
        key.extend_from_slice(&number.to_be_bytes());
    }
    key.extend_from_slice(last);
    key
}

pub(crate) fn entry(tree: u64, parent: u64, name: &[u8]) -> Vec<u8> {
    join(&[], &[tree, parent], name)
}

pub(crate) fn own(tree: u64, inode: u64) -> Vec<u8> {
    entry(tree, inode, &[])
}

pub(crate) fn chunk(tree: u64, inode: u64, offset: u64) -> Vec<u8> {
    let mut key = entry(tree, inode, &[CHUNK]);
    key.extend_from_slice(&offset.to_be_bytes());
    key
}

/// Returns the range of all chunks of a file: [from, to) in head, and in history.
pub(crate) fn chunks(tree: u64, inode: u64) -> (Vec<u8>, Vec<u8>) {
    (
        entry(tree, inode, &[CHUNK]),
        entry(tree, inode, &[CHUNK + 1]),
    )
}

/// Returns the range of all entries of a directory from this name on: [from, to) in head, and in history.
pub(crate) fn names_from(tree: u64, parent: u64, name: &[u8]) -> (Vec<u8>, Vec<u8>) {
    (
        entry(tree, parent, name.max(FIRST_NAME)),
        entry(tree, parent, &[0xff; 256]),
    )
}

/// Returns the name in a key of head.
pub(crate) fn name_of(key: &[u8]) -> &[u8] {
    key.get(16..).unwrap_or_default()
}

/// Returns the directory in the key of an entry.
pub(crate) fn parent_of(key: &[u8]) -> u64 {
    last_number(key.get(..16).unwrap_or_default())
}

pub(crate) fn is_of_main_tree(key: &[u8]) -> bool {
    key.starts_with(&[0; 8])
}

/// Returns whether a key of head belongs to an entry, and not to a directory's own row or a chunk.
pub(crate) fn is_entry(key: &[u8]) -> bool {
    !matches!(name_of(key).first(), None | Some(&CHUNK))
}

/// Returns whether a key of head belongs to an inode's own row.
pub(crate) fn is_own(key: &[u8]) -> bool {
    name_of(key).is_empty()
}

pub(crate) fn history(head: &[u8], lsn: u64) -> Vec<u8> {
    [head, &[0], &(!lsn).to_be_bytes()].concat()
}

/// Returns the range of all versions of a key that are not newer than `lsn`: [from, to) in history.
pub(crate) fn history_until(head: &[u8], lsn: u64) -> (Vec<u8>, Vec<u8>) {
    (history(head, lsn), join(head, &[], &[1]))
}

/// Divides a key of history into (key of head, lsn).
pub(crate) fn split_history(key: &[u8]) -> Option<(&[u8], u64)> {
    let (rest, lsn) = key.split_last_chunk::<8>()?;
    let (_, head) = rest.split_last()?;
    Some((head, !u64::from_be_bytes(*lsn)))
}

/// Returns the key of a row of control.
pub(crate) fn control(letter: u8, numbers: &[u64]) -> Vec<u8> {
    join(&[letter], numbers, &[])
}

/// Returns the key of the row with the largest id of a shard. That of the shard with CONTROL has no number.
pub(crate) fn counts(shard: u64) -> Cow<'static, [u8]> {
    const OF_CONTROL: &[u8] = &[letter::COUNTS];
    match shard {
        CONTROL_SHARD => Cow::Borrowed(OF_CONTROL),
        _ => Cow::Owned(control(letter::COUNTS, &[shard])),
    }
}

/// Returns the range of all rows of control with this letter: [from, to).
pub(crate) fn all(letter: u8) -> (Vec<u8>, Vec<u8>) {
    (vec![letter], vec![letter + 1])
}

/// Returns the range of all rows of control that begin with this letter and this number: [from, to).
pub(crate) fn all_of(letter: u8, number: u64) -> (Vec<u8>, Vec<u8>) {
    (
        control(letter, &[number]),
        join(&[letter], &[number], &[0xff; 17]),
    )
}

/// Returns the last number in a key.
pub(crate) fn last_number(key: &[u8]) -> u64 {
    key.last_chunk::<8>()
        .map_or(0, |bytes| u64::from_be_bytes(*bytes))
}

pub(crate) fn nonce(client_nonce: &[u8]) -> Vec<u8> {
    join(&[letter::NONCE], &[], client_nonce)
}

pub(crate) fn slot(session: u64, shard: u64, slot: u32) -> Vec<u8> {
    join(&[], &[session, shard], &slot.to_be_bytes())
}

/// Returns the range of all slots of a session: [from, to).
pub(crate) fn slots(session: u64) -> (Vec<u8>, Vec<u8>) {
    (
        join(&[], &[session], &[]),
        join(&[], &[session], &[0xff; 13]),
    )
}

pub(crate) fn hold(extent: &ExtentId, tree: u64, inode: u64) -> Vec<u8> {
    join(&[], &[extent.session, extent.counter, tree, inode], &[])
}

/// Returns the range of all holds on a run of extents.
pub(crate) fn holds(run: &ExtentRun) -> Keys {
    let last = run
        .first_counter
        .saturating_add(run.extents.saturating_sub(1).into());
    let beyond: &[u8] = if run.extents == 0 { &[] } else { &[0xff; 17] };
    let key = |counter, rest| join(&[], &[run.session, counter], rest).min(HOLDS_END.to_vec());
    key(run.first_counter, &[]).into()..key(last, beyond).into()
}

/// Returns the extent that a hold refers to.
pub(crate) fn held_extent(key: &[u8]) -> Option<ExtentId> {
    match key.as_chunks::<8>().0 {
        [session, counter, ..] => Some(ExtentId {
            session: u64::from_be_bytes(*session),
            counter: u64::from_be_bytes(*counter),
        }),
        _ => None,
    }
}

/// Returns whether a hold belongs to a snapshot.
pub(crate) fn is_of_snapshot(key: &[u8]) -> bool {
    key.get(16..24) == Some(&SNAPSHOTS.to_be_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The versions of one name are never mixed with those of another, and never come before them.
    #[test]
    fn history_keeps_the_order_of_names_and_puts_the_newest_first() {
        let keys: Vec<Vec<u8>> = [
            (&b"a"[..], 9),
            (b"a", 2),
            (b"a\x01", 5),
            (b"ab", 1),
            (b"\xff", 3),
        ]
        .into_iter()
        .map(|(name, lsn)| history(&entry(0, 7, name), lsn))
        .collect();
        assert!(keys.is_sorted());
        assert!(keys.iter().all(|key| split_history(key).is_some()));
        assert_eq!(split_history(&keys[1]), Some((&entry(0, 7, b"a")[..], 2)));
        let (from, to) = history_until(&entry(0, 7, b"a"), 8);
        let inside: Vec<&Vec<u8>> = keys
            .iter()
            .filter(|key| **key >= from && **key < to)
            .collect();
        assert_eq!(inside, [&keys[1]]);
    }

    #[test]
    fn own_rows_and_chunks_are_no_names() {
        let (from, to) = names_from(0, 7, b"");
        assert!(own(0, 7) < from && entry(0, 7, &[0xff; 255]) < to && to < own(0, 8));
        assert!(
            !is_entry(&own(0, 7)) && !is_entry(&chunk(0, 7, 0)) && is_entry(&entry(0, 7, b"x"))
        );
    }
}
