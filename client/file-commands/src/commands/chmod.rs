//! `dfsctl chmod`: changes permission bits, in octal or as in `u+x,go-w`.
use crate::attributes::{self, Below};
use crate::links;
use crate::mode::Mode;
use dfs_cli::call::Call;
use dfs_cli::failure::{Failure, Outcome};
use dfs_cli::figures;
use dfs_cli::wrote::Wrote;
use dfs_fs::{AttrChange, Entry};
use serde_json::json;
use std::ffi::OsString;

#[derive(clap::Args, Debug)]
#[command(after_help = "If ADDRESS is a symlink, its target is changed.

Examples:
  dfsctl chmod 600 /demo/key.pem
  dfsctl chmod u+x,go-w /demo/run.sh
  dfsctl chmod -R a+rX /demo          X: only directories, and files that are executable already")]
pub struct Args {
    /// New permissions: 644, 0755, u+x, go-w, a=rX
    #[arg(allow_hyphen_values = true)]
    mode: Mode,
    /// Files or directories, such as /demo/a.txt
    #[arg(required = true, value_name = "ADDRESS")]
    paths: Vec<OsString>,
    /// Also change everything below a directory, except symlinks
    #[arg(short = 'R', long)]
    recursive: bool,
}

pub(crate) async fn run(call: &Call, args: Args) -> Outcome {
    let paths = call.meant(&args.paths).await?;
    call.each(&paths, |path| change(call, path, &args)).await
}

async fn change(call: &Call, path: &OsString, args: &Args) -> Outcome {
    // The mode of a symlink has no meaning. Like chmod(1), changes the entry that it leads to.
    let (place, seen) = links::follow(call.target(path).await?).await?;
    let after = |entry: &Entry| args.mode.apply(entry.mode, entry.is_directory());
    let wanted = |entry: &Entry| AttrChange::mode(after(entry));
    let below = match args.recursive {
        true => Below::AllButSymlinks,
        false => Below::Nothing,
    };
    let report = |failure: Failure| call.failed(&failure);
    let changed = attributes::change(call, &place, &seen, below, wanted, report).await?;
    if changed.entries == 0 {
        return Ok(()); // all refusals are reported, and set the exit code
    }
    let mode = after(&seen);
    let more = match args.recursive {
        true => format!("  {}", figures::count(changed.entries, "entry", "entries")),
        false => format!(" to {mode:04o}"),
    };
    call.wrote(Wrote {
        kind: "AttrSet",
        did: "changed",
        place: &place,
        more,
        fields: json!({ "mode": mode, "entries": changed.entries }),
        lsn: changed.lsn,
    })
}
