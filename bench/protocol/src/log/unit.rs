//! The steps of units (LOG-U1 to LOG-U6), and their reports to the leader.

use crate::log::LogModel;
use crate::log::content::Content;
use crate::log::mutant::Mutant;
use crate::log::scenario::LANES;
use crate::log::state::{Disk, Phase, Report, State, Unit};

impl LogModel {
    /// Stages the next frame of a lane (LOG-U1). A unit refuses a gap, and a frame whose chain does not continue its
    /// own. Frames may arrive at any time, also after a seal.
    pub(crate) fn stage(&self, state: &mut State, unit: usize, lane: usize, clone: bool) -> bool {
        let source = match clone {
            true => state.lanes[lane].cloned,
            false => state.lanes[lane].content,
        };
        if !state.is_on(&self.scenario, unit, lane) || !state.units[unit].is_up() {
            return false;
        }
        let held = &mut state.units[unit].held[lane];
        let Some(next) = source.at(held.len()).filter(|_| source.starts_with(*held)) else {
            return false;
        };
        *held = held.and(next);
        true
    }

    /// Syncs everything that is staged, frames and stamps, with a single fdatasync (LOG-U2, LOG-U6).
    pub(crate) fn fsync(&self, state: &mut State, unit: usize) -> bool {
        let unit = &mut state.units[unit];
        let lengths = unit.held.map(Content::len);
        let changes = unit.synced != lengths || unit.stamped != unit.heard;
        unit.synced = lengths;
        for (lossy, synced) in unit.lossy.iter_mut().zip(lengths) {
            if synced >= *lossy {
                *lossy = 0;
            }
        }
        unit.loss_reported &= unit.is_lossy();
        unit.stamped = unit.heard;
        unit.is_up() && changes
    }

    /// Sends a Durable after an fdatasync, or a Hello when a stream opens. In the model both contain the same: all
    /// frame ends above the lane's cut. This replaces a report that is still in flight, which is lost or merged.
    pub(crate) fn report(&self, state: &mut State, unit: usize) -> bool {
        let report = self.said_by(state, unit);
        let to = &mut state.units[unit];
        if !to.is_up() || to.known == report || to.sent == Some(report) {
            return false;
        }
        to.sent = Some(report);
        self.scenario.late_reports || self.deliver(state, unit)
    }

    fn said_by(&self, state: &State, unit: usize) -> Report {
        let from = &state.units[unit];
        let synced_alone = !self.is(Mutant::DurableBeforeFsync) && !from.page_cache_shown;
        let mut report = Report::default();
        for (lane, end) in report.ends.iter_mut().enumerate() {
            let held = match synced_alone {
                true => from.durable(lane),
                false => from.held[lane],
            };
            *end = self.worth_knowing(state, lane, held);
        }
        report.stamped = self.stamped_through(state, unit);
        report
    }

    /// Removes ends at or below the cut. They can no longer affect any decision, and there are fewer states without
    /// them.
    pub(crate) fn worth_knowing(&self, state: &State, lane: usize, held: Content) -> Content {
        let of = &state.lanes[lane];
        let passed = held.len() <= of.cut.len() && !self.is(Mutant::MaxMergeMissing);
        let sealed = of.phase == Phase::Sealed && !self.is(Mutant::SealNotFinal);
        match passed || sealed {
            true => Content::EMPTY,
            false => held,
        }
    }

    /// Returns the last cut for which the unit has both the order and the frames on disk, except for the frames of lanes
    /// that it has given up (LOG-U6).
    pub(crate) fn stamped_through(&self, state: &State, unit: usize) -> u8 {
        let from = &state.units[unit];
        let stamps = match self.is(Mutant::ForgetBeforeSync) {
            true => from.heard,
            false => from.stamped,
        };
        if self.is(Mutant::StampsWithoutFrames) {
            return stamps;
        }
        let complete = |cut: u8| {
            (0..LANES)
                .filter(|lane| state.is_on(&self.scenario, unit, *lane))
                .all(|lane| {
                    let of = state.lanes[lane].cut.prefix(state.length_after(lane, cut));
                    from.durable(lane).starts_with(of) || from.has_given_up(lane)
                })
        };
        (1..=stamps)
            .take_while(|cut| complete(*cut))
            .last()
            .unwrap_or(0)
    }

