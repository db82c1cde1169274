//! `dfsctl ln`: makes another name for a file, or a symbolic link.
use crate::target;
use dfs_cli::failure::{Failure, Outcome};
use dfs_cli::quote;
use dfs_cli::wrote::Wrote;
use dfs_cli::{Call, ResolvedAddress};
use dfs_fs::Committed;
use serde_json::json;
use std::ffi::OsString;
use std::os::unix::ffi::OsStrExt;

#[derive(clap::Args, Debug)]
#[command(
    after_help = "Without -s, LINK becomes another name (a hard link) of the file TARGET. Both names \
        have the same contents, which are deleted only with the last name. Directories cannot have several \
        names.

With -s, LINK becomes a symbolic link. TARGET is stored exactly as you type it and need not exist. It is a \
        plain path without @moment; a relative path begins at the directory of the link.

If LINK ends with /, it is a directory, and the link gets the last name of TARGET.

Examples:
  dfsctl ln /demo/a.txt /demo/same.txt
  dfsctl ln -s a.txt /demo/latest
  dfsctl ln -sf b.txt /demo/latest          point it elsewhere, in one step
  dfsctl ln -s ../photos/1.jpg /demo/"
)]
pub struct Args {
    /// The existing file; with -s the path that the link contains
    #[arg(value_name = "TARGET")]
    target: OsString,
    /// The new name
    #[arg(value_name = "LINK")]
    link: OsString,
    /// Create a symbolic link
    #[arg(short, long)]
    symbolic: bool,
    /// Replace an existing file or link (only with -s)
    #[arg(short, long, requires = "symbolic")]
    force: bool,
}

pub(crate) async fn run(call: &Call, args: Args) -> Outcome {
    match args.symbolic {
        true => symbolic(call, &args).await,
        false => hard(call, &args).await,
    }
}

async fn hard(call: &Call, args: &Args) -> Outcome {
    let from = call.target(&call.meant_one(&args.target).await?).await?;
    let to = place(call.target(&args.link).await?, from.at.path())?;
    target::same_cluster(call, &from, &to).await?;
    let done = from.fs.link(&from.at, &to.at).await?;
    let target = from.typed.to_string();
    let target = Target {
        for_people: &target,
        for_programs: &target,
    };
    linked(call, &to, target, done)
}

async fn symbolic(call: &Call, args: &Args) -> Outcome {
    let target = args.target.as_bytes();
    let shown = quote::shown(target);
    let place = place(call.target(&args.link).await?, target)?;
    if args.force {
        call.undoing.may_replace(&place).await;
    }
    let done = place.fs.symlink(&place.at, target, args.force).await?;
    let raw = String::from_utf8_lossy(target);
    let target = Target {
        for_people: &shown,
        for_programs: &raw,
    };
    linked(call, &place, target, done)
}

/// The target of a link in a report.
struct Target<'a> {
    for_people: &'a str,
    for_programs: &'a str,
}

/// Reports the link.
fn linked(call: &Call, place: &ResolvedAddress, target: Target<'_>, done: Committed) -> Outcome {
    call.wrote(Wrote {
        kind: "Linked",
        did: "linked",
        place,
        more: format!(" to {}", target.for_people),
        fields: json!({ "target": target.for_programs, "inode": done.inode }),
        lsn: done.lsn,
    })
}

/// Returns `link`, or the path of the target's last name in the directory `link`.
fn place(link: ResolvedAddress, target: &[u8]) -> Outcome<ResolvedAddress> {
    if !link.typed.directory {
        return Ok(link);
    }
    let name = target.rsplit(|b| *b == b'/').find(|name| !name.is_empty());
    match name {
        Some(name) if name != b"." && name != b".." => link.join(name),
        _ => {
            let what = format!("no name for the link in {}", link.typed);
            let advice = "Add the name of the link to the address, without / at its end";
            Err(Failure::usage(what, "the target has no last name", advice))
        }
    }
}
