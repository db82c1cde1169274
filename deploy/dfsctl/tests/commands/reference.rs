//! Compares the commands, services, codes and limits in the manual with the code.
use crate::system::System;
use dfs_cli::Exit;
use dfs_wire::jobs::Kind;
use dfs_wire::{Code, Refusal, limits};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

const PROTOCOL: &str = include_str!("../../../docs/protocol.md");

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

/// Returns the files of a directory with this ending.
fn texts(dir: &str, ending: &str) -> Vec<(String, String)> {
    let files = std::fs::read_dir(root().join(dir)).expect("listed");
    let paths = files.map(|file| file.expect("read").path());
    let paths = paths.filter(|path| {
        path.extension()
            .is_some_and(|extension| extension == ending)
    });
    let texts = paths.map(|path| {
        (
            path.display().to_string(),
            std::fs::read_to_string(path).expect("text"),
        )
    });
    texts.collect()
}

/// Returns the commands in running text, and in blocks that no test types.
fn commands(text: &str) -> BTreeSet<String> {
    let mut block = None;
    let mut found = BTreeSet::new();
    for line in text.lines() {
        if let Some(kind) = line.trim_start().strip_prefix("```") {
            // A longer fence encloses a block that is shown with its own fences.
            if !kind.starts_with('`') {
                block = (!kind.is_empty()).then_some(kind);
            }
            continue;
        }
        let parts: Vec<&str> = match block {
            Some("sh") => line.split(['|', '&', ';']).collect(),
            Some(_) => continue,
            None => line.split('`').skip(1).step_by(2).collect(),
        };
        let commands = parts
            .into_iter()
            .map(|part| part.trim().trim_start_matches("docker exec dfs "));
        found.extend(
            commands
                .filter(|it| it.starts_with("dfsctl "))
                .map(String::from),
        );
    }
    found
}

/// Replaces a word in capitals, which the reader has to fill in.
fn filled_in(word: &str) -> String {
    match word {
        "ID" => "0af7651916cd43dd8448eb211c80319c".into(),
        "HOST:PORT" => "127.0.0.1:9010".into(),
        "LSN" | "WHEN" => "7".into(),
        "OPERATION" => "1218-9f3a07c2".into(),
        word => word.replace("/N", "/3").replace("@LSN", "@7"),
    }
}

#[test]
fn every_command_of_the_manual_is_understood() {
    let system = System::new();
    let pages = ["", "deploy", "deploy/docs", ".github", "bench"];
    let pages = pages.iter().flat_map(|dir| texts(dir, "md"));
    let (mut tried, mut faults) = (std::collections::BTreeSet::new(), String::new());
    for (page, text) in pages {
        for command in commands(&text) {
            let command = command
                .split([' ', '\t'])
                .take_while(|word| !word.starts_with(['#', '>', '…']));
            let words = command
                .skip(1)
                .filter(|word| !word.is_empty())
                .map(|word| filled_in(word.trim_matches('"')));
            let words: Vec<String> = words.collect();
            if !tried.insert(words.clone()) {
                continue;
            }
            let ended = system.run(words.iter().map(String::as_str).chain(["--help"]));
            if ended.code != 0 {
                faults += &format!("{page}: dfsctl {}: {}", words.join(" "), ended.stderr);
            }
        }
    }
    assert!(faults.is_empty(), "{faults}");
    assert!(tried.len() > 50, "{tried:?}");
}

#[test]
fn every_call_stands_in_the_manual() {
    let mut count = 0;
    for (path, text) in texts("client/wire/proto", "proto") {
        let calls = text
            .lines()
            .filter_map(|line| line.trim().strip_prefix("rpc "));
        for call in calls.filter_map(|rest| rest.split('(').next()) {
            let is_there = PROTOCOL
                .split(|c: char| !c.is_alphanumeric())
                .any(|word| word == call);
            assert!(is_there, "{path}: {call} is not in protocol.md");
            count += 1;
        }
    }
    assert!(count > 30, "{count}");
}

