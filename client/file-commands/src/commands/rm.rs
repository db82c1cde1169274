//! `dfsctl rm`: removes files, and directories with everything below them, in one record.
use crate::ended_streams;
use dfs_cli::ask;
use dfs_cli::exit::Exit;
use dfs_cli::failure::Outcome;
use dfs_cli::figures;
use dfs_cli::walk;
use dfs_cli::wrote::Wrote;
use dfs_cli::{Call, ResolvedAddress};
use dfs_fs::Code;
use serde_json::json;
use std::ffi::OsString;

/// A recursive removal of more entries asks for confirmation first.
pub(crate) const ASK_ABOVE_ENTRIES: u64 = 1000;

#[derive(clap::Args, Debug)]
#[command(
    after_help = "After a removal, the files stay readable at earlier moments until the retention has passed. The command \
        prints how to undo it. With --literal, names with * are not patterns.

Examples:
  dfsctl rm /demo/a.txt
  dfsctl rm -r /demo/photos     asks first if there are more than 1,000 entries
  dfsctl rm -rf /demo/photos    never asks, for scripts
  dfsctl ls /demo/photos@-1m    shows the directory before its removal
  dfsctl sync --delete /demo/photos@-1m /demo/photos    copies it from there
  dfsctl find /demo --name '*.tmp' -0 | xargs -0 dfsctl rm --literal"
)]
pub struct Args {
    /// Files or directories, such as /demo/a.txt
    #[arg(required = true, value_name = "ADDRESS")]
    paths: Vec<OsString>,
    /// Also remove directories, with everything below them
    #[arg(short, long, visible_short_alias = 'R')]
    recursive: bool,
    /// Ignore missing entries, and never ask
    #[arg(short, long)]
    force: bool,
}

pub(crate) async fn run(call: &Call, args: Args) -> Outcome {
    let paths = call.meant(&args.paths).await?;
    call.each(&paths, |path| remove(call, path, &args)).await
}

async fn remove(call: &Call, path: &OsString, args: &Args) -> Outcome {
    let place = call.target(path).await?;
    match remove_at(call, &place, args).await {
        Err(failure) if args.force && failure.exit == Exit::NotFound => Ok(()),
        outcome => outcome,
    }
}

async fn remove_at(call: &Call, place: &ResolvedAddress, args: &Args) -> Outcome {
    let below = check(call, place, args).await?;
    let removing = Box::pin(place.fs.removal(&place.at, args.recursive));
    // Without -r, it may be an empty directory. The streams are read only once for all paths.
    let done = ended_streams::warn_after(call, place, true, removing).await;
    let removal = done.map_err(|refusal| match refusal.code() {
        Code::NotEmpty if !args.recursive => {
            refusal.advice("Add -r to remove the directory with everything below it")
        }
        _ => refusal,
    })?;
    call.undoing.has_removed(place, removal.first_lsn);
    let done = removal.last;
    // Unlike in a shell, a pattern matches it too.
    if done.entries > 0 && place.at.name() == Some(dfs_wire::objects::HIDDEN.as_bytes()) {
        let typed = &place.typed;
        call.messages.note(&format!(
            "warning: {typed} holds the earlier versions and the uploads of its bucket"
        ));
    }
    // The record has the number of entries in the directory itself, but not of those below them.
    let below = if done.entries == 0 { Some(0) } else { below };
    let more = match below {
        Some(0) => String::new(),
        Some(below) => format!(
            " with {} below it",
            figures::count(below, "entry", "entries")
        ),
        None => " with all below it".into(),
    };
    call.wrote(Wrote {
        kind: "Removed",
        did: "removed",
        place,
        more,
        fields: json!({ "entries": below }),
        lsn: done.lsn,
    })
}

/// Asks for confirmation if there are many entries. Returns the number of entries below it, if they were counted.
async fn check(call: &Call, place: &ResolvedAddress, args: &Args) -> Outcome<Option<u64>> {
    let dry_run = call.options.dry_run;
    if !args.recursive || (call.options.yes && !dry_run) {
        return Ok(None);
    }
    let seen = place.fs.stat(&place.at, place.when).await?;
    if !seen.value.is_directory() {
        return Ok(None);
    }
    let count = walk::count_below(place, ASK_ABOVE_ENTRIES).await?;
    if count <= ASK_ABOVE_ENTRIES {
        return Ok(Some(count));
    }
    if dry_run || args.force {
        return Ok(None);
    }
    let many = figures::thousands(ASK_ABOVE_ENTRIES);
    ask::confirm(
        &format!(
            "remove {} with more than {many} entries below it?",
            place.typed
        ),
        false,
    )?;
    Ok(None)
}
