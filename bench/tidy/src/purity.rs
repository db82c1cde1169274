//! Checks that rules are pure: their code must not wait, and must not use disks, sockets, clocks or randomness.

use proc_macro2::{Delimiter, TokenStream, TokenTree};

use crate::Fault;
use crate::rust::RustFile;

/// Each is one file (`…/order.rs`), or everything below a directory, or both.
const ROOMS: &[&str] = &[
    "bench/linearizability/src",
    "bench/model/src",
    "client/mount/src/rules",
    "deploy/mirror/src/election",
    "deploy/mirror/src/lag",
    "deploy/mirror/src/placement",
    "log-units/src/unit",
    "materializer/src/access",
    "materializer/src/buckets",
    "materializer/src/control",
    "materializer/src/fold",
    "materializer/src/machinery/inventory/cluster_view",
    "materializer/src/machinery/inventory/collectable",
    "materializer/src/machinery/inventory/compare",
    "materializer/src/machinery/inventory/comparisons",
    "materializer/src/machinery/inventory/copies",
    "materializer/src/machinery/inventory/departures",
    "materializer/src/machinery/inventory/groups",
    "materializer/src/machinery/inventory/holders",
    "materializer/src/machinery/inventory/holdings",
    "materializer/src/machinery/inventory/jobs",
    "materializer/src/machinery/inventory/lacks",
    "materializer/src/machinery/inventory/last_copies",
    "materializer/src/machinery/inventory/relisting",
    "materializer/src/machinery/inventory/repairing",
    "materializer/src/machinery/inventory/unneeded",
    "materializer/src/objects",
    "materializer/src/permit",
    "materializer/src/plan",
    "materializer/src/shard",
    "materializer/src/slices",
    "sequencer/src/membership",
    "sequencer/src/order",
];

/// Words that pure code must not use.
const WORDS: [&str; 6] = ["async", "await", "tokio", "rand", "dfs_env", "Env"];
/// Modules of `std` that pure code must not use. Durations are available as `core::time::Duration`.
const STD: [&str; 6] = ["env", "fs", "net", "process", "thread", "time"];

