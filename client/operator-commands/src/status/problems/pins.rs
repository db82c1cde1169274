//! Finds pins that lag, are near their budgets, or have exceeded them. Also finds streams that fail, and snapshots and
//! branches that fill the disks (FOLD-K5).
use super::Problem;
use crate::status::{Seen, backups, history, streams};
use dfs_cli::{figures, pins, quote};
use dfs_fs::Stream;
use dfs_wire::v1::{self, PinPolicy, PinState};
use std::time::Duration;

/// The most snapshots and branches that a problem names, so that it fits into a few lines.
const NAMED_MAX: usize = 3;
/// A working mirror moves its pin every minute.
const MIRROR_LAG_US: u64 = 300_000_000;

pub(super) fn problems(seen: &Seen) -> Vec<Problem> {
    let reports = history::range_pins(&seen.status);
    let filling = filling(history::filling_pins(&seen.status));
    // A dropped pin is a problem already.
    let is_dropped = |stream: &v1::StreamReport| {
        let mut pins = reports.iter().filter_map(|it| it.pin.as_ref());
        pins.any(|it| {
            it.id() == v1::PinId::of_stream(&stream.name) && it.state() != PinState::Active
        })
    };
    let streams = streams::reports(&seen.status).filter(|it| !is_dropped(it));
    let failing = streams.filter_map(failing);
    let archives = backups::reports(&seen.status);
    reports
        .iter()
        .filter_map(|it| problem(it, archives))
        .chain(filling)
        .chain(failing)
        .collect()
}

fn failing(stream: &v1::StreamReport) -> Option<Problem> {
    let (name, trouble) = (&stream.name, quote::one_line(streams::trouble(stream)?));
    let act = format!("follow this advice. {}", streams::outlook(stream));
    Some(Problem::of(format!("stream/{name} fails: {trouble}")).act(act))
}

fn filling(shares: &[v1::PinCost]) -> Option<Problem> {
    let largest = shares.first()?.id.as_ref()?;
    let all = figures::bytes(shares.iter().map(|share| share.stored_bytes).sum::<u64>());
    let named = shares.iter().take(NAMED_MAX).filter_map(|share| {
        let (id, bytes) = (share.id.as_ref()?, figures::bytes(share.stored_bytes));
        Some(format!("{id} {bytes}"))
    });
    let mut named: Vec<String> = named.collect();
    if shares.len() > NAMED_MAX {
        named.push(format!("and {} more", shares.len() - NAMED_MAX));
    }
    let named = named.join(", ");
    let what = format!(
        "disks are filling, and snapshots and branches keep {all} beyond the retention: {named}"
    );
    let act = format!(
        "make the disks larger; or give up a snapshot or branch with the files that only it has; \
         files that newer ones keep too stay until these are deleted as well: dfsctl pin delete {largest}"
    );
    Some(Problem::of(what).act(act))
}

fn problem(report: &v1::PinReport, archives: &[v1::ArchiveReport]) -> Option<Problem> {
    let pin = report.pin.as_ref()?;
    let id = pin.id();
    let (used, budget) = (
        figures::bytes(report.used_bytes()),
        figures::bytes(report.budget_bytes),
    );
    let more_mib = report
        .used_bytes()
        .max(report.budget_bytes)
        .div_ceil(1 << 20)
        * 2;
    let first = first_step(pin);
    let raise = format!(
        "{first}; if that needs more time and the disks have space: dfsctl pin set {id} --budget {more_mib}MiB"
    );
    if pin.blocks_writers {
        let what =
            format!("{id} keeps {used} with a budget of {budget}, so changes of files are refused");
        return Some(Problem::of(what).act(raise).stops(true));
    }
    let is_dropped = pin.state() != PinState::Active;
    if pin.kind() == v1::NamedPinKind::Mirror && (is_dropped || report.lag_us >= MIRROR_LAG_US) {
        return Some(unfollowed(pin));
    }
    if is_dropped {
        let what = format!(
            "{id} is {}, and has lost {}",
            pin.state_word(),
            pins::loss(pin)?
        );
        // An archiver makes its pin active again, unless it reports that it cannot write to the archive.
        let failing = archives
            .iter()
            .find(|it| it.name == pin.name && !it.trouble.is_empty());
        return Some(match (is_dropped_schedule(pin), failing) {
            (true, None) => Problem::of(format!(
                "{what}; the primary tries to continue its schedule"
            )),
            (true, Some(archive)) => {
                let (age, trouble) = (
                    backups::span(archive.age_us()),
                    quote::one_line(&archive.trouble),
                );
                let what = format!("{what}; it is {age} old, and its schedule fails: {trouble}");
                Problem::of(what).act(begin_again(pin))
            }
            (false, _) => Problem::of(what).act(begin_again(pin)),
        });
    }
    if report.is_near_budget() {
        let then = match pin.policy() {
            PinPolicy::Block => "changes of files are refused",
            PinPolicy::Drop | PinPolicy::Restart => "it loses changes",
        };
        let what = format!("{id} keeps {used} with a budget of {budget}; beyond that, {then}");
        return Some(Problem::of(what).act(raise));
    }
    report.lags().then(|| {
        let lag = figures::span(Duration::from_micros(report.lag_us));
        let act = format!("{first}; if it is no longer needed: dfsctl pin delete {id}");
        Problem::of(format!("{id} is {lag} behind")).act(act)
    })
}

