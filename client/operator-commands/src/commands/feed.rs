//! `dfsctl feed tail`: shows the changes at and below a path, in order and without gaps.
use crate::record;
use clap::Subcommand;
use dfs_cli::address::Address;
use dfs_cli::call::Call;
use dfs_cli::failure::{Failure, Outcome};
use dfs_cli::json::put_bytes;
use dfs_cli::moment::Moment;
use dfs_cli::options::Format;
use dfs_cli::output::{Column, Item};
use dfs_cli::{calendar, quote};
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

/// The least log time between two checkpoints, because a consumer stores each one on its disk.
const CHECKPOINT_EVERY_US: u64 = 10_000_000;

#[derive(Subcommand, Debug)]
pub enum Args {
    /// Show the changes at and below a path, one per line
    #[command(
        after_help = "The id of an event is its LSN and its index in that record. Paths are shown as they were at \
            that moment. PATH@LSN begins after that LSN, so it continues a listing of the same address. If changes \
            are no longer kept, the command fails instead of skipping them. A change made through another hard link \
            appears only under that name. Patterns are not expanded. In JSON, each event has a cursor for --resume.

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
    /// Continue after the event or the checkpoint that had this cursor
    #[arg(long, value_name = "CURSOR", value_parser = parse_cursor)]
    resume: Option<v1::FeedCursor>,
    /// Also print the cursor from time to time, so that it stays valid while the path has no changes; needs -o jsonl
    #[arg(long)]
    checkpoints: bool,
    /// End after this LSN; default without --follow: the last one
    #[arg(long, value_name = "LSN", value_parser = clap::value_parser!(u64).range(1..))]
    until: Option<u64>,
    /// Keep showing new changes until interrupted
    #[arg(short, long)]
    follow: bool,
}

/// Parses the result of [`cursor_text`]. The time is required, because it shows whether the log is still the same.
fn parse_cursor(text: &str) -> Result<v1::FeedCursor, String> {
    let parse = || {
        let (lsn, rest) = text.split_once('.')?;
        let (index, rest) = rest.split_once('.')?;
        // Cursors of earlier releases end after the time.
        let (log_time_us, lineage) = rest.split_once('.').unwrap_or((rest, "0"));
        Some(v1::FeedCursor {
            lsn: lsn.parse().ok()?,
            index: index.parse().ok()?,
            log_time_us: log_time_us.parse().ok()?,
            lineage: u64::from_str_radix(lineage, 16).ok()?,
        })
    };
    let cursor = parse().filter(|cursor| cursor.lsn > 0 && cursor.log_time_us > 0);
    cursor.ok_or_else(|| "it is no cursor; use the field `cursor` of an event, not its id".into())
}

fn cursor_text(cursor: v1::FeedCursor) -> String {
    let place = format!("{}.{}.{}", cursor.lsn, cursor.index, cursor.log_time_us);
    match cursor.lineage {
        0 => place,
        lineage => format!("{place}.{lineage:016x}"),
    }
}

pub(crate) async fn run(call: &Call, args: Args) -> Outcome {
    let Args::Tail(args) = args;
    let place = call.place_unresolved(&args.address).await?;
    let what = format!("cannot follow the changes of {}", place.typed);
    check_format(call.options.output, &args, &what)?;
    let listed = place.typed.moment.or(call.options.at);
    let from = beginning(&place.fs, &args, listed, &what).await?;
    if args.until.is_some_and(|until| until < from.lsn - 1) {
        let why = format!("--until is before the beginning, which is LSN {}", from.lsn);
        return Err(Failure::usage(what, why, "Give a later LSN to --until"));
    }
    let mut until = args.until.unwrap_or(u64::MAX);
    if !args.follow {
        until = until.min(lsn_at(&place.fs, Moment::Head).await?);
    }
    let feed = place.fs.resume_feed(&place.at, from).until(until);
    Box::pin(show(call, feed, &args, &place.typed)).await
}

fn check_format(format: Format, args: &TailArgs, what: &str) -> Outcome {
    let never_ends = args.follow && args.until.is_none();
    let why = match format {
        Format::Jsonl => return Ok(()),
        _ if args.checkpoints => "checkpoints are lines of JSON",
        Format::Json | Format::Yaml if never_ends => {
            "this format is printed at the end, and --follow has no end"
        }
        _ => return Ok(()),
    };
    Err(Failure::usage(what, why, "Use -o jsonl"))
}

/// Returns the place at which the feed begins. `listed` is the moment of the path.
async fn beginning(
    fs: &Fs,
    args: &TailArgs,
    listed: Option<Moment>,
    what: &str,
) -> Outcome<v1::FeedCursor> {
    let lsn = match (args.resume, args.from, listed) {
        (Some(cursor), None, None) => return Ok(cursor),
        (None, Some(Moment::Lsn(lsn)), None) => lsn,
        (None, Some(moment), None) | (None, None, Some(moment)) => {
            lsn_at(fs, moment).await?.saturating_add(1)
        }
        (None, None, None) if args.follow => lsn_at(fs, Moment::Head).await? + 1,
        (None, None, None) => {
            let advice = "Give --from with an LSN or a time, or -f for new changes";
            return Err(Failure::usage(what, "the beginning is missing", advice));
        }
        _ => {
            let why = "--from, --resume and the moment of the path each say where to begin";
            return Err(Failure::usage(what, why, "Give only one of them"));
        }
    };
    Ok(v1::FeedCursor {
        lsn,
        ..v1::FeedCursor::default()
    })
}

