//! `-cat`, `-text`, `-head`, `-tail`, `-put`, `-get`, `-getmerge`, `-appendToFile`: read and write contents.
use super::copy_into::{CopyFlags, Transfer, copy_into};
use super::location::{Location, Parts};
use super::move_from_local;
use super::names::{Target, one, several, target};
use super::unpacked::unpacked;
use super::words::{Words, not_enough};
use super::{
    Complaint, Path, ShellResult, action, complain, complaint, generic, go_on, look, resolve, uri,
};
use dfs_cli::call::Call;
use dfs_cli::failure::Failure;
use dfs_cli::quote;
use dfs_file_commands::local::{self, Local};
use dfs_file_commands::transfer::{skipped, unset_failure};
use dfs_fs::{AppendOptions, Code, Kind, Refusal, Subject, WriteOptions, is_unfinished, source_of};
use dfs_transfer::{Skip, Summary, TransferOptions, make_durable};
use futures::TryStreamExt;
use std::ffi::{OsStr, OsString};
use std::io::Write;
use std::os::unix::ffi::OsStrExt;
use std::path::PathBuf;
use std::time::Duration;

/// The number of bytes that `-head` and `-tail` print.
const END_BYTES: u64 = 1024;
const FOLLOW_EVERY: Duration = Duration::from_millis(500);

/// Prints the parts to standard output as they arrive.
pub(super) async fn show(call: &Call, mut parts: Parts) -> ShellResult {
    while let Some(part) = parts.try_next().await? {
        call.output.raw(&part)?;
    }
    Ok(call.output.flush()?)
}

pub(super) async fn cat(call: &Call, name: &str, mut words: Words) -> ShellResult {
    let options = words.options(&["ignoreCrc"])?;
    generic::warn_without_meaning(call, &dashed(&options));
    let paths = words.paths()?;
    resolve::each_location(call, name, &paths, |location| async move {
        let (location, _) = location.file().await?;
        let parts = location.read(None).await?;
        match name {
            "text" => unpacked(call, &location, parts).await,
            _ => show(call, parts).await,
        }
    })
    .await
}

/// Returns the options as they were typed.
pub(super) fn dashed(options: &[String]) -> Vec<String> {
    let mut dashed: Vec<String> = options.iter().map(|option| format!("-{option}")).collect();
    dashed.dedup();
    dashed
}

pub(super) async fn head_or_tail(call: &Call, name: &str, mut words: Words) -> ShellResult {
    let (mut every, mut follow) = (FOLLOW_EVERY, false);
    if name == "tail" {
        if let Some(given) = words.option_with_argument("s")? {
            let given = given.to_string_lossy();
            let wrong = |_| Complaint::usage(format!("For input string: \"{given}\""));
            every = Duration::from_millis(given.parse::<u64>().map_err(wrong)?.max(1));
        }
        follow = !words.options(&["f"])?.is_empty();
    } else {
        words.options(&[])?;
    }
    let paths = words.paths()?;
    resolve::each_location(call, name, &paths, |location| async move {
        let (file, size) = location.clone().file().await?;
        let from = size.saturating_sub(END_BYTES);
        let range = if name == "head" {
            0..END_BYTES
        } else {
            from..size
        };
        if !follow {
            return show(call, file.read(Some(range)).await?).await;
        }
        let path = location.in_cluster()?;
        let mut bytes = path.place.fs.follow(&path.place.at, from, every);
        while let Some(bytes) = bytes.try_next().await.map_err(path.refused())? {
            call.output.raw(&bytes)?;
            call.output.flush()?;
        }
        Ok(())
    })
    .await
}

/// No file is skipped because of equal size and time, which do not prove equal contents: `-moveFromLocal` deletes the
/// source.
pub(super) fn options(keep_attr: bool) -> TransferOptions {
    TransferOptions {
        skip: Skip::Nothing,
        keep_attr,
        ..TransferOptions::default()
    }
}

/// Reports each failure but the last, which is returned.
pub(super) fn whole(call: &Call, name: &str, summary: Summary) -> ShellResult {
    let mut failures = summary.failures;
    failures.sort_by(|a, b| a.local.cmp(&b.local));
    let complaints = failures.iter().map(|failure| {
        let remote = failure.remote.to_string();
        refused(&failure.local, &remote, &failure.refusal)
    });
    let mut complaints: Vec<Complaint> = complaints.collect();
    let is_reported =
        |refusal: &Refusal| failures.iter().any(|failure| failure.refusal == *refusal);
    let stopped = summary.stopped.filter(|refusal| !is_reported(refusal));
    complaints.extend(stopped.map(|refusal| complaint("/", &refusal)));
    let more = summary
        .counts
        .failed
        .saturating_sub(complaints.len() as u64);
    complaints.extend(skipped(&summary.counts.specials).map(Complaint::of));
    let unset = summary.not_kept.iter().map(unset_failure);
    complaints.extend(unset.map(Complaint::from));
    if more > 0 {
        complaints.push(Complaint::of(format!("{more} more failed")));
    }
    let Some(last) = complaints.pop() else {
        return Ok(());
    };
    complaints
        .iter()
        .for_each(|complaint| complain(call, name, complaint));
    Err(last)
}