#[test]
fn every_code_stands_in_the_manual_with_its_exit_code() {
    let codes: Vec<Code> = (0..64)
        .filter_map(|number| Code::try_from(number).ok())
        .collect();
    for code in &codes {
        let name = code.as_str_name().trim_start_matches("REFUSAL_CODE_");
        let row = PROTOCOL
            .lines()
            .find(|line| line.starts_with(&format!("| {name} |")));
        let row = row.unwrap_or_else(|| panic!("{name} is not in protocol.md"));
        let cells: Vec<&str> = row.split('|').map(str::trim).collect();
        let again = match Refusal::new(*code, "", "").is_retryable() {
            true => "yes",
            false => "",
        };
        assert_eq!(
            (cells[2], cells[4]),
            ((Exit::of(*code) as u8).to_string().as_str(), again),
            "{name}"
        );
    }
    let rows = PROTOCOL.lines().filter(|line| line.split('|').count() == 6);
    // The count includes the heading and the line below it.
    assert_eq!(rows.count(), codes.len() + 2);
}

#[test]
fn limits_of_the_manual_are_those_of_the_code() {
    const KIB: u64 = 1 << 10;
    for (what, limit, unit) in [
        ("name of an entry", limits::NAME_BYTES_MAX as u64, 1),
        ("path", limits::PATH_BYTES_MAX as u64, 1),
        ("file", limits::FILE_BYTES_MAX, KIB.pow(4)),
        (
            "contents that are stored in the record",
            limits::INLINE_BYTES_DEFAULT as u64,
            KIB,
        ),
        ("extent", limits::EXTENT_BYTES_MAX as u64, KIB.pow(2)),
        (
            "extended attributes of an entry",
            limits::XATTR_BYTES_MAX as u64,
            KIB,
        ),
        ("entries of an ACL", limits::ACL_ENTRIES_MAX as u64, 1),
        (
            "concurrent changes of one client",
            u64::from(limits::SESSION_SLOTS),
            1,
        ),
        (
            "entries of one page of a listing",
            u64::from(limits::LIST_ENTRIES_MAX),
            1,
        ),
        (
            "one change, as a record",
            limits::RECORD_BYTES_MAX as u64,
            KIB.pow(2),
        ),
        ("one message", limits::MESSAGE_BYTES_MAX as u64, KIB.pow(2)),
    ] {
        let row = PROTOCOL
            .lines()
            .find_map(|line| line.strip_prefix(&format!("| {what} | ")));
        let row = row.unwrap_or_else(|| panic!("{what} is not in protocol.md"));
        let number: String = row
            .chars()
            .take_while(|c| c.is_ascii_digit() || *c == ',')
            .collect();
        assert_eq!(
            number.replace(',', ""),
            (limit / unit).to_string(),
            "{what}"
        );
    }
}

/// The manual says for each kind of job what a pause means.
#[test]
fn every_job_is_in_the_manual() {
    let manual = include_str!("../../../docs/operate.md");
    let table = manual.split_once("\n| job | what a pause means |\n|---|---|\n");
    let (_, table) = table.expect("the table of jobs");
    let rows = table.lines().map_while(|line| line.strip_prefix("| `"));
    let listed = rows.filter_map(|row| Some(row.split_once("` | ")?.0));
    let listed: Vec<&str> = listed.collect();
    assert_eq!(listed, Kind::ALL.map(Kind::pattern));
}

/// The README repeats a few figures from the page that has all of them.
#[test]
fn headline_figures_stand_in_the_manual() {
    let readme = include_str!("../../../../README.md");
    let figures = include_str!("../../../docs/performance.md");
    let (_, speed) = readme.split_once("\n## Speed\n").expect("a section");
    let (speed, _) = speed.split_once("\n## ").expect("another one");
    let rows = speed.lines().filter_map(|line| line.strip_prefix("| "));
    let cells = rows.filter_map(|row| row.split('|').nth(1));
    let words: Vec<&str> = cells.flat_map(str::split_whitespace).collect();
    let pairs = words
        .windows(2)
        .filter(|pair| pair[0].starts_with(|c: char| c.is_ascii_digit()));
    let pairs: Vec<String> = pairs.map(|pair| pair.join(" ")).collect();
    assert!(pairs.len() > 5, "{pairs:?}");
    for figure in pairs {
        assert!(
            figures.contains(&figure),
            "{figure} is not in performance.md"
        );
    }
}
