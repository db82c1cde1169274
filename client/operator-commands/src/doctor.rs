//! Judges the figures of members for `dfsctl doctor`. Each finding says what was seen and what to do. Pure.
//!
//! - `members.rs`: each process and its roles; `cluster.rs`: the whole cluster; `clocks.rs`: wrong clocks;
//!   `certificates.rs`: certificates that end soon; `encryption.rs`: missing keys; `local.rs`: this machine;
//!   `copies.rs`, `racks.rs`: data that a single loss could take away
pub(crate) mod certificates;
mod clocks;
mod cluster;
pub(crate) mod copies;
pub(crate) mod encryption;
pub(crate) mod local;
mod members;
mod racks;

use crate::status::Seen;
use crate::status::problems::disks::is_full;
use crate::status::problems::more_space;
use crate::tellers::ProcessAnswer;

/// Below this free share of a disk, doctor warns, so that there is still time to free space.
const SPACE_WARN: f64 = 0.15;

/// The severity of a finding.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Verdict {
    Ok,
    Warn,
    Bad,
}

impl Verdict {
    pub(crate) fn word(self) -> &'static str {
        match self {
            Verdict::Ok => "ok",
            Verdict::Warn => "warn",
            Verdict::Bad => "bad",
        }
    }

    /// Returns `Bad` from the limit `bad` on, and `Warn` from the limit `warn` on.
    fn above(figure: f64, warn: f64, bad: f64) -> Verdict {
        match figure {
            figure if figure >= bad => Verdict::Bad,
            figure if figure >= warn => Verdict::Warn,
            _ => Verdict::Ok,
        }
    }

    /// Like `above`, for figures that are bad if they are low.
    fn below(figure: f64, warn: f64, bad: f64) -> Verdict {
        Verdict::above(-figure, -warn, -bad)
    }

    /// Judges a disk. It is bad if `status` also reports a problem with it.
    fn of_space(total: u64, free: u64) -> Verdict {
        match is_full(total, free) {
            true => Verdict::Bad,
            false if (free as f64) < total as f64 * SPACE_WARN => Verdict::Warn,
            false => Verdict::Ok,
        }
    }
}

/// The result of one check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Finding {
    pub(crate) check: &'static str,
    /// The member or machine that was checked.
    pub(crate) of: String,
    pub(crate) verdict: Verdict,
    pub(crate) seen: String,
    /// The advice; empty if there is no problem.
    pub(crate) act: String,
}

impl Finding {
    /// `act`: the advice. It is ignored if there is no problem.
    fn new(
        check: &'static str,
        of: impl Into<String>,
        verdict: Verdict,
        seen: impl Into<String>,
        act: impl Into<String>,
    ) -> Finding {
        let act = match verdict {
            Verdict::Ok => String::new(),
            Verdict::Warn | Verdict::Bad => act.into(),
        };
        Finding {
            check,
            of: of.into(),
            verdict,
            seen: seen.into(),
            act,
        }
    }
}

/// Returns all findings about the cluster, the worst first. Lost keys lead, because other advice may be a restart.
/// `of_encryption` has the findings from the answers of the processes about their directories.
pub(crate) fn examine(
    seen: &Seen,
    answers: &[ProcessAnswer],
    of_encryption: Vec<Finding>,
    own_version: &str,
) -> Vec<Finding> {
    let mut findings = encryption::lost_keys(seen, &of_encryption);
    findings.extend(of_encryption);
    let health = cluster::health(seen, &findings);
    findings.extend(health);
    findings.extend(cluster::findings(seen, answers, own_version));
    findings.extend(copies::findings(&seen.status));
    findings.extend(racks::findings(seen));
    for answer in answers {
        findings.extend(members::findings(answer, more_space(seen)));
    }
    findings.extend(members::disks(answers));
    findings.sort_by_key(|finding| std::cmp::Reverse(finding.verdict));
    findings
}

#[cfg(test)]
#[path = "../tests/unit/doctor.rs"]
mod tests;
