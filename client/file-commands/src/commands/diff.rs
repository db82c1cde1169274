//! `dfsctl diff`: shows the differences between two trees: two moments, two places, or a local and a remote tree.
use crate::comparison::{Comparison, Skip};
use crate::filter::Filter;
use crate::sides::{self, Become, Differences};
use crate::transfer;
use dfs_cli::call::Call;
use dfs_cli::exit::Exit;
use dfs_cli::failure::{Failure, Outcome};
use dfs_cli::output::Column;
use dfs_cli::{figures, quote};
use dfs_fs::Refusal;
use dfs_transfer::compare::{CompareOptions, LostSide, Pair, Side};
use dfs_transfer::{Obstacle, Specials};
use std::ffi::OsString;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

#[derive(clap::Args, Debug)]
#[command(
    after_help = "A and B are addresses, which begin with / or with a name and :/, or local paths. \
        Write file:/PATH for a local path that begins with /.

A line `+ path` means that only B has the entry, `- path` that only A has it, and `~ path (how)` that they \
        differ. Lines are sorted by name.

Two stored files differ if their sizes or their stored checksums differ. If a write or a truncation has \
        left a checksum unknown, their times decide, unless you add --checksum. A local file differs from a stored \
        one if its size or time differs, or with --checksum its size or checksum. This command does not read \
        the bytes of stored files: dfsctl checksum --read does. Checksums do not show changes in files whose \
        pages end with their own CRC32C. A file whose bytes are known to be lost differs from all others.

Exit code 0: no difference. 1: there are differences. Any other code: the comparison failed.

Examples:
  dfsctl diff /demo@1219 /demo               changes since LSN 1219
  dfsctl diff /demo@-1d /demo@-1h -o jsonl
  dfsctl diff ./photos /demo/photos
  dfsctl diff --checksum file:/srv/photos /demo/photos"
)]
pub struct Args {
    /// An address or a local path
    #[arg(value_name = "A")]
    left: OsString,
    /// The address or local path to compare it with
    #[arg(value_name = "B")]
    right: OsString,
    /// Compare checksums instead of times; this reads all local files
    #[arg(short, long)]
    checksum: bool,
    /// Also compare modes, owners and times, of directories too
    #[arg(short, long)]
    attributes: bool,
    #[command(flatten)]
    filter: Filter,
}

impl Args {
    /// Returns the arguments that compare two addresses.
    pub(crate) fn between(
        left: OsString,
        right: OsString,
        attributes: bool,
        filter: Filter,
    ) -> Args {
        Args {
            left,
            right,
            checksum: false,
            attributes,
            filter,
        }
    }
}

pub(crate) async fn run(call: &Call, args: Args) -> Outcome {
    let left = sides::side(call, &args.left, false).await?;
    let right = sides::side(call, &args.right, false).await?;
    let options = CompareOptions {
        checksum: args.checksum,
        keep: args.filter.keep(),
        lost: LostSide::Both,
    };
    let (left, right) = (left.side(), right.side());
    for (side, typed) in [(&left, &args.left), (&right, &args.right)] {
        exists(call, side, typed, "compare").await?;
    }
    let shown = Shown {
        attributes: args.attributes,
        removals: true,
    };
    let comparison = Comparison::new(&call.env, left, right, options);
    let found = print(call, comparison, shown).await?;
    if found.by_time > 0 && !args.checksum {
        let files = figures::count(found.by_time, "file was", "files were");
        call.messages.note(&format!(
            "note: {files} compared only by size and time; --checksum compares the contents"
        ));
    }
    call.messages.note(&sides::sum(found));
    if found.counts.iter().any(|count| *count > 0) {
        call.exit.add(Exit::Other);
    }
    Ok(())
}

/// Refuses a path that does not exist: it is a mistake, and not an empty tree.
pub(crate) async fn exists(
    call: &Call,
    side: &Side,
    typed: &OsString,
    verb: &'static str,
) -> Outcome {
    match side {
        Side::Local(path) => {
            let path = path.clone();
            let found = call.env.blocking(move || std::fs::symlink_metadata(path));
            let found = found.await.map(drop);
            found.map_err(|e| Failure::local(verb, typed.as_ref(), &e))
        }
        Side::Remote(fs, at, when) => {
            let found = fs.stat(at, *when).await.map(drop);
            found.map_err(|refusal| perhaps_local(refusal.into(), typed))
        }
    }
}

/// Adds advice if the argument may be a local directory: a user who types its full path does not mean an address.
fn perhaps_local(failure: Failure, typed: &OsString) -> Failure {
    let is_here = typed.as_bytes().starts_with(b"/") && Path::new(typed).exists();
    if failure.exit != Exit::NotFound || !is_here {
        return failure;
    }
    let local = quote::shown(&[b"file:", typed.as_bytes()].concat());
    let advice = format!(
        "A path that begins with / is an address in the cluster; for the local path, write {local}"
    );
    Failure { advice, ..failure }
}

/// The differences that are printed besides new entries and other contents.
pub(crate) struct Shown {
    pub(crate) attributes: bool,
    /// Entries that are only on the left side.
    pub(crate) removals: bool,
}

/// Prints every difference when it is found, and a summary at the end.
pub(crate) async fn print(
    call: &Call,
    mut comparison: Comparison,
    shown: Shown,
) -> Outcome<Differences> {
    let mut list = call.output.list("DifferenceList", vec![Column::text("")]);
    let (mut found, mut lsn) = (Differences::default(), 0);
    let mut specials = Specials::default();
    while let Some((pair, skip)) = comparison.next_pair().await? {
        if let Some(skip) = skip {
            match skip {
                Skip::Special(special) => specials.add(special),
                Skip::Unreadable(refusal) => {
                    call.failed(&Failure {
                        exit: Exit::Partial,
                        ..Failure::from(refusal)
                    });
                    found.unread += 1;
                }
                Skip::Obstacle(Obstacle::Refused(refusal)) => {
                    call.failed(&not_synced(refusal, &pair));
                    found.refused += 1;
                }
                Skip::Obstacle(Obstacle::Spared) => {}
            }
            continue;
        }
        let nodes = [&pair.left, &pair.right].into_iter().flatten();
        lsn = nodes.map(|node| node.seen_lsn).fold(lsn, u64::max);
        let Some(became) = sides::become_of(&pair, shown.attributes) else {
            continue;
        };
        if became == Become::Removed && !shown.removals {
            continue;
        }
        found.counts[became as usize] += 1;
        found.by_time += u64::from(sides::differs_by_time_alone(&pair));
        list.push(lsn, sides::item(&pair, became, shown.attributes))?;
    }
    list.end(lsn, false)?;
    if let Some(skipped) = transfer::skipped(&specials) {
        call.messages.note(&skipped);
    }
    Ok(found)
}

/// The sync itself would go on with the other entries, unless this one is the root.
fn not_synced(refusal: Refusal, pair: &Pair) -> Failure {
    let failure = Failure::from(refusal);
    Failure {
        exit: transfer::verdict(failure.exit, !pair.path.is_empty()),
        what: format!("cannot sync {}", failure.what),
        ..failure
    }
}
