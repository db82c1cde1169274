//! `dfsctl mount`: mounts a directory of the cluster, and serves it in the background.

use std::ffi::OsString;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use dfs_cli::options::local_path;
use dfs_cli::{Call, Exit, Failure, Outcome};
use serde_json::json;

use super::prepare::prepare;
use super::{detach, guard, keep, replace, serve};

#[derive(clap::Args, Debug)]
#[command(
    allow_missing_positional = true,
    after_help = "What was closed or fsynced on one machine is seen by the next open on any other, and locks hold across machines. \
        While the cluster does not answer, programs wait. DIR/.at/WHEN shows the directory at an earlier moment.

Examples:
  dfsctl mount /mnt/dfs
  dfsctl mount /demo@-1h /mnt/earlier"
)]
pub struct Args {
    /// The directory of the cluster; default: the root. With a moment, the mount is read-only
    #[arg(value_name = "ADDRESS")]
    pub(super) address: Option<OsString>,
    /// An existing local directory
    #[arg(value_name = "DIR", value_parser = local_path())]
    pub(super) directory: PathBuf,
    /// Refuse all changes
    #[arg(long)]
    pub(super) read_only: bool,
    /// Let calls fail with EIO after --timeout, instead of waiting for the cluster
    #[arg(long)]
    pub(super) soft: bool,
    /// Let all users of this machine use the mount, each with their own permissions
    #[arg(long)]
    pub(super) allow_other: bool,
    /// Options for the kernel; only root may choose suid and dev
    #[arg(long, value_enum, value_delimiter = ',', value_name = "OPTION")]
    pub(super) with: Vec<KernelOption>,
    /// Make the kernel forget files when it knows more inodes than this
    #[arg(long, value_name = "N", default_value_t = 250_000)]
    pub(super) inodes: usize,
    /// Serve metrics at this address, as /metrics
    #[arg(long, value_name = "IP:PORT")]
    pub(super) metrics: Option<SocketAddr>,
    /// Append the log of the background process to this file
    #[arg(long, value_name = "FILE", value_parser = local_path(), conflicts_with = "foreground")]
    pub(super) log: Option<PathBuf>,
    /// Keep running until the directory is unmounted, or this process gets SIGINT, SIGTERM or SIGHUP
    #[arg(long)]
    foreground: bool,
    /// This is the background process of another `dfsctl mount`
    #[arg(long, hide = true)]
    detached: bool,
    /// Let the dfsctl that is installed now serve the mount at DIR, without unmounting it; its options stay
    #[arg(long, conflicts_with_all = ["address", "read_only", "soft", "allow_other", "with", "inodes", "metrics", "log", "foreground"])]
    replace: bool,
    /// This is the mount process of a keeper
    #[arg(long, hide = true)]
    kept: bool,
    /// This process checks for a keeper that a new mount process could sign in
    #[arg(long, hide = true)]
    rehearse: bool,
    /// This is the guard of a keeper
    #[arg(long, hide = true)]
    guard: bool,
}

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
pub(super) enum KernelOption {
    Suid,
    Dev,
    Noexec,
    Sync,
}

pub(super) fn cannot_mount(
    args: &Args,
    exit: Exit,
    why: impl Into<String>,
    advice: &str,
) -> Failure {
    let what = format!("cannot mount at {}", args.directory.display());
    Failure::new(exit, what, why, advice)
}

pub(super) async fn run(call: &Call, args: Args) -> Outcome {
    if args.replace {
        return Box::pin(replace::run(call, &args.directory)).await;
    }
    if args.rehearse {
        return Box::pin(replace::rehearse(call, &args)).await;
    }
    if args.kept {
        return Box::pin(serve::run(call, &args)).await;
    }
    if args.guard {
        let env = call.env.clone();
        let guarded = call.env.blocking(move || guard::run(&env)).await;
        return guarded.map_err(|error| Failure::local("guard", &args.directory, &error));
    }
    if args.detached {
        return Box::pin(serve_detached(call, &args)).await;
    }
    let prepared = Box::pin(prepare(call, &args, None)).await?;
    let (source, directory) = (prepared.source.clone(), prepared.directory.clone());
    let report = |pid: Option<u32>| report(call, &source, &directory, pid);
    if call.options.dry_run {
        return report(None);
    }
    if args.foreground {
        let ready = || report(Some(std::process::id()));
        return Box::pin(keep::run(call, &args, prepared, ready)).await;
    }
    report(Some(detach::start(call, &args).await?))
}

async fn serve_detached(call: &Call, args: &Args) -> Outcome {
    let served = async {
        let prepared = Box::pin(prepare(call, args, None)).await?;
        detach::leave_terminal();
        let ready = || detach::tell(call, None);
        Box::pin(keep::run(call, args, prepared, ready)).await
    };
    let served = served.await;
    if let Err(failure) = &served {
        let _ = detach::tell(call, Some(failure)); // after the start, nobody listens
    }
    served
}

/// `pid` is `None` for a dry run.
fn report(call: &Call, source: &str, directory: &Path, pid: Option<u32>) -> Outcome {
    let directory = directory.display().to_string();
    let line = match pid {
        Some(pid) => format!("mounted {source} at {directory}  process {pid}"),
        None => format!("would mount {source} at {directory}"),
    };
    let fields = json!({ "address": source, "directory": directory, "pid": pid });
    let name = directory.as_bytes();
    call.output.result("Mounted", 0, fields, name, &line)?;
    call.output.flush()
}