/// Names the local file if the refusal is about it, and otherwise the file in the cluster.
pub(super) fn refused(local: &std::path::Path, remote: &str, refusal: &Refusal) -> Complaint {
    match refusal.subject() {
        Subject::LocalFile => complaint(&quote::shown(local.as_os_str().as_bytes()), refusal),
        Subject::Entry => complaint(&refusal.get().what, refusal),
        Subject::Other => complaint(remote, refusal),
    }
}

pub(super) async fn put(call: &Call, name: &str, mut words: Words) -> ShellResult {
    let how = CopyFlags::take(call, &mut words, &["l", "d"])?;
    let (sources, last) = words.paths_and_target_or_home()?;
    let target = target(call, &last, sources.len() > 1).await?;
    for source in &sources {
        let put = put_one(call, name, source, &target, how).await;
        go_on(call, name, put)?;
    }
    Ok(())
}

pub(super) async fn put_one(
    call: &Call,
    name: &str,
    source: &OsStr,
    target: &Target,
    how: CopyFlags,
) -> ShellResult {
    let fs = &target.path.place.fs;
    let named = match uri::local(source)? {
        Local::Path(named) => named,
        standard => {
            let options = WriteOptions {
                create_only: !how.force,
                ..WriteOptions::default()
            };
            let to = &target.path;
            let write = async {
                let bytes = local::source(call, &standard).await?;
                let written = fs.write(&to.place.at, bytes, options).await;
                written.map(drop).map_err(to.refused())
            };
            return action::carry_out(call, &to.place, format!("put {}", to.shown), write).await;
        }
    };
    let found = std::fs::metadata(&named).map_err(|e| not_there(source, &e))?;
    let last = local::name_of(&named)?;
    // A symlink that is named is followed. Symlinks below a directory are copied as symlinks.
    let path = local::followed(&named)?;
    let to = target.path_of(last.as_bytes())?;
    // The source of a move is deleted afterwards, so the target must not be written in parts.
    let moves = name == "moveFromLocal";
    let there = match moves {
        true => to.find().await?,
        false => None,
    };
    if there.is_some_and(|there| there.is_directory()) {
        return Err(Complaint::exists(&to.shown));
    }
    let parent = to.place.at.parent().filter(|parent| !parent.is_root());
    if let Some(parent) = parent {
        // `put` would make the parent directory, but HDFS does not.
        let found = fs.stat(&parent, to.place.when).await;
        found.map_err(to.refused())?;
    }
    let way = Transfer::Put(path, to.clone());
    copy_into(call, name, way, found.is_dir(), how).await?;
    match moves {
        true => move_from_local::remove(call, named, &to).await,
        false => Ok(()),
    }
}

pub(super) fn not_there(source: &OsStr, error: &std::io::Error) -> Complaint {
    let shown = quote::shown(source.as_bytes());
    match error.kind() {
        std::io::ErrorKind::NotFound => {
            Complaint::of(format!("`{shown}': No such file or directory"))
        }
        _ => Complaint::of(format!("`{shown}': {error}")),
    }
}

pub(super) async fn get(call: &Call, name: &str, mut words: Words) -> ShellResult {
    if words.has("crc") {
        let why = "-crc: .crc files are not supported; omit it: the checksum of every file is verified anyway";
        return Err(Complaint::of(why.into()));
    }
    let how = CopyFlags::take(call, &mut words, &["ignoreCrc"])?;
    let mut paths = words.paths()?;
    let last = if paths.len() > 1 { paths.pop() } else { None };
    let target = uri::local(&last.unwrap_or_else(|| OsString::from(".")))?;
    get_all(call, name, &paths, &target, how).await
}

pub(super) async fn get_all(
    call: &Call,
    name: &str,
    paths: &[OsString],
    target: &Local,
    how: CopyFlags,
) -> ShellResult {
    if let Local::Path(target) = target {
        refuse_no_directory(target, several(call, paths).await?)?;
    }
    resolve::each(call, name, paths, |path| async move {
        let Local::Path(target) = target else {
            let (file, _) = Location::Cluster(path).file().await?;
            return show(call, file.read(None).await?).await;
        };
        get_one(call, name, &path, target.clone(), how).await
    })
    .await
}

/// Several sources need a directory as their target, and so does a target with a slash at its end.
fn refuse_no_directory(target: &std::path::Path, several: bool) -> ShellResult {
    let written = target.as_os_str().as_bytes();
    if target.is_dir() || !(several || written.ends_with(b"/")) {
        return Ok(());
    }
    let shown = quote::shown(written);
    Err(match target.exists() {
        true => Complaint::no_directory(&shown),
        false => Complaint::absent(&shown),
    })
}

