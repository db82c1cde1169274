//! Tests transfers into a system that has lost the bytes of its files.
use crate::system::{System, lsn, until};

/// Deletes the bytes of all files, and waits until the system knows that.
pub(crate) fn lose_extents(system: &System) {
    system.steps("dev down");
    let listed = std::fs::read_dir(system.path("dev")).expect("listed");
    let extents = listed.filter_map(|it| std::fs::read_dir(it.ok()?.path().join("extents")).ok());
    for file in extents.flatten().flatten() {
        if file.file_name().as_encoded_bytes().starts_with(b"extents-") {
            std::fs::remove_file(file.path()).expect("removed");
        }
    }
    system.steps("dev up");
    until("has it noticed the loss", || {
        let problems = system.json_with_any_code("status")["problems"].to_string();
        problems.contains("fsck --unreadable").then_some(())
    });
}

#[test]
fn a_put_does_not_continue_after_a_lost_piece() {
    let system = System::up();
    let bytes = "x".repeat(dfs_fs::UNFINISHED_PIECE_BYTES as usize + 1);
    system.write("large", &bytes);
    // The undo leaves the pieces, as an interruption before the last record does.
    let first = lsn(&system.steps("put large /f"));
    let last = lsn(&system.steps("mkdir /later"));
    system.steps(&format!("undo {first}..{last}; rm -f /f"));
    assert!(system.steps("ls -a /").contains(".dfs-unfinished-"));
    lose_extents(&system);
    system.steps("put large /f");
    assert!(system.ok(["cat", "/f"]) == bytes);
}
