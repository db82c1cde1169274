//! Finds a log and files that the loss of one rack could take away. `status` calls such a cluster healthy, because it has
//! all of its copies.
use super::{Finding, Verdict};
use crate::status::Seen;
use crate::status::racks::{COPIED_SOON, crowded_log, redundancies};
use dfs_cli::racks::{ADVICE, risk};

/// Returns only warnings.
pub(super) fn findings(seen: &Seen) -> Vec<Finding> {
    let warning = |seen, act| Finding::new("racks", "cluster", Verdict::Warn, seen, act);
    let units = seen.members().units;
    let log = crowded_log(seen).map(|it| warning(it, COPIED_SOON));
    let files = redundancies(seen).filter_map(|rule| risk(&units, &rule));
    log.chain(files.map(|it| warning(it, ADVICE))).collect()
}
