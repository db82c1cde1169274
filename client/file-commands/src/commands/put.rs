//! `dfsctl put`: copies local files, directories and standard input into the cluster.
use crate::links;
use crate::local::{self, Local};
use crate::preview::{Planned, preview};
use crate::stored_as::StoredAs;
use crate::target;
use crate::transfer::{self, Tuning};
use dfs_cli::exit::Exit;
use dfs_cli::failure::{Failure, Outcome};
use dfs_cli::quote;
use dfs_cli::wrote::Wrote;
use dfs_cli::{Call, ResolvedAddress};
use dfs_fs::{Entry, Kind, Seen, Source, WriteOptions};
use dfs_transfer::compare::Side;
use dfs_transfer::{Progress, Special, Summary, Transfers, one_version};
use serde_json::json;
use std::ffi::OsString;
use std::fs::{File, FileType, Metadata};
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::Arc;

#[derive(clap::Args, Debug)]
#[command(override_usage = "dfsctl put [OPTIONS] <LOCAL>... <ADDRESS>")]
#[command(
    after_help = "ADDRESS is the new name. If a directory with this name exists, the files are merged \
        into it: running the same command again copies only what is missing. If ADDRESS ends with /, or if \
        there are several LOCAL, ADDRESS is a directory to copy into. `-` as LOCAL is standard input.

Modes and times are stored, too. If LOCAL is a symlink, it is followed; symlinks below a directory are \
        stored as symlinks. Pipes, sockets and devices are skipped. With --xattrs, extended attributes and \
        ACLs are replaced by those of the local files; without it they are not changed.

If a file changes while it is read, it is not stored, and the command reports it. Of a file that only grows, \
        the bytes that it had at the beginning are stored.

After an interruption, run the same command again: files that are complete are not sent again, and larger \
        files continue after the last 32 MiB that were stored. Until then their parts are in a file \
        .dfs-unfinished-… in the same directory. Parts that have been idle for a day are deleted by the next \
        put or sync of that directory.

With --ec and --compress, existing files with the same contents stay as they were stored; add --skip never to store \
        them again.

Examples:
  dfsctl put a.txt /demo/a.txt
  dfsctl put ./photos /demo/photos
  dfsctl put a.txt b.txt /demo/
  tar c . | dfsctl put - /demo/all.tar
  dfsctl put --ec rs-6-3 ./photos /archive/photos
  dfsctl put --compress zstd access.log /demo/access.log
  dfsctl put --if-lsn 1219 a.txt /demo/a.txt     only if nobody has changed it since"
)]
pub struct Args {
    /// Local files or directories, and then the new name or the target directory in the cluster
    #[arg(required = true, num_args = 2.., value_names = ["LOCAL", "ADDRESS"])]
    paths: Vec<OsString>,
    #[command(flatten)]
    tuning: Tuning,
    /// Replace the file only if its version is this LSN; 0: only if it does not exist (one file only)
    #[arg(long, value_name = "LSN")]
    if_lsn: Option<u64>,
    /// Refuse to replace an existing file (one file only)
    #[arg(short, long)]
    no_replace: bool,
    #[command(flatten)]
    stored_as: StoredAs,
    /// Copy directories, too (the default)
    #[arg(short, long, hide = true)]
    recursive: bool,
}

pub(crate) async fn run(call: &Call, args: Args) -> Outcome {
    let (sources, target) = target::split(&args.paths)?;
    let target = args.stored_as.at(call.target(target).await?).await?;
    let into = target.typed.directory || sources.len() > 1;
    target::refuse_same_names(sources.iter().filter_map(named), &target.typed)?;
    call.each(sources, |source| put(call, source, &target, into, &args))
        .await
}

/// Returns the name of the source in a target directory, and the text that errors show for it.
fn named(source: &OsString) -> Option<(Vec<u8>, String)> {
    let Local::Path(path) = Local::parse(source) else {
        return None;
    };
    let name = local::name_of(&path).ok()?; // the transfer reports the error
    let shown = quote::shown(path.components().as_path().as_os_str().as_bytes());
    Some((name.into_vec(), shown))
}

async fn put(
    call: &Call,
    source: &OsString,
    target: &ResolvedAddress,
    into: bool,
    args: &Args,
) -> Outcome {
    let local = Local::parse(source);
    let place = place(&local, target, into)?;
    let Local::Path(path) = &local else {
        let (source, options) = (local::source(call, &local).await?, WriteOptions::default());
        return put_one(call, &local, source, &place, options, args).await;
    };
    let metadata = std::fs::metadata(path).map_err(|e| Failure::local("read", path, &e))?;
    refuse_special(path, metadata.file_type(), &place)?;
    let path = &local::followed(path)?;
    if args.if_lsn.is_some() || args.no_replace {
        return put_conditionally(call, path, &metadata, &place, args).await;
    }
    match metadata.is_dir() {
        true => put_all(call, path, &place, Putting::Tree, args).await,
        false => {
            let (place, there) = for_file(&place).await?;
            put_all(call, path, &place, Putting::File(there.map(Box::new)), args).await
        }
    }
}

/// Refuses special files: a pipe may wait for ever, and a device may never end.
fn refuse_special(path: &Path, kind: FileType, place: &ResolvedAddress) -> Outcome {
    let Some(special) = Special::of(kind) else {
        return Ok(());
    };
    let name = special.name();
    let shown = quote::shown(path.as_os_str().as_bytes());
    let why = format!("it is a {name}: only files, directories and symlinks are stored");
    let advice = match special {
        Special::Socket => "Omit it".to_string(),
        Special::Pipe | Special::Device => format!(
            "To store the bytes that it delivers: dfsctl put - {} < {}",
            place.typed.for_shell(),
            quote::path_for_shell(path)
        ),
    };
    Err(Failure::new(
        Exit::Conflict,
        format!("cannot put {shown}"),
        why,
        advice,
    ))
}

