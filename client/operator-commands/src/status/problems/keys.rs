//! Finds running processes whose key files are lost or damaged. Each process checks its own files. Pure.
use super::Problem;
use crate::rates::Book;
use crate::status::Seen;
use dfs_cli::figures;

const KEEP_RUNNING: &str =
    "do not stop this process, because it may have the last copy of the keys";

pub(super) fn problems(seen: &Seen) -> Vec<Problem> {
    let mut found = Vec::new();
    for process in &seen.processes {
        let Ok(answer) = &process.answer else {
            continue;
        };
        let (address, book) = (&process.address, Book::of(answer));
        // A rotation needs a master key, so this comes first.
        if book.sum("dfs_node_master_key_missing", &[]) > 0.0 {
            let what = format!(
                "the file encryption.key_file of the process at {address} cannot be read, or lacks a master key that is in use"
            );
            let act = format!(
                "{KEEP_RUNNING}; put a copy of the file back; without a copy, make a new file as the user of the process \
                 with dfsctl encrypt new-key --to FILE, and run dfsctl encrypt rotate"
            );
            found.push(Problem::of(what).act(act));
        }
        let damaged = book.sum("dfs_node_damaged_key_directories", &[]) as u64;
        if damaged > 0 {
            let what = format!(
                "KEYS or KEYS.copy is missing, damaged or outdated in {} of the process at {address}",
                figures::count(damaged, "directory", "directories")
            );
            let act = format!("{KEEP_RUNNING}; run dfsctl encrypt rotate");
            found.push(Problem::of(what).act(act));
        }
    }
    found
}
