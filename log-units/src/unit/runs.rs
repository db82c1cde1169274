//! Maps LSNs to places: the stamped runs of lanes, and the LSN ranges for which this unit knows all of them.

use std::ops::Range;

use rangemap::RangeSet;

/// Records of one lane that one cut has given LSNs. It takes 48 bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Run {
    pub(crate) first_lsn: u64,
    pub(crate) lane: u64,
    pub(crate) from_idx: u64,
    pub(crate) cut_seq: u64,
    pub(crate) log_time_us: u64,
    pub(crate) count: u32,
}
const _: () = assert!(size_of::<Run>() == 48);

impl Run {
    pub(crate) fn end_lsn(&self) -> u64 {
        self.first_lsn + u64::from(self.count)
    }

    pub(crate) fn end_idx(&self) -> u64 {
        self.from_idx + u64::from(self.count)
    }
}

/// Runs in ascending order of LSNs, and the ranges that they cover. Outside of these ranges, records are unknown, and
/// not absent.
#[derive(Clone, Debug, Default)]
pub(crate) struct Runs {
    runs: Vec<Run>,
    /// A cut that concerns no lane of this unit also covers its LSNs.
    covered: RangeSet<u64>,
}

impl Runs {
    /// Adds everything that a contiguous series of cuts over `lsns` says about this unit. A range that is already
    /// known changes nothing, unless it was taken for empty where the first of these runs lies.
    pub(crate) fn learn(&mut self, lsns: Range<u64>, runs: &[Run]) {
        let is_covered = self.covered_until(lsns.start) >= Some(lsns.end);
        let is_known = is_covered && runs.first().is_none_or(|run| self.has(run.first_lsn));
        if is_known || lsns.is_empty() {
            return;
        }
        let at = self.runs.partition_point(|run| run.first_lsn < lsns.start);
        let end = self.runs.partition_point(|run| run.first_lsn < lsns.end);
        self.runs.splice(at..end, runs.iter().copied());
        self.covered.insert(lsns);
    }

    fn has(&self, lsn: u64) -> bool {
        let next = self.from(lsn).first();
        next.is_some_and(|run| run.first_lsn <= lsn)
    }

    /// Makes LSNs unknown again. There must be at least one, and none of them has a run.
    pub(crate) fn forget_empty(&mut self, lsns: Range<u64>) {
        self.covered.remove(lsns);
    }

    /// Forgets runs that end at or below `lsn`.
    pub(crate) fn trim(&mut self, lsn: u64) {
        let gone = self.runs.partition_point(|run| run.end_lsn() <= lsn);
        self.runs.drain(..gone);
        let kept = self.covered.iter().filter(|covered| covered.end > lsn);
        self.covered = kept.cloned().collect();
    }

    /// Returns the end of the covered range that contains `lsn`.
    pub(crate) fn covered_until(&self, lsn: u64) -> Option<u64> {
        self.covered.get(&lsn).map(|range| range.end)
    }

    /// Returns the first part of the range for which nothing is known.
    pub(crate) fn first_uncovered(&self, lsns: Range<u64>) -> Option<Range<u64>> {
        if lsns.is_empty() {
            return None;
        }
        self.covered.gaps(&lsns).next()
    }

    /// Returns the runs that end above `lsn`, in order.
    pub(crate) fn from(&self, lsn: u64) -> &[Run] {
        let at = self.runs.partition_point(|run| run.end_lsn() <= lsn);
        self.runs.get(at..).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn run(first_lsn: u64, lane: u64, count: u32) -> Run {
        Run {
            first_lsn,
            lane,
            from_idx: 0,
            cut_seq: 1,
            log_time_us: 1,
            count,
        }
    }

    #[test]
    fn ranges_that_touch_become_one() {
        let mut runs = Runs::default();
        runs.learn(1..11, &[run(1, 7, 10)]);
        runs.learn(20..30, &[run(20, 7, 10)]);
        assert_eq!(runs.covered_until(10), Some(11));
        assert_eq!(runs.covered_until(11), None);
        assert_eq!(runs.first_uncovered(1..40), Some(11..20));
        assert_eq!(runs.first_uncovered(25..40), Some(30..40));
        assert_eq!(runs.first_uncovered(2..9), None);
        runs.learn(11..20, &[run(12, 7, 3)]);
        assert_eq!(runs.covered_until(1), Some(30));
        let lsns: Vec<u64> = runs.from(11).iter().map(|run| run.first_lsn).collect();
        assert_eq!(lsns, [12, 20]);
    }

    #[test]
    fn a_range_heard_again_changes_nothing() {
        let mut runs = Runs::default();
        runs.learn(1..11, &[run(1, 7, 10)]);
        runs.learn(1..11, &[]);
        assert_eq!(runs.from(1).len(), 1);
    }

    #[test]
    fn a_run_is_found_by_every_lsn_inside() {
        let mut runs = Runs::default();
        runs.learn(5..15, &[run(5, 7, 4), run(9, 8, 6)]);
        assert_eq!(runs.from(8)[0].lane, 7);
        assert_eq!(runs.from(9)[0].lane, 8);
        assert!(runs.from(15).is_empty());
    }
}
