//! `dfsctl getfacl`: shows the permissions of an entry, like getfacl(1).
use crate::entry;
use crate::links;
use dfs_cli::acl;
use dfs_cli::failure::Outcome;
use dfs_cli::output::Gathering;
use dfs_cli::owner::Names;
use dfs_cli::quote;
use dfs_cli::{Call, ResolvedAddress};
use dfs_fs::{Entry, Kind};
use futures::TryStreamExt;
use std::ffi::OsString;

#[derive(clap::Args, Debug)]
#[command(
    after_help = "The output has the form of getfacl(1). Names of users and groups are those of the cluster, or of \
        this machine if the cluster has no users. ACLs apply to users who have signed in.

Examples:
  dfsctl getfacl /demo/a.txt
  dfsctl getfacl -R /demo@-1h
  dfsctl getfacl -o json /demo"
)]
pub struct Args {
    /// Also show everything below a directory
    #[arg(short = 'R', long)]
    recursive: bool,
    /// Files or directories, such as /demo/a.txt
    #[arg(required = true, value_name = "ADDRESS")]
    paths: Vec<OsString>,
}

pub(crate) async fn run(call: &Call, args: Args) -> Outcome {
    let paths = call.meant(&args.paths).await?;
    let gathering = args.recursive.then(|| call.output.gather());
    call.each(&paths, |path| show(call, path, args.recursive))
        .await?;
    gathering.map_or(Ok(()), Gathering::end)
}

async fn show(call: &Call, path: &OsString, recursive: bool) -> Outcome {
    let (place, seen) = links::follow(call.place(path).await?).await?;
    let names = call.names(&place).await?;
    block(call, &place, &seen.value, place.at.path(), seen.lsn, &names)?;
    if !recursive || !seen.is_directory() {
        return Ok(());
    }
    let place: ResolvedAddress = place.pinned(seen.lsn);
    let mut walk = place.fs.walk_deep(&place.at, place.when, usize::MAX);
    while let Some(reached) = walk.try_next().await? {
        let (path, entry) = (reached.shared_path(), reached.walked.entry);
        if entry.kind != Kind::Symlink {
            block(call, &place, &entry, &path, seen.lsn, &names)?;
        }
    }
    Ok(())
}

fn block(
    call: &Call,
    place: &ResolvedAddress,
    of: &Entry,
    path: &[u8],
    lsn: u64,
    names: &Names,
) -> Outcome {
    let mut fields = entry::to_json(of, path);
    entry::put_names(&mut fields, of, names);
    fields["acl"] = acl::to_json(of, names);
    let shown = quote::shown(&[b"/", path].concat());
    let text = acl::shown(of, &shown, names).join("\n") + "\n";
    let name = place.typed.name_of(path);
    call.output.data("Acl", lsn, fields, &name, &text)
}
