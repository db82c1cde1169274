//! `dfsctl cp`: copies by reference, also from the past. No bytes are moved.
use crate::copying::Copying;
use crate::safeguard::Copies;
use crate::target;
use crate::transfer::verdict;
use dfs_cli::exit::Exit;
use dfs_cli::failure::{Failure, Outcome};
use dfs_cli::figures;
use dfs_cli::wrote::Wrote;
use dfs_cli::{Call, ResolvedAddress};
use dfs_fs::{Entry, When};
use futures::lock::Mutex;
use serde_json::json;
use std::ffi::OsString;

#[derive(clap::Args, Debug)]
#[command(override_usage = "dfsctl cp [OPTIONS] <FROM>... <TO>")]
#[command(
    after_help = "TO is the new name. If a directory with this name exists, the source directory is \
        merged into it. If TO ends with /, or if there are several FROM, TO is a directory to copy into.

Copying a file takes one record in the log and no further space: both files refer to the same stored bytes.

The copy of a file has the mode, owner, extended attributes and ACL of the original, and the time of \
        copying. With -p it also has the time of the original, and directories and symlinks get all \
        attributes of theirs. Entries that are copied from the past always keep all attributes. With -n, \
        existing directories are not changed. In the copy of a directory, hard links become separate files.

Examples:
  dfsctl cp /demo/a.txt /demo/b.txt
  dfsctl cp -a /demo/photos /demo/copy
  dfsctl cp /demo/a.txt@-1h /demo/a.txt      restore the version of an hour ago
  dfsctl cp /demo@1219 /restored"
)]
pub struct Args {
    /// Files or directories, and then the new name or the target directory
    #[arg(required = true, num_args = 2.., value_names = ["FROM", "TO"])]
    paths: Vec<OsString>,
    /// Keep the modes, owners and times of everything that is copied
    #[arg(short, long, visible_short_alias = 'a', alias = "archive")]
    preserve: bool,
    /// Refuse to replace an existing file
    #[arg(short, long)]
    no_replace: bool,
    /// Replace existing files (the default)
    #[arg(short, long, hide = true, overrides_with = "no_replace")]
    force: bool,
    /// Number of files that are copied at the same time
    #[arg(short, long, default_value_t = 16, value_parser = clap::value_parser!(u16).range(1..=256))]
    jobs: u16,
    /// Copy directories, too (the default)
    #[arg(short, long, hide = true, short_alias = 'R')]
    recursive: bool,
}

pub(crate) async fn run(call: &Call, args: Args) -> Outcome {
    let (sources, target) = target::split(&args.paths)?;
    let target = call.target(target).await?;
    let (sources, several) = call.several(sources).await?;
    let into = target.typed.directory || several;
    target::refuse_same_last_names(&sources, &target.typed)?;
    if several {
        target::refuse_missing(&target).await?;
    }
    let copies = Mutex::new(Copies::new(call));
    call.each(&sources, |source| {
        copy(call, source, &target, into, &args, &copies)
    })
    .await?;
    copies.into_inner().end(&target.fs).await
}

async fn copy(
    call: &Call,
    source: &OsString,
    target: &ResolvedAddress,
    into: bool,
    args: &Args,
    copies: &Mutex<Copies<'_>>,
) -> Outcome {
    let from = call.place(source).await?;
    let to = target::at(&from, target, into)?;
    target::same_cluster(call, &from, &to).await?;
    let seen = from.fs.stat(&from.at, from.when).await?;
    if seen.is_directory() {
        refuse_into_itself(&from, &to).await?;
        call.options
            .one_record("a directory is copied entry by entry")?;
    }
    refuse_same_file(&from, &seen, &to).await?;
    let keep = args.preserve || from.when != When::Head;
    let mut copies = copies.lock().await;
    if !args.no_replace && (into || seen.is_directory()) {
        copies.begin(&from, &to, seen.is_directory()).await?;
    }
    let from = from.pinned(seen.lsn);
    let copying = Copying {
        call,
        from: &from,
        keep,
        no_replace: args.no_replace,
        jobs: args.jobs.into(),
        tell: |call, failure| call.tell_failure(failure),
    };
    call.undoing.may_replace(&to).await;
    let copied = copying.copy(&seen, &to).await;
    match &copied {
        Ok(copied) => copies.count(copied.files, copied.failed),
        Err(_) if !seen.is_directory() => copies.count(0, 1),
        Err(_) => {} // it may have copied a part
    }
    let copied = copied?;
    let is_whole = copied.failed == 0;
    if !is_whole {
        call.exit
            .add(verdict(copied.worst, copied.files > 0 || copied.lsn > 0));
    }
    let part = if is_whole { "" } else { " only in part" };
    let more = match seen.is_directory() {
        true => format!("{part}  {}", figures::count(copied.files, "file", "files")),
        false => String::new(),
    };
    call.wrote(Wrote {
        kind: "Copied",
        did: "copied",
        place: &from,
        more: format!(" to {}{more}", to.typed),
        fields: json!({ "to": to.typed.to_string(), "files": copied.files, "failed": copied.failed }),
        lsn: copied.lsn,
    })
}

/// Refuses to copy a file to itself, which would only change its time. With a symlink on the way, one file can have
/// two addresses. A past version may be copied to the same file, which restores it.
async fn refuse_same_file(from: &ResolvedAddress, seen: &Entry, to: &ResolvedAddress) -> Outcome {
    let is_past_or_other_tree = from.when != When::Head || from.at.tree() != to.at.tree();
    if is_past_or_other_tree || from.at == to.at || !seen.is_file() || seen.links > 1 {
        return Ok(());
    }
    let there = target::found(to).await?;
    if there.is_none_or(|there| there.inode != seen.inode) {
        return Ok(());
    }
    let what = format!("cannot copy {} to {}", from.typed, to.typed);
    let advice = "Choose another name";
    Err(Failure::new(
        Exit::Conflict,
        what,
        "they are the same file",
        advice,
    ))
}

/// Refuses to copy a directory into itself. A past version may be copied into the current directory.
async fn refuse_into_itself(from: &ResolvedAddress, to: &ResolvedAddress) -> Outcome {
    if from.when != When::Head || !to.fs.is_inside(&to.at, &from.at).await? {
        return Ok(());
    }
    let what = format!("cannot copy {} to {}", from.typed, to.typed);
    let why = "a directory cannot be copied into itself";
    let advice = "Choose a target outside of this directory";
    Err(Failure::new(Exit::Conflict, what, why, advice))
}
