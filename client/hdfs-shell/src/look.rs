//! `-stat`, `-test`, `-checksum`: show facts about a single entry.
use super::copies::Copies;
use super::location::Location;
use super::words::Words;
use super::{Complaint, ShellResult, complaint, print, resolve};
use dfs_cli::calendar;
use dfs_cli::call::Call;
use dfs_cli::exit::Exit;
use dfs_cli::figures;
use dfs_cli::owner::Names;
use dfs_cli::quote;
use dfs_fs::{Code, Entry, Kind};
use dfs_wire::limits::EXTENT_BYTES_MAX;
use std::sync::Arc;

/// The default format: the time of the last change.
const FORMAT: &str = "%y";

pub(super) async fn stat(call: &Call, mut words: Words) -> ShellResult {
    words.options(&[])?;
    let format = match words.first_is(|word| word.contains('%')) {
        true => words.argument()?,
        false => FORMAT.to_string(),
    };
    if format.contains("%x") || format.contains("%X") {
        let why = "%x: access times are not stored; %y is the modification time";
        return Err(Complaint::of(why.into()));
    }
    let (format, copies, paths) = (&format, &Copies::default(), words.paths()?);
    resolve::each_location(call, "stat", &paths, |location| async move {
        let entry = location.stat().await?;
        let copies = match format.contains("%r") {
            true => copies.of(&location, &entry).await?.copies(),
            false => 0,
        };
        let names = match format.contains("%u") || format.contains("%g") {
            true => location.names(call).await?,
            false => Arc::default(),
        };
        print(call, &formatted(format, &entry, copies, &names))
    })
    .await
}

fn formatted(format: &str, entry: &Entry, copies: u32, names: &Names) -> String {
    let mut text = String::new();
    let mut letters = format.chars();
    while let Some(letter) = letters.next() {
        if letter != '%' {
            text.push(letter);
            continue;
        }
        match letters.next() {
            Some('a') => text.push_str(&format!("{:o}", entry.mode)),
            Some('A') => text.push_str(&figures::mode('-', entry.mode)[1..]),
            Some('b') => text.push_str(&length(entry).to_string()),
            Some('F') => text.push_str(kind(entry)),
            Some('g') => text.push_str(&names.group(entry.gid)),
            Some('u') => text.push_str(&names.user(entry.uid)),
            Some('n') => text.push_str(&quote::shown(&entry.name)),
            Some('o') => text.push_str(&block(entry).to_string()),
            Some('r') => text.push_str(&(if entry.is_file() { copies } else { 0 }).to_string()),
            Some('y') => text.push_str(&calendar::format_mtime(entry.mtime_ns)),
            Some('Y') => text.push_str(&(entry.mtime_ns.div_euclid(1_000_000)).to_string()),
            Some('%') | None => text.push('%'),
            Some(other) => text.push(other),
        }
    }
    text
}

fn length(entry: &Entry) -> u64 {
    if entry.is_file() { entry.size } else { 0 }
}

fn block(entry: &Entry) -> usize {
    if entry.is_file() { EXTENT_BYTES_MAX } else { 0 }
}

fn kind(entry: &Entry) -> &'static str {
    match entry.kind {
        Kind::File => "regular file",
        Kind::Directory => "directory",
        Kind::Symlink => "symlink",
    }
}

/// The exit code is the answer: 0 yes, 1 no. Everything that a pattern matches must pass the test.
pub(super) async fn test(call: &Call, mut words: Words) -> ShellResult {
    let options = words.options(&["d", "e", "f", "s", "w", "r", "z"])?;
    let [question] = options.as_slice() else {
        let why = match options.is_empty() {
            true => "No test flag given",
            false => "Only one test flag is allowed",
        };
        return Err(Complaint::usage(why.into()));
    };
    for location in resolve::locations(call, &words.path()?).await? {
        let found = found(&location).await?;
        if !found.is_some_and(|entry| holds(question, &entry)) {
            call.exit.add(Exit::Other);
        }
    }
    Ok(())
}

/// # Errors
/// If the question could not be answered. That must not count as a `no`.
pub(super) async fn found(location: &Location) -> ShellResult<Option<Entry>> {
    let path = match location {
        Location::Cluster(path) => path,
        Location::Local(here) => return here.find().await,
    };
    let found = path.place.fs.find(&path.place.at, path.place.when).await;
    match found {
        Ok(Some(seen)) if seen.kind == dfs_fs::Kind::Symlink => {
            Ok(Some(path.followed().await?.1.value))
        }
        Ok(seen) => Ok(seen.map(|seen| seen.value)),
        // A file is in the place of a directory, so nothing is below it.
        Err(refusal) if matches!(refusal.code(), Code::NotFound | Code::WrongKind) => Ok(None),
        Err(refusal) => Err(complaint(&path.shown, &refusal)),
    }
}

fn holds(question: &str, entry: &Entry) -> bool {
    match question {
        "d" => entry.is_directory(),
        "f" => entry.is_file(),
        "s" => length(entry) > 0,
        "z" => length(entry) == 0,
        "w" => entry.mode & 0o222 != 0,
        "r" => entry.mode & 0o444 != 0,
        _ => true,
    }
}

/// Prints path, algorithm and checksum, separated by tabs. Composite CRCs do not depend on how the bytes are divided
/// into extents.
pub(super) async fn checksum(call: &Call, mut words: Words) -> ShellResult {
    words.options(&[])?;
    let paths = words.paths()?;
    resolve::each(call, "checksum", &paths, |path| async move {
        let (path, entry) = path.followed().await?;
        if !entry.is_file() {
            return Err(Complaint::of(format!("`{}': Is a directory", path.shown)));
        }
        let place = path.place.pinned(entry.lsn);
        let sum = place.fs.checksum(&place.at, place.when).await;
        let sum = sum.map_err(path.refused())?;
        print(
            call,
            &format!("{}\tCOMPOSITE-CRC32C\t{:08x}", path.shown, sum.crc32c),
        )
    })
    .await
}
