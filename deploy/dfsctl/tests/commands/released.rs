//! Tests that this build opens the data directories and configurations of released builds, with all of their content.
use crate::system::System;
use std::fs::File;
use std::io::{Read, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

const RELEASE: &str = "6be0b8f";
/// The block size of a tar archive.
const BLOCK: usize = 512;

fn kept(name: &str) -> PathBuf {
    let released = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/released");
    released.join(RELEASE).join(name)
}

fn text(name: &str) -> String {
    std::fs::read_to_string(kept(name)).expect("it is kept")
}

/// Unpacks plain files and directories, without the archive's first directory. Segments are mostly zeros, which
/// become holes.
fn unpack(archive: &Path, to: &Path) {
    let packed = File::open(archive).expect("it is kept");
    let mut tar = zstd::Decoder::new(packed).expect("it is compressed");
    let mut header = [0; BLOCK];
    while tar.read_exact(&mut header).is_ok() && header[0] != 0 {
        let until_zero = |field: &[u8]| {
            let end = field.iter().position(|byte| *byte == 0);
            String::from_utf8(field[..end.unwrap_or(field.len())].to_vec()).expect("plain names")
        };
        let name = until_zero(&header[..100]);
        let size = u64::from_str_radix(until_zero(&header[124..136]).trim(), 8).expect("octal");
        let (_, below) = name.split_once('/').expect("all lie in one directory");
        let path = to.join(below);
        match header[156] {
            b'5' => std::fs::create_dir_all(&path).expect("made"),
            b'0' => write_sparse(&mut tar, &path, size),
            kind => panic!("{name} is of kind {kind}"),
        }
    }
}

/// Unpacks the directory of a system with one unit.
pub(crate) fn unpack_one(to: &Path) {
    unpack(&kept("one.tar.zst"), to);
}

fn write_sparse(tar: &mut impl Read, path: &Path, size: u64) {
    let mut file = File::create(path).expect("made");
    file.set_len(size).expect("sized");
    let mut block = [0; BLOCK];
    for at in (0..size).step_by(BLOCK) {
        tar.read_exact(&mut block).expect("whole");
        if block != [0; BLOCK] {
            let length = BLOCK.min((size - at) as usize);
            file.seek(SeekFrom::Start(at)).expect("in the file");
            file.write_all(&block[..length]).expect("written");
        }
    }
}

/// Returns lines in the format of `sha256sum` with these names.
fn sums(system: &System, names: &[&str]) -> Vec<String> {
    let files = names
        .iter()
        .map(|name| format!("back{}", name.trim_start_matches("/a")));
    let mut command = Command::new("sha256sum");
    command.args(files).current_dir(system.path(""));
    let ended = command.output().expect("sha256sum is installed");
    let printed = String::from_utf8(ended.stdout).expect("text");
    let hashes = printed.lines().filter_map(|line| line.split_once(' '));
    let lines = hashes
        .zip(names)
        .map(|((hash, _), name)| format!("{hash}  {name}"));
    lines.collect()
}

fn sum(bytes: &[u8]) -> String {
    let mut command = Command::new("sha256sum");
    command.stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut running = command.spawn().expect("sha256sum is installed");
    let mut input = running.stdin.take().expect("piped");
    input.write_all(bytes).expect("read");
    drop(input);
    let ended = running.wait_with_output().expect("it ends");
    let printed = String::from_utf8(ended.stdout).expect("text");
    printed.split(' ').next().unwrap_or_default().to_owned()
}

fn digest(text: &str) -> (serde_json::Value, serde_json::Value) {
    let printed: serde_json::Value = serde_json::from_str(text).expect("JSON");
    (printed["lsn"].clone(), printed["digest"].clone())
}

fn holds_what_it_held(name: &str) {
    let system = System::new();
    unpack(&kept(&format!("{name}.tar.zst")), &system.path("dev"));
    // This runs twice, so that the second start reads what this build has written.
    for _ in 0..2 {
        system.ok(["dev", "up", "--port", "0"]);
        assert_eq!(system.ok(["find", "/"]), text(&format!("{name}.names")));

        let expected = text(&format!("{name}.sums"));
        let files = expected.lines().filter_map(|line| line.split_once("  "));
        let files: Vec<&str> = files.map(|(_, file)| file).collect();
        system.ok(["get", "/a", "back"]);
        assert_eq!(sums(&system, &files), expected.lines().collect::<Vec<_>>());
        std::fs::remove_dir_all(system.path("back")).expect("removed");

        let lsn = text(&format!("{name}.lsn"));
        let past = system.run(["cat", &format!("/a/over@{}", lsn.trim())]);
        assert_eq!(sum(&past.stdout), text(&format!("{name}.past")).trim());

        let expected = digest(&text(&format!("{name}.digest")));
        let at = expected.0.to_string();
        let folded = system.ok(["verify", "digest", "--at", &at, "-o", "json"]);
        assert_eq!(digest(&folded), expected);
        system.ok(["dev", "down"]);
    }
}

#[test]
fn a_released_directory_with_one_unit_holds_what_it_held() {
    holds_what_it_held("one");
}

#[test]
fn a_released_directory_with_three_of_each_holds_what_it_held() {
    holds_what_it_held("three");
}

#[test]
fn a_released_configuration_stays_valid() {
    let system = System::new();
    let reference = kept("reference.toml");
    system.ok([
        "config".as_ref(),
        "validate".as_ref(),
        reference.as_os_str(),
    ]);
    // Its comments show every key with its default.
    let text = text("reference.toml");
    let is_key = |line: &&str| {
        line.strip_prefix('#')
            .is_some_and(|rest| rest.contains(" = ") && !rest.starts_with(' '))
    };
    assert!(text.lines().filter(is_key).count() > 20);
}
