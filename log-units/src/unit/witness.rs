//! Keeps the last runs of lanes on other units, whose stamps may not be on any disk yet (LOG-U12).

use std::collections::{BTreeMap, VecDeque};

use dfs_wire::format::WITNESSED_RUNS;

use crate::unit::note::WitnessedRun;

/// The units of a lane sync its stamps with its next frames, so only its last runs lack them.
const RUNS_OF_LANE_MAX: usize = 32;
/// Several times the second after which an idle unit syncs its stamps.
const AGE_MAX_US: u64 = 10_000_000;

#[derive(Debug, Default)]
pub(crate) struct Witness {
    /// The data format of the cluster; 0: not known.
    pub(super) format: u32,
    lanes: BTreeMap<u64, VecDeque<WitnessedRun>>,
}

impl Witness {
    pub(super) fn hear(&mut self, heard: WitnessedRun) {
        if !self.lanes.contains_key(&heard.run.lane) {
            let since_us = heard.log_time_us.saturating_sub(AGE_MAX_US);
            self.lanes
                .retain(|_, runs| runs.back().is_some_and(|it| it.log_time_us >= since_us));
        }
        self.keep(heard);
    }

    /// Forgets no lane. A survey needs that, because the units of a lane may have stopped long before this one.
    pub(crate) fn keep(&mut self, heard: WitnessedRun) {
        let runs = self.lanes.entry(heard.run.lane).or_default();
        if runs.len() == RUNS_OF_LANE_MAX {
            runs.pop_front();
        }
        runs.push_back(heard);
    }

    /// Returns the runs that are not written yet. Returns none while an older build may have to open the directory.
    pub(super) fn take(&mut self) -> Vec<WitnessedRun> {
        if self.format < WITNESSED_RUNS {
            return Vec::new();
        }
        self.take_all()
    }

    pub(crate) fn take_all(&mut self) -> Vec<WitnessedRun> {
        let lanes = std::mem::take(&mut self.lanes);
        lanes.into_values().flatten().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::unit::note::StampedRun;

    fn heard(lane: u64, log_time_us: u64) -> WitnessedRun {
        WitnessedRun {
            cut_seq: log_time_us,
            log_time_us,
            run: StampedRun {
                lane,
                from_idx: 0,
                to_idx: 1,
                first_lsn: 1,
                chain: 0,
            },
        }
    }

    #[test]
    fn a_busy_lane_does_not_push_out_an_idle_one() {
        let mut witness = Witness::default();
        witness.hear(heard(1, 1));
        (2..1000).for_each(|time_us| witness.hear(heard(2, time_us)));
        assert_eq!(witness.take(), [], "the format is not known");
        witness.format = WITNESSED_RUNS;
        let runs = witness.take();
        assert_eq!(runs.len(), 1 + RUNS_OF_LANE_MAX);
        assert_eq!(
            (runs[0], runs[RUNS_OF_LANE_MAX]),
            (heard(1, 1), heard(2, 999))
        );
        assert_eq!(witness.take(), []);
    }

    #[test]
    fn old_lanes_are_forgotten() {
        let mut witness = Witness::default();
        (1..100).for_each(|lane| witness.hear(heard(lane, lane * AGE_MAX_US)));
        assert_eq!(witness.take_all().len(), 2);
    }
}
