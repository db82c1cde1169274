//! Decides from the space on a unit's disk if new extents fit there.
use dfs_env::Space;
use dfs_wire::limits::EXTENT_BYTES_MAX;

/// The space for one extent, and for another that is already being written.
const ROOM_BYTES: u64 = 2 * EXTENT_BYTES_MAX as u64;

/// Returns true if a disk has space for whole extents beyond its headroom (LOG-U8).
///
/// A unit is not reported as full while smaller extents fit. A disk of unknown size counts as one with space.
pub fn takes_extents(total_bytes: u64, available_bytes: u64) -> bool {
    takes_bytes(total_bytes, available_bytes, 0)
}

/// Returns true if a disk still has space for whole extents after it has received this many bytes of files.
pub fn takes_bytes(total_bytes: u64, available_bytes: u64, bytes: u64) -> bool {
    total_bytes == 0 || available_bytes >= needed_for(total_bytes, bytes)
}

/// Returns true if only the half of the headroom is left that the log needs for itself (LOG-U8).
pub fn has_spent_reserve(total_bytes: u64, available_bytes: u64) -> bool {
    total_bytes > 0 && Space::reported(total_bytes, available_bytes).for_snapshots() == 0
}

/// Returns how much must be free on a disk of this size, so that it [takes](takes_bytes) this many bytes of files.
pub fn needed_for(total_bytes: u64, bytes: u64) -> u64 {
    (Space::reported(total_bytes, 0).headroom() + ROOM_BYTES).saturating_add(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_disk_takes_extents_until_only_its_headroom_is_left() {
        let (total, headroom) = (200 << 20, 64 << 20);
        assert!(takes_extents(total, headroom + ROOM_BYTES));
        assert!(!takes_extents(total, headroom + ROOM_BYTES - 1));
        assert!(takes_extents(0, 0), "nothing is known of it");
        assert!(takes_bytes(total, headroom + ROOM_BYTES + 9, 9));
        assert!(!takes_bytes(total, headroom + ROOM_BYTES + 8, 9));
    }
}
