//! `dfsctl tail`: shows the end of files, and new bytes as they are appended.
use crate::commands::cat;
use crate::links;
use crate::share::{self, Share};
use dfs_cli::failure::{Failure, Outcome};
use dfs_cli::{Call, ResolvedAddress};
use futures::TryStreamExt;
use std::ffi::OsString;
use std::time::Duration;

/// The interval at which `-f` looks for new bytes: short enough for a person, and cheap enough for the cluster.
const FOLLOW_EVERY: Duration = Duration::from_millis(500);

#[derive(clap::Args, Debug)]
#[command(after_help = "Examples:
  dfsctl tail /demo/log.txt
  dfsctl tail -n 100 /demo/log.txt@-1h
  dfsctl tail -n +2 /demo/log.txt          from the second line on
  dfsctl tail -c 1KiB /demo/data
  dfsctl tail -f /demo/log.txt")]
pub struct Args {
    /// Files, such as /demo/a.txt
    #[arg(required = true, value_name = "ADDRESS", allow_negative_numbers = true)]
    paths: Vec<OsString>,
    /// Number of lines to print; +N prints everything from line N on
    #[arg(short = 'n', long, default_value = "10", conflicts_with = "bytes", value_name = "[+]N",
          value_parser = share::parse_lines, allow_hyphen_values = true)]
    lines: Share,
    /// Number of bytes to print: 512, 4KiB; +N prints everything from byte N on
    #[arg(short = 'c', long, value_name = "[+]N", value_parser = share::parse_size, allow_hyphen_values = true)]
    bytes: Option<Share>,
    /// Keep printing new bytes until interrupted
    #[arg(short, long)]
    follow: bool,
}

pub(crate) async fn run(call: &Call, mut args: Args) -> Outcome {
    args.lines = share::short(&mut args.paths)?.unwrap_or(args.lines);
    let paths = call.meant(&args.paths).await?;
    if args.follow && paths.len() > 1 {
        let what = "cannot follow several files";
        let why = "the output of several files would be mixed";
        return Err(Failure::usage(
            what,
            why,
            "Follow each file in a separate terminal",
        ));
    }
    call.each(&paths, |path| show(call, path, &args)).await
}

async fn show(call: &Call, path: &OsString, args: &Args) -> Outcome {
    let place = match args.follow {
        true => call.present(path).await?,
        false => call.place(path).await?,
    };
    let (place, seen) = links::follow(place).await?;
    // The size and the bytes must belong to the same version.
    let then = place.pinned(seen.lsn);
    let size = seen.size;
    let from = match (args.bytes, args.lines) {
        (Some(Share::Plus(byte)), _) => byte.saturating_sub(1).min(size),
        (Some(Share::Plain(bytes) | Share::Minus(bytes)), _) => size.saturating_sub(bytes),
        (None, Share::Plus(line)) => {
            let before = line.saturating_sub(1);
            share::after_lines(&then, size, before).await?
        }
        (None, Share::Plain(lines) | Share::Minus(lines)) => {
            share::last_lines(&then, size, lines).await?
        }
    };
    if args.follow {
        return follow(call, &place, from).await;
    }
    cat::copy_range(call, &then, Some(from..size)).await
}

async fn follow(call: &Call, place: &ResolvedAddress, from: u64) -> Outcome {
    let mut bytes = place.fs.follow(&place.at, from, FOLLOW_EVERY);
    while let Some(bytes) = bytes.try_next().await? {
        call.output.raw(&bytes)?;
        call.output.flush()?;
    }
    Ok(())
}
