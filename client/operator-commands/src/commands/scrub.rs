//! `dfsctl scrub`: makes log units read all contents of files now, and shows the damage that they find.
use super::node::asked::Group;
use super::node::named;
use crate::following::{Late, Look, Pace, follow};
use crate::status::gather::{gather, patiently};
use dfs_cli::calendar;
use dfs_cli::call::Call;
use dfs_cli::exit::Exit;
use dfs_cli::failure::{Failure, Outcome};
use dfs_cli::figures;
use dfs_cli::output::{Column, Item};
use dfs_rpc::caller::Caller;
use dfs_rpc::roles::Connector;
use dfs_wire::jobs::Kind;
use dfs_wire::{Code, Refusal, v1};
use futures::future::join_all;
use serde_json::json;
use std::time::Duration;
use tokio::time::Instant;

/// The interval between two requests for the progress.
const ASK_EVERY: Duration = Duration::from_millis(500);
/// The interval between two messages about the progress.
const REPORT_EVERY: Duration = Duration::from_secs(10);
/// Damage that is still there this long after the last repair is not repaired by itself.
const REPAIRED_WITHIN: Duration = Duration::from_secs(60);

#[derive(clap::Args, Debug)]
#[command(
    after_help = "Each log unit also does this automatically every week (`scrub.every_seconds` in its \
        configuration). Damaged data is replaced by the data of other units. A unit reads at most \
        `scrub.mib_per_s`, and pauses while clients wait for the disk. The scrub continues if this command is \
        interrupted; run the command again to follow it.

Exit code 0: no damage is left. 4: the scrub was cancelled. 7: the scrub has not ended in time. 8: some damage could not be repaired.

Examples:
  dfsctl scrub
  dfsctl scrub --wait
  dfsctl scrub unit/1 --wait -o json"
)]
pub struct Args {
    /// Log units whose disks are read, such as unit/3 [default: all]
    #[arg(value_name = "UNIT", value_parser = named::unit)]
    units: Vec<u64>,
    /// Wait until everything is read and all damage is repaired
    #[arg(long)]
    wait: bool,
    /// With --wait: the longest time to wait, such as 10m or 24h
    #[arg(long, value_name = "D", default_value = "24h", value_parser = dfs_cli::options::parse_timeout)]
    deadline: Duration,
}

/// A unit that reads, with its last status.
struct Reading {
    unit: v1::UnitRef,
    /// The number of the pass that is waited for.
    pass: u64,
    reported: v1::ScrubPass,
    /// All scrubs are paused.
    is_paused: bool,
    /// When the number of damaged extents last fell.
    repaired_at: Instant,
}

pub(crate) async fn run(call: &Call, args: Args) -> Outcome {
    let group = Group::find(call).await?;
    let status = group.status().await?;
    let lsn = status.next_lsn.saturating_sub(1);
    let units = chosen(&status, &args.units)?;
    let mut readings = Vec::new();
    for begun in join_all(units.iter().map(|unit| begin(call, &group, unit))).await {
        match begun {
            Ok(reading) => readings.push(reading),
            Err(failure) => call.failed(&failure),
        }
    }
    if args.wait && !call.options.dry_run {
        wait(call, &group, &mut readings, args.deadline).await?;
    }
    let mut list = call.output.list("ScrubList", columns());
    for reading in &readings {
        list.push(lsn, reading.item(call.options.dry_run))?;
    }
    list.end(lsn, false)?;
    for cancelled in readings
        .iter()
        .filter(|it| args.wait && it.reported.cancelled)
    {
        let unit = format!("unit/{}", cancelled.unit.unit_id);
        let what = format!("{unit} has not read everything");
        let advice = format!("To begin again: dfsctl scrub {unit} --wait");
        call.failed(&Failure::new(
            Exit::Conflict,
            what,
            "its scrub was cancelled",
            advice,
        ));
    }
    let damaged = readings
        .iter()
        .filter(|it| args.wait && it.reported.left_damaged > 0);
    let are_paused = damaged.clone().next().is_some() && are_repairs_paused(call, &group).await;
    for left in damaged {
        let extents = figures::count(left.reported.left_damaged, "extent stays", "extents stay");
        let what = format!("{extents} damaged on unit/{}", left.unit.unit_id);
        let (why, advice) = match are_paused {
            true => (
                "repairs are paused",
                "Let them go on: dfsctl job resume job/repair",
            ),
            false => (
                "no other unit could send the right bytes yet",
                "Look at dfsctl status: it says what is lost, and what is still being fetched",
            ),
        };
        call.failed(&Failure::new(Exit::Integrity, what, why, advice));
    }
    Ok(())
}

