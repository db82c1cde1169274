//! Tests the hash by which runs are compared.

use dfs_sim::Trace;

fn hash(us: u64, what: &str, who: &str, bytes: &[u8]) -> u64 {
    let trace = Trace::new(false);
    trace.note(us, what, who, bytes);
    trace.so_far().0
}

#[test]
fn every_part_counts() {
    let one = hash(1, "a", "b", b"c");
    assert_eq!(one, hash(1, "a", "b", b"c"));
    for other in [
        hash(2, "a", "b", b"c"),
        hash(1, "ab", "", b"c"),
        hash(1, "a", "b", b"d"),
    ] {
        assert_ne!(one, other);
    }
}
