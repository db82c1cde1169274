//! `dfsctl log`: shows, verifies and proves the records of the log, and controls its length.
use super::log_voids::Marking;
use super::{log_confirm, log_prove, log_snapshot, log_verify};
use crate::record;
use clap::Subcommand;
use dfs_cli::calendar;
use dfs_cli::call::Call;
use dfs_cli::exit::Exit;
use dfs_cli::failure::{Failure, Outcome};
use dfs_cli::figures;
use dfs_cli::output::{Column, Item};
use dfs_log::{Batch, Event, Follow, FrameAt, SharedLog};
use dfs_wire::{Refusal, v1};
use prost::Message;
use serde_json::json;
use std::ops::{ControlFlow, Range};

/// The same default as in tail(1).
const LIMIT_DEFAULT: u64 = 10;

#[derive(Subcommand, Debug)]
pub enum Args {
    /// Show the last records, or the records from an LSN on, one per line
    #[command(
        after_help = "A void record had no effect, because one of its conditions was false when it was applied: \
            for example, its writer was no longer the primary. Such records are marked. In JSON, \"void\" is null \
            if this is not known.

Examples:
  dfsctl log tail
  dfsctl log tail --from 1200 --limit 20
  dfsctl log tail -f -o jsonl"
    )]
    Tail(TailArgs),
    /// Show one record completely
    #[command(after_help = "Examples:\n  dfsctl log show 1219\n  dfsctl log show 1219 -o json")]
    Show {
        /// Number of the record
        #[arg(value_parser = clap::value_parser!(u64).range(1..))]
        lsn: u64,
    },
    /// Take a snapshot of the materializer's state now, so that older parts of the log can be deleted
    ///
    /// The log is then trimmed up to the snapshot before this one, also within the retention. Trimmed changes can no
    /// longer be undone, audited or read from the feed. Earlier versions of files stay.
    #[command(
        after_help = "Examples:\n  dfsctl log snapshot\n  dfsctl log snapshot --keep-log\n  dfsctl log snapshot -o json"
    )]
    Snapshot {
        /// Keep the log for the retention, as the automatic snapshots do
        #[arg(long)]
        keep_log: bool,
    },
    /// Show the first and last LSN of the log, and what prevents its beginning from being deleted
    #[command(after_help = "Examples:\n  dfsctl log usage\n  dfsctl log usage -o json")]
    Usage,
    /// Read all copies of the log from the disks, and compare them with each other and with the signed checkpoints
    Verify(log_verify::Args),
    /// Print a proof that a record is in the log, for a machine without access to the cluster
    ///
    /// If no checkpoint has signed the record yet, the cluster makes one. `dfsctl offline proof check` checks the proof with
    /// the key from `dfsctl log key`.
    #[command(after_help = "Examples:\n  dfsctl log prove 1219\n  dfsctl log prove 1219 -o json")]
    Prove {
        /// Number of the record
        #[arg(value_parser = clap::value_parser!(u64).range(1..))]
        lsn: u64,
    },
    /// Show the public key that signs the log now, and then those that signed it earlier
    #[command(after_help = "Examples:\n  dfsctl log key\n  dfsctl log key -o json")]
    Key,
    /// Confirm that the clocks of all processes are right
    ///
    /// If all clocks jump ahead, for example after a pause of the machines, the cluster does not believe them at once. Its
    /// own time follows after ten minutes, or when a sequencer is started. Deleted files and earlier versions are kept for
    /// another day after their retention. If the clocks are right, this command ends both delays, and permanently deletes
    /// the history that is older than the retention; --dry-run shows how much. It is refused if there is nothing to confirm.
    #[command(
        after_help = "Examples:\n  dfsctl log confirm-clocks --dry-run\n  dfsctl log confirm-clocks"
    )]
    ConfirmClocks,
}

#[derive(clap::Args, Debug)]
pub struct TailArgs {
    /// Show records from this LSN on, and not the last ones
    #[arg(long, value_name = "LSN", value_parser = clap::value_parser!(u64).range(1..))]
    from: Option<u64>,
    /// Show at most this many records (default: 10, or all with --from)
    #[arg(short = 'n', long, value_name = "N")]
    limit: Option<u64>,
    /// Keep showing new records until interrupted
    #[arg(short, long)]
    follow: bool,
}

