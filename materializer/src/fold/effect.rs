//! The canonical encoding of an effect, and the digest over effects (FOLD-X4).
//!
//! digest' = xxh3_64(digest, lsn, effect). An effect consists of the keyspace (u8), the key, the old value and the
//! new value. The key and both values each follow their length (u32). If there is no row, the length is 0xffffffff.
//! Numbers are little-endian. Keys are encoded as in `state/keys.rs`, and values are the messages of
//! `state/values.rs`. The digest never depends on how a store encodes them, so the format of a store may change.
use crate::view::Keyspace;
use xxhash_rust::xxh3::Xxh3;

const ABSENT: u32 = u32::MAX;
/// The digest, the LSN, the keyspace and three lengths.
const FIXED_BYTES: usize = 29;
/// Enough for the effects on most rows without inline bytes.
const BUFFER_BYTES: usize = 512;

pub(crate) fn after(
    digest: u64,
    lsn: u64,
    space: Keyspace,
    key: &[u8],
    old: Option<&[u8]>,
    new: Option<&[u8]>,
) -> u64 {
    let small = key.len() + old.map_or(0, <[u8]>::len) + new.map_or(0, <[u8]>::len);
    // Hashing a contiguous buffer is several times faster than hashing a stream of small parts. Large values are
    // streamed.
    if small + FIXED_BYTES <= BUFFER_BYTES {
        let (mut buffer, mut end) = ([0; BUFFER_BYTES], 0);
        parts(digest, lsn, space, key, old, new, |part| {
            buffer[end..end + part.len()].copy_from_slice(part);
            end += part.len();
        });
        return xxhash_rust::xxh3::xxh3_64(&buffer[..end]);
    }
    let mut hash = Xxh3::new();
    parts(digest, lsn, space, key, old, new, |part| hash.update(part));
    hash.digest()
}

fn parts(
    digest: u64,
    lsn: u64,
    space: Keyspace,
    key: &[u8],
    old: Option<&[u8]>,
    new: Option<&[u8]>,
    mut take: impl FnMut(&[u8]),
) {
    take(&digest.to_le_bytes());
    take(&lsn.to_le_bytes());
    take(&[space as u8]);
    for value in [Some(key), old, new] {
        take(
            &value
                .map_or(ABSENT, |value| value.len() as u32)
                .to_le_bytes(),
        );
        take(value.unwrap_or_default());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// If this number changes, replicas of this build disagree with replicas of all other builds.
    #[test]
    fn the_digest_of_an_effect_is_what_it_always_was() {
        let after = after(7, 42, Keyspace::Head, b"key", None, Some(b"new"));
        let bytes = [
            &7u64.to_le_bytes()[..],
            &42u64.to_le_bytes(),
            &[0],
            b"\x03\0\0\0key",
            b"\xff\xff\xff\xff",
            b"\x03\0\0\0new",
        ]
        .concat();
        assert_eq!(after, xxhash_rust::xxh3::xxh3_64(&bytes));
    }

    #[test]
    fn large_effects_hash_alike_in_one_piece_and_in_parts() {
        for value in (0..3000).map(|bytes| vec![5u8; bytes]) {
            let streamed = after(1, 2, Keyspace::Blocks, b"k", Some(&value), None);
            let mut whole = Vec::new();
            parts(1, 2, Keyspace::Blocks, b"k", Some(&value), None, |p| {
                whole.extend_from_slice(p)
            });
            assert_eq!(streamed, xxhash_rust::xxh3::xxh3_64(&whole));
        }
    }
}
