//! The state of the model: Raft's state, the leader's memory, units, appenders, a reader.

use crate::log::content::Content;
use crate::log::scenario::{Budget, LANES, Scenario, UNITS};

/// The whole state. Facts that the rules keep equal in several places are stored once. So there is one applied Raft
/// state, because every process applies the same entries in the same order.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct State {
    pub lanes: [Lane; LANES],
    /// For each LSN from 0: the lane whose next record it is. Only `apply(Cut)` adds to it (LOG-I5).
    pub order: Content,
    /// For each LSN: the payload that the chain of the cut confirms.
    pub truth: Content,
    /// For each cut: the end after it.
    pub cut_ends: Content,
    /// Cuts up to this one, counted from 1, are forgotten (LOG-U6).
    pub forgotten: u8,
    pub units: [Unit; UNITS],
    /// The leader's only cut in flight (LOG-D3).
    pub own: Option<Proposal>,
    /// Proposals of dead leaders. They may be committed late, in any order, several times, or never.
    pub late: [Option<Proposal>; 2],
    /// The records that a reader has applied.
    pub reader: Content,
    pub budget: Budget,
    /// A cut was proposed that counts on a copy which is known to be lost.
    pub miscounted: bool,
}

/// A lane as its owner knows it, and as Raft has it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Lane {
    /// The frames of the owner, which never change (LOG-A2). Each has one record.
    pub content: Content,
    /// The frames of a second owner of the same lane; empty if there is none.
    pub cloned: Content,
    /// The (length, chain) in Raft.
    pub cut: Content,
    pub phase: Phase,
    pub stripe: u8,
    pub successor: Option<u8>,
    /// The records above the final length were sent again on the successor.
    pub resent: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Phase {
    #[default]
    Unborn,
    Open,
    Sealed,
}

/// A unit: its disk, its memory, and what the leader knows of it. They are stored together, so that units of the same
/// stripes can be exchanged (see [`State::canonical`]).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Unit {
    pub disk: Disk,
    /// For each lane: the frames that the unit has staged or written, and how many of them are synced.
    ///
    /// The model does not distinguish staged from written frames. A written frame that is not synced may survive a
    /// power loss. If it does, the disk is as if it had been synced just before, and no process knows about it.
    pub held: [Content; LANES],
    pub synced: [u8; LANES],
    /// The cuts that the unit has received, without gaps from the first one. Their stamps are written with the next
    /// fsync.
    pub heard: u8,
    /// The cuts whose stamps are synced.
    pub stamped: u8,
    /// A report in flight (LOG-U2, Hello and Durable).
    pub sent: Option<Report>,
    /// The last report that the leader has received from the unit (LOG-D1), without contents below the cut.
    pub known: Report,
    /// Only in a mutant: the unit reports unsynced frames after a crash.
    pub page_cache_shown: bool,
    /// For each lane: how much the unit had before it was damaged, until it has that much again (lossy in LOG.md §6).
    /// Its Hello names the bad range.
    pub lossy: [u8; LANES],
    /// True if the leader has received that Hello.
    pub loss_reported: bool,
    /// For each lane: the idx after a record that no peer could send, or 0 (LOG-U6). It is only in memory.
    pub lost: [u8; LANES],
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Disk {
    /// The scenario has no such unit.
    #[default]
    Absent,
    Active,
    /// The disk was emptied, and the sequencer does not know it yet.
    Lost,
    /// A unit with another nonce was registered in its place.
    Dead,
}

/// All frame ends of a unit's lanes with their chains, and the last cut that it has stamped.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Report {
    pub ends: [Content; LANES],
    pub stamped: u8,
}

/// A Cut that was proposed to Raft.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Proposal {
    /// For each lane: the (length, chain); empty if the cut does not contain the lane.
    pub ends: [Content; LANES],
    pub forget_through: u8,
}

impl State {
    pub(crate) fn at_start(scenario: &Scenario) -> Self {
        let mut lanes = [Lane::default(); LANES];
        for (lane, (stripe, content)) in lanes.iter_mut().zip(&scenario.lanes) {
            lane.phase = Phase::Open;
            lane.stripe = *stripe;
            lane.content = *content;
        }
        let mut units = [Unit::default(); UNITS];
        for (index, unit) in units.iter_mut().enumerate() {
            if scenario.stripes.iter().any(|mask| mask & (1 << index) != 0) {
                unit.disk = Disk::Active;
            }
        }
        Self {
            lanes,
            order: Content::EMPTY,
            truth: Content::EMPTY,
            cut_ends: Content::EMPTY,
            forgotten: 0,
            units,
            own: None,
            late: [None; 2],
            reader: Content::EMPTY,
            budget: scenario.budget,
            miscounted: false,
        }
    }

    /// Returns the first LSN that is not assigned yet.
    pub fn end(&self) -> u8 {
        self.order.len()
    }

    pub fn cut_seq(&self) -> u8 {
        self.cut_ends.len()
    }

    /// Returns the cut (from 1) that assigned this LSN.
    pub fn cut_of(&self, lsn: u8) -> u8 {
        let before = self.cut_ends.numbers().filter(|end| *end <= lsn);
        before.count() as u8 + 1
    }

    /// Returns the (lane, idx) of an LSN.
    pub fn place_of(&self, lsn: u8) -> Option<(usize, u8)> {
        let lane = self.order.at(lsn)?;
        let before = self.order.prefix(lsn).numbers();
        let idx = before.filter(|other| *other == lane).count();
        Some((usize::from(lane), idx as u8))
    }

    /// Returns the length of a lane after a cut.
    pub fn length_after(&self, lane: usize, cut: u8) -> u8 {
        let end = cut.checked_sub(1).and_then(|cut| self.cut_ends.at(cut));
        let order = self.order.prefix(end.unwrap_or(0)).numbers();
        order.filter(|other| usize::from(*other) == lane).count() as u8
    }

    /// Returns the units of the lane's stripe.
    pub fn units_of<'a>(
        &'a self,
        scenario: &'a Scenario,
        lane: usize,
    ) -> impl Iterator<Item = &'a Unit> {
        let mask = scenario.stripes[usize::from(self.lanes[lane].stripe)];
        let units = self.units.iter().enumerate();
        units.filter_map(move |(index, unit)| (mask & (1 << index) != 0).then_some(unit))
    }

    pub fn is_on(&self, scenario: &Scenario, unit: usize, lane: usize) -> bool {
        let lane = &self.lanes[lane];
        lane.phase != Phase::Unborn && scenario.stripes[usize::from(lane.stripe)] & (1 << unit) != 0
    }
}

impl Unit {
    /// Returns the part of a lane that survives a power loss.
    pub fn durable(&self, lane: usize) -> Content {
        self.held[lane].prefix(self.synced[lane])
    }

    /// Returns true while the unit lacks a record of the lane that no peer could send.
    pub fn has_given_up(&self, lane: usize) -> bool {
        self.held[lane].len() < self.lost[lane]
    }

    pub fn is_lossy(&self) -> bool {
        self.lossy != [0; LANES]
    }

    pub fn is_up(&self) -> bool {
        self.disk == Disk::Active
    }
}
