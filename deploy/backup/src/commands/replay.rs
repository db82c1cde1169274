//! `dfsctl replay`: shows the tree and its digest at a moment, from an archive alone.
use std::ffi::OsString;

use dfs_cli::output::{Column, Item};
use dfs_cli::{Call, Outcome, address, calendar, figures, json, quote};
use dfs_fs::{Entry, Kind};

use super::{Need, Reached, Reading, archived_address};
use crate::losses::{Top, uses};
use crate::tree::Pages;

const COLUMNS: [Column; 4] = [
    Column::text("MODE"),
    Column::figure("SIZE"),
    Column::text("MODIFIED"),
    Column::text("PATH"),
];

#[derive(clap::Args, Debug)]
#[command(
    after_help = "The command loads a base and folds the archived log up to the moment of --at, by default the newest \
        one. No cluster is needed. The digest is the one that dfsctl verify digest --at LSN prints in the cluster.

Examples:
  dfsctl replay ./archive
  dfsctl replay ./archive /demo -o jsonl"
)]
pub struct Args {
    #[command(flatten)]
    reading: Reading,
    /// List this path, or BRANCH:/PATH, and everything below it; without it, only the moment and its digest are shown
    #[arg(value_name = "PATH")]
    path: Option<OsString>,
}

pub(super) async fn run(call: &Call, args: Args) -> Outcome {
    let top = args.path.as_deref().map(archived_address);
    let top = top.transpose()?;
    let need = if top.is_some() {
        Need::Tree
    } else {
        Need::State
    };
    let using = async |reached: &Reached| -> Outcome {
        let Some(top) = &top else {
            let stamp = reached.replayed.state.stamp();
            let digest = format!("{:016x}", stamp.digest);
            return call.output.data(
                "Replayed",
                stamp.lsn,
                reached.fields(),
                digest.as_bytes(),
                &reached.shown(),
            );
        };
        list(call, reached, &reached.top(top)?).await
    };
    args.reading.with_state(call, need, using).await
}

async fn list(call: &Call, reached: &Reached, top: &Top) -> Outcome {
    let (replayed, top) = (&reached.replayed, &top.path);
    let (mut pages, lsn) = (Pages::new(&call.env, replayed, top)?, replayed.moment.lsn);
    let mut list = call.output.list("EntryList", COLUMNS.to_vec());
    while let Some(page) = pages.read_next().await? {
        for walked in page {
            let mut names = vec![&top.path[..], &walked.path[..]];
            names.retain(|name| !name.is_empty());
            let is_lost = uses(&walked, |extent| replayed.packs.lacks(extent));
            let mut item = item(&names.join(&b'/'), &Entry::from_wire(walked.entry)?);
            if is_lost {
                item.json["lost"] = true.into();
            }
            list.push(lsn, item)?;
        }
    }
    list.end(lsn, false)?;
    call.messages.note(&reached.shown());
    Ok(())
}

/// `path` has no slash at its beginning.
fn item(path: &[u8], entry: &Entry) -> Item {
    let mut fields = json::of_entry(entry, path);
    fields["links"] = entry.links.into();
    fields["version_lsn"] = entry.lsn.into();
    let letter = match entry.kind {
        Kind::Directory => 'd',
        Kind::Symlink => 'l',
        Kind::File => {
            fields["size"] = entry.size.into();
            fields["crc32c"] = figures::checksum(entry).into();
            '-'
        }
    };
    let name = address::escape(path);
    let cells = vec![
        figures::mode(letter, entry.mode),
        entry.size.to_string(),
        calendar::format_mtime(entry.mtime_ns),
        quote::shown(&name),
    ];
    Item {
        json: fields,
        name,
        cells,
    }
}
