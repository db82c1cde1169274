//! Finds wrong clocks: which ones, by how much, and how they affect the retention. Pure.
//!
//! The leader compares the members with each other and with log time. Log time follows clocks that stay ahead. After
//! that, only the retention, the clock of this machine and the calendar show that they are wrong.
use super::Problem;
use crate::rates::Book;
use crate::status::Seen;
use crate::tellers::ProcessAnswer;
use dfs_cli::calendar;
use dfs_wire::v1;
use std::time::Duration;

/// Users expect `a minute ago` to be right within seconds. NTP keeps clocks a thousand times closer.
pub(crate) const APART_US: u64 = 10_000_000;

const SECOND_US: u64 = 1_000_000;
const DAY_US: u64 = 86_400 * SECOND_US;
/// A cluster that was off for a weekend is no problem.
const HELD_FROM_US: u64 = 3 * DAY_US;
/// Smaller differences to the clock of this machine are ignored, because it may not be exact.
const HERE_APART_US: u64 = 60 * SECOND_US;
/// 2025-01-01: this program is younger, so any clock that shows an earlier time is wrong.
const WRITTEN_US: u64 = 1_735_689_600 * SECOND_US;
const SET: &str =
    "set the clock of its machine, and keep it right with NTP (chronyc tracking, or timedatectl)";

/// Returns text such as `10 days`, `3 h 5 m`. It is rounded, because a wrong clock moves log time a little.
pub(crate) fn span(us: u64) -> String {
    match us.saturating_add(DAY_US / 2) / DAY_US {
        days @ 2.. => format!("{days} days"),
        _ => {
            let seconds = us.saturating_add(SECOND_US / 2) / SECOND_US;
            dfs_cli::figures::span(Duration::from_secs(seconds))
        }
    }
}

fn direction(ahead_us: i64) -> &'static str {
    if ahead_us > 0 { "ahead of" } else { "behind" }
}

/// Returns text such as `node 3 at host:9010`.
pub(crate) fn process(members: &v1::Members, node: u64) -> String {
    match members.get(node).map(|member| member.address.as_str()) {
        None | Some("") => format!("node {node}"),
        Some(address) => format!("node {node} at {address}"),
    }
}

/// Finds a clock that differs from those of the other processes, or from that of this machine. Then nobody should
/// confirm the clocks: a confirmation deletes everything that is too old by them.
pub(crate) fn doubtful(seen: &Seen) -> Option<Problem> {
    apart(seen).into_iter().next().or_else(|| here_apart(seen))
}

fn apart(seen: &Seen) -> Vec<Problem> {
    let reply = &seen.status.sequencer;
    let members = seen.members();
    let off = |clock: &&v1::MemberClock| clock.ahead_us.abs_diff(reply.clocks_ahead_us) >= APART_US;
    let wrong = reply.clocks.iter().filter(off);
    let problem = |clock: &v1::MemberClock| {
        let ahead_us = clock.ahead_us.saturating_sub(reply.clocks_ahead_us);
        let what = format!(
            "the clock of {} is {} {} that of the other processes",
            process(&members, clock.node_id),
            span(ahead_us.unsigned_abs()),
            direction(ahead_us)
        );
        Problem::of(what).act(SET)
    };
    wrong.map(problem).collect()
}

/// The members agree on a time, and log time is behind it. [`log_ahead`] handles log time that is ahead.
fn log_apart(seen: &Seen) -> Option<Problem> {
    let reply = &seen.status.sequencer;
    let ahead_us = u64::try_from(reply.clocks_ahead_us).ok()?;
    if ahead_us < APART_US {
        return None;
    }
    let members = seen.members();
    let (whose, is) = match reply.clocks.as_slice() {
        [only] => (
            format!("the clock of {}", process(&members, only.node_id)),
            "is",
        ),
        _ => ("the clocks of all processes".into(), "are"),
    };
    let act = "check the clock (timedatectl). If it is wrong, set it before you start a sequencer, which would \
               adopt it immediately. If it is right, because the machine was paused: dfsctl log confirm-clocks, or \
               wait for ten minutes";
    let what = format!("{whose} {is} {} ahead of log time", span(ahead_us));
    Some(Problem::of(what).act(act))
}

/// A clock that is ahead of the time that the primary has counted.
struct Held {
    us: u64,
    process: String,
    follows: String,
}

/// FOLD-C3: the cluster trusts a clock that stays ahead for a day. Then it deletes everything that is too old by this
/// clock.
fn held(seen: &Seen) -> Option<Held> {
    let (member, primary) = seen.primary()?;
    let us = primary.expiry_held_us;
    if us < HELD_FROM_US {
        return None;
    }
    let retention_us = primary.settings.as_ref().map_or(0, |it| it.retention_us);
    let mut processes = seen.processes.iter();
    let own = processes.find(|reply| reply.address == member.address);
    // The clock cannot have been ahead for longer than the process has run.
    let left_us = own
        .and_then(uptime_us)
        .and_then(|up_us| DAY_US.checked_sub(up_us));
    let when = match left_us {
        Some(left_us) => format!("in {} at the earliest", span(left_us)),
        None => "within a day".into(),
    };
    let follows = match retention_us {
        0 => "nothing is deleted by age (retention_seconds = 0)".into(),
        _ => format!(
            "{when} the retention of {} follows this clock and deletes everything older",
            span(retention_us)
        ),
    };
    Some(Held {
        us,
        process: process(&seen.members(), member.node_id),
        follows,
    })
}