/// A record and its LSN.
pub(super) struct Placed {
    pub(super) lsn: u64,
    pub(super) log_time_us: u64,
    lane: u64,
    idx: u64,
    order: Option<(u64, u64, u64)>,
    pub(super) record: v1::Record,
    /// True if the record had no effect; `None`: not known.
    pub(super) void: Option<bool>,
}

pub(crate) async fn run(call: &Call, args: Args) -> Outcome {
    match args {
        Args::Tail(args) => tail(call, args).await,
        Args::Show { lsn } => show(call, lsn).await,
        Args::Snapshot { keep_log } => log_snapshot::take(call, keep_log).await,
        Args::Usage => log_snapshot::usage(call).await,
        Args::Verify(args) => Box::pin(log_verify::run(call, args)).await,
        Args::Prove { lsn } => Box::pin(log_prove::prove(call, lsn)).await,
        Args::Key => Box::pin(log_prove::key(call)).await,
        Args::ConfirmClocks => log_confirm::run(call).await,
    }
}

async fn tail(call: &Call, args: TailArgs) -> Outcome {
    let log = call.connections.cluster().await?.log();
    let end = log.end(true).await?.next_lsn;
    let last_n = args.limit.unwrap_or(LIMIT_DEFAULT);
    let from = match args.from {
        Some(from) => from,
        None => {
            let first = log.history().await?.trim_lsn.max(1);
            end.saturating_sub(last_n).max(first)
        }
    };
    let limit = match (args.limit, args.from) {
        (Some(limit), Some(_)) => limit,
        _ => u64::MAX,
    };
    let mut list = call.output.list("RecordList", columns());
    let mut lsn = end.saturating_sub(1);
    let until = if args.follow { u64::MAX } else { end };
    read(call, from..until, limit, async |placed: Placed| {
        lsn = placed.lsn;
        list.push(placed.lsn, item(&placed))?;
        // With --follow, each record has to appear immediately.
        if args.follow {
            list.flush()?;
        }
        Ok(ControlFlow::Continue(()))
    })
    .await?;
    list.end(lsn, false)
}

/// Passes the records in `lsns` to `take`, at most `limit` of them, until it breaks.
pub(super) async fn read(
    call: &Call,
    lsns: Range<u64>,
    limit: u64,
    mut take: impl AsyncFnMut(Placed) -> Outcome<ControlFlow<()>>,
) -> Outcome {
    if lsns.is_empty() || limit == 0 {
        return Ok(());
    }
    let log = call.connections.cluster().await?.log();
    let followed = log.follow(lsns.start, Follow::default()).await;
    let mut follower = match followed {
        Err(refusal) => return Err(unreadable(&*log, refusal).await),
        Ok(follower) => follower,
    };
    let (mut left, mut marking) = (limit, Marking::default());
    loop {
        let batch = match next(call, &mut follower, lsns.end).await? {
            Err(refusal) => return Err(unreadable(&*log, refusal).await),
            Ok(batch) => batch,
        };
        let decoded = of_interest(batch, lsns.clone(), left);
        if decoded.is_err()
            && let Ok(history) = log.history().await
        {
            check_not_mirror(&history)?;
        }
        let (placed, ended) = decoded?;
        left -= placed.len() as u64;
        let found = match (placed.first(), placed.last()) {
            (Some(first), Some(last)) => first.lsn..last.lsn + 1,
            _ => 0..0,
        };
        let marks = marking.of(call, found).await;
        for placed in placed {
            let void = marks.is_void(placed.lsn);
            if take(Placed { void, ..placed }).await?.is_break() {
                return Ok(());
            }
        }
        if ended || left == 0 {
            return Ok(());
        }
    }
}

/// The log of a mirror is a journal, which has other records and LSNs than its files (LOG.md §6).
pub(super) fn check_not_mirror(history: &v1::HistoryAnswer) -> Outcome {
    if history.mirror.is_none() {
        return Ok(());
    }
    let (what, why) = ("cannot read the records of this cluster", "it is a mirror");
    let advice = "Use its source, which dfsctl repl list names";
    Err(Failure::new(Exit::State, what, why, advice))
}