pub fn check(parsed: &[RustFile<'_>]) -> Vec<Fault> {
    let pure = parsed.iter().filter(|rust| is_pure_room(&rust.file.path));
    pure.flat_map(check_file).collect()
}

fn is_pure_room(path: &str) -> bool {
    ROOMS.iter().any(|room| {
        let rest = path.strip_prefix(room);
        rest.is_some_and(|rest| rest == ".rs" || rest.starts_with('/'))
    })
}

fn check_file(rust: &RustFile<'_>) -> Vec<Fault> {
    let mut tokens = Vec::new();
    flatten(rust.tokens.clone(), &mut tokens);
    let mut faults = Vec::new();
    for index in 0..tokens.len() {
        let line = tokens[index].line;
        if rust.is_test_line(line) {
            continue;
        }
        if let Some(word) = impure_at(&tokens[index..]) {
            let what = format!(
                "`{word}` in a pure room: take it as input, or leave it to the machinery around"
            );
            faults.push(Fault::new(&rust.file.path, line, what));
        }
    }
    faults
}

/// Returns the forbidden name at the beginning of the tokens, if there is one.
fn impure_at(tokens: &[Token]) -> Option<String> {
    let first = tokens.first()?.text.as_str();
    // It only computes. Its random pauses need an `Env`, which pure code does not have.
    let is_backoff = first == "dfs_env" && tokens.get(3).is_some_and(|it| it.text == "Backoff");
    if WORDS.contains(&first) && !is_backoff {
        return Some(first.to_owned());
    }
    if first != "std" || !is_path_separator(tokens.get(1..3)?) {
        return None;
    }
    let after = &tokens[3..];
    let part = match after.first()?.text.as_str() {
        "{" => parts_of_group(after)
            .into_iter()
            .find(|part| STD.contains(part)),
        part => Some(part).filter(|part| STD.contains(part)),
    };
    part.map(|part| format!("std::{part}"))
}

fn is_path_separator(tokens: &[Token]) -> bool {
    tokens.iter().all(|token| token.text == ":")
}

/// Returns the modules that `std::{…}` imports, without nested names.
fn parts_of_group(tokens: &[Token]) -> Vec<&str> {
    let mut parts = Vec::new();
    let mut depth = 0_usize;
    for pair in tokens.windows(2) {
        match pair[0].text.as_str() {
            "{" => depth += 1,
            "}" => depth -= 1,
            _ => {}
        }
        if depth == 0 {
            break;
        }
        if depth == 1 && matches!(pair[0].text.as_str(), "{" | ",") {
            parts.push(pair[1].text.as_str());
        }
    }
    parts
}

struct Token {
    text: String,
    line: usize,
}

/// Flattens all groups. There are no comments in a token stream, and a string is a single token, so words in them do
/// not count.
fn flatten(stream: TokenStream, tokens: &mut Vec<Token>) {
    for tree in stream {
        let line = tree.span().start().line;
        let TokenTree::Group(group) = tree else {
            tokens.push(Token {
                text: tree.to_string(),
                line,
            });
            continue;
        };
        let (open, close) = match group.delimiter() {
            Delimiter::Brace => ("{", "}"),
            Delimiter::Bracket => ("[", "]"),
            Delimiter::Parenthesis => ("(", ")"),
            Delimiter::None => ("", ""),
        };
        tokens.push(Token {
            text: open.into(),
            line,
        });
        flatten(group.stream(), tokens);
        tokens.push(Token {
            text: close.into(),
            line: group.span_close().end().line,
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Tree, rust};

    fn faults_of(path: &str, text: &str) -> Vec<Fault> {
        let tree = Tree::of(&[(path, text)]);
        let (parsed, broken) = rust::parse(&tree);
        assert!(broken.is_empty());
        check(&parsed)
    }

    #[test]
    fn each_impurity_is_found() {
        for impure in [
            "async fn a() {}",
            "fn a() { b.await; }",
            "use tokio::sync::mpsc;",
            "use std::fs;",
            "use std::{collections::BTreeMap, fs::File};",
            "fn a() { std::net::TcpStream::connect(b); }",
            "use std::time::Instant;",
            "fn a() -> u64 { rand::random() }",
            "fn a(env: &Env) {}",
        ] {
            let faults = faults_of(
                "sequencer/src/order.rs",
                &format!("//! Order.\n\n{impure}\n"),
            );
            assert!(!faults.is_empty(), "{impure}");
            assert_eq!(faults[0].line, 3, "{impure}");
        }
    }

    #[test]
    fn what_is_pure_passes() {
        let text = "//! Order: no tokio, no `std::fs`.\nuse core::time::Duration;\n\
            use std::{collections::{BTreeMap, btree_map}, fmt};\n\
            fn a() -> &'static str { \"std::fs rand\" }\n\
            #[cfg(test)]\nmod tests { use std::fs; }\n";
        assert_eq!(faults_of("sequencer/src/order.rs", text), []);
    }

    #[test]
    fn the_files_that_the_inventory_calls_pure_are_checked() {
        let text = include_str!("../../../materializer/src/machinery/inventory.rs");
        let map = text.lines().take_while(|line| line.starts_with("//!"));
        let map: String = map.collect();
        let pieces: Vec<&str> = map.split('`').collect();
        let pure = pieces.windows(2).filter(|pair| pair[1].contains("(pure)"));
        let pure: Vec<&str> = pure.map(|pair| pair[0]).collect();
        assert!(pure.len() > 10, "{pure:?}");
        for file in pure {
            let path = format!("materializer/src/machinery/inventory/{file}");
            assert!(is_pure_room(&path), "{path}");
        }
    }

    #[test]
    fn only_the_pure_rooms_are_looked_at() {
        let text = "//! Waits.\nasync fn a() {}\n";
        for pure in [
            "materializer/src/fold/slot.rs",
            "materializer/src/fold.rs",
            "bench/model/src/lib.rs",
        ] {
            assert_eq!(faults_of(pure, text).len(), 1, "{pure}");
        }
        for machinery in ["materializer/src/folder.rs", "sequencer/src/service.rs"] {
            assert_eq!(faults_of(machinery, text), [], "{machinery}");
        }
    }
}
