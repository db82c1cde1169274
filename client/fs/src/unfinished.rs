//! Names of the files that unfinished transfers leave beside their targets.

/// The prefix of these names; 16 hexadecimal digits follow it.
pub const UNFINISHED_PREFIX: &str = ".dfs-unfinished-";

/// Such a file usually grows by this many bytes at a time, which an interrupted transfer may have to move again. At 1 GB/s
/// this makes thirty records a second.
pub const UNFINISHED_PIECE_BYTES: u64 = 32 << 20;

/// Returns whether a transfer gave this name to a file that it has not finished.
pub fn is_unfinished(name: &[u8]) -> bool {
    let digits = name.strip_prefix(UNFINISHED_PREFIX.as_bytes());
    digits.is_some_and(|digits| digits.len() == 16 && digits.iter().all(u8::is_ascii_hexdigit))
}
