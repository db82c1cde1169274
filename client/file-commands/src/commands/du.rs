//! `dfsctl du`: shows how much lies below a path.
use crate::human::Human;
use crate::links;
use dfs_cli::failure::{Failure, Outcome};
use dfs_cli::figures;
use dfs_cli::json;
use dfs_cli::output::{Column, Item};
use dfs_cli::quote;
use dfs_cli::{Call, ResolvedAddress};
use dfs_fs::{Address, Entry, SpaceBelow, Usage, When};
use futures::StreamExt;
use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;

#[derive(clap::Args, Debug)]
#[command(
    after_help = "SIZE and BYTES are the contents of files. FILES includes symlinks. A file with \
        several hard links counts once in each sum; copies made by dfsctl cp are counted in full.

With --contents, three more columns show bytes on the disks of log units. LIVE is one copy of the \
        existing files, after compression and without holes. REDUNDANCY is their other copies, or their parity. \
        HISTORY is all copies of deleted and overwritten contents that can still be read at or below the path, \
        and that no existing file needs. Contents that several files share count once in each sum. Small files \
        that are stored in the log count as 0. This reads all earlier versions below the path, and may read all \
        removed directories, so it takes longer. It needs memory for each extent.

Examples:
  dfsctl du /demo
  dfsctl du -d 1 /             each directory of the root
  dfsctl du --stored /archive  also the space on the disks
  dfsctl du --contents /demo   live data, redundancy and history
  dfsctl du /demo@-1d -o json"
)]
pub struct Args {
    /// Files or directories, such as /demo/a.txt
    #[arg(value_name = "ADDRESS", default_value = "/")]
    paths: Vec<OsString>,
    /// Also show each directory down to this depth
    #[arg(short, long, default_value_t = 0, value_name = "N")]
    depth: usize,
    /// Also show the space on the disks of log units, with all copies and parity
    #[arg(long)]
    stored: bool,
    /// Also show the space of live data, of its redundancy, and of the history
    #[arg(long)]
    contents: bool,
    /// Show only the sum of each path (the default)
    #[arg(short, long, conflicts_with = "depth")]
    summarize: bool,
    #[command(flatten)]
    human: Human,
}

pub(crate) async fn run(call: &Call, args: Args) -> Outcome {
    let mut columns = vec![
        Column::figure("SIZE"),
        Column::figure("BYTES"),
        Column::figure("FILES"),
        Column::figure("DIRECTORIES"),
        Column::text("PATH"),
    ];
    if args.contents {
        let titles = ["LIVE", "REDUNDANCY", "HISTORY"];
        columns.splice(2..2, titles.map(Column::figure));
    }
    if args.stored {
        columns.insert(2, Column::figure("STORED"));
    }
    let mut list = call.output.list("UsageList", columns);
    let mut last_lsn = 0;
    for path in &call.meant(&args.paths).await? {
        match sums(call, path, &args).await {
            Ok((place, lsn, sums)) => {
                last_lsn = lsn;
                for (path, sum) in &sums {
                    list.push(lsn, item(&place, path, sum, &args))?;
                }
            }
            Err(failure) => call.argument_failed(failure).await?,
        }
    }
    list.end(last_lsn, false)
}

/// The sums for everything below one directory.
#[derive(Default)]
struct Sum {
    usage: Usage,
    /// Files with several names. Other names may also lie below this directory.
    linked: BTreeSet<u64>,
    stored_bytes: u64,
    space: SpaceBelow,
}

impl Sum {
    fn add(&mut self, entry: &Entry, stored_bytes: u64) {
        if entry.is_directory() || entry.links < 2 || self.linked.insert(entry.inode) {
            self.usage.add(entry);
            self.stored_bytes = self.stored_bytes.saturating_add(stored_bytes);
        }
    }
}

