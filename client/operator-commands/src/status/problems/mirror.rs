//! Finds the problems of the materializers of a mirror, which has no primary.
use super::{Problem, unwell};
use crate::status::{Seen, mirror};
use dfs_cli::{figures, quote};

/// A mirror is behind after this time, as in the alert.
const LAG_US: u64 = 300_000_000;

pub(super) fn problems(seen: &Seen) -> Vec<Problem> {
    let (status, mut found) = (&seen.status, Vec::new());
    let Some(report) = mirror::report(status) else {
        let what = "no materializer of the mirror answers: nothing is copied or served";
        return vec![Problem::of(what).act("start one of them").stops(true)];
    };
    let (name, see) = (&report.name, format!("dfsctl repl get {}", report.name));
    let failing = mirror::reports(status).filter(|it| !it.trouble.is_empty());
    if let Some(failing) = failing.max_by_key(|it| it.is_copier) {
        let what = format!(
            "the mirror {name} fails: {}",
            quote::one_line(&failing.trouble)
        );
        found.push(Problem::of(what).act(see.as_str()));
    } else if report.lag_us > LAG_US {
        let what = format!(
            "the mirror {name} is {} behind its source",
            mirror::lag(report)
        );
        found.push(Problem::of(what).act(format!("check the link, and its limit: {see}")));
    }
    if mirror::reports(status).all(|it| it.lsn == 0) {
        let what = format!("the mirror {name} has not loaded a whole state of its source yet");
        found.push(Problem::of(what).act(see.as_str()).stops(true));
    }
    if report.lost_extents > 0 {
        let extents = figures::count(report.lost_extents, "extent", "extents");
        let what = format!("the mirror {name} lacks {extents} that had no intact copy");
        let verify = format!("dfsctl repl verify {name}");
        let act =
            format!("find the files: {verify}; fetch and count them again: {verify} --repair");
        found.push(Problem::of(what).act(act));
    }
    let members = status.materializers.iter().filter(|(it, _)| !it.removed);
    found.extend(members.filter_map(|(member, answer)| unwell(seen, member, answer)));
    found
}
