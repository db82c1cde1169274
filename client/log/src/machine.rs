//! The append machine decides which frames to send to each unit, which to keep, and which callers a cut answers. It
//! never waits.
//!
//! Input: drafts, credits, connections made and lost, cuts. Output: frames to send and answers to give.
use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use dfs_wire::frame::chain_of;
use dfs_wire::limits::APPENDER_KEEPS_BYTES;
use dfs_wire::v1;

use crate::appender::{FrameOutcome, FramePlace, InFlight, Ticket, UnitsWithSpace};
use crate::shared_log::{Draft, FrameAt};
use crate::tail::{Frozen, Tail};

mod hand_over;
mod unit_lane;
pub(crate) use hand_over::Remainder;
pub(crate) use unit_lane::Link;
use unit_lane::UnitLane;

/// The bytes of frames in one request: well below the bound of a message, and well above what a disk writes at once.
pub(crate) const REQUEST_BYTES: usize = 1 << 20;

pub(crate) struct Machine {
    tail: Tail,
    /// Frozen frames in order: first cut ones that some unit lacks, then all uncut ones (LOG-A3).
    kept: VecDeque<Kept>,
    kept_bytes: usize,
    kept_bytes_max: usize,
    /// The length of the lane according to the cuts received so far.
    cut_idx: u64,
    units: Vec<UnitLane>,
    write_quorum: usize,
    /// Records below this index may be sent. Later ones gather (LOG-A5).
    released_idx: u64,
    /// The size of the later ones.
    gathered_bytes: u64,
    in_flight: InFlight,
    closing: bool,
    /// The state can no longer be trusted, so nothing more is sent.
    abandoned: bool,
}

struct Kept {
    frozen: Frozen,
    /// The number of bytes in the lane before this frame.
    first_byte: u64,
}

/// Contiguous frames for one unit.
pub(crate) struct Send {
    pub(crate) first_idx: u64,
    pub(crate) frames: Vec<Bytes>,
    /// The sampled requests in these frames.
    pub(crate) traces: Vec<v1::FrameTrace>,
}

/// The results of a cut.
#[derive(Default)]
pub(crate) struct Settled {
    pub(crate) frames: Vec<FrameAt>,
    pub(crate) answers: Vec<(Arc<FrameOutcome>, FramePlace)>,
    /// The space in the window to release.
    pub(crate) cost: usize,
}

/// The sequencer and this lane disagree (LOG-I1, LOG-I4), so the places of its records are unknown.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Disagreement {
    /// The cut does not begin at the length of this lane.
    From,
    /// The cut does not end at the end of a frame.
    End,
    /// The records at this place have other bytes.
    Chain,
    /// The lane was sealed below its cut length, or inside a frame.
    Seal,
}

impl Machine {
    pub(crate) fn new(tail: Tail, unit_ids: &[u64], write_quorum: usize) -> Machine {
        assert!(
            write_quorum >= 1 && write_quorum <= unit_ids.len(),
            "W of R units"
        );
        Machine {
            tail,
            kept: VecDeque::new(),
            kept_bytes: 0,
            kept_bytes_max: APPENDER_KEEPS_BYTES,
            cut_idx: 0,
            units: unit_ids.iter().map(|id| UnitLane::new(*id)).collect(),
            write_quorum,
            released_idx: 0,
            gathered_bytes: 0,
            in_flight: InFlight::default(),
            closing: false,
            abandoned: false,
        }
    }

    #[cfg(test)]
    pub(crate) fn keep_at_most(&mut self, bytes: usize) {
        self.kept_bytes_max = bytes;
    }

    pub(crate) fn in_flight(&self) -> InFlight {
        self.in_flight
    }

    pub(crate) fn units_with_space(&self) -> UnitsWithSpace {
        // If one unit is full and another is away, an ordinary frame would wait for them, and so would every deletion
        // behind it.
        let is_any_full = self.units.iter().any(|unit| unit.full);
        let takes_none = |unit: &&UnitLane| {
            unit.full || is_any_full && matches!(unit.link, Link::Away | Link::GivenUp)
        };
        let full = self.units.iter().filter(takes_none).count() as u32;
        let (units, write_quorum) = (self.units.len() as u32, self.write_quorum as u32);
        UnitsWithSpace {
            units,
            full,
            write_quorum,
        }
    }

