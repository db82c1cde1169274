//! Finds materializers whose states differ (FOLD-X4b).
use super::Problem;
use crate::status::Seen;
use crate::status::slices::{Divided, Slices};
use dfs_wire::v1;

/// Returns the digests of the current states of the materializers that have answered.
pub(crate) fn current(seen: &Seen) -> Vec<v1::DigestTold> {
    let answers = seen.status.materializers.iter();
    let digests = answers.filter_map(|(member, answer)| {
        let answer = answer.as_ref().ok().filter(|it| it.digest != 0)?;
        Some(v1::DigestTold {
            node_id: member.node_id,
            lsn: answer.applied_lsn,
            digest: answer.digest,
            ..v1::DigestTold::default()
        })
    });
    digests.collect()
}

/// Compares the latest digests that replicas have reported for the same LSN, and their current ones. An idle log would
/// not reach the next report.
pub(super) fn differing_replicas(seen: &Seen) -> Option<Problem> {
    let answers = seen.status.materializers.iter();
    let answers = answers.filter_map(|(_, answer)| answer.as_ref().ok());
    let newest = answers.max_by_key(|answer| answer.applied_lsn)?;
    let what = difference(&newest.digests_told).or_else(|| difference(&current(seen)))?;
    // FOLD-D8: a second fold of only some slices can repeat the wrong digest.
    let act = match Slices::of(seen, Divided::Entries) {
        Some(_) => {
            "if this remains, compute all stores again: see \"If digests differ\" in deploy/docs/slices.md"
        }
        None => "find out which one is right: dfsctl verify digest --refold",
    };
    Some(Problem::of(what).act(act))
}

fn difference(digests: &[v1::DigestTold]) -> Option<String> {
    let differs = |one: &&v1::DigestTold| {
        let mut others = digests.iter();
        others.any(|other| other.lsn == one.lsn && other.digest != one.digest)
    };
    let lsn = digests.iter().find(differs)?.lsn;
    let listed = digests.iter().filter(differs);
    let listed = Vec::from_iter(listed.map(|it| format!("node {} {:016x}", it.node_id, it.digest)));
    Some(format!(
        "replicas folded LSN {lsn} to different digests: {}",
        listed.join(", ")
    ))
}