async fn get_one(
    call: &Call,
    name: &str,
    path: &Path,
    target: PathBuf,
    how: CopyFlags,
) -> ShellResult {
    // A symlink that is named is followed, as in -cat.
    let found = path.place.fs.follow_links(&path.place.at, path.place.when);
    let (location, seen) = found.await.map_err(path.refused())?;
    let last = OsStr::from_bytes(path.place.at.name().unwrap_or_default());
    let to = if target.is_dir() {
        target.join(last)
    } else {
        target
    };
    let from = Path {
        shown: path.shown.clone(),
        place: path.place.elsewhere(location.path())?.pinned(seen.lsn),
    };
    copy_into(
        call,
        name,
        Transfer::Get(from.into(), to),
        seen.is_directory(),
        how,
    )
    .await
}

/// Writes all files of a directory, in the order of their names, to one local file.
pub(super) async fn getmerge(call: &Call, mut words: Words) -> ShellResult {
    let options = words.options(&["nl", "skip-empty-file"])?;
    let has = |option: &str| options.iter().any(|o| o == option);
    let (sources, last) = words.paths_and_target()?;
    let Local::Path(target) = uri::local(&last)? else {
        return Err(not_enough());
    };
    // All sources are resolved before the local file is overwritten.
    let mut found = Vec::new();
    for source in &sources {
        for location in resolve::locations(call, source).await? {
            found.extend(parts(location).await?);
        }
    }
    let merged = format!("merged {} files into {}", found.len(), target.display());
    let options = MergeOptions {
        adds_newlines: has("nl"),
        skips_empty: has("skip-empty-file"),
    };
    let merge = merge(call, &found, &target, options);
    action::carry_out_locally(call, merged, merge).await
}

struct MergeOptions {
    /// A newline follows each file.
    adds_newlines: bool,
    skips_empty: bool,
}

async fn merge(
    call: &Call,
    found: &[Location],
    target: &std::path::Path,
    options: MergeOptions,
) -> ShellResult {
    let failed = |e: std::io::Error| Complaint::from(Failure::local("write", target, &e));
    let mut file = std::fs::File::create(target).map_err(failed)?;
    for part in found {
        let (part, size) = part.clone().file().await?;
        if size == 0 && options.skips_empty {
            continue;
        }
        let mut parts = part.read(None).await?;
        while let Some(bytes) = parts.try_next().await? {
            file.write_all(&bytes).map_err(failed)?;
        }
        if options.adds_newlines {
            file.write_all(b"\n").map_err(failed)?;
        }
    }
    let durable = make_durable(&call.env, target, file).await;
    durable.map_err(|refusal| complaint(&quote::shown(target.as_os_str().as_bytes()), &refusal))
}

async fn parts(location: Location) -> ShellResult<Vec<Location>> {
    let (location, entry) = location.followed().await?.0.pinned().await?;
    if !entry.is_directory() {
        return Ok(vec![location.file().await?.0]);
    }
    let mut files = Vec::new();
    for entry in location.list().await? {
        let part = location.join(&entry)?;
        let is_file = match entry.kind {
            Kind::Symlink => look::found(&part).await?.is_some_and(|it| it.is_file()),
            _ => entry.is_file(),
        };
        if is_file && !is_unfinished(&entry.name) {
            files.push(part);
        }
    }
    Ok(files)
}

pub(super) async fn append(call: &Call, mut words: Words) -> ShellResult {
    let options = words.options(&["n"])?;
    generic::warn_without_meaning(call, &dashed(&options));
    let (sources, last) = words.paths_and_target()?;
    let target = one(call, &last).await?.up_to_date();
    let mut missing = target.find().await?.is_none();
    for source in &sources {
        let local = uri::local(source)?;
        if let Local::Path(path) = &local {
            let found = std::fs::metadata(path).map_err(|e| not_there(source, &e))?;
            if found.is_dir() {
                return Err(Complaint::of(format!(
                    "`{}': Is a directory",
                    local.shown()
                )));
            }
        }
        let missing = std::mem::take(&mut missing);
        let append = async {
            let bytes = local::source(call, &local).await?;
            if missing {
                make_empty(&target).await?;
            }
            let (fs, at) = (&target.place.fs, &target.place.at);
            let done = fs.append(at, bytes, AppendOptions::default()).await;
            done.map(drop).map_err(target.refused())
        };
        let appended = format!("appended {} to {}", local.shown(), target.shown);
        action::carry_out(call, &target.place, appended, append).await?;
    }
    Ok(())
}

/// Makes an empty file. If another client has made the file in the meantime, its content stays.
async fn make_empty(path: &Path) -> ShellResult {
    let options = WriteOptions {
        create_only: true,
        ..WriteOptions::default()
    };
    let (fs, at) = (&path.place.fs, &path.place.at);
    match fs.write(at, source_of(Vec::new()), options).await {
        Err(refusal) if refusal.code() != Code::Exists => Err(complaint(&path.shown, &refusal)),
        _ => Ok(()),
    }
}
