//! `dfsctl append`: appends local files or standard input to a file.
use crate::local::{self, Local};
use crate::target;
use dfs_cli::exit::Exit;
use dfs_cli::failure::Outcome;
use dfs_cli::figures;
use dfs_cli::wrote::Wrote;
use dfs_cli::{Call, ResolvedAddress};
use dfs_fs::{AppendOptions, Committed, Refusal, Source};
use serde_json::json;
use std::ffi::OsString;

#[derive(clap::Args, Debug)]
#[command(override_usage = "dfsctl append [OPTIONS] <LOCAL>... <ADDRESS>")]
#[command(
    after_help = "Each source is appended atomically: readers see all of it or nothing. A source that \
        cannot be opened is reported, and the others are appended. The source `-` is standard input.

Examples:
  echo line | dfsctl append - /demo/log.txt
  dfsctl append --create a.txt b.txt /demo/all.txt"
)]
pub struct Args {
    /// Local files, and then the file in the cluster
    #[arg(required = true, num_args = 2.., value_names = ["LOCAL", "ADDRESS"])]
    paths: Vec<OsString>,
    /// Create the file if it does not exist, unless --if-size expects bytes
    #[arg(long)]
    create: bool,
    /// Append only if the file has exactly this many bytes before the first append
    #[arg(long, value_name = "BYTES", value_parser = figures::parse_bytes)]
    if_size: Option<u64>,
}

pub(crate) async fn run(call: &Call, args: Args) -> Outcome {
    let (sources, target) = target::split(&args.paths)?;
    // With --create, the file need not exist, and its name may look like a pattern.
    let target = match args.create {
        true => target.clone(),
        false => call.meant_one(target).await?,
    };
    let place = call.target(&target).await?;
    if sources.len() > 1 {
        call.options.one_record("several sources are appended")?;
    }
    let mut if_size = args.if_size;
    for source in sources {
        let local = Local::parse(source);
        let bytes = match local::source(call, &local).await {
            // Like cat(1), continues with the other sources if one is missing.
            Err(failure) if sources.len() > 1 && !failure.silent => {
                call.failed(&failure);
                continue;
            }
            opened => opened?,
        };
        append(call, &local, bytes, &place, if_size.take(), args.create).await?;
    }
    Ok(())
}

async fn append(
    call: &Call,
    local: &Local,
    bytes: Source,
    place: &ResolvedAddress,
    if_size: Option<u64>,
    create: bool,
) -> Outcome {
    let done = append_at(bytes, place, if_size, create).await?;
    call.wrote(Wrote {
        kind: "Appended",
        did: "appended to",
        place,
        more: String::new(),
        fields: json!({ "inode": done.inode, "from": local.shown() }),
        lsn: done.lsn,
    })
}

async fn append_at(
    source: Source,
    place: &ResolvedAddress,
    if_size: Option<u64>,
    create: bool,
) -> Outcome<Committed> {
    let options = AppendOptions {
        if_size,
        ..AppendOptions::default()
    };
    let fs = &place.fs;
    if create {
        return Ok(fs.create_or_append(&place.at, source, options).await?);
    }
    let appended = fs.append(&place.at, source, options).await;
    appended.map_err(|refusal: Refusal| {
        let mut failure = dfs_cli::Failure::from(refusal);
        if failure.exit == Exit::NotFound {
            failure.advice = "Add --create to create the file; its directory must exist".into();
        }
        failure
    })
}
