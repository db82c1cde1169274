//! `dfsctl pin`: shows, changes and deletes pins of all kinds.
use clap::{Subcommand, ValueEnum};
use dfs_cli::call::Call;
use dfs_cli::failure::Outcome;
use dfs_cli::output::{Column, Item};
use dfs_cli::pins::{self, Costs};
use dfs_cli::{ask, figures, parse_bytes};
use dfs_fs::Fs;
use dfs_wire::v1::{self, NamedPinKind, PinId, PinPolicy};
use serde_json::json;
use std::time::Duration;

/// A note names at most this many pins.
const NAMED_MAX: usize = 8;

pub(super) const COLUMNS: [Column; 8] = [
    Column::text("PIN"),
    Column::figure("LSN"),
    Column::text("OWNER"),
    Column::text("STATE"),
    Column::figure("LAG"),
    Column::figure("KEEPS"),
    Column::figure("BUDGET"),
    Column::text("POLICY"),
];

#[derive(Subcommand, Debug)]
pub enum Args {
    /// List all pins, with the space that each keeps
    ///
    /// A snapshot keeps one moment beyond the retention. A consumer, an archive, a stream or a mirror keeps the log and all
    /// files from its LSN on, up to its budget.
    #[command(after_help = "Examples:\n  dfsctl pin list")]
    List,
    /// Show one pin, and what its policy has done
    #[command(after_help = "Examples:\n  dfsctl pin get snapshot/monday")]
    Get {
        /// The pin, such as consumer/indexer
        #[arg(value_name = "KIND/NAME")]
        pin: PinId,
    },
    /// Change the budget or the policy of a consumer, an archive, a stream or a mirror
    #[command(
        after_help = "Examples:\n  dfsctl pin set consumer/indexer --budget 50GiB --policy restart"
    )]
    Set {
        /// The pin, such as consumer/indexer
        #[arg(value_name = "KIND/NAME")]
        pin: PinId,
        /// The log and files that it may keep beyond the retention; 0: as the setting pin_budget_mib says
        #[arg(long, value_name = "SIZE", value_parser = parse_bytes, required_unless_present = "policy")]
        budget: Option<u64>,
        /// The action when it keeps more
        #[arg(long, value_enum)]
        policy: Option<Policy>,
    },
    /// Delete a pin; what only it keeps is then deleted too
    #[command(after_help = "Examples:\n  dfsctl pin delete snapshot/tuesday -y")]
    Delete {
        /// The pin, such as consumer/indexer
        #[arg(value_name = "KIND/NAME")]
        pin: PinId,
    },
}

#[derive(ValueEnum, Clone, Copy, Debug)]
pub enum Policy {
    /// The pin keeps nothing any more
    Drop,
    /// The pin moves to the present, where its program has to begin again
    Restart,
    /// The cluster refuses changes of files
    Block,
}

impl From<Policy> for PinPolicy {
    fn from(policy: Policy) -> PinPolicy {
        match policy {
            Policy::Drop => PinPolicy::Drop,
            Policy::Restart => PinPolicy::Restart,
            Policy::Block => PinPolicy::Block,
        }
    }
}

pub(crate) async fn run(call: &Call, args: Args) -> Outcome {
    let fs = pins::client(call).await?;
    match args {
        Args::List => {
            let seen = fs.pins(NamedPinKind::Unspecified).await?;
            let costs = Costs::of(&fs, &seen.value).await?;
            let mut list = call.output.list("PinList", COLUMNS.to_vec());
            for report in &seen.value {
                list.push(seen.lsn, item(report, &costs))?;
            }
            list.end(seen.lsn, false)
        }
        Args::Get { pin } => get(call, &fs, &pin).await,
        Args::Set {
            pin,
            budget,
            policy,
        } => set(call, &fs, &pin, budget, policy).await,
        Args::Delete { pin } => pins::delete(call, &fs, &pin).await,
    }
}

