//! `dfsctl snapshot schedule`: lets the cluster make snapshots regularly, and keep the newest ones.
use clap::Subcommand;
use dfs_cli::failure::{Failure, Outcome};
use dfs_cli::moment::{SnapshotName, microseconds};
use dfs_cli::output::{Column, Item};
use dfs_cli::{Call, ask, figures, pins};
use dfs_fs::v1::{self, NamedPinKind, PinId};
use dfs_fs::{Code, When};
use serde_json::json;
use std::ffi::OsString;
use std::time::Duration;

#[derive(Subcommand, Debug)]
pub enum Args {
    /// Make or change a schedule
    ///
    /// The cluster makes the first snapshot at once, and then one in each interval. They are called NAME-1, NAME-2 and so
    /// on. With each new one, it deletes the oldest ones beyond the number to keep.
    #[command(
        after_help = "Examples:\n  dfsctl snapshot schedule set /demo daily --every 1day --keep 30"
    )]
    Set(Set),
    /// List the schedules
    #[command(after_help = "Examples:\n  dfsctl snapshot schedule list")]
    List,
    /// End a schedule; its snapshots stay
    #[command(after_help = "Examples:\n  dfsctl snapshot schedule delete daily")]
    Delete {
        /// The name of the schedule
        #[arg(value_name = "NAME")]
        name: SnapshotName,
    },
}

#[derive(clap::Args, Debug)]
pub struct Set {
    /// The directory, such as /demo
    #[arg(value_name = "ADDRESS")]
    path: OsString,
    /// The name of the schedule
    #[arg(value_name = "NAME")]
    name: SnapshotName,
    /// The interval: 15m, 1h, 1day
    #[arg(long, value_name = "DURATION", value_parser = microseconds)]
    every: u64,
    /// The number of snapshots to keep
    #[arg(long, value_name = "N")]
    keep: u32,
}

pub(super) async fn run(call: &Call, args: Args) -> Outcome {
    match args {
        Args::Set(args) => set(call, &args).await,
        Args::List => list(call).await,
        Args::Delete { name } => {
            let id = PinId::new(NamedPinKind::Schedule, name.as_str());
            pins::delete(call, &pins::client(call).await?, &id).await
        }
    }
}

async fn set(call: &Call, args: &Set) -> Outcome {
    let id = PinId::new(NamedPinKind::Schedule, args.name.as_str());
    let place = call.target(&args.path).await?;
    let fs = &place.fs;
    let (at, _) = fs.follow_links(&place.at, When::Head).await?;
    let before = match fs.pin(&id).await {
        Err(refusal) if refusal.code() == Code::NotFound => None,
        found => found?.value.pin,
    };
    if let Some(other) = before.as_ref().filter(|pin| pin.path != at.path()) {
        let why = format!("it is the schedule of {}", pins::path(other));
        return Err(Failure::usage(
            format!("cannot change {id}"),
            why,
            "Choose another name",
        ));
    }
    // A new schedule also takes over the snapshots of a deleted one with its name.
    let snapshots = fs.pins(NamedPinKind::Snapshot).await?.value;
    let made = snapshots.iter().filter_map(|report| report.pin.as_ref());
    let made = made.filter(|pin| pin.schedule == id.name);
    if let Some(left) = made.clone().find(|pin| pin.path != at.path()) {
        call.messages.warning(&format!("warning: {id} will also delete the snapshots that it has made of {}\n  do: to keep them, choose another name", pins::path(left)));
        ask::confirm_at_terminal("use this name?", call.options.yes || call.options.dry_run)?;
    }
    let made = made.count() as u64;
    if made > u64::from(args.keep) && !call.options.dry_run {
        let made = figures::count(made, "snapshot", "snapshots");
        let question = format!(
            "delete all but the newest {} of the {made} of {id}?",
            args.keep
        );
        ask::confirm(&question, call.options.yes)?;
    }
    let every_seconds = args.every / 1_000_000;
    let options = v1::PinOptions {
        every_seconds: Some(every_seconds),
        keep: Some(args.keep),
        ..v1::PinOptions::default()
    };
    let (did, done) = match before {
        Some(_) => ("changed", fs.set_pin(&id, options).await?),
        None => (
            "created",
            fs.create_pin(&id, &at, When::Head, options).await?,
        ),
    };
    let fields = json!({ "every_seconds": every_seconds, "keep": args.keep });
    pins::changed(call, "ScheduleSet", did, &id, fields, done.lsn)
}

async fn list(call: &Call) -> Outcome {
    let seen = pins::client(call)
        .await?
        .pins(NamedPinKind::Schedule)
        .await?;
    let columns = vec![
        Column::text("NAME"),
        Column::figure("EVERY"),
        Column::figure("KEEP"),
        Column::text("OWNER"),
        Column::text("PATH"),
    ];
    let mut list = call.output.list("ScheduleList", columns);
    for report in &seen.value {
        let pin = report.pin.clone().unwrap_or_default();
        let mut json = pins::figures_json(report);
        dfs_cli::put_json_bytes(&mut json, "path", &[b"/", &pin.path[..]].concat());
        let cells = vec![
            pin.name.clone(),
            figures::span(Duration::from_secs(pin.every_seconds)),
            pin.keep.to_string(),
            pin.owner.clone(),
            pins::path(&pin),
        ];
        let name = pin.name.into_bytes();
        list.push(seen.lsn, Item { json, name, cells })?;
    }
    list.end(seen.lsn, false)
}
