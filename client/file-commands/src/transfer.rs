//! Parts that put, get and sync share: their options, their progress, and their reports.
use crate::progress::{EVERY, Reached, Watcher};
use clap::ValueEnum;
use dfs_cli::cause::{self, Stop};
use dfs_cli::exit::Exit;
use dfs_cli::failure::{Failure, Outcome};
use dfs_cli::figures;
use dfs_cli::quote;
use dfs_cli::wrote::Wrote;
use dfs_cli::{Call, ResolvedAddress, say};
use dfs_env::Env;
use dfs_fs::{Code, Refusal, Subject};
use dfs_transfer::{
    Attribute, Counts, NotKept, Progress, Skip, Specials, Summary, TransferOptions,
};
use futures::FutureExt;
use serde_json::json;
use std::future::Future;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::time::Duration;

#[derive(clap::Args, Debug)]
pub(crate) struct Tuning {
    /// Number of files that are copied at the same time
    #[arg(short, long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=1024))]
    jobs: Option<u16>,
    /// How to recognize files that need not be copied again; default: time for directories, checksum for a single file.
    /// A file whose stored contents are lost is always copied
    #[arg(long, value_enum, value_name = "WHEN")]
    skip: Option<SkipWhen>,
    /// Also copy extended attributes (user.*) and ACLs; this takes a request for each entry
    #[arg(short = 'X', long)]
    xattrs: bool,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum SkipWhen {
    /// Skip files with the same size and modification time
    Time,
    /// Skip files with the same size and checksum; this reads all local files, but a stored one only if it has another time
    Checksum,
    /// Copy all files
    Never,
}

impl Tuning {
    /// Returns whether extended attributes and ACLs are transferred, too.
    pub(crate) fn keeps_xattrs(&self) -> bool {
        self.xattrs
    }

    /// `is_tree`: the argument is a tree. If it is a file, its bytes are compared, because time and size may be equal
    /// by accident: unpacked and reproducibly built files often have the same ones.
    pub(crate) fn options(&self, is_tree: bool) -> TransferOptions {
        let default = TransferOptions::default();
        let skip = self.skip.unwrap_or(match is_tree {
            true => SkipWhen::Time,
            false => SkipWhen::Checksum,
        });
        TransferOptions {
            jobs: self.jobs.map_or(default.jobs, usize::from),
            skip: match skip {
                SkipWhen::Time => Skip::SameSizeAndTime,
                SkipWhen::Checksum => Skip::SameChecksum,
                SkipWhen::Never => Skip::Nothing,
            },
            xattrs: self.xattrs,
            ..default
        }
    }
}

/// How long a transfer that has stopped counts what it has not tried.
const COUNTED_WITHIN: Duration = Duration::from_secs(2);

/// The totals of a transfer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Found {
    pub(crate) files: u64,
    pub(crate) bytes: u64,
}

/// The result of a transfer.
pub(crate) struct Ended {
    summary: Summary,
    /// Files and symlinks of the source; `None`: they were not counted.
    files: Option<u64>,
    /// The condition that stops the cluster, if it may be the cause of a failure.
    stops: Option<Stop>,
}

impl Ended {
    pub(crate) fn count_in(&self, copies: &mut crate::safeguard::Copies<'_>) {
        let Summary {
            counts, stopped, ..
        } = &self.summary;
        copies.count(
            counts.files + counts.removed,
            counts.failed + u64::from(stopped.is_some()),
        );
    }
}

/// Runs a transfer and shows its progress. If progress is shown, `total` runs in parallel, because it knows the
/// totals earlier than the transfer.
pub(crate) async fn watched(
    call: &Call,
    progress: &Progress,
    total: impl Future<Output = Outcome<Found>>,
    transfer: impl Future<Output = Result<Summary, Refusal>>,
) -> Outcome<Ended> {
    let watcher = Watcher::new(&call.options, &call.request_id);
    let began = call.env.now();
    let (mut transfer, mut total) = (pin!(transfer), pin!(total.fuse()));
    let mut counted = !watcher.watches();
    let mut known = Found::default();
    let done = loop {
        tokio::select! {
            biased;
            done = &mut transfer => break done,
            found = &mut total, if !counted => {
                counted = true;
                // If this fails, the transfer itself reports the error.
                known = found.unwrap_or_default();
            }
            () = call.env.sleep(EVERY) => {
                watcher.show(&reached(&progress.counts(), known), call.env.now() - began);
            }
        }
    };
    if let Ok(summary) = &done {
        watcher.show(&reached(&summary.counts, known), call.env.now() - began);
    }
    watcher.end();
    let summary = done?;
    if summary.stopped.is_some() && !counted && is_partial(&summary.counts) {
        let found = call.env.timeout(COUNTED_WITHIN, &mut total).await;
        known = found.unwrap_or(Ok(known)).unwrap_or_default();
    }
    let refusals = summary.failures.iter().map(|failed| &failed.refusal);
    let refusals = refusals.chain(&summary.stopped).cloned();
    let failures: Vec<Failure> = refusals.map(Failure::from).collect();
    let stops = Box::pin(call.connections.stop_behind(&failures)).await;
    let files = reached(&summary.counts, known).files_total;
    let files = Some(files).filter(|files| *files > 0);
    Ok(Ended {
        summary,
        files,
        stops,
    })
}

