//! Places the records that lack a stamp, but whose LSNs the units of other stripes have noted (LOG-U12).
use super::{Findings, Merged, UnitFound, lsns};
use crate::order::Order;
use dfs_wire::v1;
use std::collections::BTreeMap;

impl Findings {
    /// Continues the lanes with the witnessed runs. A run that would leave a new gap before it stays in the tail.
    pub(super) fn find_witnessed(
        &mut self,
        order: &Order,
        lanes: &mut BTreeMap<u64, Merged<'_>>,
        units: &[UnitFound],
    ) {
        let runs = units.iter().flat_map(|unit| &unit.witnessed);
        let mut runs: Vec<_> = runs
            .filter(|run| is_current(run, &order.renewals))
            .collect();
        runs.sort_by_key(|run| run.first_lsn);
        for run in runs {
            if (self.first_lsn..=self.stamped_end).contains(&run.first_lsn)
                && let Some(lane) = lanes.get_mut(&run.lane)
                && lane.cut_idx == run.from_idx
                && lane.has(run)
            {
                lane.cut_after(run);
                self.stamped_end = self.stamped_end.max(lsns(run).end);
                self.witnessed.push(*run);
            }
        }
    }

    /// Sets aside for each stripe what it has above the last stamp of its units, even if that is nothing. No cut and no
    /// other unit can tell them.
    pub(super) fn set_witnessed_aside(&self, new: &mut Order, units: &[UnitFound]) {
        for (id, stripe) in &mut new.stripes {
            // An earlier promotion may have described LSNs that are now given again.
            if let Some(row) = &mut stripe.waiting {
                row.to_lsn = row.to_lsn.min(self.stamped_end);
                row.from_lsn = row.from_lsn.min(row.to_lsn);
            }
            let is_on_it = |lane| new.lanes.get(&lane).is_some_and(|it| it.stripe == *id);
            let holds = |unit: &&UnitFound| unit.lanes.iter().any(|it| is_on_it(it.lane));
            let ends = units.iter().filter(holds).map(|unit| unit.newest.lsn + 1);
            let from_lsn = ends.fold(self.first_lsn, u64::max);
            let gap = self.gaps.iter().find(|gap| gap.end > from_lsn);
            let to_lsn = gap.map_or(self.stamped_end, |gap| gap.start.max(from_lsn));
            let runs = self.witnessed.iter().filter(|run| is_on_it(run.lane));
            let is_known = from_lsn >= to_lsn || stripe.closed && stripe.last_lsn < from_lsn;
            if is_known && runs.clone().next().is_none() {
                continue;
            }
            let waiting = stripe.waiting_from(*id, from_lsn);
            waiting.runs.extend(runs);
            waiting.runs.sort_by_key(|run| run.first_lsn);
            waiting.to_lsn = waiting.to_lsn.max(to_lsn);
        }
    }
}

/// Returns whether no promotion has replaced the order that this run belongs to.
pub fn is_current(run: &v1::StampedRun, renewals: &[v1::Renewal]) -> bool {
    let mut renewals = renewals.iter();
    renewals.all(|it| run.first_lsn < it.from_lsn || run.log_time_us >= it.log_time_us)
}
