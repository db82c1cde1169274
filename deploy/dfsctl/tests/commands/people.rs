//! Transfers random trees like those that people have. They must come back equal, and every number in a report must
//! be right. `DFS_SEEDS` sets a larger number of seeds.
use crate::system::{Described, System, assert_equal_trees, local_tree};
use rustix::fs::{AtFlags, CWD, Timespec, Timestamps};
use serde_json::Value;
use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs::{self, File, Permissions};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{FileExt, PermissionsExt, symlink};
use std::path::{Path, PathBuf};

const NAMES: [&[u8]; 22] = [
    b"notes.txt",
    b"My Documents",
    b"-rf",
    "größe".as_bytes(),
    "e\u{301}te\u{301}".as_bytes(),
    "\u{e9}t\u{e9}".as_bytes(),
    "日本語のファイル.txt".as_bytes(),
    "ملف".as_bytes(),
    "🎉".as_bytes(),
    b"latin1 \xe4\xf6\xfc",
    b"\xff\xfe",
    b"two\nlines",
    b"mail@5",
    b"*",
    b"[a]?",
    b"back\\slash",
    b"100%2F",
    b"~",
    b"...",
    b".hidden",
    b" ",
    b"a:b",
];
const SIZES: [usize; 8] = [0, 0, 1, 100, 5_000, 16 << 10, (16 << 10) + 1, 300_000];
const FILE_MODES: [u32; 6] = [0o644, 0o600, 0o444, 0o400, 0o777, 0o4755];
const DIRECTORY_MODES: [u32; 4] = [0o755, 0o700, 0o555, 0o1777];
const DEPTH_MAX: usize = 12;

/// Random numbers (xorshift): the same seed gives the same tree.
struct Dice {
    state: u64,
    /// Added to times, so that a changed file has a new time. Without checksums, a sync could not see the change
    /// otherwise.
    later_s: i64,
}

impl Dice {
    fn new(seed: u64) -> Dice {
        Dice {
            state: seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1,
            later_s: 0,
        }
    }

    fn below(&mut self, end: usize) -> usize {
        self.state ^= self.state << 13;
        self.state ^= self.state >> 7;
        self.state ^= self.state << 17;
        (self.state >> 11) as usize % end
    }

    fn one<T: Copy>(&mut self, all: &[T]) -> T {
        all[self.below(all.len())]
    }

    fn name(&mut self) -> Vec<u8> {
        match self.below(12) {
            0 => vec![b'n'; 255],
            1 => "é".repeat(127).into_bytes(),
            _ => self.one(&NAMES).to_vec(),
        }
    }
}

/// Fills a directory, which may already have entries.
fn fill(dice: &mut Dice, directory: &Path, depth: usize) {
    for _ in 0..2 + dice.below(7) {
        let path = directory.join(OsStr::from_bytes(&dice.name()));
        if path.symlink_metadata().is_ok() {
            continue;
        }
        match dice.below(10) {
            0..=2 if depth < DEPTH_MAX => {
                fs::create_dir(&path).expect("made");
                fill(dice, &path, depth + 1);
            }
            3 => {
                let targets = [
                    "nowhere",
                    ".",
                    "..",
                    "notes.txt",
                    "/etc/hostname",
                    "a/../../b",
                ];
                symlink(dice.one(&targets), &path).expect("made");
            }
            _ => write(dice, &path),
        }
        settle(dice, &path);
    }
}

fn write(dice: &mut Dice, path: &Path) {
    if dice.below(15) == 0 {
        let sparse = File::create(path).expect("made");
        sparse.write_all_at(b"data", 5 << 20).expect("written");
        return sparse.set_len(9 << 20).expect("set");
    }
    let (length, first) = (dice.one(&SIZES), dice.below(200));
    let period = Vec::from_iter((first..first + 251).map(|i| (i * 7 % 251) as u8));
    fs::write(path, &period.repeat(length / 251 + 1)[..length]).expect("written");
}

/// Sets a mode and a time: before 1970, in whole seconds, or with nanoseconds.
fn settle(dice: &mut Dice, path: &Path) {
    let found = path.symlink_metadata().expect("there");
    if !found.is_symlink() {
        let mode = match found.is_dir() {
            true => dice.one(&DIRECTORY_MODES),
            false => dice.one(&FILE_MODES),
        };
        fs::set_permissions(path, Permissions::from_mode(mode)).expect("set");
    }
    let time = Timespec {
        tv_sec: dice.later_s + dice.one(&[-2_000_000_000, -1, 0, 1_000_000_000, 1_700_000_001]),
        tv_nsec: dice.one(&[0, 1, 123_456_789, 999_999_999]),
    };
    let times = Timestamps {
        last_access: time,
        last_modification: time,
    };
    rustix::fs::utimensat(CWD, path, &times, AtFlags::SYMLINK_NOFOLLOW).expect("set");
}

/// Changes a tree as people do in a week.
fn change(dice: &mut Dice, top: &Path) {
    dice.later_s += 1000;
    for (path, ..) in local_tree(top) {
        let path = top.join(path);
        let Ok(found) = path.symlink_metadata() else {
            continue; // its directory was removed
        };
        if path == top {
            continue;
        }
        let above = path.parent().expect("it has one");
        let mode = above.metadata().expect("there").permissions();
        fs::set_permissions(above, Permissions::from_mode(0o700)).expect("set");
        match dice.below(8) {
            0 => remove(&path),
            1 if !found.is_dir() => {
                fs::remove_file(&path).expect("removed");
                write(dice, &path);
                settle(dice, &path);
            }
            2 => {
                remove(&path);
                fs::create_dir(&path).expect("made");
                fill(dice, &path, DEPTH_MAX - 1);
                settle(dice, &path);
            }
            _ => {}
        }
        fs::set_permissions(above, mode).expect("set");
    }
}

