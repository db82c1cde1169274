//! Shows the state of a cluster on one screen: health in one word, members, capacity, running repairs, and problems
//! that need a person.
//!
//! - `gather.rs`, `losses.rs`: ask the members; `problems.rs`, `repairs.rs`, `drains.rs`, `racks.rs`, `health.rs`: judge the answers (pure)
//! - `members.rs`, `removed.rs`, `stripes.rs`, `history.rs`, `formats.rs`, `mirror.rs`, `shards.rs`, `slices.rs`, `spares.rs`,
//!   `streams.rs`, `backups.rs`, `materializer_drains.rs`: parts of the screen
//! - `json.rs`: the same in raw numbers
mod backups;
pub(crate) mod drains;
mod formats;
pub(crate) mod gather;
mod health;
pub(crate) mod history;
mod json;
pub(crate) mod losses;
pub(crate) mod materializer_drains;
pub(crate) mod materializer_troubles;
mod members;
pub(crate) mod mirror;
pub(crate) mod problems;
pub(crate) mod racks;
mod removed;
mod repairs;
mod shards;
pub(crate) mod slices;
pub(crate) mod spares;
pub(crate) mod streams;
mod stripes;

use crate::roles::user_without;
use dfs_cli::calendar;
use dfs_cli::cause::Stop;
use dfs_cli::figures;
use dfs_env::{Env, hex};
use dfs_rpc::connector::NodeConnector;
use dfs_wire::{Refusal, v1};
use futures::future::LocalBoxFuture;
pub(crate) use gather::Seen;
pub(crate) use health::Health;
pub(crate) use json::to_json;
use problems::{Problem, problems};
use std::fmt::Write;
use std::sync::Arc;

pub(crate) fn health(seen: &Seen) -> Health {
    Health::of(&problems(seen))
}

/// Finds the problem that keeps a cluster from serving, to explain why a command was refused or waits.
pub fn diagnose<'a>(
    env: &'a Env,
    connector: &'a Arc<NodeConnector>,
) -> LocalBoxFuture<'a, Option<Stop>> {
    Box::pin(async move {
        // Each member would refuse such a user, and note in the audit a request that the user has never made.
        let asked = user_without(connector, v1::UserRole::Observe);
        if let Ok(Some(_)) = env.timeout(gather::PATIENCE, asked).await {
            return None;
        }
        let seen = gather::gather(env, connector).await.ok()?;
        stop(&seen)
    })
}

/// Asks one process for the keys that its next start would not find. Returns each problem with its advice, in the
/// words of `status`. No other process has to answer.
///
/// # Errors
/// If the process does not answer, or refuses the caller.
pub async fn lost_keys(
    env: &Env,
    connector: &Arc<NodeConnector>,
    address: &str,
) -> Result<Vec<String>, Refusal> {
    let process = crate::tellers::ask(env, connector, address.to_owned()).await;
    let found = problems::keys::of_process(&process).into_iter();
    let lines = found.map(|it| format!("{}\n  do: {}", it.what, it.act));
    process.answer.map(|_| lines.collect())
}

fn stop(seen: &Seen) -> Option<Stop> {
    let stopping = problems(seen)
        .into_iter()
        .filter(|it| it.stops && !it.loses);
    let problem = stopping.min_by_key(|it| it.is_partial)?;
    Some(Stop {
        what: problem.what,
        act: problem.act,
        is_partial: problem.is_partial,
    })
}

pub(crate) fn to_text(seen: &Seen, wide: bool) -> String {
    let sequencer = &seen.status.sequencer;
    let problems = problems(seen);
    let mut text = String::new();
    let _ = writeln!(text, "health        {}", in_short(&problems));
    let _ = writeln!(text, "cluster       {}", hex::encode(&sequencer.cluster_id));
    let _ = writeln!(text, "log           {}", log(seen));
    history::to_text(&mut text, &seen.status, &problems::log::unreadable(seen));
    mirror::to_text(&mut text, &seen.status);
    shards::to_text(&mut text, shards::all(seen));
    for slices in slices::Slices::all(seen) {
        let _ = writeln!(text, "{:14}{}", slices.of.title(), slices.line());
    }
    let capacity = members::Capacity::of(seen);
    let _ = writeln!(text, "capacity      {}", capacity.line());
    text.push_str(&stripes::lines(sequencer, wide));
    let _ = writeln!(text, "\n{}", members::to_text(seen));
    if wide {
        text.push_str(&stripes::groups(seen));
    }
    for repair in repairs::repairs(seen) {
        let _ = writeln!(text, "repair: {repair}");
    }
    let leaving = removed::lines(seen)
        .into_iter()
        .chain(materializer_drains::lines(seen));
    for line in leaving.chain(spares::line(seen)) {
        let _ = writeln!(text, "{line}");
    }
    if let Some(line) = formats::line(seen) {
        let _ = writeln!(text, "{line}");
    }
    if let Some(line) = problems::clocks::log_ahead(seen) {
        let _ = writeln!(text, "clock: {line}");
    }
    for problem in &problems {
        let _ = writeln!(text, "problem: {}", problem.what);
        if !problem.act.is_empty() {
            let _ = writeln!(text, "  do: {}", problem.act);
        }
    }
    if problems.is_empty() {
        let _ = writeln!(text, "no problem is known; {}", verified(seen));
    }
    text.truncate(text.trim_end().len());
    text
}

/// Says when damage would have been found.
fn verified(seen: &Seen) -> String {
    let answers = members::units(seen).map(|(_, answer)| answer.as_ref().ok());
    let ended = answers.map(|answer| answer?.extent_scrub.as_ref().map(|it| it.last_ended_us));
    match ended.min().flatten() {
        None | Some(0) => "stored bytes are verified when they are read".into(),
        Some(us) => format!(
            "every log unit has scrubbed its files, the oldest scrub ended at {}",
            calendar::format(us)
        ),
    }
}

/// Describes the log. Log time begins with the first record.
fn log(seen: &Seen) -> String {
    let sequencer = &seen.status.sequencer;
    let end = match seen.last_lsn() {
        0 => "no record yet".into(),
        last => {
            let time = calendar::format(sequencer.log_time_us);
            format!("lsn {last}  time {time}")
        }
    };
    let (cut, term) = (sequencer.cut_seq, sequencer.term);
    format!("{end}  cut {cut}  term {term}")
}

fn in_short(problems: &[Problem]) -> String {
    let health = Health::of(problems);
    let need = problems.iter().filter(|problem| !problem.act.is_empty());
    let (all, need) = (problems.len() as u64, need.count() as u64);
    match all {
        0 => health.word().into(),
        _ => format!(
            "{}  {}; {} a person",
            health.word(),
            figures::count(all, "problem", "problems"),
            figures::count(need, "needs", "need")
        ),
    }
}

pub(crate) fn unit_state(unit: &v1::UnitRef) -> &'static str {
    match v1::UnitState::try_from(unit.state) {
        _ if unit.returned => "removed",
        Ok(v1::UnitState::Draining) if unit.drained => "drained",
        Ok(v1::UnitState::Active | v1::UnitState::ReadOnly) if unit.long_away => "away",
        Ok(v1::UnitState::Active) => "active",
        Ok(v1::UnitState::ReadOnly) => "read-only",
        Ok(v1::UnitState::Draining) => "draining",
        Ok(v1::UnitState::Dead) => "dead",
        Ok(v1::UnitState::Unspecified) | Err(_) => "unknown",
    }
}

#[cfg(test)]
#[path = "../tests/unit/status.rs"]
mod tests;