/// Returns the last LSN at a moment.
async fn lsn_at(fs: &Fs, moment: Moment) -> Outcome<u64> {
    match moment {
        Moment::Lsn(lsn) => Ok(lsn),
        _ => Ok(fs.resolve(moment.when(fs).await?).await?.lsn),
    }
}

async fn show(call: &Call, mut feed: Feed, args: &TailArgs, typed: &Address) -> Outcome {
    let mut list = call.output.list("EventList", COLUMNS.to_vec());
    let (mut has_begun, mut checkpoint_due_us) = (false, 0);
    let ended = loop {
        let events = match feed.next_page().await {
            Ok(Some(events)) => events,
            Ok(None) => break Ok(()),
            Err(refusal) if !has_begun => return Err(refusal.into()),
            Err(refusal) => break Err(refusal),
        };
        has_begun = true;
        let format = call.options.output;
        list.push_all(events.iter().map(|it| (it.lsn, item(it, typed, format))))?;
        list.flush()?;
        let cursor = feed.cursor();
        if args.checkpoints && cursor.log_time_us >= checkpoint_due_us {
            print_checkpoint(call, cursor)?;
            checkpoint_due_us = cursor.log_time_us + CHECKPOINT_EVERY_US;
        }
    };
    // The events so far are true, also if the rest cannot be read.
    let cursor = feed.cursor();
    list.end(cursor.lsn - 1, ended.is_err())?;
    if args.checkpoints {
        print_checkpoint(call, cursor)?;
    }
    let note = format!("later ones: --resume {}", cursor_text(cursor));
    call.messages.note(&note);
    ended.map_err(Failure::from)
}

fn print_checkpoint(call: &Call, cursor: v1::FeedCursor) -> Outcome {
    let fields = json!({ "cursor": cursor_text(cursor) });
    call.output.object("Checkpoint", cursor.lsn - 1, fields)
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
        FeedAction::Restore => "restore",
        FeedAction::Unspecified => "unknown",
    }
}

fn item(event: &v1::FeedEvent, typed: &Address, format: Format) -> Item {
    let id = format!("{}.{}", event.lsn, event.index);
    let action = action_word(event.action());
    let has_bytes = event.kind() != v1::Kind::Directory && event.action() != FeedAction::Remove;
    let size = has_bytes.then_some(event.size);
    let crc32c = (event.crc32c != 0).then(|| format!("{:08x}", event.crc32c));
    let after = v1::FeedCursor {
        lsn: event.lsn,
        index: event.index + 1,
        log_time_us: event.log_time_us,
        lineage: event.lineage,
    };
    let mut json = json!({
        "id": id,
        "cursor": cursor_text(after),
        "record_lsn": event.lsn,
        "index": event.index,
        "log_time_us": event.log_time_us,
        "lineage": (event.lineage != 0).then(|| format!("{:016x}", event.lineage)),
        "action": action,
        "inode": event.inode,
        "type": record::kind_word(event.kind),
        "by": event.user,
        "verified": event.is_verified,
        "operation": event.operation.map(|id| id.to_string()),
        "size": size,
        "crc32c": crc32c,
    });
    for (key, path) in [
        ("path_before", &event.path_before),
        ("path_after", &event.path_after),
    ] {
        if !path.is_empty() {
            put_bytes(&mut json, key, path);
        }
    }
    let cells = || {
        vec![
            id.clone(),
            calendar::format(event.log_time_us),
            quote::shown(event.user.as_bytes()),
            action.to_owned(),
            size.map_or_else(|| "-".to_owned(), |it| it.to_string()),
            shown_paths(event, typed),
        ]
    };
    let cells = match format {
        Format::Table | Format::Wide => cells(),
        _ => Vec::new(),
    };
    let name = id.into_bytes();
    Item { json, name, cells }
}

/// Returns the paths for a table. A question mark stands for a path that is hidden, or that does not exist.
fn shown_paths(event: &v1::FeedEvent, typed: &Address) -> String {
    let (before, after) = (&event.path_before, &event.path_after);
    if before.is_empty() && after.is_empty() {
        return format!("inode {}", event.inode);
    }
    let shown = |path: &[u8]| match path.is_empty() {
        true => "?".to_owned(),
        false => shown_address(path, typed),
    };
    match event.action() {
        FeedAction::Rename | FeedAction::Exchange | FeedAction::Link => {
            format!("{} -> {}", shown(&before[..]), shown(&after[..]))
        }
        FeedAction::Remove => shown(&before[..]),
        _ => shown(&after[..]),
    }
}

/// Returns a path as an address that other commands accept: with the typed profile, and with each `@` doubled.
fn shown_address(path: &[u8], typed: &Address) -> String {
    let address = Address {
        prefixes: typed.prefixes.clone(),
        path: path.strip_prefix(b"/").unwrap_or(path).to_vec(),
        directory: false,
        moment: None,
    };
    address.to_string()
}