fn remove(path: &Path) {
    let found = path.symlink_metadata().expect("there");
    if !found.is_dir() {
        return fs::remove_file(path).expect("removed");
    }
    fs::set_permissions(path, Permissions::from_mode(0o700)).expect("set");
    for entry in fs::read_dir(path).expect("listed") {
        remove(&entry.expect("read").path());
    }
    fs::remove_dir(path).expect("removed");
}

const KIND: u32 = 0o170_000;
const DIRECTORY: u32 = 0o040_000;
const SYMLINK: u32 = 0o120_000;

/// Returns the number of entries of a kind, and their bytes.
fn count(tree: &[Described], kind: u32) -> (u64, u64) {
    let found = tree.iter().filter(|(_, mode, ..)| mode & KIND == kind);
    found.fold((0, 0), |(entries, bytes), (.., held)| {
        (entries + 1, bytes + held.len() as u64)
    })
}

/// Returns the number of entries that have to be removed before `old` can become `new`.
fn gone(old: &[Described], new: &[Described]) -> u64 {
    let kinds: BTreeMap<&PathBuf, u32> = new
        .iter()
        .map(|(path, mode, ..)| (path, mode & KIND))
        .collect();
    let goes = |(path, mode, ..): &&Described| kinds.get(path) != Some(&(mode & KIND));
    old.iter().filter(goes).count() as u64
}

fn done(system: &System, words: &[&str]) -> Value {
    let printed = system.ok(words.iter().chain(&["-o", "json"]));
    serde_json::from_str(&printed).expect("JSON")
}

fn numbers(done: &Value, names: &[&str]) -> Vec<u64> {
    let number = |name: &&str| done[*name].as_u64().expect("a number");
    names.iter().map(number).collect()
}

/// Asserts that the numbers of transferred and of skipped entries add up to the whole tree.
fn assert_true(done: &Value, tree: &[Described], seed: u64) {
    let ((files, bytes), (links, _)) = (count(tree, 0o100_000), count(tree, SYMLINK));
    let moved = numbers(done, &["files", "symlinks", "skipped_files"]);
    assert_eq!(
        moved.iter().sum::<u64>(),
        files + links,
        "seed {seed}: {done}"
    );
    let moved = numbers(done, &["bytes", "skipped_bytes"]);
    assert_eq!(moved.iter().sum::<u64>(), bytes, "seed {seed}: {done}");
    let failed = numbers(
        done,
        &["failed", "unset_attributes", "times_cut", "cleared"],
    );
    assert_eq!(failed, [0; 4], "seed {seed}: {done}");
}

#[test]
fn trees_of_people_go_in_and_out_equal_and_are_counted_right() {
    let seeds = std::env::var("DFS_SEEDS").map_or(3, |seeds| seeds.parse().expect("a number"));
    let system = System::up();
    let tree = |name: &str| local_tree(&system.path(name));
    for seed in 0..seeds {
        let dice = &mut Dice::new(seed);
        let [from, back, remote] = ["from", "back", "/t"].map(|name| format!("{name}{seed}"));
        let (from, back, remote) = (from.as_str(), back.as_str(), remote.as_str());
        fs::create_dir(system.path(from)).expect("made");
        fill(dice, &system.path(from), 0);
        settle(dice, &system.path(from));
        let all = tree(from);

        let put = done(&system, &["put", from, remote]);
        assert_true(&put, &all, seed);
        let made = (count(&all, DIRECTORY).0, count(&all, SYMLINK).0);
        assert_eq!(
            (&put["directories"], &put["symlinks"]),
            (&made.0.into(), &made.1.into())
        );
        let got = done(&system, &["get", remote, back]);
        assert_true(&got, &all, seed);
        assert_eq!(got["directories"], made.0, "seed {seed}");
        assert_equal_trees(&system.path(from), &system.path(back));
        let used = done(&system, &["du", remote]);
        let used = numbers(
            &used["items"][0],
            &["files", "symlinks", "directories", "bytes"],
        );
        let (files, bytes) = count(&all, 0o100_000);
        assert_eq!(used, [files, made.1, made.0, bytes], "seed {seed}");

        // A second run has nothing left to do.
        for again in [
            ["put", from, remote],
            ["get", remote, back],
            ["sync", from, remote],
        ] {
            let again = done(&system, &again);
            assert_true(&again, &all, seed);
            assert_eq!(
                numbers(&again, &["files", "symlinks", "bytes"]),
                [0; 3],
                "seed {seed}"
            );
        }

        // After some changes, updates the cluster, and then the copy here.
        change(dice, &system.path(from));
        let changed = tree(from);
        for (source, target) in [(from, remote), (remote, back)] {
            let synced = done(&system, &["sync", "--delete", source, target]);
            assert_true(&synced, &changed, seed);
            assert_eq!(
                synced["removed"],
                gone(&all, &changed),
                "seed {seed}: {synced}"
            );
        }
        assert_equal_trees(&system.path(from), &system.path(back));
        assert_eq!(
            system.run(["diff", "-a", "-c", from, remote]).code,
            0,
            "seed {seed}"
        );
    }
}
