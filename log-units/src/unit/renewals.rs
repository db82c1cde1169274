//! Finds stamps of an order that a promotion has replaced (LOG.md §6).

use dfs_wire::v1;

use crate::unit::runs::Runs;

/// Returns the LSN from which on the log was promoted without these runs.
pub(crate) fn outdated_from(runs: &Runs, renewals: &[v1::Renewal]) -> Option<u64> {
    let is_old = |renewal: &&v1::Renewal| {
        let first = runs.from(renewal.from_lsn).first();
        first.is_some_and(|run| run.log_time_us < renewal.log_time_us)
    };
    let missed = of_this_log(renewals).iter().find(is_old);
    missed.map(|renewal| renewal.from_lsn)
}

/// Leaves out the renewals before the last restore, which are from other logs. A unit of a promoted mirror had its
/// journal at their LSNs (LOG-M3). A unit of any other restored cluster has no stamp from before the restore.
pub(super) fn of_this_log(renewals: &[v1::Renewal]) -> &[v1::Renewal] {
    &renewals[renewals
        .iter()
        .rposition(v1::Renewal::is_restore)
        .unwrap_or(0)..]
}