/// Returns `target`, or the path of the source's name in it.
fn place(local: &Local, target: &ResolvedAddress, into: bool) -> Outcome<ResolvedAddress> {
    match local {
        _ if !into => Ok(target.clone()),
        Local::Path(path) => target.join(local::name_of(path)?.as_bytes()),
        Local::Standard => {
            let what = format!("no name for standard input in {}", target.typed);
            let advice = "Name the file: dfsctl put - /demo/name";
            Err(Failure::usage(what, "the target is a directory", advice))
        }
    }
}

/// Returns the address for a single file, and the entry there. Follows an existing symlink.
async fn for_file(place: &ResolvedAddress) -> Outcome<(ResolvedAddress, Option<Seen<Entry>>)> {
    let found = place.fs.find(&place.at, place.when).await?;
    let (place, found) = match found {
        Some(entry) if entry.kind == Kind::Symlink => {
            let (end, entry) = links::follow(place.clone()).await?;
            (end, Some(entry))
        }
        found => (place.clone(), found),
    };
    if !found.as_deref().is_some_and(Entry::is_directory) {
        return Ok((place, found));
    }
    let what = format!("cannot put a file onto {}", place.typed);
    let advice = "End the address with / to copy the file into that directory";
    Err(Failure::new(
        Exit::Conflict,
        what,
        "it is a directory",
        advice,
    ))
}

async fn put_conditionally(
    call: &Call,
    path: &Path,
    metadata: &Metadata,
    place: &ResolvedAddress,
    args: &Args,
) -> Outcome {
    if !metadata.is_file() {
        let what = format!("cannot put {} on a condition", path.display());
        let advice = "Omit --if-lsn and --no-replace";
        return Err(Failure::usage(
            what,
            "--if-lsn and --no-replace work only for a single file",
            advice,
        ));
    }
    let opened = File::open(path).and_then(|file| Ok((file.metadata()?, file)));
    let (metadata, file) = opened.map_err(|e| Failure::local("read", path, &e))?;
    let options = WriteOptions {
        mode: Some(metadata.mode() & 0o7777),
        uid: Some(metadata.uid()),
        gid: Some(metadata.gid()),
        mtime_ns: Some(local::mtime_ns(path, &metadata)),
        size: Some(metadata.len()),
        ..WriteOptions::default()
    };
    let local = Local::Path(path.into());
    let source = one_version(&call.env, path, file)?;
    put_one(call, &local, source, place, options, args).await
}

async fn put_one(
    call: &Call,
    local: &Local,
    source: Source,
    place: &ResolvedAddress,
    options: WriteOptions,
    args: &Args,
) -> Outcome {
    let options = WriteOptions {
        if_lsn: args.if_lsn,
        create_only: args.no_replace,
        ..options
    };
    let (place, there) = &match args.no_replace {
        true => (place.clone(), None), // a symlink counts as an existing entry, even if it leads to nothing
        false => for_file(place).await?,
    };
    call.undoing.may_replace_entry(place, there.as_ref());
    let done = place.fs.write(&place.at, source, options).await?;
    let extended = match local {
        Local::Path(path) if args.tuning.keeps_xattrs() && !call.options.dry_run => {
            place.fs.put_extended(path, &place.at).await
        }
        _ => Summary::default(),
    };
    transfer::tell_unset(call, &extended);
    call.wrote(Wrote {
        kind: "Put",
        did: "put",
        place,
        more: String::new(),
        fields: json!({ "from": local.shown(), "inode": done.inode }),
        lsn: done.lsn.max(extended.counts.lsn),
    })
}

/// The kind of a transfer.
enum Putting {
    /// A directory with everything below it.
    Tree,
    /// A single file, with the entry that it may replace.
    File(Option<Box<Seen<Entry>>>),
}

/// Puts a file or a directory, and shows the progress.
async fn put_all(
    call: &Call,
    path: &Path,
    place: &ResolvedAddress,
    putting: Putting,
    args: &Args,
) -> Outcome {
    let (progress, began) = (Arc::new(Progress::default()), call.env.now());
    let options = args.tuning.options(path.is_dir());
    if call.options.dry_run {
        call.warn_if_mirror(&place.fs).await;
        let planned = Planned {
            kind: "Put",
            did: "put",
            place,
            from: Side::Local(path.into()),
            to: Side::Remote(place.fs.clone(), place.at.clone(), place.when),
            skip: options.skip,
        };
        return preview(call, planned).await;
    }
    match &putting {
        Putting::File(there) => call.undoing.may_replace_entry(place, there.as_deref()),
        Putting::Tree => call.undoing.may_replace(place).await,
    }
    let put = async {
        let (fs, at, progress) = (&place.fs, &place.at, progress.clone());
        match putting {
            Putting::File(there) => {
                let there = there.map(|there| there.value);
                fs.put_file(path, at, there, options, progress).await
            }
            Putting::Tree => fs.put_tree(path, at, options, progress).await,
        }
    };
    let summary =
        transfer::watched(call, &progress, transfer::count_local(&call.env, path), put).await?;
    transfer::tell(call, "Put", "put", place, &summary, call.env.now() - began)
}