fn reached(counts: &Counts, known: Found) -> Reached {
    let total = |found, known| if counts.found_all { found } else { known };
    Reached {
        files: counts.files + counts.symlinks + counts.skipped_files,
        files_total: total(counts.found_files, known.files),
        bytes: counts.bytes + counts.skipped_bytes,
        bytes_total: total(counts.found_bytes, known.bytes),
        retries: counts.retries,
    }
}

/// Prints `put /demo/photos  1,204 files 3.1 GiB in 12 s  lsn 1219`. Or reports a failure for each missing entry, and
/// then the part that was transferred.
pub(crate) fn tell(
    call: &Call,
    kind: &'static str,
    did: &str,
    place: &ResolvedAddress,
    ended: &Ended,
    took: Duration,
) -> Outcome {
    let summary = &ended.summary;
    let counts = &summary.counts;
    if counts.times_cut > 0 {
        let entries = figures::count(counts.times_cut, "entry has", "entries have");
        say(&format!(
            "warning: {entries} a time before 1677 or after 2262: the nearest possible time is stored"
        ));
    }
    tell_unset(call, summary);
    let whole = counts.failed == 0 && summary.stopped.is_none();
    if !whole {
        tell_failures(call, did, ended);
        if !call.output.is_json() {
            in_part(call, did, place, ended, took);
            return Ok(());
        }
    }
    call.wrote(Wrote {
        kind,
        did,
        place,
        more: format!("  {}", sentence(counts, took)),
        fields: json!({
            "files": counts.files, "directories": counts.directories, "symlinks": counts.symlinks,
            "bytes": counts.done_bytes(), "skipped_files": counts.skipped_files,
            "skipped_bytes": counts.skipped_bytes, "removed": counts.removed, "cleared": counts.cleared,
            "failed": counts.failed, "retries": counts.retries, "times_cut": counts.times_cut,
            "unset_attributes": counts.unset_attributes, "skipped_special": counts.specials.total(),
            "took_ms": took.as_millis() as u64,
        }),
        lsn: counts.lsn,
    })
}

/// Reports attributes that could not be set. There is one failure for each reason, because all entries of a tree may
/// have the same.
pub(crate) fn tell_unset(call: &Call, summary: &Summary) {
    let failed = summary
        .not_kept
        .iter()
        .filter(|unset| !is_of_other_owner(unset));
    for unset in failed {
        call.exit.add(Exit::Partial);
        call.tell_failure(&unset_failure(unset));
    }
    if let Some(line) = other_owners(&summary.not_kept) {
        call.messages.note(&line);
    }
}

/// Returns whether only root could keep the attribute. This is reported but is no failure, so that scripts of
/// ordinary users continue.
fn is_of_other_owner(unset: &NotKept) -> bool {
    matches!(unset.attribute, Attribute::OtherOwner | Attribute::SetId)
}

/// Returns text such as `owner of 12 entries not kept (only root can set it); set-uid or set-gid removed from 1`.
fn other_owners(all: &[NotKept]) -> Option<String> {
    let entries = |attribute| {
        let of = all.iter().filter(|unset| unset.attribute == attribute);
        of.map(|unset| unset.entries).sum::<u64>()
    };
    let (owners, set_ids) = (entries(Attribute::OtherOwner), entries(Attribute::SetId));
    let mut parts = Vec::new();
    if owners > 0 {
        let entries = figures::count(owners, "entry", "entries");
        parts.push(format!(
            "owner of {entries} not kept (only root can set it)"
        ));
    }
    if set_ids > 0 {
        let entries = figures::thousands(set_ids);
        parts.push(format!("set-uid or set-gid removed from {entries}"));
    }
    (!parts.is_empty()).then(|| parts.join("; "))
}

pub fn unset_failure(unset: &NotKept) -> Failure {
    let first = quote::shown(unset.first.local.as_os_str().as_bytes());
    let others = match unset.entries - 1 {
        0 => String::new(),
        others => format!(" and of {} more", figures::thousands(others)),
    };
    let name = unset.attribute.name();
    let failure = Failure::from(unset.first.refusal.clone());
    let advice = match failure.exit {
        Exit::NotFound => "It was moved or removed during the transfer; run this again".to_owned(),
        _ => format!("The contents are complete. {}", failure.advice),
    };
    Failure {
        exit: Exit::Partial,
        what: format!("cannot set the {name} of {first}{others}"),
        advice,
        ..failure
    }
}