    /// A report replaces everything that the leader knew of the unit (LOG-D1).
    pub(crate) fn deliver(&self, state: &mut State, unit: usize) -> bool {
        let Some(mut report) = state.units[unit].sent.take() else {
            return false;
        };
        for lane in 0..LANES {
            let known = state.units[unit].known.ends[lane];
            if self.is(Mutant::HelloDoesNotReplace) && known.len() > report.ends[lane].len() {
                report.ends[lane] = known;
            }
            report.ends[lane] = self.worth_knowing(state, lane, report.ends[lane]);
        }
        let unnoticed = self.is(Mutant::UnitForgets)
            || self.is(Mutant::LossyByLength) && self.has_all_cut(state, unit);
        let to = &mut state.units[unit];
        if unnoticed {
            to.lossy = [0; LANES];
        }
        to.loss_reported = to.is_lossy();
        to.known = report;
        true
    }

    fn has_all_cut(&self, state: &State, unit: usize) -> bool {
        (0..LANES)
            .filter(|lane| state.is_on(&self.scenario, unit, *lane))
            .all(|lane| {
                state.units[unit]
                    .durable(lane)
                    .starts_with(state.lanes[lane].cut)
            })
    }

    /// A unit receives the next applied cut (LOG-D4), as long as Raft still has it.
    pub(crate) fn hear(&self, state: &mut State, unit: usize) -> bool {
        let (cut_seq, forgotten) = (state.cut_seq(), state.forgotten);
        let unit = &mut state.units[unit];
        let hears = unit.is_up() && unit.heard < cut_seq && unit.heard >= forgotten;
        unit.heard += u8::from(hears);
        hears
    }

    /// If a cut contains more than the unit has, the unit fetches the rest from a peer, with the stamps (LOG-U1). The
    /// peer returns only what it may serve by LOG-U4.
    pub(crate) fn fetch(&self, state: &mut State, unit: usize, from: usize) -> bool {
        let before = state.units[unit];
        if unit == from || !before.is_up() || !state.units[from].is_up() {
            return false;
        }
        for lane in 0..LANES {
            let both = [unit, from].map(|unit| state.is_on(&self.scenario, unit, lane));
            let cut_seq = before.heard.min(state.units[from].heard);
            let cut = state.lanes[lane]
                .cut
                .prefix(state.length_after(lane, cut_seq));
            let peer = state.units[from].held[lane];
            let held = &mut state.units[unit].held[lane];
            if both == [true, true] && peer.starts_with(cut) && cut.starts_with(*held) {
                *held = cut;
            }
        }
        // The stamps of cuts that Raft has forgotten can only come from peers.
        if before.heard < state.forgotten {
            let stamped = state.units[from].stamped;
            state.units[unit].heard = before.heard.max(stamped);
        }
        state.units[unit] != before
    }

    /// The unit stops waiting for a record of a sealed lane, because each peer lacks it too or is Dead (LOG-U6).
    pub(crate) fn give_up(&self, state: &mut State, unit: usize, lane: usize) -> bool {
        let own = state.units[unit];
        let idx = own.held[lane].len();
        let lacks = own.is_up()
            && state.is_on(&self.scenario, unit, lane)
            && idx < state.length_after(lane, own.heard);
        if !lacks || state.lanes[lane].phase != Phase::Sealed || own.has_given_up(lane) {
            return false;
        }
        // A unit with a lost disk does not answer.
        let may_have = |peer: &&Unit| peer.disk == Disk::Lost || peer.held[lane].len() > idx;
        let sources = state
            .units_of(&self.scenario, lane)
            .filter(may_have)
            .count();
        if sources > usize::from(self.is(Mutant::GiveUpEarly)) {
            return false;
        }
        state.units[unit].lost[lane] = idx + 1;
        true
    }

    /// The unit sets aside frames that differ from a cut, so that it can fetch them again (LOG-U4).
    pub(crate) fn set_aside(&self, state: &mut State, unit: usize) -> bool {
        let before = state.units[unit];
        for lane in 0..LANES {
            let length = state.length_after(lane, before.heard);
            let cut = state.lanes[lane].cut.prefix(length);
            let held = before.held[lane];
            if !held.agrees_with(cut) {
                let good = held.shared_with(cut);
                let unit = &mut state.units[unit];
                unit.held[lane] = good;
                unit.synced[lane] = unit.synced[lane].min(good.len());
            }
        }
        before.is_up() && state.units[unit] != before
    }

    /// Returns the payload that a unit returns for an LSN, if it answers (LOG-U4).
    pub(crate) fn served(&self, state: &State, unit: usize, lsn: u8) -> Option<u8> {
        let from = &state.units[unit];
        let (lane, idx) = state.place_of(lsn)?;
        let cut = state.cut_of(lsn);
        if !from.is_up() || from.heard < cut || !state.is_on(&self.scenario, unit, lane) {
            return None;
        }
        let vouched = state.lanes[lane].cut.prefix(state.length_after(lane, cut));
        let agrees = from.held[lane].starts_with(vouched) || self.is(Mutant::ChainNotServed);
        from.held[lane].at(idx).filter(|_| agrees)
    }
}
