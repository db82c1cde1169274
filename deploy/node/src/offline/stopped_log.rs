//! Joins the stamps and the frames of stopped units to one log, which may have holes (LOG-Y4).
use dfs_log_units::StoppedLog;
use dfs_materializer::replay::FrameAt;
use dfs_sequencer::order::Order;
use dfs_sequencer::promotion::{Findings, is_current};
use dfs_wire::v1;

/// The most frames that are folded together. Each may have 1 MiB.
const FRAMES_MAX: usize = 128;

pub(super) struct JoinedLog {
    units: Vec<StoppedLog>,
    /// The runs that no unit has stamped, in the order of their LSNs.
    unstamped: Vec<v1::StampedRun>,
    /// The renewals of the order, and one for the records above the stamps.
    pub(super) renewals: Vec<v1::Renewal>,
}

impl JoinedLog {
    /// The records above the stamps follow in the cut `after`, in the order that a promotion would give them.
    pub(super) fn new(
        units: Vec<StoppedLog>,
        order: &Order,
        findings: &Findings,
        after: v1::StampedRun,
    ) -> JoinedLog {
        let waiting = order
            .stripes
            .values()
            .filter_map(|row| row.waiting.as_ref());
        let mut unstamped: Vec<_> = waiting.flat_map(|row| row.runs.iter().copied()).collect();
        unstamped.extend(&findings.witnessed);
        let mut first_lsn = findings.stamped_end;
        for run in &findings.tail {
            unstamped.push(v1::StampedRun {
                lane: run.lane,
                from_idx: run.from_idx,
                to_idx: run.to_idx,
                first_lsn,
                ..after
            });
            first_lsn += run.to_idx - run.from_idx;
        }
        unstamped.sort_by_key(|run| run.first_lsn);
        let mut renewals = order.renewals.clone();
        if !findings.tail.is_empty() {
            renewals.push(v1::Renewal {
                from_lsn: findings.stamped_end,
                log_time_us: after.log_time_us,
                ..v1::Renewal::default()
            });
        }
        JoinedLog {
            units,
            unstamped,
            renewals,
        }
    }

    /// Returns the first run that ends above `lsn`.
    fn run_from(&self, lsn: u64) -> Option<v1::StampedRun> {
        let ends_before = |run: &v1::StampedRun| run.first_lsn + (run.to_idx - run.from_idx) <= lsn;
        let unstamped = self
            .unstamped
            .get(self.unstamped.partition_point(ends_before));
        // A unit that was missing at a promotion has the stamps of another order.
        let is_valid = |run: &v1::StampedRun| is_current(run, &self.renewals);
        let stamped = self.units.iter().filter_map(|unit| unit.run_from(lsn));
        let runs = stamped.filter(is_valid).chain(unstamped.copied());
        runs.min_by_key(|run| run.first_lsn)
    }

    /// Returns the frame that has this LSN, if any unit has its stamp, and any unit has it intact.
    async fn frame_at(&self, lsn: u64) -> Option<FrameAt> {
        let run = self.run_from(lsn).filter(|run| run.first_lsn <= lsn)?;
        let idx = run.from_idx + (lsn - run.first_lsn);
        for unit in &self.units {
            if let Some(frame) = unit.frame(run.lane, idx).await {
                return Some(FrameAt {
                    first_lsn: run.first_lsn + frame.header.first_idx.checked_sub(run.from_idx)?,
                    cut_seq: run.cut_seq,
                    log_time_us: run.log_time_us,
                    frame,
                });
            }
        }
        None
    }

    /// Returns the next frames from this LSN on, up to a hole. There are none if the LSN is in a hole.
    pub(super) async fn frames_from(&self, mut lsn: u64) -> Vec<FrameAt> {
        let mut frames = Vec::new();
        while frames.len() < FRAMES_MAX {
            let Some(frame) = self.frame_at(lsn).await else {
                break;
            };
            lsn = frame.last_lsn() + 1;
            frames.push(frame);
        }
        frames
    }

    /// Returns the first frame that can be read from this LSN on, behind any holes.
    pub(super) async fn next_readable(&self, mut lsn: u64) -> Option<FrameAt> {
        loop {
            lsn = lsn.max(self.run_from(lsn)?.first_lsn);
            if let Some(frame) = self.frame_at(lsn).await {
                return Some(frame);
            }
            lsn += 1;
        }
    }
}
