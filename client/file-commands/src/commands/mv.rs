//! `dfsctl mv`: moves and renames entries, each in one record.
use crate::ended_streams::warn_after;
use crate::target;
use dfs_cli::exit::Exit;
use dfs_cli::failure::{Failure, Outcome};
use dfs_cli::wrote::Wrote;
use dfs_cli::{Call, ResolvedAddress};
use dfs_fs::{Entry, Seen};
use futures::future::try_join;
use serde_json::json;
use std::ffi::OsString;

#[derive(clap::Args, Debug)]
#[command(override_usage = "dfsctl mv [OPTIONS] <FROM>... <TO>")]
#[command(
    after_help = "TO is the new name. If it ends with /, or if there are several FROM, TO is a \
        directory to move into.

Examples:
  dfsctl mv /demo/a.txt /demo/b.txt
  dfsctl mv /demo/a /demo/b /archive/"
)]
pub struct Args {
    /// Files or directories, and then the new name or the target directory
    #[arg(required = true, num_args = 2.., value_names = ["FROM", "TO"])]
    paths: Vec<OsString>,
    /// Refuse to replace an existing entry
    #[arg(short, long)]
    no_replace: bool,
    /// Replace existing files (the default)
    #[arg(short, long, hide = true, overrides_with = "no_replace")]
    force: bool,
}

pub(crate) async fn run(call: &Call, args: Args) -> Outcome {
    let (sources, target) = target::split(&args.paths)?;
    let target = call.target(target).await?;
    let (sources, several) = call.several(sources).await?;
    let into = target.typed.directory || several;
    target::refuse_same_last_names(&sources, &target.typed)?;
    call.each(&sources, |source| {
        rename(call, source, &target, into, &args)
    })
    .await
}

async fn rename(
    call: &Call,
    source: &OsString,
    target: &ResolvedAddress,
    into: bool,
    args: &Args,
) -> Outcome {
    let from = call.target(source).await?;
    let to = target::at(&from, target, into)?;
    target::same_cluster(call, &from, &to).await?;
    let (here, there) = try_join(target::found(&from), target::found(&to)).await?;
    if let (Some(here), Some(there)) = (&here, &there) {
        refuse_same_file(&from, here, &to, there).await?;
    }
    call.undoing
        .may_replace_entry_by_moving(&from, &to, there.as_ref());
    let may_be_directory = here.is_none_or(|it| it.is_directory());
    let renaming = Box::pin(from.fs.rename(&from.at, &to.at, args.no_replace));
    let replaces_directory = there.is_some_and(|it| it.is_directory());
    let renaming = Box::pin(warn_after(call, &to, replaces_directory, renaming));
    let done = match warn_after(call, &from, may_be_directory, renaming).await {
        Ok(done) => done,
        Err(refusal) => return Err(target::refused(&from, &to, refusal).await),
    };
    call.wrote(Wrote {
        kind: "Moved",
        did: "moved",
        place: &from,
        more: format!(" to {}", to.typed),
        fields: json!({ "to": String::from_utf8_lossy(&[b"/", to.at.path()].concat()), "inode": done.inode }),
        lsn: done.lsn,
    })
}

/// Refuses to rename one name of a file to another of its names, because this would move nothing. Refuses to rename a
/// symlink to the file that it leads to, because this would destroy the file.
async fn refuse_same_file(
    from: &ResolvedAddress,
    here: &Seen<Entry>,
    to: &ResolvedAddress,
    there: &Seen<Entry>,
) -> Outcome {
    if from.at.tree() != to.at.tree() {
        return Ok(()); // the rename itself is refused
    }
    if here.inode != there.inode {
        return target::refuse_onto_its_end("move", from, here, to).await;
    }
    let what = format!("cannot move {} to {}", from.typed, to.typed);
    let why = format!("they are the same {}", here.kind.name());
    let advice = "Choose another name; to remove one of the two names, use dfsctl rm";
    Err(Failure::new(Exit::Conflict, what, why, advice))
}
