//! Compares every figure that a command reports with the truth. The tables were written by hand for the tree from
//! `make`. For disks, the truth is the output of the operating system's `df`.
use crate::system::{Ended, System, lsn};
use serde_json::Value;
use std::fs::{self, File};
use std::os::unix::fs::{FileExt, symlink};
use std::process::Command;

const SPARSE: u64 = 3 << 20;

/// Creates three directories, a symlink, and five names of four files: an empty file, a sparse one, and one with two
/// names.
fn make(system: &System) -> u64 {
    fs::create_dir_all(system.path("tree/none")).expect("made");
    system.write("tree/a", "hello");
    system.write("tree/b/large", vec![b'x'; 100_000]);
    system.write("tree/b/empty", "");
    fs::hard_link(system.path("tree/a"), system.path("tree/b/twin")).expect("linked");
    symlink("a", system.path("tree/link")).expect("made");
    let sparse = File::create(system.path("tree/sparse")).expect("made");
    sparse.set_len(SPARSE).expect("set");
    sparse.write_all_at(b"data", 1 << 20).expect("written");
    5 + 100_000 + 5 + SPARSE
}

/// Returns the columns of a table. A missing field counts as 0.
fn row<const N: usize>(printed: &Value, names: [&str; N]) -> [u64; N] {
    names.map(|name| printed[name].as_u64().unwrap_or_default())
}

const MOVED: [&str; 7] = [
    "files",
    "symlinks",
    "directories",
    "bytes",
    "skipped_files",
    "skipped_bytes",
    "removed",
];

#[test]
fn transfers_report_what_they_moved() {
    let system = System::up();
    let all = make(&system);
    let check = |rows: &[(&str, [u64; 7])]| {
        for (line, truth) in rows {
            assert_eq!(row(&system.json(line), MOVED), *truth, "{line}");
        }
    };
    // files, symlinks, directories, bytes; skipped files with their bytes; removed
    check(&[
        ("--dry-run put tree /t", [5, 1, 3, all, 0, 0, 0]),
        ("put tree /t", [5, 1, 3, all, 0, 0, 0]),
        ("--dry-run put tree /t", [0, 0, 0, 0, 6, all, 0]),
        ("put tree /t", [0, 0, 0, 0, 6, all, 0]),
        ("--dry-run get /t back", [5, 1, 3, all, 0, 0, 0]),
        ("get /t back", [5, 1, 3, all, 0, 0, 0]),
        ("get /t back", [0, 0, 0, 0, 6, all, 0]),
        ("sync tree /t", [0, 0, 0, 0, 6, all, 0]),
        // This copies by reference.
        ("sync /t /synced", [5, 1, 3, 0, 0, 0, 0]),
        ("sync --delete /t /synced", [0, 0, 0, 0, 6, all, 0]),
    ]);
    // A file is replaced by a directory with one file, another file is removed, and one is new.
    fs::remove_file(system.path("tree/a")).expect("removed");
    system.write("tree/a/below", "");
    fs::remove_file(system.path("tree/b/large")).expect("removed");
    system.write("tree/new", "1234567");
    let kept = 5 + SPARSE;
    let lines = system.run("--dry-run sync --delete tree /t".split(' '));
    let [added, removed, changed] = ["+ ", "- ", "~ "].map(|mark| {
        let text = String::from_utf8_lossy(&lines.stdout).into_owned();
        text.lines().filter(|line| line.starts_with(mark)).count()
    });
    // These are the times of two directories, and the entry of another kind.
    assert_eq!((added, removed, changed), (2, 1, 3), "{lines:?}");
    let sum = "would have synced  6 differences: 2 added, 1 removed, 3 changed\n";
    assert_eq!(lines.stderr, sum);
    check(&[
        // These are the removed file `large`, and the file `a` that a directory replaces.
        ("sync --delete tree /t", [2, 0, 1, 7, 4, kept, 2]),
        ("sync --delete /t back", [2, 0, 1, 7, 4, kept, 2]),
        ("sync --delete tree /t", [0, 0, 0, 0, 6, kept + 7, 0]),
    ]);
}

#[test]
fn sums_of_a_tree_are_right() {
    let system = System::up();
    let all = make(&system);
    system.ok(["put", "tree", "/t"]);
    let used = |line: &str| {
        let printed = system.json(line);
        let items = printed["items"].as_array().expect("a list").clone();
        let names = ["files", "symlinks", "directories", "bytes"];
        items
            .iter()
            .map(|item| row(item, names))
            .collect::<Vec<_>>()
    };
    assert_eq!(used("du /t"), [[5, 1, 3, all]]);
    // A second name adds no bytes to the sum of the tree, but counts in its own directory.
    system.ok(["ln", "/t/a", "/t/none/second"]);
    let below = [[5, 1, 3, all], [3, 0, 1, 100_005], [1, 0, 1, 5]];
    assert_eq!(used("du -d 1 /t"), below);
    // Every name is copied, and none is lost.
    for (line, field, truth) in [
        ("--dry-run cp -r /t /c", "files", 7),
        ("cp -r /t /c", "files", 7),
        ("--dry-run rm -r /c/b", "entries", 3),
        ("rm -r /c/b", "entries", 3),
        ("--dry-run rm -r /c", "entries", 5),
        ("rm -r /c", "entries", 5),
    ] {
        assert_eq!(system.json(line)[field], truth, "{line}");
    }
}

/// Returns the used and available bytes that the operating system's `df` shows for a directory.
fn disk(system: &System) -> [u64; 2] {
    let mut df = Command::new("df");
    df.args(["-B1", "--output=used,avail"])
        .arg(system.path("dev"));
    let ended = Ended::of(df.output().expect("df is installed"));
    let text = String::from_utf8(ended.stdout).expect("text");
    let figures = text.split_whitespace().filter_map(|word| word.parse().ok());
    let figures: Vec<u64> = figures.collect();
    figures.try_into().expect("two figures")
}

/// The allowed difference in bytes, because other programs write to the disk between the two readings.
const MEANWHILE: u64 = 4 << 30;

#[test]
fn disks_and_members_are_as_they_say() {
    let system = System::up();
    make(&system);
    let put = lsn(&system.ok(["put", "tree", "/t"]));
    let truth = disk(&system);
    let all = system.json("df")["items"][0].clone();
    let status = system.json("status");
    let room = row(&all, ["used_bytes", "available_bytes"]);
    for (printed, truth) in room.into_iter().zip(truth) {
        assert!(
            printed.abs_diff(truth) < MEANWHILE,
            "{printed}, {truth}: {all}"
        );
    }
    let [total, used, available] = row(&all, ["total_bytes", "used_bytes", "available_bytes"]);
    let reserve = (total / 20).clamp(64 << 20, 1 << 30);
    assert_eq!(total, used + available + reserve, "{all}");
    let capacity = &status["capacity"];
    assert_eq!(capacity["extent_bytes"], all["extent_bytes"]);
    assert_eq!(capacity["disks"], 1);
    // A file of one extent also has a header and padding, and a hole takes no space.
    let unit = &status["units"][0]["status"];
    let stored = unit["extent_bytes"].as_u64().expect("a number");
    assert!((100_000..300_000).contains(&stored), "{unit}");

    let names = system.ok(["find", "/", "-o", "name"]);
    let materializer = &status["materializers"][0]["status"];
    assert_eq!(materializer["entries"], names.lines().count(), "{names}");
    let last = status["next_lsn"].as_u64().expect("a number") - 1;
    assert!(last >= put, "{last}");
    assert_eq!(status["history"]["last_lsn"], last);
    assert_eq!(status["problems"], serde_json::json!([]));
}
