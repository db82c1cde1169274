//! `dfsctl feed consumer`: makes, shows, moves and deletes named consumers.
use super::pin::{self, Policy};
use clap::Subcommand;
use dfs_cli::call::Call;
use dfs_cli::events::{parse_position, position_text};
use dfs_cli::failure::{Failure, Outcome};
use dfs_cli::moment::Moment;
use dfs_cli::output::{Column, Item};
use dfs_cli::pins::{self, Costs};
use dfs_cli::{ask, parse_bytes};
use dfs_fs::{Beginning, Consumer, Fs, When};
use dfs_wire::objects::EVENT_TARGET;
use dfs_wire::v1::{self, NamedPinKind, PinPolicy, PinState};
use serde_json::json;
use std::ffi::OsString;

#[derive(Subcommand, Debug)]
pub enum Args {
    /// Create a consumer for the changes at and below a path
    ///
    /// The cluster keeps its events, and the files that they name, until they are acknowledged or exceed its budget.
    /// By default it begins now. PATH@WHEN begins after that moment.
    #[command(after_help = "Examples:
  dfsctl feed consumer create /demo indexer --from-snapshot
  dfsctl feed consumer create /demo hook --budget 1GiB --policy restart")]
    Create(CreateArgs),
    /// List the consumers, with their lag and the space that each keeps
    #[command(after_help = "Examples:\n  dfsctl feed consumer list")]
    List,
    /// Show one consumer, and the changes that it has lost
    #[command(after_help = "Examples:\n  dfsctl feed consumer get indexer")]
    Get {
        /// The consumer
        name: String,
    },
    /// Move a consumer to another moment, or let it begin again after it has lost changes
    #[command(after_help = "Examples:
  dfsctl feed consumer seek indexer --from-snapshot
  dfsctl feed consumer seek indexer --from head -y")]
    Seek {
        /// The consumer
        name: String,
        #[command(flatten)]
        start: Start,
    },
    /// Acknowledge an event and all earlier ones, so that the consumer no longer keeps them
    #[command(after_help = "Examples:\n  dfsctl feed consumer ack indexer \"$cursor\"")]
    Ack {
        /// The consumer
        name: String,
        /// The field `cursor` of the last event or checkpoint that was handled
        #[arg(value_name = "CURSOR", value_parser = parse_position)]
        position: v1::ConsumerPosition,
    },
    /// Delete a consumer; what only it keeps is then deleted too
    #[command(after_help = "Examples:\n  dfsctl feed consumer delete indexer -y")]
    Delete {
        /// The consumer
        name: String,
    },
}

#[derive(clap::Args, Debug)]
pub struct CreateArgs {
    /// The consumer gets what happens at or below this path
    #[arg(value_name = "PATH")]
    address: OsString,
    /// The name of the consumer
    name: String,
    #[command(flatten)]
    start: Start,
    /// The log and files that it may keep beyond the retention; default: the setting pin_budget_mib
    #[arg(long, value_name = "SIZE", value_parser = parse_bytes)]
    budget: Option<u64>,
    /// The action when it keeps more; default: drop
    #[arg(long, value_enum)]
    policy: Option<Policy>,
    /// Let the buckets in PATH name it as a target of notifications; a bridge then sends events of S3
    #[arg(long)]
    s3_events: bool,
}

#[derive(clap::Args, Clone, Copy, Debug)]
pub struct Start {
    /// Begin with this LSN, or after this moment, such as -5m or head
    #[arg(long, value_name = "WHEN", allow_hyphen_values = true)]
    from: Option<Moment>,
    /// Begin with one event for each entry that exists before the first change
    #[arg(long)]
    from_snapshot: bool,
}

impl Start {
    /// `usual` applies without --from.
    async fn beginning(self, fs: &Fs, usual: When) -> Outcome<Beginning> {
        let after = match self.from {
            // No pin can be before the first record, which has no event.
            Some(Moment::Lsn(lsn)) => When::Lsn(lsn.saturating_sub(1).max(1)),
            Some(moment) => moment.when(fs).await?,
            None => usual,
        };
        Ok(Beginning {
            after,
            with_snapshot: self.from_snapshot,
        })
    }
}

pub(crate) async fn run(call: &Call, args: Args) -> Outcome {
    match args {
        Args::Create(args) => Box::pin(create(call, args)).await,
        Args::List => Box::pin(list(call)).await,
        Args::Get { name } => Box::pin(get(call, &name)).await,
        Args::Seek { name, start } => Box::pin(seek(call, &name, start)).await,
        Args::Ack { name, position } => Box::pin(acknowledge(call, &name, position)).await,
        Args::Delete { name } => {
            let fs = pins::client(call).await?;
            Box::pin(pins::delete(call, &fs, &Consumer::id(&name))).await
        }
    }
}