/// Returns whether the primary reports that repairs are paused.
async fn are_repairs_paused(call: &Call, group: &Group<'_>) -> bool {
    let seen = gather(&call.env, &group.connector).await.ok();
    let settings = seen.and_then(|seen| seen.primary()?.1.settings);
    settings.is_some_and(|it| Kind::Repair.is_paused(&it))
}

fn chosen(status: &v1::GroupStatus, named: &[u64]) -> Outcome<Vec<v1::UnitRef>> {
    let members = status.members.clone().unwrap_or_default();
    let units = members.units.into_iter();
    let units: Vec<_> = units
        .filter(|unit| unit.state() != v1::UnitState::Dead)
        .collect();
    let is_there = |id: &&u64| units.iter().any(|unit| unit.unit_id == **id);
    if let Some(missing) = named.iter().find(|id| !is_there(id)) {
        let why = "the cluster has no such unit";
        let advice = "Look at dfsctl node list";
        let what = format!("no unit/{missing}");
        return Err(Failure::new(Exit::NotFound, what, why, advice));
    }
    let is_meant = |unit: &v1::UnitRef| named.is_empty() || named.contains(&unit.unit_id);
    Ok(units.into_iter().filter(is_meant).collect())
}

async fn begin(call: &Call, group: &Group<'_>, unit: &v1::UnitRef) -> Outcome<Reading> {
    let unit_id = unit.unit_id;
    let asked = async {
        let role = group.connector.unit(unit_id, &unit.address).await?;
        let request = v1::ScrubRequest {
            unit_id,
            ..v1::ScrubRequest::default()
        };
        match call.options.dry_run {
            true => Ok(v1::ScrubStarted::default()),
            false => role.scrub_extents(Caller::own(), request).await,
        }
    };
    let started = patiently(&call.env, "the unit", asked).await;
    let started = started.map_err(|refusal| not_begun(unit, refusal))?;
    let mut reading = Reading {
        unit: unit.clone(),
        pass: started.pass,
        reported: v1::ScrubPass::default(),
        is_paused: false,
        repaired_at: call.env.now(),
    };
    let asked = reading.ask(call, group).await;
    asked.map_err(|refusal| not_begun(unit, refusal))?;
    Ok(reading)
}

fn not_begun(unit: &v1::UnitRef, refusal: Refusal) -> Failure {
    let unit_id = unit.unit_id;
    if refusal.code() != Code::Mismatch {
        let what = format!("cannot scrub unit/{unit_id} at {}", unit.address);
        return refusal.naming(what).into();
    }
    let what = format!("unit/{unit_id} cannot scrub its files");
    let advice = "Upgrade its process first: deploy/UPGRADE.md";
    Failure::new(Exit::State, what, "its build is older", advice)
}

/// Waits until all units have read everything, and until nothing more is repaired.
async fn wait(
    call: &Call,
    group: &Group<'_>,
    readings: &mut [Reading],
    within: Duration,
) -> Outcome {
    let pace = Pace {
        look_every: ASK_EVERY,
        report_every: REPORT_EVERY,
        prefix: String::new(),
    };
    let late = Late {
        within,
        what: "the scrub has not ended in time".into(),
        advice: "The scrub continues; run the command again to follow it",
    };
    let ended = follow(call, pace, late, async || {
        let asked = readings.iter_mut().map(|reading| reading.ask(call, group));
        // A unit that is away for a moment goes on where it was.
        let _: Vec<Result<(), Refusal>> = join_all(asked).await;
        for reading in readings.iter_mut().filter(|it| it.is_forgotten()) {
            if let Ok(again) = begin(call, group, &reading.unit).await {
                *reading = again;
            }
        }
        let now = call.env.now();
        Ok(match readings.iter().all(|reading| reading.is_over(now)) {
            true => Look::Ended(()),
            false => Look::GoesOn(readings.iter().map(Reading::describe).collect()),
        })
    });
    ended.await
}

impl Reading {
    async fn ask(&mut self, call: &Call, group: &Group<'_>) -> Result<(), Refusal> {
        let unit_id = self.unit.unit_id;
        let asked = async {
            let role = group.connector.unit(unit_id, &self.unit.address).await?;
            role.status(v1::UnitStatusRequest { unit_id }).await
        };
        let status = patiently(&call.env, "the unit", asked).await?;
        self.hear(status.extent_scrub.unwrap_or_default(), call.env.now());
        if call.options.dry_run {
            self.reported = v1::ScrubPass {
                total_bytes: status.extent_bytes,
                ..v1::ScrubPass::default()
            };
        }
        Ok(())
    }

