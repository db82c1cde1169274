//! `dfsctl node drain`: moves the log and the files of a unit to other units. `materializer.rs` drains a materializer.
mod materializer;

use super::asked::Group;
use super::named::Named;
use super::{list, missing_units, named, refusals};
use crate::dry_runs;
use crate::following::{Late, Look, Pace, follow};
use crate::roles::caller_without;
use dfs_cli::call::Call;
use dfs_cli::exit::Exit;
use dfs_cli::failure::{Failure, Outcome};
use dfs_cli::figures;
use dfs_rpc::caller::Caller;
use dfs_rpc::roles::Sequencer;
use dfs_wire::v1;
use serde_json::json;
use std::sync::Arc;
use std::time::Duration;

/// The interval between two requests for the progress.
const ASK_EVERY: Duration = Duration::from_millis(500);

/// A number without a role is that of a unit.
fn member(text: &str) -> Result<Named, String> {
    match text.parse() {
        Ok(Named::Sequencer(_)) => Err(
            "this command is only for units and materializers; dfsctl node list shows their names"
                .to_owned(),
        ),
        Ok(named @ (Named::Materializer(_) | Named::Node(_) | Named::Address(_))) => Ok(named),
        _ => named::unit(text).map(Named::Unit),
    }
}

#[derive(clap::Args, Debug)]
pub struct Args {
    /// The member: unit/N, materializer/N, or a process with one role, as node/N or by its address
    #[arg(value_name = "NAME", value_parser = member)]
    member: Named,
    /// End the drain: the member gets new data again
    #[arg(long)]
    undo: bool,
    /// Do not wait for the end; run the command again to see the progress
    #[arg(long, conflicts_with = "undo")]
    no_wait: bool,
    /// Wait at most this long: 30s, 10m, 24h
    #[arg(long, value_name = "D", default_value = "1h", value_parser = dfs_cli::options::parse_timeout)]
    deadline: Duration,
}

pub(super) async fn run(call: &Call, args: Args) -> Outcome {
    let role = v1::UserRole::Operate;
    dry_runs::warn_without(call, role).await;
    let what = format!("cannot drain {}", args.member);
    match Box::pin(drain(call, args)).await {
        // The first question needs only `observe`, so its refusal names too low a role.
        Err(denied) if denied.exit == Exit::Denied && !call.options.dry_run => {
            let Some(name) = caller_without(call, role).await else {
                return Err(denied);
            };
            let why = format!("{name} does not have the role `{}`", role.word());
            Err(Failure {
                what,
                why,
                ..denied
            })
        }
        ended => ended,
    }
}

async fn drain(call: &Call, args: Args) -> Outcome {
    let member = match &args.member {
        process @ (Named::Node(_) | Named::Address(_)) => {
            let status = Group::find(call).await?.status_for_change().await?;
            list::one(call, &status, process).await?.name
        }
        member => member.clone(),
    };
    match member {
        Named::Unit(unit) => drain_unit(call, unit, &args).await,
        Named::Materializer(id) => Box::pin(materializer::drain(call, id, &args)).await,
        other => Err(Failure::usage(
            format!("cannot drain {other}"),
            "it is no unit and no materializer",
            "dfsctl node list shows their names",
        )),
    }
}

fn late(name: &str, args: &Args) -> Late {
    Late {
        within: args.deadline,
        what: format!("{name} is not drained yet"),
        advice: "The drain continues. Run the command again to wait for it, or end the drain with --undo",
    }
}

async fn drain_unit(call: &Call, unit: u64, args: &Args) -> Outcome {
    let group = Group::find(call).await?;
    let status = group.status_for_change().await?;
    let lsn = status.next_lsn.saturating_sub(1);
    let name = format!("unit/{unit}");
    let done = |is: &str, progress: &v1::DrainProgress| {
        let fields = json!({
            "name": name, "drained": progress.has_moved_log(), "open_stripes": progress.open_stripes,
            "stripes_to_copy": progress.stripes_to_copy, "records_to_copy": progress.records_to_copy,
            "extents": progress.extents, "extent_bytes": progress.extent_bytes,
            "parts": progress.parts, "waits_for": progress.waits_for,
            "dry_run": call.options.dry_run,
        });
        let line = format!("{name} {is}");
        call.output
            .result("NodeDrained", lsn, fields, name.as_bytes(), &line)
    };
    check_policies(call, &group, &status, unit, args).await?;
    if call.options.dry_run {
        let is = match args.undo {
            true => "would get new data again",
            false => {
                let leader = async |leader: Arc<dyn Sequencer>| leader.status().await;
                refusals::of_drain(&group.try_with(leader).await?, unit)?;
                "would be drained"
            }
        };
        return done(is, &v1::DrainProgress::default());
    }
    let first = ask(&group, unit, args, false).await?;
    if args.undo {
        return done("gets new data again", &first);
    }
    if args.no_wait && !first.is_over() {
        let far = far(&mut None, &first);
        return done(&format!("is draining: {far}"), &first);
    }
    let pace = Pace {
        look_every: ASK_EVERY,
        report_every: Duration::ZERO,
        prefix: format!("{name}: "),
    };
    let mut files = None;
    let ended = follow(call, pace, late(&name, args), async || {
        let progress = ask(&group, unit, args, true).await?;
        check_draining(&name, &progress)?;
        let far = far(&mut files, &progress);
        Ok(match progress.is_over() {
            true => Look::Ended(progress),
            false => Look::GoesOn(vec![far]),
        })
    });
    let progress = ended.await?;
    done(&format!("is drained{}", extents(&progress)), &progress)
}

