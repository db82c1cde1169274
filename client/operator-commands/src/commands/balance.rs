//! `dfsctl balance`: shows how full the disks of log units are, and which files move to emptier ones.
use super::config;
use crate::following::{Late, Look, Pace, follow};
use crate::status::gather::{Seen, gather};
use clap::Subcommand;
use dfs_cli::call::Call;
use dfs_cli::exit::Exit;
use dfs_cli::failure::{Failure, Outcome};
use dfs_cli::figures;
use dfs_cli::output::{Column, aligned_text};
use dfs_fs::settings::of;
use dfs_rpc::connector::NodeConnector;
use dfs_wire::limits::PLANNED_MOVES_MAX;
use dfs_wire::v1;
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Duration;

/// The interval between two looks at the progress.
const LOOK_EVERY: Duration = Duration::from_secs(1);
/// Between two groups nothing may move for a moment, because units report what they have.
const SETTLED_AFTER: Duration = Duration::from_secs(15);

#[derive(clap::Args, Debug)]
#[command(
    args_conflicts_with_subcommands = true,
    after_help = "Examples:\n  dfsctl balance\n  dfsctl balance --threshold 5 --dry-run\n  dfsctl balance --threshold 5 --wait\n  dfsctl balance pause"
)]
pub struct Args {
    #[command(subcommand)]
    action: Option<Action>,
    /// Move files until the fullest and the emptiest disk differ by no more than this many percent, now and from now on
    #[arg(long, value_name = "PERCENT")]
    threshold: Option<u64>,
    /// Wait until no more files move
    #[arg(long)]
    wait: bool,
    /// How long to wait: 30s, 10m, 24h
    #[arg(long, value_name = "D", default_value = "24h", value_parser = dfs_cli::options::parse_timeout)]
    deadline: Duration,
}

#[derive(Subcommand, Clone, Copy, Debug)]
enum Action {
    /// Stop moving files, until `dfsctl balance resume`
    #[command(after_help = "Examples:\n  dfsctl balance pause")]
    Pause,
    /// Move files again
    #[command(after_help = "Examples:\n  dfsctl balance resume")]
    Resume,
}

pub(crate) async fn run(call: &Call, args: Args) -> Outcome {
    let change = match (args.action, args.threshold) {
        (Some(Action::Pause), _) => Some((v1::Setting::BalancePaused, 1)),
        (Some(Action::Resume), _) => Some((v1::Setting::BalancePaused, 0)),
        (None, Some(percent)) => Some((v1::Setting::BalancePercent, percent)),
        (None, None) => None,
    };
    let is_shown = change.is_none() || args.threshold.is_some() && call.options.dry_run;
    if let Some((setting, value)) = change {
        of(setting).check(value)?;
        if !is_shown {
            config::change(call, vec![(of(setting), Some(value))]).await?;
        }
    }
    let connector = call.connections.connector().await?;
    match (is_shown, args.wait && !call.options.dry_run) {
        (_, true) => wait(call, &connector, &args).await,
        (true, false) => show(call, &connector, args.threshold).await,
        (false, false) => Ok(()),
    }
}

/// The last result of the primary.
struct Known {
    lsn: u64,
    balance: v1::Balance,
    /// The primary does not know the disk of a live unit yet.
    is_behind: bool,
}

async fn look(call: &Call, connector: &Arc<NodeConnector>) -> Outcome<Known> {
    let seen: Seen = gather(&call.env, connector).await?;
    if seen.members().is_mirror {
        let (what, why) = ("cannot balance this cluster", "it is a mirror");
        let advice = "To empty a full disk, add a larger unit, and drain the full one: dfsctl node drain unit/N";
        return Err(Failure::new(Exit::State, what, why, advice));
    }
    let balance = seen
        .primary()
        .and_then(|(_, primary)| primary.balance.clone());
    let balance = balance.ok_or_else(|| {
        let why = "no materializer is the primary, it runs an older build, or it has not asked the log units yet";
        let advice = "Try again in a moment, or look at dfsctl status";
        let what = "the free space of the disks is not known";
        Failure::new(Exit::Unavailable, what, why, advice)
    })?;
    let is_listed = |id: u64| balance.disks.iter().any(|disk| disk.unit_ids.contains(&id));
    let is_new = |unit: &v1::UnitRef| {
        let is_active = unit.live && unit.state() == v1::UnitState::Active;
        is_active && !is_listed(unit.unit_id)
    };
    let mut units = seen.status.units.iter().map(|(unit, _)| unit);
    Ok(Known {
        lsn: seen.last_lsn(),
        is_behind: units.any(is_new),
        balance,
    })
}