    fn hear(&mut self, scrub: v1::ExtentScrub, now: Instant) {
        let reported = scrub.pass.unwrap_or_default();
        let is_less = reported.left_damaged < self.reported.left_damaged;
        if is_less || reported.ended_us == 0 {
            self.repaired_at = now;
        }
        // The pass was cancelled, and another one has started since the last request. That one also reads everything.
        let is_replaced = self.reported.pass == self.pass && reported.pass > self.pass;
        if is_replaced && scrub.last_ended_us < self.reported.started_us {
            self.pass = reported.pass;
        }
        (self.reported, self.is_paused) = (reported, scrub.paused);
    }

    /// Returns whether the unit has crashed before it stored the request. It then reports the pass before.
    fn is_forgotten(&self) -> bool {
        self.reported.pass < self.pass
    }

    fn is_read(&self) -> bool {
        self.reported.pass > self.pass || !self.is_forgotten() && self.reported.ended_us > 0
    }

    fn is_over(&self, now: Instant) -> bool {
        let is_stuck = now.saturating_duration_since(self.repaired_at) >= REPAIRED_WITHIN;
        self.is_read() && (self.reported.left_damaged == 0 || is_stuck)
    }

    fn repaired(&self) -> u64 {
        self.reported
            .damaged
            .saturating_sub(self.reported.left_damaged)
    }

    fn describe(&self) -> String {
        let reported = &self.reported;
        let waits = match self.is_read() {
            false if self.is_paused => "; it is paused: dfsctl job resume job/scrub",
            true if reported.left_damaged > 0 => "; waiting up to a minute for the next repair",
            _ => "",
        };
        format!(
            "unit/{}: {} of {} read, {} found, {} repaired{waits}",
            self.unit.unit_id,
            figures::bytes(reported.bytes),
            figures::bytes(reported.total_bytes),
            figures::count(reported.damaged, "damaged extent", "damaged extents"),
            figures::thousands(self.repaired())
        )
    }

    fn item(&self, would: bool) -> Item {
        let (reported, name) = (&self.reported, format!("unit/{}", self.unit.unit_id));
        let state = match (would, self.is_read()) {
            (true, _) => "would read",
            (false, true) if reported.cancelled => "cancelled",
            (false, true) => "has read",
            (false, false) if self.is_paused => "paused",
            (false, false) => "reads",
        };
        let time = |us: u64| (us > 0).then(|| calendar::format(us));
        Item {
            json: json!({
                "name": name, "state": state, "pass": reported.pass, "extents": reported.extents, "bytes": reported.bytes,
                "total_bytes": reported.total_bytes, "damaged": reported.damaged, "repaired": self.repaired(),
                "started": time(reported.started_us), "ended": time(reported.ended_us), "dry_run": would,
            }),
            cells: vec![
                name.clone(),
                state.into(),
                figures::bytes(reported.bytes),
                figures::bytes(reported.total_bytes),
                figures::thousands(reported.damaged),
                figures::thousands(self.repaired()),
            ],
            name: name.into_bytes(),
        }
    }
}

fn columns() -> Vec<Column> {
    vec![
        Column::text("UNIT"),
        Column::text("STATE"),
        Column::figure("READ"),
        Column::figure("OF"),
        Column::figure("DAMAGED"),
        Column::figure("REPAIRED"),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Pass N begins at 10 N µs, and a full one ends 5 µs later.
    fn report(pass: u64, last_full_pass: u64) -> v1::ExtentScrub {
        let last_ended_us = 10 * last_full_pass + 5;
        let pass = v1::ScrubPass {
            pass,
            started_us: 10 * pass,
            ended_us: if pass == last_full_pass {
                last_ended_us
            } else {
                0
            },
            ..v1::ScrubPass::default()
        };
        v1::ExtentScrub {
            pass: Some(pass),
            last_ended_us,
            ..v1::ExtentScrub::default()
        }
    }

    #[tokio::test]
    async fn only_a_full_pass_since_the_request_counts() {
        let now = dfs_env::Env::real().now();
        let is_read_after = |later: &[v1::ExtentScrub]| {
            let mut reading = Reading {
                unit: v1::UnitRef::default(),
                pass: 2,
                reported: report(2, 1).pass.unwrap_or_default(),
                is_paused: false,
                repaired_at: now,
            };
            later.iter().for_each(|it| reading.hear(it.clone(), now));
            reading.is_read()
        };
        assert!(is_read_after(&[report(2, 2)]));
        assert!(is_read_after(&[report(3, 2), report(4, 2)]));
        assert!(!is_read_after(&[report(1, 1)]), "the unit has forgotten it");
        assert!(!is_read_after(&[report(3, 1)]), "it was cancelled");
        assert!(is_read_after(&[report(3, 1), report(3, 3)]));
    }
}