fn tell_failures(call: &Call, did: &str, ended: &Ended) {
    let Ended { summary, stops, .. } = ended;
    let doing = match did {
        "got" => "get",
        "synced" => "sync",
        did => did,
    };
    let mut exit = Exit::Done;
    for failed in &summary.failures {
        let mut failure = Failure::from(failed.refusal.clone());
        let shown = quote::shown(failed.local.as_os_str().as_bytes());
        failure.what = match failed.refusal.subject() {
            Subject::Other => format!("cannot {doing} {shown}: {}", failure.what),
            Subject::Entry => format!("cannot {doing} {}", failure.what),
            Subject::LocalFile => failure.what,
        };
        exit = exit.worse(failure.exit);
        call.tell_failure(&cause::explained(failure, stops.as_ref()));
    }
    if let Some(refusal) = summary.stopped.as_ref().filter(|_| exit == Exit::Done) {
        let failure = Failure::from(refusal.clone());
        exit = failure.exit;
        call.tell_failure(&cause::explained(failure, stops.as_ref()));
    }
    call.exit.add(verdict(exit, done_of(&summary.counts) > 0));
}

/// Returns the exit code. If some entries failed and others were transferred, it is `Partial`. Damage, and errors
/// that every entry would have had, keep their own code.
pub(crate) fn verdict(worst: Exit, some_done: bool) -> Exit {
    match worst {
        Exit::Done => Exit::Partial,
        Exit::NotFound | Exit::Conflict | Exit::Denied | Exit::Usage if some_done => Exit::Partial,
        worst => worst,
    }
}

fn done_of(counts: &Counts) -> u64 {
    counts.files + counts.symlinks + counts.directories + counts.skipped_files + counts.removed
}

/// Reports the part that was transferred before or after a failure. Prints nothing if a single file failed.
fn in_part(call: &Call, did: &str, place: &ResolvedAddress, ended: &Ended, took: Duration) {
    let summary = &ended.summary;
    let counts = &summary.counts;
    if !is_partial(counts) {
        return;
    }
    let mut failed = more_failures(counts.failed, summary.failures.len() as u64);
    if summary.stopped.is_some() {
        failed.push_str(&not_tried(counts, ended.files));
    }
    if counts.lsn > 0 {
        call.undoing.wrote();
    }
    let done = sentence(counts, took) + &at_lsn(counts.lsn);
    let typed = &place.typed;
    let next = match may_pass(summary) {
        true => ": run the command again to copy the rest",
        false => ": first fix the errors above, and then run the command again",
    };
    call.messages.note(&format!(
        "{did} {typed} only in part  {done}\n{failed}{next}"
    ));
}

/// Returns whether the same command can do more later, without any correction by the user.
fn may_pass(summary: &Summary) -> bool {
    let failures = summary.failures.iter().map(|failed| &failed.refusal);
    let mut refusals = failures.chain(&summary.stopped);
    // A conflict means that another client or program has changed the same entry.
    refusals.any(|refusal| refusal.is_retryable() || refusal.code() == Code::Conflict)
}

/// Returns an empty text if nothing was written.
fn at_lsn(lsn: u64) -> String {
    match lsn {
        0 => String::new(),
        lsn => format!("  lsn {lsn}"),
    }
}

/// Returns false if a single file failed.
fn is_partial(counts: &Counts) -> bool {
    done_of(counts) > 0 || counts.failed > 1
}

/// Names what is left after a failure that every other entry would have had. `files`: their number in the source.
fn not_tried(counts: &Counts, files: Option<u64>) -> String {
    let tried = counts.files + counts.symlinks + counts.skipped_files + counts.failed;
    match files.map(|files| files.saturating_sub(tried)) {
        Some(0) => String::new(),
        Some(left) => {
            let left = figures::count(left, "entry", "entries");
            format!("; stopped: {left} not tried")
        }
        None => "; stopped: the other entries were not tried".into(),
    }
}

fn more_failures(failed: u64, shown: u64) -> String {
    let all = figures::count(failed, "entry", "entries");
    match failed > shown {
        true => format!(
            "{all} failed (the errors of the first {} are shown)",
            figures::thousands(shown)
        ),
        false => format!("{all} failed"),
    }
}