/// Returns the moves that would follow at a threshold.
fn planned(balance: &v1::Balance, percent: u64) -> impl Iterator<Item = &v1::GroupMove> {
    let moves = balance.planned.iter();
    moves.take_while(move |next| u64::from(next.gap_permille) > percent * 10)
}

async fn show(call: &Call, connector: &Arc<NodeConnector>, threshold: Option<u64>) -> Outcome {
    let Known { lsn, balance, .. } = look(call, connector).await?;
    let percent = threshold.unwrap_or(balance.threshold_percent.into());
    let planned: Vec<&v1::GroupMove> = planned(&balance, percent).collect();
    let fields = to_json(&balance, percent, &planned, call.options.dry_run);
    let text = to_text(&balance, percent, &planned, call.output.is_wide());
    call.output.data("Balance", lsn, fields, b"", &text)
}

fn to_json(
    balance: &v1::Balance,
    percent: u64,
    planned: &[&v1::GroupMove],
    dry_run: bool,
) -> Value {
    let disks = balance.disks.iter().map(|disk| {
        json!({ "units": disk.unit_ids, "total_bytes": disk.total_bytes, "used_bytes": disk.used_bytes })
    });
    let wire = |it: &v1::GroupMove| json!({ "group": it.group, "from_unit": it.from_unit, "to_unit": it.to_unit, "bytes": it.bytes });
    json!({
        "difference_percent": f64::from(balance.gap_permille) / 10.0, "threshold_percent": percent,
        "paused": balance.paused, "waits_for": balance.waits_for, "disks": disks.collect::<Vec<_>>(),
        "under_way": balance.under_way.iter().map(wire).collect::<Vec<_>>(),
        "bytes_to_copy": balance.bytes_to_copy,
        "planned": planned.iter().map(|it| wire(it)).collect::<Vec<_>>(), "dry_run": dry_run,
    })
}

fn percent_of(permille: u32) -> String {
    format!("{}.{} %", permille / 10, permille % 10)
}

fn to_text(
    balance: &v1::Balance,
    percent: u64,
    planned: &[&v1::GroupMove],
    is_wide: bool,
) -> String {
    let columns = [
        Column::text("DISK OF"),
        Column::figure("USED AFTER MOVES"),
        Column::figure("SIZE"),
        Column::figure(""),
    ];
    let rows = balance.disks.iter().map(|disk| {
        let share = disk.used_bytes.saturating_mul(1000) / disk.total_bytes.max(1);
        let units: Vec<String> = disk
            .unit_ids
            .iter()
            .map(|id| format!("unit/{id}"))
            .collect();
        let (used, size) = (
            figures::bytes(disk.used_bytes),
            figures::bytes(disk.total_bytes),
        );
        vec![units.join(", "), used, size, percent_of(share as u32)]
    });
    let mut lines = vec![
        aligned_text(&columns, rows.collect()),
        String::new(),
        format!(
            "the fullest and the emptiest disk differ by {}; files move if it is more than {percent} %",
            percent_of(balance.gap_permille)
        ),
        state(balance, planned),
    ];
    if is_wide {
        let line = |what: &str, it: &v1::GroupMove| {
            let (group, from, to, bytes) =
                (it.group, it.from_unit, it.to_unit, figures::bytes(it.bytes));
            format!("{what} group {group} from unit/{from} to unit/{to}  {bytes}")
        };
        lines.extend(balance.under_way.iter().map(|it| line("moves", it)));
        lines.extend(planned.iter().map(|it| line("would move", it)));
    }
    lines.join("\n")
}

/// Returns the words before the amount of planned moves. Only the first moves are known.
fn at_least(planned: &[&v1::GroupMove]) -> &'static str {
    match planned.len() < PLANNED_MOVES_MAX {
        true => "",
        false => "at least ",
    }
}

