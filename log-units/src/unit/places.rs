//! Maps LSNs to positions in the stream and back, for the check of a unit's files.

use std::ops::Range;

use dfs_wire::v1;

use crate::unit::Unit;
use crate::unit::lane::{Held, Lane};

/// These limit one answer, and the time for which the state is locked.
const LSNS_MAX: u64 = 1 << 16;
const FRAMES_MAX: usize = 8192;
const BYTES_MAX: u64 = 16 << 20;

/// A frame that is cut and durable.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Placed {
    pub(crate) lane: u64,
    pub(crate) held: Held,
    pub(crate) position: u64,
    pub(crate) first_lsn: u64,
    pub(crate) log_time_us: u64,
}

impl Unit {
    /// Returns the frames of a stripe that have these LSNs, without those that are missing here. Also returns the LSN at
    /// which the list ends.
    pub(crate) fn placed(&self, stripe: u64, lsns: Range<u64>) -> (Vec<Placed>, u64) {
        let until = lsns.end.min(lsns.start.saturating_add(LSNS_MAX));
        let (mut placed, mut bytes) = (Vec::new(), 0);
        let runs = self.runs_of(stripe).from(lsns.start).iter();
        for run in runs.take_while(|run| run.first_lsn < until) {
            let lane = self.lane(run.lane);
            let Some(lane) = lane.filter(|lane| lane.stripe == Some(stripe)) else {
                continue;
            };
            let mut lsn = run.first_lsn.max(lsns.start);
            while lsn < run.end_lsn().min(until) {
                if placed.len() == FRAMES_MAX || bytes >= BYTES_MAX {
                    return (placed, lsn);
                }
                let held = lane.frame_holding(run.from_idx + (lsn - run.first_lsn));
                let held = held.filter(|held| {
                    run.from_idx <= held.first_idx() && held.end_idx() <= lane.given_until()
                });
                let Some((held, position)) = held.and_then(|it| Some((*it, it.position()?))) else {
                    lsn += 1;
                    continue;
                };
                let first_lsn = run.first_lsn + (held.first_idx() - run.from_idx);
                placed.push(Placed {
                    lane: run.lane,
                    held,
                    position,
                    first_lsn,
                    log_time_us: run.log_time_us,
                });
                bytes += u64::from(held.len());
                lsn = first_lsn + u64::from(held.count());
            }
        }
        (placed, until)
    }

    /// Returns the lanes that have frames in a part of the stream, with the LSNs of these frames.
    pub(crate) fn lsns_at(&self, positions: &Range<u64>) -> Vec<v1::LaneLsns> {
        let of_lane = |(id, lane): (u64, &Lane)| {
            let frames = lane.frames_at(positions);
            let idxs = frames.first()?.first_idx()..frames.last()?.end_idx();
            Some(self.lsns_of(id, lane, &idxs))
        };
        self.lanes.iter().filter_map(of_lane).collect()
    }

    fn lsns_of(&self, id: u64, lane: &Lane, idxs: &Range<u64>) -> v1::LaneLsns {
        let mut lsns = v1::LaneLsns {
            lane: id,
            first_lsn: 0,
            last_lsn: 0,
        };
        let runs = self.runs_of(lane.stripe.unwrap_or(0)).from(0);
        for run in runs.iter().filter(|run| run.lane == id) {
            let (from, to) = (idxs.start.max(run.from_idx), idxs.end.min(run.end_idx()));
            if from < to {
                if lsns.first_lsn == 0 {
                    lsns.first_lsn = run.first_lsn + (from - run.from_idx);
                }
                lsns.last_lsn = run.first_lsn + (to - run.from_idx) - 1;
            }
        }
        lsns
    }
}