fn sentence(counts: &Counts, took: Duration) -> String {
    let files = counts.files + counts.symlinks;
    let mut text = format!(
        "{} {} in {}",
        figures::count(files, "file", "files"),
        figures::bytes(counts.done_bytes()),
        figures::span(took),
    );
    if counts.skipped_files > 0 {
        text.push_str(&format!(
            ", {} unchanged",
            figures::thousands(counts.skipped_files)
        ));
    }
    if let Some(skipped) = skipped(&counts.specials) {
        text.push_str(&format!(", {skipped}"));
    }
    if counts.removed > 0 {
        text.push_str(&format!(", {} removed", figures::thousands(counts.removed)));
    }
    if counts.cleared > 0 {
        let left = figures::count(counts.cleared, "abandoned transfer", "abandoned transfers");
        text.push_str(&format!(", {left} deleted"));
    }
    if counts.retries > 0 {
        text.push_str(&format!(
            ", {}",
            figures::count(counts.retries, "retry", "retries")
        ));
    }
    text
}

/// Returns text such as `1 pipe, 2 sockets skipped`, or `None` if there were none.
pub fn skipped(specials: &Specials) -> Option<String> {
    let kinds = [
        (specials.pipes, "pipe", "pipes"),
        (specials.sockets, "socket", "sockets"),
        (specials.devices, "device", "devices"),
    ];
    let found = kinds.iter().filter(|(count, ..)| *count > 0);
    let found = found.map(|(count, one, many)| figures::count(*count, one, many));
    let found: Vec<String> = found.collect();
    (!found.is_empty()).then(|| format!("{} skipped", found.join(", ")))
}

/// Counts the files and their bytes at or below a local path. Runs on a separate thread, so that the connection to
/// the cluster is not blocked.
pub(crate) async fn count_local(env: &Env, path: &Path) -> Outcome<Found> {
    let path = path.to_path_buf();
    env.blocking(move || count_below(path)).await
}

fn count_below(path: PathBuf) -> Outcome<Found> {
    let mut found = Found::default();
    let mut todo = vec![path];
    while let Some(path) = todo.pop() {
        let failed = |e: &std::io::Error| Failure::local("read", &path, e);
        let metadata = std::fs::symlink_metadata(&path).map_err(|e| failed(&e))?;
        if !metadata.is_dir() {
            let is_file = metadata.is_file();
            found.files += u64::from(is_file || metadata.is_symlink());
            found.bytes += if is_file { metadata.len() } else { 0 };
            continue;
        }
        for entry in std::fs::read_dir(&path).map_err(|e| failed(&e))? {
            todo.push(entry.map_err(|e| failed(&e))?.path());
        }
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_line_says_what_it_came_to() {
        let counts = Counts {
            files: 1204,
            bytes: 3 << 30,
            skipped_files: 2,
            retries: 1,
            ..Counts::default()
        };
        let text = sentence(&counts, Duration::from_secs(12));
        assert_eq!(text, "1,204 files 3.0 GiB in 12 s, 2 unchanged, 1 retry");
        assert_eq!((at_lsn(0), at_lsn(7)), (String::new(), "  lsn 7".into()));
        assert!(more_failures(2000, 1000).contains("the first 1,000"));
        let stopped = Counts {
            failed: 1,
            ..counts
        };
        let left = not_tried(&stopped, Some(8257));
        assert_eq!(left, "; stopped: 7,050 entries not tried");
        assert_eq!(not_tried(&stopped, Some(1207)), "");
    }

    #[test]
    fn owners_that_only_root_can_give_are_one_line() {
        let unset = |attribute, entries| NotKept {
            attribute,
            first: dfs_transfer::Failure {
                local: "f".into(),
                remote: dfs_fs::Address::root(dfs_fs::MAIN_TREE),
                refusal: Refusal::new(dfs_fs::Code::Denied, "f", "no"),
            },
            entries,
        };
        let all = [
            unset(Attribute::OtherOwner, 12),
            unset(Attribute::Xattrs, 3),
            unset(Attribute::SetId, 1),
        ];
        let expected = "owner of 12 entries not kept (only root can set it); set-uid or set-gid removed from 1";
        assert_eq!(other_owners(&all).as_deref(), Some(expected));
        assert_eq!(other_owners(&all[1..2]), None);
    }

    #[test]
    fn some_bad_entries_leave_the_rest_whole() {
        assert_eq!(verdict(Exit::Conflict, true), Exit::Partial);
        assert_eq!(verdict(Exit::Conflict, false), Exit::Conflict);
        assert_eq!(verdict(Exit::Integrity, true), Exit::Integrity);
        assert_eq!(verdict(Exit::NoSpace, true), Exit::NoSpace);
    }

    #[test]
    fn what_is_there_is_counted() {
        let directory = tempfile::tempdir().expect("a directory");
        std::fs::create_dir(directory.path().join("d")).expect("made");
        std::fs::write(directory.path().join("d/f"), "12345").expect("written");
        std::os::unix::fs::symlink("f", directory.path().join("d/l")).expect("made");
        let found = count_below(directory.path().into()).expect("counted");
        assert_eq!(found, Found { files: 2, bytes: 5 });
    }
}