fn sum<'a>(moves: impl IntoIterator<Item = &'a v1::GroupMove>) -> (u64, u64) {
    let moves = moves.into_iter();
    moves.fold((0, 0), |(count, bytes), it| (count + 1, bytes + it.bytes))
}

fn to_other_racks(balance: &v1::Balance) -> String {
    let groups = figures::count(balance.rack_groups, "group needs", "groups need");
    format!("{groups} to move to other racks or processes")
}

/// Describes in one line what moves now, and what would follow.
fn state(balance: &v1::Balance, planned: &[&v1::GroupMove]) -> String {
    let groups = |count: u64| figures::count(count, "group", "groups");
    let (next, bytes) = sum(planned.iter().copied());
    let next = match next {
        0 if balance.rack_groups > 0 => to_other_racks(balance),
        0 => "no more files need to move".into(),
        count => format!(
            "{}{} with {} need to move",
            at_least(planned),
            groups(count),
            figures::bytes(bytes)
        ),
    };
    let held = match (balance.paused, balance.waits_for.as_str()) {
        (true, _) => "; it is paused: dfsctl balance resume".into(),
        (false, "") => String::new(),
        (false, what) => format!("; this waits for {what}"),
    };
    match balance.under_way.len() as u64 {
        0 => format!("{next}{held}"),
        count => {
            let left = figures::bytes(balance.bytes_to_copy);
            format!(
                "{} move now, {left} left to copy; {next}{held}",
                groups(count)
            )
        }
    }
}

/// Follows the cluster until no more files move. New files may add to what is left, so the smallest amount so far is
/// shown.
async fn wait(call: &Call, connector: &Arc<NodeConnector>, args: &Args) -> Outcome {
    let pace = Pace {
        look_every: LOOK_EVERY,
        report_every: Duration::ZERO,
        prefix: String::new(),
    };
    let late = Late {
        within: args.deadline,
        what: "files still move".into(),
        advice: "It goes on; run the command again to follow it",
    };
    let (mut least, mut settled_at) = (u64::MAX, call.env.now());
    let ended = follow(call, pace, late, async || {
        let Known {
            lsn,
            balance,
            is_behind,
        } = match look(call, connector).await {
            Err(failure) if failure.exit == Exit::Unavailable => return Ok(Look::Unknown(failure)),
            looked => looked?,
        };
        let percent = args.threshold.unwrap_or(balance.threshold_percent.into());
        let is_known = u64::from(balance.threshold_percent) == percent;
        let planned: Vec<&v1::GroupMove> = planned(&balance, percent).collect();
        least = least.min(balance.bytes_to_copy + sum(planned.iter().copied()).1);
        // The primary does not know a new unit or the new threshold yet, or something moves or is to move.
        let is_to_move = !planned.is_empty() || balance.paused && balance.rack_groups > 0;
        if is_behind || !is_known || !balance.under_way.is_empty() || is_to_move {
            settled_at = call.env.now() + SETTLED_AFTER;
        } else if call.env.now() >= settled_at {
            // Units in other racks may never have room for them.
            if balance.rack_groups > 0 {
                call.messages.note(&to_other_racks(&balance));
            }
            let fields = to_json(&balance, percent, &planned, false);
            return Ok(Look::Ended((lsn, fields, balance.gap_permille)));
        }
        Ok(Look::GoesOn(vec![far(&balance, &planned, least)]))
    });
    let (lsn, fields, gap) = ended.await?;
    let differ = percent_of(gap);
    let line = format!("no more files move; the fullest and the emptiest disk differ by {differ}");
    call.output.result("Balance", lsn, fields, b"", &line)
}

fn far(balance: &v1::Balance, planned: &[&v1::GroupMove], left: u64) -> String {
    let left = format!("{}{}", at_least(planned), figures::bytes(left));
    match (balance.paused, balance.waits_for.as_str()) {
        (true, _) => "it is paused: dfsctl balance resume".into(),
        (false, "") => format!("{left} left to move"),
        (false, what) => format!("{left} left to move; this waits for {what}"),
    }
}
