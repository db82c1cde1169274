//! `dfsctl sync`: makes one tree like another, in one direction.
use crate::commands::{diff, rm};
use crate::comparison::Comparison;
use crate::ended_streams::warn_before_sync;
use crate::filter::Filter;
use crate::safeguard::Copies;
use crate::sides::{self, Named};
use crate::stored_as::StoredAs;
use crate::target;
use crate::transfer::{self, Found};
use dfs_cli::ask;
use dfs_cli::exit::Exit;
use dfs_cli::failure::{Failure, Outcome};
use dfs_cli::figures;
use dfs_cli::quote;
use dfs_cli::{Call, ResolvedAddress};
use dfs_fs::Address;
use dfs_transfer::{Progress, SyncOptions, TransferOptions, sync};
use std::ffi::OsString;
use std::path::Path;
use std::sync::Arc;

#[derive(clap::Args, Debug)]
#[command(
    after_help = "DST becomes equal to SRC: contents, symlinks, modes, owners and times, and with \
        --xattrs also extended attributes and ACLs. Without it, the group of a copy gets the rights in the mask of an ACL. \
        Hard links are not copied, and a name of DST that has to change becomes a separate file. \
        Without --delete, entries that only DST has are kept. \
        In a cluster, --delete removes the versions and uploads in a directory .s3 only together with their bucket.

SRC and DST are addresses, which begin with / or with a name and :/, or local paths. Write file:/PATH for a \
        local path that begins with /. At least one of them must be an address. If SRC is a symlink, only the link is copied.

Only files with another size or time are copied, so the command can be repeated, also after an interruption. \
        If size and time are the same, even --checksum misses changes in files whose pages end with their own CRC32C. \
        Within a cluster files are copied by reference and need no further space, also with --ec and --compress. Pipes, sockets and devices \
        are not copied, but --delete removes those that only DST has. Excluded entries are neither copied nor removed. --dry-run prints the differences in \
        the form of dfsctl diff, and fails for entries that the sync would refuse to replace.

Examples:
  dfsctl sync ./photos /demo/photos
  dfsctl sync --delete --dry-run ./photos /demo/photos
  dfsctl sync --exclude target/ --exclude '*.o' . /backup/project
  dfsctl sync /demo/photos@-1d ./yesterday
  dfsctl sync --delete dev:/demo other:/demo"
)]
pub struct Args {
    /// The address or local path to copy from
    #[arg(value_name = "SRC")]
    from: OsString,
    /// The address or local path that becomes equal to SRC
    #[arg(value_name = "DST")]
    to: OsString,
    /// Remove entries from DST that SRC does not have, or that have another type; asks if there are more than 1,000
    #[arg(long)]
    delete: bool,
    /// Compare checksums instead of times; this reads all local files, but a stored one only if it has another time
    #[arg(short, long)]
    checksum: bool,
    /// Also copy extended attributes (user.*) and ACLs; this takes a request for each entry
    #[arg(short = 'X', long)]
    xattrs: bool,
    #[command(flatten)]
    stored_as: StoredAs,
    #[command(flatten)]
    filter: Filter,
    /// Number of files that are copied at the same time
    #[arg(short, long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=1024))]
    jobs: Option<u16>,
}

impl Args {
    fn options(&self) -> SyncOptions {
        let default = TransferOptions::default();
        SyncOptions {
            transfer: TransferOptions {
                jobs: self.jobs.map_or(default.jobs, usize::from),
                xattrs: self.xattrs,
                ..default
            },
            checksum: self.checksum,
            delete: self.delete,
            keep: self.filter.keep(),
        }
    }
}

pub(crate) async fn run(call: &Call, args: Args) -> Outcome {
    call.options.one_record("sync may change many entries")?;
    let from = sides::side(call, &args.from, false).await?;
    let to = match sides::side(call, &args.to, true).await? {
        Named::Remote(place) => Named::Remote(Box::new(args.stored_as.at(*place).await?)),
        local => match args.stored_as.chosen() {
            None => local,
            Some(option) => {
                let (what, advice) = (format!("bad {option}"), format!("Leave {option} out"));
                return Err(Failure::usage(what, "DST is a local path", advice));
            }
        },
    };
    if let (Some(from), Some(to)) = (from.place(), to.place()) {
        refuse_overlap(call, from, to).await?;
    }
    let Some(place) = to.place().or(from.place()) else {
        let what = "cannot sync two local directories";
        let why = "at least one side must be an address, which begins with /";
        let advice = "Write one side as an address, for example /demo; rsync copies between local directories";
        return Err(Failure::usage(what, why, advice));
    };
    diff::exists(call, &from.side(), &args.from, "sync").await?;
    if let (Some(_), Some(to)) = (from.place(), to.place()) {
        Box::pin(warn_if_local_is_meant(call, to, args.to.as_ref())).await;
    }
    if let Some(to) = to.place().filter(|_| args.delete) {
        Box::pin(warn_before_sync(call, from.side(), to, args.options())).await;
    }
    if call.options.dry_run {
        if let Some(to) = to.place() {
            call.warn_if_mirror(&to.fs).await;
        }
        return show(call, &from, &to, &args).await;
    }
    if args.delete && !call.options.yes {
        ask_about_removals(call, &from, &to, &args).await?;
    }
    transfer(call, &from, &to, place, &args).await
}

