//! Finds scheduled backups that fail, are behind, are damaged, or have not been verified.
use super::Problem;
use super::pins::is_dropped_schedule;
use crate::status::backups::{reports, span};
use crate::status::{Seen, history};
use dfs_cli::quote;
use dfs_wire::v1;

pub(super) fn problems(seen: &Seen) -> Vec<Problem> {
    let pins = history::range_pins(&seen.status)
        .iter()
        .filter_map(|it| it.pin.as_ref());
    let dropped = Vec::from_iter(pins.filter(|it| is_dropped_schedule(it)));
    let of_archive = |report: &v1::ArchiveReport| {
        // A dropped pin is a problem already, which names the failure.
        let is_named =
            !report.trouble.is_empty() && dropped.iter().any(|it| it.name == report.name);
        let late = of_schedule(report).filter(|_| !is_named);
        late.into_iter().chain(of_contents(report))
    };
    reports(&seen.status).iter().flat_map(of_archive).collect()
}

fn of_schedule(report: &v1::ArchiveReport) -> Option<Problem> {
    let (name, age) = (format!("archive/{}", report.name), span(report.age_us()));
    if !report.trouble.is_empty() {
        let what = format!(
            "{name} is {age} old, and fails: {}",
            quote::one_line(&report.trouble)
        );
        let act = format!(
            "fix the cause, and the primary continues by itself, but new keys in its environment need a restart; to end the schedule: dfsctl backup schedule --off --name {}",
            report.name
        );
        return Some(Problem::of(what).act(act));
    }
    report.is_behind().then(|| {
        let what = format!("{name} is still copying, and lacks the changes of the last {age}");
        let act = "if the age keeps growing, give the primary a faster way to the target";
        Problem::of(what).act(act)
    })
}

fn of_contents(report: &v1::ArchiveReport) -> Vec<Problem> {
    let name = format!("archive/{}", report.name);
    let (target, mut found) = (quote::for_shell(report.target.as_bytes()), Vec::new());
    if report.lost_extents > 0 {
        let what =
            format!("{name} lacks bytes that the cluster had lost before they were archived");
        let act = format!(
            "write the files again or remove them; the problem ends with the first backup after their earlier versions \
             are older than the retention; this names the current files: dfsctl backup verify {target}"
        );
        found.push(Problem::of(what).act(act));
    }
    if !report.damage.is_empty() {
        let what = format!("{name} is damaged: {}", quote::one_line(&report.damage));
        let act = format!(
            "make a backup that shares no file with it: dfsctl backup create {target} --full"
        );
        found.push(Problem::of(what).act(act));
    } else if report.is_unverified() {
        let what = format!(
            "{name} has not been verified for {}",
            span(report.unverified_us())
        );
        found.push(Problem::of(what).act(format!("verify it now: dfsctl backup verify {target}")));
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_archive_in_trouble_is_a_problem() {
        const HOUR_US: u64 = 3_600_000_000;
        let judged = |change: fn(&mut v1::ArchiveReport)| {
            let mut report = v1::ArchiveReport {
                name: "a".into(),
                now_us: 100 * HOUR_US,
                current_us: 100 * HOUR_US,
                verified_us: 90 * HOUR_US,
                ..v1::ArchiveReport::default()
            };
            change(&mut report);
            of_schedule(&report)
                .into_iter()
                .chain(of_contents(&report))
                .map(|it| it.what)
                .collect::<String>()
        };
        assert_eq!(judged(|it| it.verify_every_us = 5 * HOUR_US), "");
        assert!(judged(|it| it.verify_every_us = 4 * HOUR_US).contains("verified for 10 h"));
        assert!(judged(|it| it.current_us -= HOUR_US).contains("the last 1 h"));
        assert!(judged(|it| it.trouble = "full".into()).ends_with("fails: full"));
        assert!(judged(|it| it.damage = "x".into()).ends_with("is damaged: x"));
        assert!(judged(|it| it.lost_extents = 1).contains("the cluster had lost"));
    }
}