async fn create(call: &Call, args: CreateArgs) -> Outcome {
    let place = call.place_unresolved(&args.address).await?;
    let id = Consumer::id(&args.name);
    if args.start.from.is_some() && place.when != When::Head {
        let why = "--from and the moment of the path both say where to begin";
        let what = format!("cannot create {id}");
        return Err(Failure::usage(what, why, "Give only one of them"));
    }
    let (fs, top) = (&place.fs, &place.at);
    let beginning = args.start.beginning(fs, place.when).await?;
    let options = v1::PinOptions {
        settings: args.s3_events.then(|| EVENT_TARGET.into()),
        budget_bytes: args.budget,
        policy: args.policy.map(|policy| PinPolicy::from(policy) as i32),
        ..v1::PinOptions::default()
    };
    let made = fs.create_consumer(&args.name, top, beginning, options);
    let lsn = made.await?.lsn;
    pins::changed(call, "ConsumerCreated", "created", &id, json!({}), lsn)
}

fn columns() -> Vec<Column> {
    let mut columns = pin::COLUMNS.to_vec();
    columns[0] = Column::text("NAME");
    columns.push(Column::text("PATH"));
    columns
}

fn item(report: &v1::PinReport, costs: &Costs) -> Item {
    let (pin, mut item) = (
        report.pin.clone().unwrap_or_default(),
        pin::item(report, costs),
    );
    item.json["in_snapshot"] = is_in_snapshot(&pin).into();
    if pin.settings == EVENT_TARGET {
        item.json["s3_events"] = true.into();
    }
    item.cells[0].clone_from(&pin.name);
    item.cells.push(pins::path(&pin));
    item.name = pin.name.into_bytes();
    item
}

fn is_in_snapshot(pin: &v1::NamedPin) -> bool {
    Consumer::position_of(pin).is_ok_and(|position| position.is_in_snapshot)
}

async fn list(call: &Call) -> Outcome {
    call.note_present_only();
    let fs = pins::client(call).await?;
    let seen = fs.pins(NamedPinKind::Consumer).await?;
    let costs = Costs::of(&fs, &seen.value).await?;
    let mut list = call.output.list("ConsumerList", columns());
    for report in &seen.value {
        list.push(seen.lsn, item(report, &costs))?;
    }
    list.end(seen.lsn, false)
}

async fn get(call: &Call, name: &str) -> Outcome {
    call.note_present_only();
    let fs = pins::client(call).await?;
    let seen = fs.pin(&Consumer::id(name)).await?;
    let costs = Costs::of(&fs, std::slice::from_ref(&seen.value)).await?;
    let (mut columns, mut item) = (columns(), item(&seen.value, &costs));
    let pin = seen.value.pin.clone().unwrap_or_default();
    let snapshot = is_in_snapshot(&pin).then(|| "not fully acknowledged".to_owned());
    let events = (pin.settings == EVENT_TARGET).then(|| "S3".to_owned());
    for (title, cell) in [
        ("EVENTS", events),
        ("SNAPSHOT", snapshot),
        ("LOST", pins::loss(&pin)),
    ] {
        if let Some(cell) = cell {
            columns.push(Column::text(title));
            item.cells.push(cell);
        }
    }
    call.output.shown("Consumer", seen.lsn, item, &columns)
}

async fn seek(call: &Call, name: &str, start: Start) -> Outcome {
    let id = Consumer::id(name);
    if call.options.at.is_some() || (start.from.is_none() && !start.from_snapshot) {
        let why = "only --from and --from-snapshot say where it begins";
        let advice = "Give one of them or both, and omit --at";
        return Err(Failure::usage(format!("cannot move {id}"), why, advice));
    }
    let fs = pins::client(call).await?;
    let to = start.beginning(&fs, When::Head).await?;
    let pin = fs.pin(&id).await?.value.pin.unwrap_or_default();
    // A snapshot stands for the changes before it.
    let may_skip = pin.state() == PinState::Active && !to.with_snapshot && !call.options.dry_run;
    if may_skip && (is_in_snapshot(&pin) || fs.resolve(to.after).await?.lsn > pin.lsn) {
        let question = format!("move {id}? It skips events that it has not acknowledged");
        ask::confirm(&question, call.options.yes)?;
    }
    let lsn = fs.seek_consumer(name, to).await?.lsn;
    let fields = json!({ "former_lsn": pin.lsn });
    pins::changed(call, "ConsumerMoved", "moved", &id, fields, lsn)
}

async fn acknowledge(call: &Call, name: &str, position: v1::ConsumerPosition) -> Outcome {
    let (fs, id) = (pins::client(call).await?, Consumer::id(name));
    let cursor = position_text(&position);
    let done = fs.acknowledge_consumer(name, position).await?;
    let kind = "ConsumerAcknowledged";
    let mut fields = json!({ "cursor": cursor, "changed": done.is_some() });
    if let Some(done) = done {
        return pins::changed(call, kind, "acknowledged", &id, fields, done.lsn);
    }
    fields["name"] = name.into();
    let line = format!("{id} has already acknowledged this cursor");
    call.output.result(kind, 0, fields, name.as_bytes(), &line)
}