pub(super) fn item(report: &v1::PinReport, costs: &Costs) -> Item {
    let pin = report.pin.clone().unwrap_or_default();
    let of_range = |cell: String| pin.cursor().map_or_else(|| "-".to_owned(), |_| cell);
    let lag = figures::span(Duration::from_secs(report.lag_us / 1_000_000));
    Item {
        json: pins::to_json(report, costs),
        name: pin.id().to_string().into_bytes(),
        cells: vec![
            pin.id().to_string(),
            pin.lsn.to_string(),
            pin.owner.clone(),
            pin.state_word().to_owned(),
            of_range(lag),
            costs.shown(report),
            of_range(figures::bytes(report.budget_bytes)),
            of_range(pin.policy().word().to_owned()),
        ],
    }
}

async fn get(call: &Call, fs: &Fs, id: &PinId) -> Outcome {
    let seen = fs.pin(id).await?;
    let costs = Costs::of(fs, std::slice::from_ref(&seen.value)).await?;
    let (mut columns, mut item) = (COLUMNS.to_vec(), item(&seen.value, &costs));
    let pin = seen.value.pin.clone().unwrap_or_default();
    let target = (!pin.target.is_empty()).then(|| dfs_cli::quote::shown(pin.target.as_bytes()));
    for (title, cell) in [
        ("PATH", Some(pins::path(&pin))),
        ("TARGET", target),
        ("LOST", pins::loss(&pin)),
    ] {
        if let Some(cell) = cell {
            columns.push(Column::text(title));
            item.cells.push(cell);
        }
    }
    call.output.shown("Pin", seen.lsn, item, &columns)
}

async fn set(
    call: &Call,
    fs: &Fs,
    id: &PinId,
    budget_bytes: Option<u64>,
    policy: Option<Policy>,
) -> Outcome {
    let policy = policy.map(PinPolicy::from);
    let options = v1::PinOptions {
        budget_bytes,
        policy: policy.map(|policy| policy as i32),
        ..v1::PinOptions::default()
    };
    confirm_loss(call, fs, id, &options).await?;
    let lsn = fs.set_pin(id, options).await?.lsn;
    let fields = json!({ "budget_bytes": budget_bytes, "policy": policy.map(PinPolicy::word) });
    pins::changed(call, "PinSet", "changed", id, fields, lsn)
}

/// Asks first if the new limits would drop or restart the pin at once.
async fn confirm_loss(call: &Call, fs: &Fs, id: &PinId, options: &v1::PinOptions) -> Outcome {
    let report = fs.pin(id).await?.value;
    let pin = report.pin.clone().unwrap_or_default();
    let blocks = options.policy.unwrap_or(pin.policy) == PinPolicy::Block as i32;
    if blocks || pin.cursor().is_none() || call.options.dry_run {
        return Ok(());
    }
    let budget = match options.budget_bytes {
        None => report.budget_bytes,
        Some(0) => {
            let states = fs.settings(dfs_fs::When::Head).await?.value;
            let usual = states
                .iter()
                .find(|it| it.setting == v1::Setting::PinBudgetMib as u32);
            usual.map_or(0, |state| state.value << 20)
        }
        Some(own) => own,
    };
    let costs = Costs::of(fs, std::slice::from_ref(&report)).await?;
    let used = costs.bytes(&report).unwrap_or(report.log_bytes);
    if used <= budget {
        return Ok(());
    }
    let (used, after) = (figures::bytes(used), pin.lsn);
    let question = format!(
        "change {id}? It keeps {used}, which exceeds its budget, so it would lose the changes after lsn {after}"
    );
    ask::confirm(&question, call.options.yes)
}

/// Names the pins that keep a part of the history before an LSN, which is about to be given up.
pub(crate) async fn note_in_the_way(call: &Call, fs: &Fs, until_lsn: u64) -> Outcome {
    let mut all = fs.pins_before(until_lsn).await?;
    if all.is_empty() {
        return Ok(());
    }
    all.sort_by_key(|pin| pin.lsn);
    let oldest = all.iter().take(NAMED_MAX);
    let mut names: Vec<String> = oldest
        .map(|it| format!("{} (lsn {})", it.id(), it.lsn))
        .collect();
    if all.len() > NAMED_MAX {
        names.push(format!("and {} more", all.len() - NAMED_MAX));
    }
    call.messages.note(&format!(
        "pins keep a part of this history until they move or are deleted: {}\n  do: see what they keep: dfsctl pin list",
        names.join(", ")
    ));
    Ok(())
}