/// Refuses to wait for a drain that cannot end. With `--no-wait` it only warns, because the caller may add units next.
async fn check_policies(
    call: &Call,
    group: &Group<'_>,
    status: &v1::GroupStatus,
    unit: u64,
    args: &Args,
) -> Outcome {
    if args.undo {
        return Ok(());
    }
    if status.members.as_ref().is_some_and(|it| it.is_mirror) {
        call.messages.note("warning: if too few units remain for a policy, a mirror keeps fewer copies than its source");
        return Ok(());
    }
    match missing_units::refusal(call, group, unit).await {
        Some(refusal) if args.no_wait => {
            let (what, why, advice) = (refusal.what, refusal.why, refusal.advice);
            let warning = format!("warning: {what}: {why}\n  do: {advice}");
            call.messages.note(&warning);
            Ok(())
        }
        Some(refusal) => {
            let advice = format!(
                "{}. If it is urgent, move the log and new writes away now: dfsctl node drain unit/{unit} --no-wait; \
                 while units are missing, new files with this policy get less redundancy or are refused",
                refusal.advice
            );
            Err(Failure { advice, ..refusal })
        }
        None => Ok(()),
    }
}

/// Describes how far the drain has come. `files` has the smallest number of files so far.
fn far(files: &mut Option<Files>, progress: &v1::DrainProgress) -> String {
    *files = Files::least(*files, progress);
    match (progress.has_moved_log(), *files) {
        (true, Some(files)) => files.describe(&progress.waits_for),
        _ => describe(progress),
    }
}

/// Fails if somebody else has ended the drain. This command must not begin it again.
fn check_draining(name: &str, progress: &v1::DrainProgress) -> Outcome {
    let (why, advice) = match progress.state() {
        v1::UnitState::Active => (
            "the unit gets new data again, because of dfsctl job cancel, node drain --undo or node restore",
            format!("Ask who did this; to begin again: dfsctl node drain {name}"),
        ),
        v1::UnitState::Dead => (
            "the unit was removed, perhaps before other units had its data",
            "See whether files lack copies: dfsctl status".to_owned(),
        ),
        _ => return Ok(()),
    };
    let what = format!("the drain of {name} was cancelled");
    Err(Failure::new(Exit::Conflict, what, why, advice))
}

/// The first request begins the drain. Later ones ask only for its progress.
async fn ask(
    group: &Group<'_>,
    unit: u64,
    args: &Args,
    only_progress: bool,
) -> Outcome<v1::DrainProgress> {
    let request = v1::DrainUnitRequest {
        unit_id: unit,
        undo: args.undo,
        only_progress,
    };
    let ask = async |leader: Arc<dyn Sequencer>| leader.drain_unit(Caller::own(), request).await;
    Ok(group.try_with(ask).await?)
}

fn describe(progress: &v1::DrainProgress) -> String {
    let open = figures::count(progress.open_stripes, "open stripe", "open stripes");
    let copies = figures::count(progress.stripes_to_copy, "closed stripe", "closed stripes");
    let records = figures::count(progress.records_to_copy, "record", "records");
    let mut far = format!("{open} to leave, {copies} to copy ({records} at most)");
    if !progress.waits_for.is_empty() {
        far.push_str("; waits for ");
        far.push_str(&progress.waits_for);
    }
    far
}

/// The files that other units do not have yet. An upload that ends may add some, so the smallest number so far is
/// shown.
#[derive(Clone, Copy, Debug, PartialEq)]
struct Files {
    extents: u64,
    bytes: u64,
}

impl Files {
    fn least(before: Option<Files>, progress: &v1::DrainProgress) -> Option<Files> {
        let now = progress.files_move.then_some(Files {
            extents: progress.extents,
            bytes: progress.extent_bytes,
        })?;
        Some(match before {
            Some(before) if before.extents < now.extents => before,
            _ => now,
        })
    }

    fn describe(self, waits_for: &str) -> String {
        if !waits_for.is_empty() {
            return format!("waits for {waits_for}");
        }
        if self.extents == 0 {
            return "the unit is still leaving its groups; keep it running".into();
        }
        let extents = figures::count(self.extents, "extent", "extents");
        format!(
            "{extents} ({}) of files to copy",
            figures::bytes(self.bytes)
        )
    }
}

/// Describes files that stay on the unit because the cluster cannot move them. The unit can then not be removed.
fn extents(progress: &v1::DrainProgress) -> String {
    if progress.files_move || progress.extents == 0 {
        return "; it can be removed, and its machine switched off".into();
    }
    let extents = figures::count(progress.extents, "extent", "extents");
    format!("; {extents} of files stay on it, because the cluster cannot move them")
}