pub(crate) fn uptime_us(reply: &ProcessAnswer) -> Option<u64> {
    let book = Book::of(reply.answer.as_ref().ok()?);
    let seconds = book.one("dfs_node_uptime_seconds", &[])?;
    Some((seconds * 1e6) as u64)
}

/// Names the process at an address: `node 3 at host:9010`.
fn process_at(seen: &Seen, address: &str) -> String {
    let members = seen.members();
    let mut known = members.members.iter().filter(|it| !it.removed && !it.gone);
    let node = known.find(|it| it.address == address).map(|it| it.node_id);
    node.map_or_else(
        || format!("the process at {address}"),
        |id| process(&members, id),
    )
}

/// A clock without a battery begins in 1970 or so. If all of them do, there is no right clock to compare them with.
fn ancient(seen: &Seen) -> Vec<Problem> {
    let answers = seen.processes.iter();
    let answers = answers.filter_map(|reply| Some((reply, reply.answer.as_ref().ok()?.wall_us)));
    let wrong = answers.filter(|(_, wall_us)| *wall_us < WRITTEN_US);
    let problem = |(reply, wall_us): (&ProcessAnswer, u64)| {
        let what = format!(
            "the clock of {} shows {}, which is in the past: until it is set, changes get wrong times, and nothing is deleted \
             by age",
            process_at(seen, &reply.address),
            calendar::format(wall_us)
        );
        Problem::of(what).act(SET)
    };
    wrong.map(problem).collect()
}

/// The processes agree with each other, but not with this machine.
fn here_apart(seen: &Seen) -> Option<Problem> {
    let answers = seen.processes.iter();
    let answers = answers.filter_map(|reply| Some((reply, reply.answer.as_ref().ok()?.wall_us)));
    let ahead = |(reply, wall_us): (&ProcessAnswer, u64)| {
        let ahead_us = wall_us as i64 - reply.here_us as i64;
        // The comparison is uncertain by half of the round trip.
        let known_us = ahead_us
            .unsigned_abs()
            .saturating_sub(reply.took_us.div_ceil(2));
        (ahead_us.signum() * known_us as i64, reply.address.clone())
    };
    let mut all: Vec<(i64, String)> = answers.map(ahead).collect();
    all.sort();
    let (ahead_us, address) = all.get(all.len() / 2)?;
    if ahead_us.unsigned_abs() < HERE_APART_US {
        return None;
    }
    let (whose, is) = match all.len() {
        1 => (format!("the clock of {}", process_at(seen, address)), "is"),
        _ => ("the clocks of most processes".into(), "are"),
    };
    let what = format!(
        "{whose} {is} {} {} that of this machine",
        span(ahead_us.unsigned_abs()),
        direction(*ahead_us)
    );
    Some(
        Problem::of(what).act(
            "compare the clocks of both machines (timedatectl), and set the one that is wrong",
        ),
    )
}

/// Returns one problem for each cause, with its effect on the retention.
pub(super) fn problems(seen: &Seen) -> Vec<Problem> {
    let ancient = ancient(seen);
    if !ancient.is_empty() {
        return ancient;
    }
    let mut found = apart(seen);
    let held = held(seen);
    match (log_apart(seen).or_else(|| here_apart(seen)), held) {
        (Some(mut apart), held) => {
            if let Some(held) = held {
                apart.what = format!("{}; {}", apart.what, held.follows);
            }
            found.push(apart);
        }
        (None, Some(held)) => {
            let what = format!(
                "the clock of {} is {} ahead of the time that the system has counted; {}",
                held.process,
                span(held.us),
                held.follows
            );
            let act = "if the clock is wrong, set it before then; if it is right, because the system was off, wait \
                       for a day, or run: dfsctl log confirm-clocks";
            found.push(Problem::of(what).act(act));
        }
        (None, None) => {}
    }
    found
}

/// Reports log time that is ahead. It never goes back, so it may stay ahead for ever. This is no problem, because
/// there is nothing to repair. A new leader does not know that log time is ahead, and reports all clocks as behind.
pub(crate) fn log_ahead(seen: &Seen) -> Option<String> {
    let reply = &seen.status.sequencer;
    let clocks_behind_us = 0i64.saturating_sub(reply.clocks_ahead_us);
    let ahead_us = reply.log_ahead_us + u64::try_from(clocks_behind_us).unwrap_or(0);
    (ahead_us >= APART_US).then(|| {
        format!(
            "log time is {} ahead of the clocks of the members: a clock was ahead earlier, or they are behind now \
             (timedatectl). The times of changes are too late by this difference; @-5m, @TIME and the retention \
             are not affected",
            span(ahead_us)
        )
    })
}

#[cfg(test)]
#[path = "../../../tests/unit/clocks.rs"]
mod tests;
