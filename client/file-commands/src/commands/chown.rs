//! `dfsctl chown`: changes owner and group, as numbers or as names.
use crate::attributes::{self, Below};
use crate::links;
use dfs_cli::call::Call;
use dfs_cli::failure::{Failure, Outcome};
use dfs_cli::figures;
use dfs_cli::owner::{self, Owner, OwnerIds, Unknown};
use dfs_cli::wrote::Wrote;
use dfs_fs::AttrChange;
use serde_json::json;
use std::ffi::OsString;

#[derive(clap::Args, Debug)]
#[command(
    after_help = "Owners are stored as numbers. Names are those of the cluster, or of this machine if the cluster has \
        no users. If an administrator uses a name that the cluster lacks, it is added. If ADDRESS is a \
        symlink, its target is changed, or with --no-dereference the symlink itself. With \
        -R, symlinks below the directory are changed themselves and not followed.

Examples:
  dfsctl chown alice /demo/a.txt
  dfsctl chown 1000:1000 /demo/a.txt
  dfsctl chown -R :staff /demo/photos"
)]
pub struct Args {
    /// New owner and group: OWNER, OWNER:GROUP or :GROUP
    #[arg(value_name = "OWNER[:GROUP]")]
    owner: Owner,
    /// Files or directories, such as /demo/a.txt
    #[arg(required = true, value_name = "ADDRESS")]
    paths: Vec<OsString>,
    /// Also change everything below a directory
    #[arg(short = 'R', long)]
    recursive: bool,
    /// Change the symlink itself, not its target
    #[arg(long)]
    no_dereference: bool,
}

pub(crate) async fn run(call: &Call, args: Args) -> Outcome {
    let paths = call.meant(&args.paths).await?;
    call.each(&paths, |path| change(call, path, &args)).await
}

async fn change(call: &Call, path: &OsString, args: &Args) -> Outcome {
    let named = call.target(path).await?;
    let (place, seen) = match args.no_dereference {
        true => {
            let seen = named.fs.stat(&named.at, named.when).await?;
            (named, seen)
        }
        false => links::follow(named).await?,
    };
    let typed = args.owner.wanted();
    let names = call.names_for(&place, &typed, Unknown::Added).await?;
    let unknown = |why: String| owner::invalid(&args.owner.to_string(), "<OWNER[:GROUP]>", &why);
    let OwnerIds { uid, gid } = args.owner.ids(&names).map_err(unknown)?;
    let wanted = |_: &dfs_fs::Entry| AttrChange {
        uid,
        gid,
        ..AttrChange::default()
    };
    let below = match args.recursive {
        true => Below::All,
        false => Below::Nothing,
    };
    let report = |failure: Failure| call.failed(&failure);
    let changed = attributes::change(call, &place, &seen, below, wanted, report).await?;
    if changed.entries == 0 {
        return Ok(()); // all refusals are reported, and set the exit code
    }
    let (uid, gid) = (uid.unwrap_or(seen.uid), gid.unwrap_or(seen.gid));
    let more = match args.recursive {
        true => format!("  {}", figures::count(changed.entries, "entry", "entries")),
        false => format!(" to {}", names.owner(uid, gid)),
    };
    call.wrote(Wrote {
        kind: "AttrSet",
        did: "changed",
        place: &place,
        more,
        fields: json!({ "uid": uid, "gid": gid, "entries": changed.entries }),
        lsn: changed.lsn,
    })
}