/// Says so before a command shows the LSNs of such a journal.
pub(super) fn note_if_mirror(call: &Call, history: &v1::HistoryAnswer) {
    if history.mirror.is_some() {
        call.messages.note("the log of a mirror has LSNs of its own; dfsctl repl list shows the last one of its source");
    }
}

/// Returns the first `limit` records of a batch that lie in `lsns`, and whether the reader can stop after this batch.
fn of_interest(batch: Batch, lsns: Range<u64>, limit: u64) -> Outcome<(Vec<Placed>, bool)> {
    let mut found = Vec::new();
    for event in batch.events {
        let frame = match event {
            Event::Frame(frame) => frame,
            Event::Through { lsn, .. } if lsn + 1 >= lsns.end => return Ok((found, true)),
            Event::Through { .. } => continue,
        };
        for placed in records(&frame)? {
            if placed.lsn < lsns.start {
                continue;
            }
            if placed.lsn >= lsns.end || found.len() as u64 == limit {
                return Ok((found, true));
            }
            found.push(placed);
        }
    }
    Ok((found, false))
}

/// Returns the next batch. If the records are known to exist, waits no longer than the time-out. Otherwise waits
/// until they are written.
async fn next(
    call: &Call,
    follower: &mut dfs_log::Follower,
    until: u64,
) -> Outcome<Result<Batch, Refusal>> {
    if until == u64::MAX {
        return Ok(follower.next().await);
    }
    let waited = call
        .env
        .timeout(call.options.timeout(), follower.next())
        .await;
    let Ok(batch) = waited else {
        let why = format!(
            "no log unit sent further records within {}",
            figures::span(call.options.timeout())
        );
        let advice =
            "Run dfsctl status to see whether a log unit is away, or give a longer --timeout";
        return Err(Failure::new(Exit::Unavailable, "the log", why, advice));
    };
    Ok(batch)
}

/// Names the first remaining record if the wanted ones were trimmed. The history of files can begin earlier or later.
async fn unreadable(log: &dyn SharedLog, refusal: Refusal) -> Failure {
    let begin = refusal.get().lsn;
    let mut failure = Failure::from(refusal);
    if failure.exit == Exit::Trimmed
        && begin > 0
        && let Some(time_us) = time_of(log, begin).await
    {
        let time = calendar::format(time_us);
        failure.why = format!("the oldest record that can be read is lsn {begin}, of {time}");
    }
    failure
}

async fn time_of(log: &dyn SharedLog, lsn: u64) -> Option<u64> {
    let mut follower = log.follow(lsn, Follow::default()).await.ok()?;
    let events = follower.next().await.ok()?.events;
    events.into_iter().find_map(|event| match event {
        Event::Frame(frame) => Some(frame.log_time_us),
        Event::Through { .. } => None,
    })
}

fn records(at: &FrameAt) -> Outcome<Vec<Placed>> {
    let damaged = |why: String| {
        let what = format!("the frame at lsn {}", at.first_lsn);
        Failure::new(
            Exit::Integrity,
            what,
            why,
            "Report this: the frame was stored whole",
        )
    };
    let header = &at.frame.header;
    let order = header
        .order
        .as_ref()
        .map(|order| (order.shard, order.term, order.n));
    let bodies = at.frame.records().map_err(|e| damaged(e.to_string()))?;
    let placed = bodies.into_iter().zip(0..).map(|(body, i)| {
        Ok(Placed {
            lsn: at.first_lsn + i,
            log_time_us: at.log_time_us,
            lane: header.lane,
            idx: header.first_idx + i,
            order,
            record: v1::Record::decode(body).map_err(|e| damaged(e.to_string()))?,
            void: None,
        })
    });
    placed.collect()
}

fn columns() -> Vec<Column> {
    vec![
        Column::figure("LSN"),
        Column::text("TIME"),
        Column::text("LANE"),
        Column::text("ACTOR"),
        Column::text("MUTATIONS"),
    ]
}