    pub(crate) fn tail(&self) -> &Tail {
        &self.tail
    }

    /// Takes a record. Returns true if there is something new to send.
    pub(crate) fn push(&mut self, draft: Draft) -> (Ticket, bool) {
        let was_due = self.is_due();
        let cost = crate::appender::cost(&draft.record);
        let mut frozen = Vec::new();
        let ticket = self.tail.push(draft, &mut frozen);
        self.in_flight.records += 1;
        self.in_flight.bytes += cost as u64;
        self.gathered_bytes += cost as u64;
        frozen.into_iter().for_each(|frozen| self.keep(frozen));
        (ticket, !was_due && self.is_due())
    }

    /// Returns the number of records that gather.
    pub(crate) fn gathered(&self) -> u64 {
        self.tail.pushed_idx() - self.released_idx
    }

    /// Gathered records are sent once they are as many as those in flight, or have the size of a request (LOG-A5). So
    /// few records never wait for long, and many share the costs of a message, a sync and a cut.
    pub(crate) fn is_due(&self) -> bool {
        let in_flight = self.released_idx.saturating_sub(self.cut_idx);
        let gathered = self.gathered();
        gathered > 0 && (gathered >= in_flight || self.gathered_bytes >= REQUEST_BYTES as u64)
    }

    fn keep(&mut self, frozen: Frozen) {
        let bytes = frozen.frame.bytes().len();
        let last = self.kept.back();
        let first_byte = last.map_or(0, |kept| kept.first_byte + kept.bytes() as u64);
        self.kept_bytes += bytes;
        self.kept.push_back(Kept { frozen, first_byte });
    }

    /// Lets the gathered records be sent if they are due. Returns true if there is a new frame for every unit.
    pub(crate) fn freeze_due(&mut self) -> bool {
        let is_due = self.is_due();
        if is_due {
            let frozen = self.tail.freeze();
            frozen.into_iter().for_each(|frozen| self.keep(frozen));
            self.release();
        }
        is_due
    }

    /// Lets all frozen frames be sent.
    fn release(&mut self) {
        self.released_idx = self.tail.end_idx();
        self.gathered_bytes = self.tail.open_cost().1;
    }

    /// Returns the first idx that is still kept.
    fn kept_from(&self) -> u64 {
        self.kept.front().map_or(self.tail.end_idx(), |kept| {
            kept.frozen.frame.header.first_idx
        })
    }

    /// Returns the position of the first kept frame that ends above `idx`.
    fn position(&self, idx: u64) -> usize {
        self.kept
            .partition_point(|kept| kept.frozen.frame.end_idx() <= idx)
    }

    /// Returns the start of the kept frame that contains `idx`, or `idx` itself if a frame ends there.
    fn floor(&self, idx: u64) -> u64 {
        let idx = idx.max(self.kept_from());
        let kept = self.kept.get(self.position(idx));
        kept.map_or(self.tail.end_idx(), |kept| {
            kept.frozen.frame.header.first_idx
        })
    }

    /// Returns the number of bytes between two starts of frames.
    fn bytes_between(&self, from_idx: u64, to_idx: u64) -> u64 {
        let last = self.kept.back();
        let end = last.map_or(0, |kept| kept.first_byte + kept.bytes() as u64);
        let at = |idx| {
            self.kept
                .get(self.position(idx))
                .map_or(end, |kept| kept.first_byte)
        };
        at(to_idx).saturating_sub(at(from_idx))
    }

