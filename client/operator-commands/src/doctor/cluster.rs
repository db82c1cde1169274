//! Checks the whole cluster: the problems that status reports, versions, and lag.
use super::{Finding, Verdict, clocks};
use crate::status::Seen;
use crate::status::problems::{self, except_lost_keys};
use crate::status::slices::Slices;
use crate::tellers::ProcessAnswer;
use dfs_cli::figures;
use std::collections::BTreeSet;

/// The number of records that a busy log writes in about a second.
const LAG_WARN: f64 = 10_000.0;
/// Folding this many records takes long.
const LAG_BAD: f64 = 1_000_000.0;

pub(super) fn findings(
    seen: &Seen,
    processes: &[ProcessAnswer],
    own_version: &str,
) -> Vec<Finding> {
    let mut findings = vec![versions(processes, own_version)];
    findings.extend(clocks::findings(seen, processes));
    findings.extend(lags(seen));
    // Their problems are findings of `health`.
    let slices = Slices::all(seen).filter(|it| problems::slices::of(seen, it).is_empty());
    findings
        .extend(slices.map(|it| Finding::new(it.of.key(), "cluster", Verdict::Ok, it.line(), "")));
    findings
}

/// Returns each problem that status reports, with its advice. Lost keys belong to the findings `of_keys`.
pub(super) fn health(seen: &Seen, of_keys: &[Finding]) -> Vec<Finding> {
    let problems = except_lost_keys(seen);
    if problems.is_empty() && of_keys.iter().all(|it| it.verdict != Verdict::Bad) {
        let text = "no problem is known; the log and all files have their copies";
        return vec![Finding::new("health", "cluster", Verdict::Ok, text, "")];
    }
    let found = problems.into_iter().map(|problem| {
        let verdict = match problem.stops {
            true => Verdict::Bad,
            false => Verdict::Warn,
        };
        let act = match problem.act.is_empty() {
            true => {
                "the cluster repairs this automatically; dfsctl status --watch shows the progress"
                    .into()
            }
            false => problem.act,
        };
        Finding::new("health", "cluster", verdict, problem.what, act)
    });
    found.collect()
}

fn versions(processes: &[ProcessAnswer], own: &str) -> Finding {
    let answers = processes
        .iter()
        .filter_map(|reply| reply.answer.as_ref().ok());
    let mut all: BTreeSet<&str> = answers.map(|answer| answer.version.as_str()).collect();
    let members: Vec<&str> = all.iter().copied().collect();
    let seen = format!("members {}, dfsctl {own}", members.join(" and "));
    all.insert(own);
    let verdict = if all.len() > 1 {
        Verdict::Warn
    } else {
        Verdict::Ok
    };
    let act = "install the same version everywhere, one process after the other";
    Finding::new("version", "cluster", verdict, seen, act)
}

fn lags(seen: &Seen) -> Vec<Finding> {
    let materializers = seen.status.materializers.iter().map(|(member, reply)| {
        let lag = seen.lag(member, reply.as_ref().ok());
        (format!("materializer/{}", member.node_id), lag)
    });
    let units = seen.status.units.iter().filter_map(|(unit, reply)| {
        let reply = reply.as_ref().ok()?;
        Some((format!("unit/{}", unit.unit_id), reply.records_behind))
    });
    let voters = seen
        .group
        .group
        .iter()
        .filter(|member| seen.is_led() && !member.leads);
    let voters = voters.map(|member| {
        let lag = seen.group.last_index.saturating_sub(member.matched_index);
        (format!("sequencer/{}", member.id), lag)
    });
    let all = voters.chain(units).chain(materializers);
    all.map(|(name, lag)| {
        let verdict = Verdict::above(lag as f64, LAG_WARN, LAG_BAD);
        let seen = figures::count(lag, "record behind", "records behind");
        let act =
            "check whether it decreases: dfsctl top --sort lag; if not, the disk or CPU of this member is too slow";
        Finding::new("lag", name, verdict, seen, act)
    })
    .collect()
}
