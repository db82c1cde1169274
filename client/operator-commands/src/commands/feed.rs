//! `dfsctl feed tail`: shows the changes at and below a path, in order and without gaps.
use crate::record;
use clap::Subcommand;
use dfs_cli::call::Call;
use dfs_cli::failure::{Failure, Outcome};
use dfs_cli::json::put_bytes;
use dfs_cli::moment::Moment;
use dfs_cli::output::{Column, Item};
use dfs_cli::{calendar, figures, quote};
use dfs_fs::{Feed, Fs};
use dfs_wire::v1::{self, FeedAction};
use serde_json::json;
use std::ffi::OsString;

const COLUMNS: [Column; 6] = [
    Column::figure("ID"),
    Column::text("TIME"),
    Column::text("BY"),
    Column::text("ACTION"),
    Column::figure("SIZE"),
    Column::text("PATH"),
];

#[derive(Subcommand, Debug)]
pub enum Args {
    /// Show the changes at and below a path, one per line
    #[command(
        after_help = "The id of an event is its LSN and its index in that record. Paths are shown as they were at \
            that moment. PATH@LSN begins after that LSN, so it continues a listing of the same address. If changes \
            are no longer kept, the command fails; it never leaves any out.

Examples:
  dfsctl feed tail /demo --from 1200
  dfsctl feed tail /demo@1219 -o jsonl
  dfsctl feed tail /demo -f --from 1200 --until 1219"
    )]
    Tail(TailArgs),
}

#[derive(clap::Args, Debug)]
pub struct TailArgs {
    /// Show what happens at or below this path; it need not exist
    #[arg(value_name = "PATH")]
    address: OsString,
    /// Begin with this LSN, or after this time, such as -5m; default with --follow: now
    #[arg(long, value_name = "WHEN", allow_hyphen_values = true)]
    from: Option<Moment>,
    /// End after this LSN; default without --follow: the last one
    #[arg(long, value_name = "LSN", value_parser = clap::value_parser!(u64).range(1..))]
    until: Option<u64>,
    /// Keep showing new changes until interrupted
    #[arg(short, long)]
    follow: bool,
}

pub(crate) async fn run(call: &Call, args: Args) -> Outcome {
    let Args::Tail(args) = args;
    let place = call.place_unresolved(args.address).await?;
    let what = format!("cannot follow the changes of {}", place.typed);
    let listed = place.typed.moment.or(call.options.at);
    if args.from.is_some() && listed.is_some() {
        let why = "both --from and the moment of the path say where to begin";
        return Err(Failure::usage(what, why, "Give only one of them"));
    }
    let Some(start) = args.from.or(listed).or(args.follow.then_some(Moment::Head)) else {
        let advice = "Give --from with an LSN or a time, or -f for new changes";
        return Err(Failure::usage(what, "the beginning is missing", advice));
    };
    if let Some(profile) = place.profile {
        call.connections.use_profile(profile);
    }
    let fs = call.connections.cluster().await?.fs;
    let from_lsn = match args.from {
        Some(Moment::Lsn(lsn)) => lsn,
        _ => lsn_at(&fs, start).await?.saturating_add(1),
    };
    if args.until.is_some_and(|until| until < from_lsn - 1) {
        let why = format!("--until is before the beginning, which is LSN {from_lsn}");
        return Err(Failure::usage(what, why, "Give a later LSN to --until"));
    }
    let mut until = args.until.unwrap_or(u64::MAX);
    if !args.follow {
        until = until.min(lsn_at(&fs, Moment::Head).await?);
    }
    Box::pin(show(call, fs.feed(&place.at, from_lsn).until(until))).await
}

/// Returns the last LSN at a moment.
async fn lsn_at(fs: &Fs, moment: Moment) -> Outcome<u64> {
    match moment {
        Moment::Lsn(lsn) => Ok(lsn),
        _ => Ok(fs.resolve(moment.when()).await?.lsn),
    }
}

async fn show(call: &Call, mut feed: Feed) -> Outcome {
    let mut list = call.output.list("EventList", COLUMNS.to_vec());
    let mut has_begun = false;
    let ended = loop {
        let events = match feed.next_page().await {
            Ok(Some(events)) => events,
            Ok(None) => break Ok(()),
            Err(refusal) if !has_begun => return Err(refusal.into()),
            Err(refusal) => break Err(refusal),
        };
        has_begun = true;
        for event in &events {
            list.push(event.lsn, item(event))?;
        }
        if !events.is_empty() {
            list.flush()?;
        }
    };
    // The events so far are true, also if the rest cannot be read.
    let next_lsn = feed.cursor().lsn;
    list.end(next_lsn - 1, ended.is_err())?;
    call.messages
        .note(&format!("later ones: --from {next_lsn}"));
    ended.map_err(Failure::from)
}

fn action_word(action: FeedAction) -> &'static str {
    match action {
        FeedAction::Create => "create",
        FeedAction::Write => "write",
        FeedAction::Attributes => "attributes",
        FeedAction::Rename => "rename",
        FeedAction::Exchange => "exchange",
        FeedAction::Link => "link",
        FeedAction::Remove => "remove",
        FeedAction::Unspecified => "unknown",
    }
}

fn item(event: &v1::FeedEvent) -> Item {
    let id = format!("{}.{}", event.lsn, event.index);
    let action = action_word(event.action());
    let has_bytes = event.kind() != v1::Kind::Directory && event.action() != FeedAction::Remove;
    let size = has_bytes.then_some(event.size);
    let crc32c = (event.crc32c != 0).then(|| format!("{:08x}", event.crc32c));
    let mut json = json!({
        "id": id,
        "record_lsn": event.lsn,
        "index": event.index,
        "time_us": event.log_time_us,
        "action": action,
        "inode": event.inode,
        "type": record::kind_word(event.kind),
        "by": event.user,
        "verified": event.is_verified,
        "size": size,
        "crc32c": crc32c,
    });
    let mut paths = Vec::new();
    for (key, path) in [
        ("path_before", &event.path_before),
        ("path_after", &event.path_after),
    ] {
        if !path.is_empty() {
            put_bytes(&mut json, key, path);
            paths.push(quote::shown(path));
        }
    }
    paths.dedup();
    if paths.is_empty() {
        paths.push(format!("inode {}", event.inode));
    }
    let cells = vec![
        id.clone(),
        calendar::format(event.log_time_us),
        quote::shown(event.user.as_bytes()),
        action.to_owned(),
        size.map_or_else(|| "-".to_owned(), figures::bytes),
        paths.join(" -> "),
    ];
    let name = id.into_bytes();
    Item { json, name, cells }
}