    /// Returns the next frames for a unit that fit its window, at most about `bytes_max`. They count as sent.
    pub(crate) fn take(&mut self, unit: usize, bytes_max: usize) -> Option<Send> {
        let UnitLane {
            sent_idx,
            staged_idx,
            window_bytes,
            full,
            ..
        } = self.units[unit];
        if self.units[unit].link != Link::Ready {
            return None;
        }
        let mut in_flight = self.bytes_between(staged_idx, sent_idx);
        let (mut frames, mut bytes, mut end_idx) = (Vec::new(), 0, sent_idx);
        let mut traces = Vec::new();
        for kept in self.kept.range(self.position(sent_idx)..) {
            if kept.frozen.frame.end_idx() > self.released_idx {
                break;
            }
            let length = kept.bytes();
            let has_room = in_flight == 0 || (!full && in_flight + length as u64 <= window_bytes);
            if !has_room || (bytes > 0 && bytes + length > bytes_max) {
                break;
            }
            frames.push(kept.frozen.frame.bytes().clone());
            traces.extend(kept.frozen.trace());
            bytes += length;
            in_flight += length as u64;
            end_idx = kept.frozen.frame.end_idx();
        }
        self.units[unit].sent_idx = end_idx;
        let first_idx = self.floor(sent_idx);
        (!frames.is_empty()).then_some(Send {
            first_idx,
            frames,
            traces,
        })
    }

    /// Returns true if the unit has not staged everything that was sent to it.
    pub(crate) fn awaits(&self, unit: usize) -> bool {
        let unit = &self.units[unit];
        unit.link == Link::Ready && unit.sent_idx > unit.staged_idx
    }

    pub(crate) fn link(&self, unit: usize) -> Link {
        self.units[unit].link
    }

    /// Returns how far the unit has staged. The number grows while the unit works.
    pub(crate) fn staged_idx(&self, unit: usize) -> u64 {
        self.units[unit].staged_idx
    }

    /// Returns how long to wait before trying a unit again that was given up.
    pub(crate) fn trial_after(&self, unit: usize) -> Option<std::time::Duration> {
        self.units[unit].trial_after()
    }

    /// Keeps frames for the unit again, and sends them, beginning with the oldest.
    pub(crate) fn try_again(&mut self, unit: usize) {
        self.units[unit].try_again();
    }

    /// Returns true if there are frames that the unit may not hold.
    pub(crate) fn lacks(&self, unit: usize) -> bool {
        self.units[unit].durable_idx < self.tail.end_idx()
    }

    /// A new stream is open. Frames that the unit may not hold durably are sent again.
    pub(crate) fn connected(&mut self, unit: usize) {
        let from = self.floor(self.units[unit].durable_idx);
        self.units[unit].connected(from);
    }

    pub(crate) fn disconnected(&mut self, unit: usize) {
        self.units[unit].disconnected();
    }

    /// A hold has ended. Frames that are not staged are sent again.
    pub(crate) fn resume(&mut self, unit: usize) {
        let from = self.floor(self.units[unit].staged_idx);
        self.units[unit].resume(from);
    }

    /// Processes a credit of a unit.
    pub(crate) fn credit(&mut self, unit: usize, credit: &v1::Credit) {
        if credit.lane != self.tail.lane() {
            return;
        }
        let (kept_from, end_idx) = (self.kept_from(), self.tail.end_idx());
        let stored = if credit.gap { 0 } else { credit.durable_idx };
        let staged = self.floor(credit.staged_idx.max(stored).min(end_idx));
        self.units[unit].credit(credit, staged, kept_from, end_idx);
        self.prune();
    }