fn item(placed: &Placed) -> Item {
    let mutations = placed.record.mutations.iter().map(record::line);
    let mut mutations = mutations.collect::<Vec<String>>().join("; ");
    if let Some(id) = placed.record.operation {
        mutations.push_str(&format!("; operation {id}"));
    }
    if placed.void == Some(true) {
        mutations.insert_str(0, "void, no effect: ");
    }
    Item {
        json: fields(placed),
        name: placed.lsn.to_string().into_bytes(),
        cells: vec![
            placed.lsn.to_string(),
            calendar::format(placed.log_time_us),
            placed.lane.to_string(),
            dfs_cli::quote::shown(placed.record.actor.as_bytes()),
            mutations,
        ],
    }
}

fn fields(placed: &Placed) -> serde_json::Value {
    let mutations = placed.record.mutations.iter().map(record::json);
    let slot = placed.record.slot.as_ref();
    let order = placed
        .order
        .map(|(shard, term, n)| json!({ "shard": shard, "term": term, "n": n }));
    json!({
        "record_lsn": placed.lsn,
        "log_time_us": placed.log_time_us,
        "lane": placed.lane,
        "idx": placed.idx,
        "order": order,
        "actor": placed.record.actor,
        "operation": placed.record.operation.map(|id| id.to_string()),
        "slot": slot.map(|slot| json!({
            "session": slot.session, "slot": slot.slot, "seq": slot.seq, "attempt": slot.attempt,
        })),
        "mutations": mutations.collect::<Vec<_>>(),
        "void": placed.void,
    })
}

/// Passes each of these records on, with the fields that `-o json` prints.
pub(super) async fn export(
    call: &Call,
    lsns: Range<u64>,
    mut write: impl FnMut(serde_json::Value) -> Outcome,
) -> Outcome {
    let take = async |placed: Placed| write(fields(&placed)).map(ControlFlow::Continue);
    read(call, lsns, u64::MAX, take).await
}

async fn show(call: &Call, lsn: u64) -> Outcome {
    let log = call.connections.cluster().await?.log();
    check_not_mirror(&log.history().await?)?;
    let end = log.end(true).await?.next_lsn;
    if lsn >= end {
        let what = format!("no record at lsn {lsn}");
        let why = format!("the last is {}", end.saturating_sub(1));
        return Err(Failure::new(
            Exit::NotFound,
            what,
            why,
            "Use an LSN up to this one; dfsctl log tail shows the last records",
        ));
    }
    let mut shown = None;
    read(call, lsn..lsn + 1, 1, async |placed: Placed| {
        shown = Some(placed);
        Ok(ControlFlow::Break(()))
    })
    .await?;
    let Some(placed) = shown else {
        let what = format!("no record at lsn {lsn}");
        let advice = "Report this: every LSN has its record";
        return Err(Failure::new(
            Exit::Integrity,
            what,
            "this record is missing in the log",
            advice,
        ));
    };
    call.output
        .shown("Record", lsn, long_item(&placed), &long_columns(&placed))
}

fn long_columns(placed: &Placed) -> Vec<Column> {
    let titles = ["lsn", "time", "lane", "term", "actor", "answers", "effect"];
    let mutations = placed.record.mutations.iter().map(|_| "mutation");
    titles
        .into_iter()
        .chain(placed.record.operation.map(|_| "operation"))
        .chain(mutations)
        .map(Column::text)
        .collect()
}

fn long_item(placed: &Placed) -> Item {
    let slot = placed.record.slot.as_ref().map_or("nobody".into(), |slot| {
        let v1::SlotDone {
            session,
            slot,
            seq,
            attempt,
            ..
        } = slot;
        format!("session {session} slot {slot} seq {seq} attempt {attempt}")
    });
    let order = placed.order.map_or("none".into(), |(shard, term, n)| {
        format!("{term} of shard {shard}, its frame {n}")
    });
    let effect = match placed.void {
        Some(true) => "none: the frame is void",
        Some(false) => "applied",
        None => "not known",
    };
    let mut cells = vec![
        placed.lsn.to_string(),
        calendar::format(placed.log_time_us),
        format!("{} idx {}", placed.lane, placed.idx),
        order,
        dfs_cli::quote::shown(placed.record.actor.as_bytes()),
        slot,
        effect.into(),
    ];
    cells.extend(placed.record.operation.map(|id| id.to_string()));
    cells.extend(placed.record.mutations.iter().map(record::line));
    Item {
        json: fields(placed),
        name: placed.lsn.to_string().into_bytes(),
        cells,
    }
}
