//! Finds running processes whose key files are lost or damaged. Each process checks its own files. Pure.
use super::Problem;
use crate::rates::Book;
use crate::status::Seen;
use crate::tellers::ProcessAnswer;
use dfs_cli::figures;

const KEEP_RUNNING: &str =
    "do not stop this process, because it may have the last copy of the keys";

pub(super) fn problems(seen: &Seen) -> Vec<Problem> {
    seen.processes.iter().flat_map(of_process).collect()
}

pub(crate) fn of_process(process: &ProcessAnswer) -> Vec<Problem> {
    // A rotation needs a master key, so that comes first.
    let found = [lost_master_key(process), damaged_files(process)];
    found.into_iter().flatten().collect()
}

pub(crate) fn lost_master_key(process: &ProcessAnswer) -> Option<Problem> {
    let (address, book) = (&process.address, Book::of(process.answer.as_ref().ok()?));
    let what = format!(
        "the file encryption.key_file of the process at {address} cannot be read, or lacks a master key that is in use"
    );
    let act = format!(
        "{KEEP_RUNNING}; dfsctl encrypt status names the file and the key; put a copy of the file back, from a backup \
         or from a process with the same key; only without a copy, make a new file as the user of the process with \
         dfsctl encrypt new-key --to FILE; the problem then stays until you run dfsctl encrypt rotate; never copy the \
         new file over that of another process"
    );
    let is_lost = book.sum("dfs_node_master_key_missing", &[]) > 0.0;
    is_lost.then(|| Problem::of(what).act(act))
}

pub(crate) fn damaged_files(process: &ProcessAnswer) -> Option<Problem> {
    let (address, book) = (&process.address, Book::of(process.answer.as_ref().ok()?));
    let damaged = book.sum("dfs_node_damaged_key_directories", &[]) as u64;
    let what = format!(
        "KEYS or KEYS.copy is missing, damaged or outdated in {} of the process at {address}",
        figures::count(damaged, "directory", "directories")
    );
    let act = format!("{KEEP_RUNNING}; run dfsctl encrypt rotate");
    (damaged > 0).then(|| Problem::of(what).act(act))
}