/// Warns if the target is a local directory, and the cluster lacks even its parent. A copy that was meant for this machine
/// would otherwise never leave the cluster.
async fn warn_if_local_is_meant(call: &Call, to: &ResolvedAddress, typed: &Path) {
    let Some(parent) = to
        .at
        .parent()
        .filter(|_| typed.is_absolute() && typed.is_dir())
    else {
        return;
    };
    if matches!(to.fs.find(&parent, to.when).await, Ok(None)) {
        let local = quote::for_shell(&[b"file:", typed.as_os_str().as_encoded_bytes()].concat());
        call.messages.warning(&format!(
            "warning: {} is an address in the cluster, so nothing is copied to this machine\n  \
             do: if you meant the local directory, write {local}; try that with --dry-run, because local files have no history",
            to.typed
        ));
    }
}

/// The question names this many of the entries that would be removed.
const NAMED_MAX: usize = 3;

/// Asks before anything is transferred, because local files have no history to restore them from.
async fn ask_about_removals(call: &Call, from: &Named, to: &Named, args: &Args) -> Outcome {
    let options = SyncOptions {
        checksum: false,
        ..args.options()
    };
    let mut comparison = Comparison::of_sync(&call.env, from.side(), to.side(), options);
    let (mut removals, mut first) = (0, Vec::new());
    while let Some(path) = comparison.next_removal().await? {
        removals += 1;
        if first.len() < NAMED_MAX {
            first.push(quote::shown(&path));
        }
    }
    if removals <= rm::ASK_ABOVE_ENTRIES {
        return Ok(());
    }
    let entries = figures::count(removals, "entry", "entries");
    let (from, to) = (args.from.to_string_lossy(), args.to.to_string_lossy());
    let first = first.join(", ");
    let question = format!("remove {entries} from {to} that {from} does not have ({first}, …)?");
    ask::confirm(&question, false)
}

/// Refuses a target that lies in the source, or the other way round: the tree would grow while it is read, and never
/// be equal.
async fn refuse_overlap(call: &Call, from: &ResolvedAddress, to: &ResolvedAddress) -> Outcome {
    let source = Box::pin(from.fs.without_links(&from.at, from.when)).await?;
    let target = Box::pin(to.fs.without_links(&to.at, to.when)).await?;
    let overlap = |one: &Address, other: &Address| one.contains(other) || other.contains(one);
    let contains = overlap(&from.at, &to.at) || overlap(&source, &target);
    if !contains || !target::are_in_one_cluster(call, from, to).await? {
        return Ok(());
    }
    if (from.at == to.at || source == target) && from.typed.moment.is_some() {
        return Ok(()); // this restores a past version
    }
    let what = format!("cannot sync {} to {}", from.typed, to.typed);
    let advice = "Choose two directories that do not contain each other";
    Err(Failure::new(
        Exit::Conflict,
        what,
        "one of them contains the other",
        advice,
    ))
}

async fn show(call: &Call, from: &Named, to: &Named, args: &Args) -> Outcome {
    let comparison = Comparison::of_sync(&call.env, from.side(), to.side(), args.options());
    let shown = diff::Shown {
        attributes: true,
        removals: args.delete,
    };
    let found = diff::print(call, comparison, shown).await?;
    call.messages
        .note(&format!("would have synced  {}", sides::sum(found)));
    Ok(())
}

async fn transfer(
    call: &Call,
    from: &Named,
    to: &Named,
    place: &ResolvedAddress,
    args: &Args,
) -> Outcome {
    let (progress, began) = (Arc::new(Progress::default()), call.env.now());
    if let Some(place) = to.place() {
        call.undoing.may_replace(place).await;
    }
    let syncing = sync(
        &call.env,
        from.side(),
        to.side(),
        args.options(),
        progress.clone(),
    );
    // The sync itself finds the totals while it compares.
    let unknown = async { Ok(Found::default()) };
    let mut copies = Copies::new(call);
    if let Some((from, to)) = from.place().zip(to.place()) {
        copies.begin(from, to, true).await?;
    }
    let summary = transfer::watched(call, &progress, unknown, Box::pin(syncing)).await?;
    summary.count_in(&mut copies);
    copies.end(&place.fs).await?;
    let took = call.env.now() - began;
    transfer::tell(call, "Synced", "synced", place, &summary, took)
}
