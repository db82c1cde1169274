//! Finds the problems of the materializers of a mirror, which has no primary.
use super::materializers::unwell;
use super::{Problem, disks, groups};
use crate::status::{Seen, mirror};
use dfs_cli::{figures, quote};
use dfs_wire::roles::RoleName;

/// A mirror is behind after this time, as in the alert.
const LAG_US: u64 = 300_000_000;

/// A process that also has a log unit is left out, because the unit reports its disk.
fn full_disks(seen: &Seen) -> impl Iterator<Item = Problem> {
    let members = seen.status.materializers.iter().map(|(member, _)| member);
    let full =
        members.filter(|it| !it.runs(RoleName::Unit) && disks::is_full_at(seen, &it.address));
    full.map(|member| {
        let what = format!(
            "the disk of the materializer of node {} is full: a store that fails there can neither serve reads nor be promoted",
            member.node_id
        );
        Problem::of(what).act(disks::FREE_OWN_SPACE)
    })
}

pub(super) fn problems(seen: &Seen) -> Vec<Problem> {
    let status = &seen.status;
    let members = status.materializers.iter().filter(|(it, _)| !it.removed);
    let mut found: Vec<_> = members
        .filter_map(|(member, answer)| unwell(seen, member, answer))
        .collect();
    found.extend(full_disks(seen));
    let Some(report) = mirror::report(status) else {
        let what = "no materializer of the mirror answers: nothing is copied or served";
        found.push(Problem::of(what).act("start one of them").stops(true));
        return found;
    };
    let (name, see) = (&report.name, format!("dfsctl repl get {}", report.name));
    if !report.trouble.is_empty() {
        let what = format!(
            "the mirror {name} fails: {}",
            quote::one_line(&report.trouble)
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
        let act = match report.trouble.is_empty() {
            true => String::new(),
            false => {
                format!("it loads its state again after each failure, so remove the cause: {see}")
            }
        };
        found.push(Problem::of(what).act(act).stops(true));
    }
    if report.lost_extents > 0 {
        let extents = figures::count(report.lost_extents, "extent", "extents");
        let what = format!("the mirror {name} lacks {extents} that had no intact copy");
        let verify = format!("dfsctl repl verify {name}");
        let act = format!(
            "find the files: {verify}; if there are none, only earlier versions lack bytes, and count until they are older \
             than the retention and the mirror has passed them; fetch and count them again: {verify} --repair"
        );
        found.push(Problem::of(what).act(groups::former_units_first(seen, act)));
    } else if mirror::has_damaged_copies(status) {
        let what = format!("the mirror {name} has damaged copies");
        found.push(Problem::of(what).act(format!(
            "fetch them from the source: dfsctl repl verify {name} --repair"
        )));
    }
    for (member, answer) in &status.materializers {
        let own = answer.as_ref().ok().and_then(|it| it.mirror.as_deref());
        // If the source is away, all have trouble.
        let is_own = report.trouble.is_empty() || !member.stepped_down.is_empty();
        if let Some(own) = own.filter(|it| is_own && !it.trouble.is_empty()) {
            let (id, trouble) = (member.node_id, quote::one_line(&own.trouble));
            let what = format!("the materializer of node {id} fails: {trouble}");
            let act = format!(
                "remove the cause for the process at {}; it then continues",
                member.address
            );
            found.push(Problem::of(what).act(act));
        }
    }
    found
}
