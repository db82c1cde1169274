//! `dfsctl snapshot`: makes, lists, compares and deletes snapshots, which keep a moment beyond the retention.
mod schedule;

use super::diff;
use crate::filter::Filter;
use clap::Subcommand;
use dfs_cli::failure::Outcome;
use dfs_cli::moment::{Moment, SnapshotName};
use dfs_cli::output::{Column, Item};
use dfs_cli::pins::{self, Costs};
use dfs_cli::{Call, address, calendar};
use dfs_fs::When;
use dfs_fs::v1::{self, NamedPinKind, PinId};
use serde_json::json;
use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::OsStringExt;

const COLUMNS: [Column; 6] = [
    Column::text("NAME"),
    Column::figure("LSN"),
    Column::text("TIME"),
    Column::text("OWNER"),
    Column::figure("COST"),
    Column::text("PATH"),
];

#[derive(Subcommand, Debug)]
pub enum Args {
    /// Keep the present moment, or an earlier one, under a name
    ///
    /// Every command then reads it as PATH@snap/NAME, until the snapshot is deleted. A snapshot copies nothing. It keeps the
    /// whole tree of its moment, and not only the directory for which it was made.
    #[command(
        after_help = "Examples:\n  dfsctl snapshot create /demo monday\n  dfsctl cat /demo/a.txt@snap/monday"
    )]
    Create {
        /// The directory, such as /demo or /demo@-1h
        #[arg(value_name = "ADDRESS")]
        path: OsString,
        /// Letters, digits, `-`, `_` and `.`
        #[arg(value_name = "NAME")]
        name: SnapshotName,
    },
    /// List snapshots, the oldest first
    ///
    /// The cost is the space on the disks that deleting this snapshot alone would free now. Bytes that the retention,
    /// another snapshot or an existing file also needs do not count.
    #[command(after_help = "Examples:\n  dfsctl snapshot list")]
    List,
    /// Show one snapshot
    #[command(after_help = "Examples:\n  dfsctl snapshot get monday")]
    Get {
        /// The name of the snapshot
        #[arg(value_name = "NAME")]
        name: SnapshotName,
    },
    /// Show what has changed in the directory of a snapshot
    ///
    /// The output and the exit code are those of dfsctl diff.
    #[command(
        after_help = "Examples:\n  dfsctl snapshot diff monday\n  dfsctl snapshot diff monday tuesday"
    )]
    Diff(Diff),
    /// Delete a snapshot; what only it keeps is then deleted too
    #[command(after_help = "Examples:\n  dfsctl snapshot delete monday -y")]
    Delete {
        /// The name of the snapshot
        #[arg(value_name = "NAME")]
        name: SnapshotName,
    },
    /// Let the cluster make snapshots regularly
    #[command(subcommand)]
    Schedule(schedule::Args),
}

#[derive(clap::Args, Debug)]
pub struct Diff {
    /// The name of the snapshot
    #[arg(value_name = "NAME")]
    name: SnapshotName,
    /// Another snapshot; default: the moment of --at, or else the present
    #[arg(value_name = "OTHER")]
    other: Option<SnapshotName>,
    /// Also compare modes, owners and times, of directories too
    #[arg(short, long)]
    attributes: bool,
    #[command(flatten)]
    filter: Filter,
}

pub(crate) async fn run(call: &Call, args: Args) -> Outcome {
    match args {
        Args::Create { path, name } => create(call, &path, &id_of(&name)).await,
        Args::List => list(call).await,
        Args::Get { name } => {
            let fs = pins::client(call).await?;
            let seen = fs.pin(&id_of(&name)).await?;
            let costs = Costs::of(&fs, std::slice::from_ref(&seen.value)).await?;
            let item = item(&seen.value, &costs);
            call.output.shown("Snapshot", seen.lsn, item, &COLUMNS)
        }
        Args::Diff(args) => Box::pin(compare(call, args)).await,
        Args::Delete { name } => {
            pins::delete(call, &pins::client(call).await?, &id_of(&name)).await
        }
        Args::Schedule(args) => Box::pin(schedule::run(call, args)).await,
    }
}

fn id_of(name: &SnapshotName) -> PinId {
    PinId::new(NamedPinKind::Snapshot, name.as_str())
}

async fn create(call: &Call, path: &OsStr, id: &PinId) -> Outcome {
    let place = call.place(path).await?;
    let (at, _) = place.fs.follow_links(&place.at, place.when).await?;
    let made = place
        .fs
        .create_pin(id, &at, place.when, v1::PinOptions::default());
    let lsn = made.await?.lsn;
    let pinned_lsn = match place.when {
        When::Lsn(pinned) => pinned,
        _ => lsn,
    };
    let mut fields = dfs_cli::json::at_path(at.path());
    fields["pinned_lsn"] = json!(pinned_lsn);
    pins::changed(call, "SnapshotCreated", "created", id, fields, lsn)
}

async fn compare(call: &Call, args: Diff) -> Outcome {
    let report = pins::client(call).await?.pin(&id_of(&args.name)).await?;
    let path = address::escape(&report.value.pin.unwrap_or_default().path);
    let at =
        |moment: Moment| OsString::from_vec([&path[..], format!("@{moment}").as_bytes()].concat());
    let left = at(Moment::Snapshot(args.name));
    let other = args.other.map(Moment::Snapshot).or(call.options.at);
    let right = at(other.unwrap_or(Moment::Head));
    diff::run(
        call,
        diff::Args::between(left, right, args.attributes, args.filter),
    )
    .await
}

async fn list(call: &Call) -> Outcome {
    call.note_present_only();
    let fs = pins::client(call).await?;
    let mut seen = fs.pins(NamedPinKind::Snapshot).await?;
    seen.value
        .sort_by_key(|report| report.pin.as_ref().map(|pin| pin.lsn));
    let costs = Costs::of(&fs, &seen.value).await?;
    let mut list = call.output.list("SnapshotList", COLUMNS.to_vec());
    for report in &seen.value {
        list.push(seen.lsn, item(report, &costs))?;
    }
    list.end(seen.lsn, false)
}

fn item(report: &v1::PinReport, costs: &Costs) -> Item {
    let pin = report.pin.clone().unwrap_or_default();
    Item {
        json: pins::to_json(report, costs),
        name: pin.name.clone().into_bytes(),
        cells: vec![
            pin.name.clone(),
            pin.lsn.to_string(),
            calendar::format(report.log_time_us),
            pin.owner.clone(),
            costs.shown(report),
            pins::path(&pin),
        ],
    }
}