/// Says how the reader of a pin can catch up. A stream has no program of its own: the primary of its source runs it.
fn first_step(pin: &v1::NamedPin) -> String {
    let is_stream = pin.kind() == v1::NamedPinKind::Stream;
    match Stream::settings_of(pin).ok().filter(|_| is_stream) {
        None => "start its program".to_owned(),
        Some(settings) if settings.is_target => format!(
            "in its source, the cluster `{}`, see whether it is paused or fails: dfsctl repl get {}",
            quote::one_line(&settings.peer_profile),
            quote::for_shell(settings.peer_name.as_bytes())
        ),
        Some(settings) if settings.runner == 0 => {
            format!(
                "it is paused: check its dfsctl repl run if you use one, or let the cluster run it: dfsctl repl resume {}",
                pin.name
            )
        }
        Some(_) => format!("see why it is behind: dfsctl repl get {}", pin.name),
    }
}

/// A source cannot tell a mirror that is away from one that was promoted.
fn unfollowed(pin: &v1::NamedPin) -> Problem {
    let what = format!(
        "the mirror {} lacks the changes after lsn {}; if it was promoted, two clusters accept changes",
        pin.name, pin.lsn
    );
    let id = pin.id();
    Problem::of(what).act(format!(
        "run dfsctl repl list there. If it was promoted, stop the clients of this cluster, and use dfsctl repl rewind; \
         if it is gone: dfsctl pin delete {id}"
    ))
}

/// Only the pin of a scheduled backup has a target.
pub(super) fn is_dropped_schedule(pin: &v1::NamedPin) -> bool {
    pin.state() == PinState::Dropped && !pin.target.is_empty()
}

