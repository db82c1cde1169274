//! `dfsctl mkdir`: makes directories.
use dfs_cli::failure::Outcome;
use dfs_cli::wrote::Wrote;
use dfs_cli::{Call, ResolvedAddress};
use dfs_fs::When;
use serde_json::json;
use std::ffi::OsString;

#[derive(clap::Args, Debug)]
#[command(
    after_help = "Examples:\n  dfsctl mkdir /demo\n  dfsctl mkdir -p /demo/2026/11 /demo/2026/12"
)]
pub struct Args {
    /// New directories, such as /demo
    #[arg(required = true, value_name = "ADDRESS")]
    directories: Vec<OsString>,
    /// Also create missing parent directories; existing directories are no error
    #[arg(short, long)]
    parents: bool,
    /// Permissions of the new directories, in octal; the default is 755, or what a default ACL gives
    #[arg(short, long, value_parser = crate::mode::parse_octal)]
    mode: Option<u32>,
}

pub(crate) async fn run(call: &Call, args: Args) -> Outcome {
    if args.parents {
        call.options
            .one_record("-p may create several directories")?;
    }
    call.each(&args.directories, |directory| make(call, directory, &args))
        .await
}

async fn make(call: &Call, directory: &OsString, args: &Args) -> Outcome {
    let place = call.target(directory).await?;
    let existed = args.parents && is_there(&place).await;
    let mkdir = place.fs.mkdir(&place.at, args.mode, args.parents);
    let done = mkdir.await?;
    let (did, more) = match existed {
        true => ("found", ", which exists already"),
        false => ("made", ""),
    };
    call.wrote(Wrote {
        kind: "Made",
        did,
        place: &place,
        more: more.into(),
        fields: json!({ "inode": done.inode, "existed": existed }),
        lsn: done.lsn,
    })
}

/// Returns whether the directory exists. The later request to make it reports any error.
async fn is_there(place: &ResolvedAddress) -> bool {
    let found = place.fs.find(&place.at, When::Head).await;
    matches!(found, Ok(Some(entry)) if entry.is_directory())
}