    /// Applies a cut, which gives LSNs to a run of this lane (LOG-A6). Records that were settled before are ignored.
    pub(crate) fn cut(
        &mut self,
        cut: &v1::CutLane,
        place: FramePlace,
    ) -> Result<Settled, Disagreement> {
        let mut settled = Settled::default();
        if cut.to_idx <= self.cut_idx {
            return Ok(settled);
        }
        if cut.from_idx != self.cut_idx {
            return Err(Disagreement::From);
        }
        let FramePlace {
            first_lsn,
            log_time_us,
            cut_seq,
        } = place;
        let first = self.position(cut.from_idx);
        let mut last_chain = None;
        for kept in self.kept.range(first..) {
            let frame = &kept.frozen.frame;
            if frame.end_idx() > cut.to_idx {
                break;
            }
            let first_lsn = first_lsn + (frame.header.first_idx - cut.from_idx);
            let place = FramePlace { first_lsn, ..place };
            settled.answers.push((kept.frozen.outcome.clone(), place));
            settled.frames.push(FrameAt {
                first_lsn,
                cut_seq,
                log_time_us,
                frame: frame.clone(),
            });
            settled.cost += kept.frozen.cost;
            last_chain = Some((frame.end_idx(), frame.chain_after()));
        }
        match last_chain {
            Some((end, _)) if end != cut.to_idx => return Err(Disagreement::End),
            None => return Err(Disagreement::End),
            Some((_, chain)) if chain != chain_of(cut.chain_high, cut.chain_low) => {
                return Err(Disagreement::Chain);
            }
            Some(_) => {}
        }
        self.in_flight.records -= cut.to_idx - cut.from_idx;
        self.in_flight.bytes -= settled.cost as u64;
        self.cut_idx = cut.to_idx;
        self.prune();
        Ok(settled)
    }

    /// Forgets frames that are cut and stored on every unit. Beyond the bound, units that lag are given up (LOG-A3).
    fn prune(&mut self) {
        while let Some(kept) = self.kept.front() {
            let (end_idx, bytes) = (kept.frozen.frame.end_idx(), kept.bytes());
            if end_idx > self.cut_idx {
                return;
            }
            let lags = |unit: &UnitLane| unit.link != Link::GivenUp && unit.durable_idx < end_idx;
            if self.units.iter().any(lags) {
                if self.kept_bytes <= self.kept_bytes_max {
                    return;
                }
                let lagging = self.units.iter_mut().filter(|unit| lags(unit));
                lagging.for_each(UnitLane::give_up);
            }
            self.kept_bytes -= bytes;
            self.kept.pop_front();
        }
    }

    /// Returns the units that this lane does not serve now, each with its durable idx and the cut idx.
    pub(crate) fn given_up(&self) -> impl Iterator<Item = (u64, u64, u64)> + '_ {
        let is_out = |unit: &&UnitLane| unit.link == Link::GivenUp || unit.on_trial;
        let units = self.units.iter().filter(is_out);
        units.map(|unit| (unit.unit_id, unit.durable_idx, self.cut_idx))
    }

    /// Returns how long nothing is sent to the unit, if it refused frames.
    pub(crate) fn hold(&self, unit: usize) -> Option<std::time::Duration> {
        self.units[unit].hold()
    }

    pub(crate) fn cut_idx(&self) -> u64 {
        self.cut_idx
    }

    /// States that no more records will come.
    pub(crate) fn close(&mut self) {
        self.closing = true;
    }

    /// Returns true if there is nothing left to do for this unit.
    pub(crate) fn is_done(&self, unit: usize) -> bool {
        let settled = self.closing && !self.tail.has_open() && self.cut_idx == self.tail.end_idx();
        let out = matches!(self.units[unit].link, Link::Away | Link::GivenUp);
        self.abandoned || (settled && (out || !self.lacks(unit)))
    }

    /// Returns true if all records are cut and no more will come.
    pub(crate) fn is_settled(&self) -> bool {
        self.closing && !self.tail.has_open() && self.cut_idx == self.tail.end_idx()
    }

    /// Ends the lane. Returns the outcomes of all uncut frames, whose callers must learn that the result is unknown.
    pub(crate) fn abandon(&mut self) -> Vec<Arc<FrameOutcome>> {
        (self.closing, self.abandoned) = (true, true);
        self.units.iter_mut().for_each(UnitLane::give_up);
        let first = self.position(self.cut_idx);
        let mut waiting: Vec<_> = self
            .kept
            .range(first..)
            .map(|kept| kept.frozen.outcome.clone())
            .collect();
        waiting.extend(self.tail.abandon());
        self.kept.clear();
        self.kept_bytes = 0;
        self.in_flight = InFlight::default();
        waiting
    }
}

impl Kept {
    fn bytes(&self) -> usize {
        self.frozen.frame.bytes().len()
    }
}

#[cfg(test)]
mod move_tests;
#[cfg(test)]
mod tests;