/// Returns the advice for a pin that has lost changes.
fn begin_again(pin: &v1::NamedPin) -> String {
    let (name, again) = (
        &pin.name,
        "let its program begin again from the present tree",
    );
    let first = match pin.kind() {
        v1::NamedPinKind::Stream => {
            let advice = Stream::advice_at_end(name);
            return format!(
                "the stream can never continue; dfsctl repl get {name} shows its directories. {advice}"
            );
        }
        v1::NamedPinKind::Archive if is_dropped_schedule(pin) => {
            format!(
                "the schedule continues when its archive works again; otherwise use a new one: dfsctl backup schedule NEW_TARGET --name {name}"
            )
        }
        v1::NamedPinKind::Consumer if !pin.id().is_of_backup() => {
            format!("{again}: dfsctl feed consumer seek {name} --from-snapshot")
        }
        _ => again.to_owned(),
    };
    let id = pin.id();
    format!("{first}; if it is no longer needed: dfsctl pin delete {id}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_largest_snapshots_that_fill_the_disks_are_named() {
        assert_eq!(filling(&[]), None);
        let shares = [("a", 400), ("b", 300), ("c", 200), ("d", 50)].map(|(name, stored_bytes)| {
            let id = Some(v1::PinId::new(v1::NamedPinKind::Snapshot, name));
            v1::PinCost { id, stored_bytes }
        });
        let problem = filling(&shares).unwrap();
        let [all, a, b, c] = [950, 400, 300, 200].map(figures::bytes);
        let end = format!(
            "{all} beyond the retention: snapshot/a {a}, snapshot/b {b}, snapshot/c {c}, and 1 more"
        );
        assert!(problem.what.ends_with(&end), "{problem:?}");
        assert!(!problem.stops && problem.act.ends_with("dfsctl pin delete snapshot/a"));
    }

    #[test]
    fn a_stream_that_blocks_writers_is_not_called_a_program() {
        let advice = |is_target, runner| {
            let settings = v1::StreamSettings {
                is_target,
                runner,
                peer_name: "out".into(),
                peer_profile: "east".into(),
                ..Default::default()
            };
            let pin = v1::NamedPin {
                kind: v1::NamedPinKind::Stream as i32,
                name: "own".into(),
                settings: prost::Message::encode_to_vec(&settings).into(),
                blocks_writers: true,
                ..Default::default()
            };
            let report = v1::PinReport {
                pin: Some(pin),
                ..Default::default()
            };
            problem(&report, &[]).unwrap().act
        };
        assert!(advice(false, 0).contains("dfsctl repl resume own;"));
        assert!(advice(false, 7).contains("dfsctl repl get own;"));
        let of_target = advice(true, 0);
        assert!(of_target.contains("`east`") && of_target.contains("dfsctl repl get out;"));
    }

    #[test]
    fn a_dropped_schedule_needs_a_new_target_only_if_it_fails() {
        let pin = v1::NamedPin {
            kind: v1::NamedPinKind::Archive as i32,
            name: "main".into(),
            state: PinState::Dropped as i32,
            target: "/old".into(),
            loss: Some(v1::PinLoss {
                from_lsn: 8,
                ..v1::PinLoss::default()
            }),
            ..v1::NamedPin::default()
        };
        let end = "dfsctl backup schedule NEW_TARGET --name main; \
                   if it is no longer needed: dfsctl pin delete archive/main";
        let report = v1::PinReport {
            pin: Some(pin),
            ..v1::PinReport::default()
        };
        let archive = |name: &str, trouble: &str| v1::ArchiveReport {
            name: name.into(),
            trouble: trouble.into(),
            ..v1::ArchiveReport::default()
        };
        let advice = |archives: &[v1::ArchiveReport]| problem(&report, archives).unwrap().act;
        assert!(advice(&[archive("main", "it is foreign")]).ends_with(end));
        assert_eq!(advice(&[]), "");
        assert_eq!(advice(&[archive("main", ""), archive("other", "full")]), "");
    }

    #[test]
    fn only_a_pin_in_trouble_is_a_problem() {
        let judged = |change: fn(&mut v1::NamedPin, &mut v1::PinReport)| {
            let mut pin = v1::NamedPin {
                kind: v1::NamedPinKind::Consumer as i32,
                name: "a".into(),
                ..v1::NamedPin::default()
            };
            let mut report = v1::PinReport {
                budget_bytes: 10 << 20,
                ..v1::PinReport::default()
            };
            change(&mut pin, &mut report);
            report.pin = Some(pin);
            problem(&report, &[])
        };
        assert_eq!(judged(|_, report| report.file_bytes = 7 << 20), None);
        let near = judged(|_, report| report.file_bytes = 9 << 20).unwrap();
        assert!(
            !near.stops
                && near
                    .act
                    .ends_with("dfsctl pin set consumer/a --budget 20MiB")
        );
        let lags = judged(|_, report| report.lag_us = 7 * 3_600_000_000).unwrap();
        assert_eq!(lags.what, "consumer/a is 7 h 0 m behind");
        let unfollowed = judged(|pin, report| {
            pin.set_kind(v1::NamedPinKind::Mirror);
            report.lag_us = MIRROR_LAG_US;
        });
        assert!(
            unfollowed
                .unwrap()
                .what
                .contains("two clusters accept changes")
        );
        assert!(judged(|pin, _| pin.blocks_writers = true).unwrap().stops);
        let dropped = judged(|pin, _| {
            pin.set_state(PinState::Dropped);
            pin.loss.get_or_insert_default().from_lsn = 8;
        });
        assert!(
            dropped
                .unwrap()
                .what
                .contains("is dropped, and has lost the changes from LSN 8 on")
        );
    }
}
