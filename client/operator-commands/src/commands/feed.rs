//! `dfsctl feed tail`: shows the changes at and below a path, in order and without gaps.
use super::feed_consumer;
use clap::Subcommand;
use dfs_cli::address::Address;
use dfs_cli::call::Call;
use dfs_cli::events::{self, cursor_text, parse_cursor, position_text};
use dfs_cli::failure::{Failure, Outcome};
use dfs_cli::moment::Moment;
use dfs_cli::options::Format;
use dfs_cli::output::{Column, Item, List};
use dfs_cli::{calendar, pins, quote};
use dfs_fs::{Consumer, Feed, Fs};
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
  dfsctl feed tail /demo -f --from 1200 --until 1219
  dfsctl feed tail --consumer indexer --ack -o jsonl"
    )]
    Tail(TailArgs),
    /// Manage named consumers, for which the cluster keeps events until they are acknowledged
    #[command(subcommand)]
    Consumer(feed_consumer::Args),
    /// Send the events of a consumer to a webhook or to NATS
    #[command(subcommand)]
    Bridge(dfs_bridges::Args),
}

#[derive(clap::Args, Debug)]
pub struct TailArgs {
    /// Show what happens at or below this path; it need not exist
    #[arg(value_name = "PATH", required_unless_present = "consumer")]
    address: Option<OsString>,
    /// Show the events that this consumer has not acknowledged; it has its own path and beginning
    #[arg(long, value_name = "NAME", conflicts_with_all = ["address", "from", "resume"])]
    consumer: Option<String>,
    /// Acknowledge the consumer's events as soon as they are printed, even if no program reads them
    #[arg(long, requires = "consumer", conflicts_with = "address")]
    ack: bool,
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

pub(crate) async fn run(call: &Call, args: Args) -> Outcome {
    match args {
        Args::Tail(args) => match &args.consumer {
            Some(name) => Box::pin(tail_consumer(call, name, &args)).await,
            None => Box::pin(tail(call, &args)).await,
        },
        Args::Consumer(args) => Box::pin(feed_consumer::run(call, args)).await,
        Args::Bridge(args) => Box::pin(dfs_bridges::run(call, args)).await,
    }
}

async fn tail(call: &Call, args: &TailArgs) -> Outcome {
    let address = args.address.as_deref().unwrap_or_default();
    let place = call.place_unresolved(address).await?;
    let what = format!("cannot follow the changes of {}", place.typed);
    check_format(call.options.output, args, &what)?;
    let listed = place.typed.moment.or(call.options.at);
    let from = beginning(&place.fs, args, listed, &what).await?;
    if args.until.is_some_and(|until| until < from.lsn - 1) {
        let why = format!("--until is before the beginning, which is LSN {}", from.lsn);
        return Err(Failure::usage(what, why, "Give a later LSN to --until"));
    }
    let until = last_lsn(&place.fs, args).await?;
    let feed = place.fs.resume_feed(&place.at, from).until(until);
    Box::pin(show(call, feed, args, &place.typed)).await
}

/// Returns the LSN after which the command ends.
async fn last_lsn(fs: &Fs, args: &TailArgs) -> Outcome<u64> {
    let until = args.until.unwrap_or(u64::MAX);
    match args.follow {
        true => Ok(until),
        false => Ok(until.min(lsn_at(fs, Moment::Head).await?)),
    }
}

async fn tail_consumer(call: &Call, name: &str, args: &TailArgs) -> Outcome {
    let what = format!("cannot follow {}", Consumer::id(name));
    check_format(call.options.output, args, &what)?;
    if call.options.asks_for_past() {
        let advice = "Omit --at; dfsctl feed consumer seek moves a consumer";
        return Err(Failure::usage(what, "it has its own beginning", advice));
    }
    if args.ack {
        call.options
            .one_record("--ack moves the consumer many times")?;
    }
    let fs = pins::client(call).await?;
    let consumer = match args.ack {
        true => Box::pin(fs.open_consumer(name)).await?,
        false => Box::pin(fs.peek_consumer(name)).await?,
    };
    let mut consumer = consumer.until(last_lsn(&fs, args).await?);
    let mut list = call.output.list("EventList", COLUMNS.to_vec());
    let ended = Box::pin(show_consumer(call, &mut consumer, &mut list, args)).await;
    let position = consumer.position();
    let (lsn, cursor) = (
        position.next.unwrap_or_default().lsn - 1,
        position_text(position),
    );
    list.end(lsn, ended.is_err())?;
    ended?;
    if args.checkpoints {
        call.output
            .object("Checkpoint", lsn, json!({ "cursor": cursor }))?;
    }
    if !args.ack {
        let note = format!("to acknowledge: dfsctl feed consumer ack {name} {cursor}");
        call.messages.note(&note);
    }
    Ok(())
}

async fn show_consumer(
    call: &Call,
    consumer: &mut Consumer,
    list: &mut List<'_>,
    args: &TailArgs,
) -> Outcome {
    let root = Address {
        prefixes: Default::default(),
        path: Vec::new(),
        directory: false,
        moment: None,
    };
    let (format, mut checkpoint_due_us) = (call.options.output, 0);
    while let Some(events) = consumer.next_page().await? {
        list.push_all(events.iter().map(|it| (it.lsn, item(it, &root, format))))?;
        list.flush()?;
        consumer.acknowledge().await?;
        let position = consumer.position();
        let cursor = position.next.unwrap_or_default();
        if args.checkpoints && !position.is_in_snapshot && cursor.log_time_us >= checkpoint_due_us {
            print_checkpoint(call, cursor)?;
            checkpoint_due_us = cursor.log_time_us + CHECKPOINT_EVERY_US;
        }
    }
    Ok(())
}

fn check_format(format: Format, args: &TailArgs, what: &str) -> Outcome {
    let never_ends = args.follow && args.until.is_none();
    let why = match format {
        Format::Jsonl => return Ok(()),
        _ if args.checkpoints => "checkpoints are lines of JSON",
        Format::Json | Format::Yaml if never_ends => {
            "this format is printed at the end, and --follow has no end"
        }
        Format::Json | Format::Yaml if args.ack => {
            "this format is printed at the end, and --ack acknowledges before that"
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

fn item(event: &v1::FeedEvent, typed: &Address, format: Format) -> Item {
    let (id, json) = (events::id(event), events::to_json(event));
    let cells = || {
        vec![
            id.clone(),
            calendar::format(event.log_time_us),
            quote::shown(event.user.as_bytes()),
            events::action_word(event.action()).to_owned(),
            events::size(event).map_or_else(|| "-".to_owned(), |it| it.to_string()),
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