/// Returns sums by path: for the given directory, and for those below it down to `depth`.
async fn sums(
    call: &Call,
    path: &OsString,
    args: &Args,
) -> Outcome<(ResolvedAddress, u64, BTreeMap<Vec<u8>, Sum>)> {
    let (place, root) = links::listed(call.place(path).await?).await?;
    if args.contents && place.when != When::Head {
        let what = format!("cannot show the space of {} at an earlier time", place.at);
        let why = "--contents shows what is on the disks now";
        return Err(Failure::usage(
            what,
            why,
            "Leave out the @ and what follows it",
        ));
    }
    let place = place.pinned(root.lsn);
    let base = place.at.path();
    let mut sums = BTreeMap::from([(base.to_vec(), Sum::default())]);
    let stored = match args.stored {
        true => stored_bytes(&place, &place.at, &root).await?,
        false => 0,
    };
    sums.entry(base.to_vec()).or_default().add(&root, stored);
    if root.is_directory() {
        let (fs, at, when) = (&place.fs, &place.at, place.when);
        let mut walk = match args.stored {
            true => fs.walk_deep_with_extents(at, when, usize::MAX),
            false => fs.walk_deep(at, when, usize::MAX),
        };
        while let Some(reached) = walk.next().await {
            let reached = match reached {
                // The walk reports a private directory after all other entries, so the sums include those.
                Err(refusal) if refusal.denies_object() => {
                    call.failed(&Failure::from(refusal));
                    break;
                }
                reached => reached?,
            };
            let (path, walked) = (reached.shared_path(), reached.walked);
            let holds = walked.entry.is_directory();
            let stored = match args.stored {
                true => stored_bytes(&place, &walked.address, &walked.entry).await?,
                false => 0,
            };
            for above in directories_of(base, &path, args.depth, holds) {
                let sum = sums.entry(above.to_vec()).or_default();
                sum.add(&walked.entry, stored);
            }
        }
    }
    if args.contents {
        let spaces = place
            .fs
            .space_below(&place.at, root.lsn, args.depth)
            .await?;
        for (path, sum) in &mut sums {
            sum.space = spaces.get(path).copied().unwrap_or_default();
        }
    }
    Ok((place.clone(), root.lsn, sums))
}

async fn stored_bytes(place: &ResolvedAddress, at: &Address, entry: &Entry) -> Outcome<u64> {
    Ok(place.fs.stored_bytes(at, place.when, entry).await?)
}

/// Returns `base` and the directories between it and `path`, down to `depth`. Includes `path` if it `holds` other
/// entries.
fn directories_of<'a>(base: &'a [u8], path: &'a [u8], depth: usize, holds: bool) -> Vec<&'a [u8]> {
    let first = if base.is_empty() { 0 } else { base.len() + 1 };
    let below = path.iter().enumerate().skip(first);
    let ends = below.filter(|(_, byte)| **byte == b'/').map(|(at, _)| at);
    let last = holds.then_some(path.len());
    let inner = ends.chain(last).take(depth).map(|end| &path[..end]);
    std::iter::once(base).chain(inner).collect()
}

fn item(place: &ResolvedAddress, path: &[u8], sum: &Sum, args: &Args) -> Item {
    let usage = &sum.usage;
    let mut fields = json::at_path(path);
    fields["bytes"] = usage.bytes.into();
    fields["files"] = usage.files.into();
    fields["directories"] = usage.directories.into();
    fields["symlinks"] = usage.symlinks.into();
    let mut cells = vec![
        figures::bytes(usage.bytes),
        usage.bytes.to_string(),
        (usage.files + usage.symlinks).to_string(),
        usage.directories.to_string(),
        quote::shown(&[b"/", path].concat()),
    ];
    if args.contents {
        let space = sum.space;
        fields["live_bytes"] = space.live_bytes.into();
        fields["redundancy_bytes"] = space.redundancy_bytes.into();
        fields["history_bytes"] = space.history_bytes.into();
        let bytes = [
            space.live_bytes,
            space.redundancy_bytes,
            space.history_bytes,
        ];
        cells.splice(2..2, bytes.map(|bytes| bytes.to_string()));
    }
    if args.stored {
        fields["stored_bytes"] = sum.stored_bytes.into();
        cells.insert(2, sum.stored_bytes.to_string());
    }
    Item {
        json: fields,
        name: place.typed.name_of(path),
        cells,
    }
}

#[cfg(test)]
mod tests {
    use super::directories_of;

    #[test]
    fn an_entry_counts_for_every_directory_above_it() {
        let of = |base: &'static str, path: &'static str, depth, holds| {
            directories_of(base.as_bytes(), path.as_bytes(), depth, holds)
        };
        assert_eq!(of("", "a/b/c", 0, false), [b"".as_slice()]);
        assert_eq!(of("", "a/b/c", 1, false), [b"".as_slice(), b"a"]);
        assert_eq!(of("", "a/b/c", 9, false), [b"".as_slice(), b"a", b"a/b"]);
        assert_eq!(of("a", "a/b/c", 9, false), [b"a".as_slice(), b"a/b"]);
        assert_eq!(of("a", "a/b", 1, true), [b"a".as_slice(), b"a/b"]);
    }
}
