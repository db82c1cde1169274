//! A lane of this process: the append machine behind a lock, and the tasks that do what the machine returns.
use std::sync::{Arc, Weak};

use dfs_wire::frame::chain_halves;
use dfs_wire::{Code, Refusal, v1};
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::hub::CutHub;
use super::line::Line;
use super::unit_stream;
use crate::appender::{FramePlace, InFlight, Ticket, UnitsWithSpace, Window};
use crate::machine::{Machine, Remainder, Settled};
use crate::shared_log::{Draft, FrameAt};

pub(super) struct Lane {
    id: u64,
    pub(super) stripe: u64,
    pub(super) units: Vec<v1::UnitRef>,
    pub(super) hub: Arc<CutHub>,
    /// The line that this lane belongs to, with its predecessors and successors.
    line: Weak<Line>,
    window: Window,
    state: Mutex<State>,
    /// Each unit has one. It signals that there may be something to send.
    pub(super) wakes: Vec<Notify>,
}

struct State {
    machine: Machine,
    /// The final length, if known (LOG-I6).
    sealed: Option<u64>,
    /// The reason why the lane takes no more records.
    ended: Option<Refusal>,
}

/// The units of a lane, and how many of them must hold a record before it is cut.
pub(super) struct WriteSet {
    pub(super) ids: Vec<u64>,
    pub(super) write_quorum: usize,
}

/// Returns the write set of an opened lane.
pub(super) fn write_set(opened: &v1::LaneOpened) -> Result<WriteSet, Refusal> {
    let (units, write_quorum) = (&opened.units, opened.write_quorum as usize);
    if write_quorum == 0 || write_quorum > units.len() {
        let why = format!("a quorum of {write_quorum} among {} units", units.len());
        let what = format!("lane {}", opened.lane);
        return Err(Refusal::new(Code::Invalid, what, why));
    }
    let ids = units.iter().map(|unit| unit.unit_id).collect();
    Ok(WriteSet { ids, write_quorum })
}

impl Lane {
    pub(super) fn new(line: &Arc<Line>, opened: v1::LaneOpened, machine: Machine) -> Arc<Lane> {
        Arc::new(Lane {
            id: opened.lane,
            stripe: opened.stripe,
            wakes: opened.units.iter().map(|_| Notify::new()).collect(),
            units: opened.units,
            hub: line.hub.clone(),
            line: Arc::downgrade(line),
            window: line.window.clone(),
            state: Mutex::new(State {
                machine,
                sealed: None,
                ended: None,
            }),
        })
    }

    /// Registers the lane for cuts first, then starts to send its frames.
    pub(super) fn start(self: &Arc<Self>) {
        self.hub.add_lane(self.clone());
        for unit in 0..self.units.len() {
            let stream = unit_stream::run(self.clone(), unit);
            self.hub.env.spawn("append stream", stream);
        }
    }

    pub(super) fn id(&self) -> u64 {
        self.id
    }

    /// Runs `f` on the machine, under its lock. `f` must neither wait nor wake tasks.
    pub(super) fn with<T>(&self, f: impl FnOnce(&mut Machine) -> T) -> T {
        f(&mut self.state.lock().machine)
    }

    pub(super) fn wake(&self) {
        self.wakes.iter().for_each(Notify::notify_one);
    }

    pub(super) fn cut_idx(&self) -> u64 {
        self.with(|machine| machine.cut_idx())
    }

    pub(super) fn has_uncut(&self) -> bool {
        self.with(|machine| machine.in_flight().records > 0)
    }

    pub(super) fn lagging(&self) -> Vec<v1::UnitLag> {
        self.with(|machine| {
            let lag = |(unit_id, durable_idx, cut_idx)| v1::UnitLag {
                unit_id,
                lane: self.id,
                durable_idx,
                cut_idx,
            };
            machine.given_up().map(lag).collect()
        })
    }

    /// Applies a cut of this lane. Returns `None` if the sequencer and this lane disagree about its records (LOG-I1,
    /// LOG-I4).
    pub(super) fn cut(&self, run: &v1::CutLane, place: FramePlace) -> Option<Settled> {
        match self.with(|machine| machine.cut(run, place)) {
            Ok(settled) => Some(settled),
            Err(disagreement) => {
                let (lane, from, to) = (self.id, run.from_idx, run.to_idx);
                tracing::error!(
                    lane,
                    from,
                    to,
                    ?disagreement,
                    "the sequencer and this process have different records in a lane"
                );
                let why =
                    format!("the sequencer has other records than this process at {from}…{to}");
                self.end(Refusal::new(Code::Corrupt, format!("lane {lane}"), why));
                None
            }
        }
    }

    /// Releases the space in the window, and answers the waiting callers.
    pub(super) fn answer(&self, settled: Settled) {
        self.window.give_back(settled.cost);
        for (outcome, place) in settled.answers {
            outcome.set(Ok(place));
        }
        let (is_settled, is_due) = self.with(|machine| (machine.is_settled(), machine.is_due()));
        if is_settled {
            self.hub.forget_lane(self.id);
        }
        if is_settled || is_due {
            self.wake();
        }
    }

    /// Applies a cut that was missed, from the stamp that a unit has of this frame.
    pub(super) fn found(&self, at: &FrameAt) {
        let header = &at.frame.header;
        let (chain_high, chain_low) = chain_halves(at.frame.chain_after());
        let (from_idx, to_idx) = (header.first_idx, at.frame.end_idx());
        let run = v1::CutLane {
            lane: self.id,
            from_idx,
            to_idx,
            chain_high,
            chain_low,
        };
        let FrameAt {
            first_lsn,
            cut_seq,
            log_time_us,
            ..
        } = *at;
        if let Some(settled) = self.cut(
            &run,
            FramePlace {
                first_lsn,
                log_time_us,
                cut_seq,
            },
        ) {
            self.answer(settled);
        }
    }

    /// Seals the lane. Nothing at or beyond the final length will ever be cut here; those records move to a successor
    /// (LOG-I6).
    pub(super) fn seal(&self, final_length: u64) {
        let known = *self.state.lock().sealed.get_or_insert(final_length);
        if known != final_length {
            let why = format!("it was first closed at {known}, and then at {final_length}");
            self.end(Refusal::new(
                Code::Corrupt,
                format!("lane {}", self.id),
                why,
            ));
        }
        self.note_change();
    }

    pub(super) fn is_sealed(&self) -> bool {
        self.state.lock().sealed.is_some()
    }

    /// Asks the line to check if the lane should move.
    pub(super) fn note_change(&self) {
        if let Some(line) = self.line.upgrade() {
            line.note_change();
        }
    }

    /// Returns everything beyond the final length, for the successor of this lane (LOG-A4).
    pub(super) fn hand_over(&self, final_length: u64) -> Result<Remainder, Refusal> {
        let left = {
            let mut state = self.state.lock();
            state.sealed = Some(final_length);
            state.machine.hand_over(final_length)
        };
        left.map_err(|disagreement| {
            let (lane, cut) = (self.id, self.cut_idx());
            tracing::error!(
                lane,
                cut,
                final_length,
                ?disagreement,
                "the sequencer closed a lane below records that have LSNs"
            );
            let why = format!("it was closed at {final_length}, but has LSNs up to {cut}");
            Refusal::new(Code::Corrupt, format!("lane {lane}"), why)
        })
    }

    /// The lane was handed over or closed. It is forgotten once all records below its end are cut.
    pub(super) fn leave(&self) {
        if self.with(|machine| machine.is_settled()) {
            self.hub.forget_lane(self.id);
        }
        self.wake();
    }

    pub(super) fn is_settled(&self) -> bool {
        self.with(|machine| machine.is_settled())
    }

    pub(super) fn stop_keeping(&self) {
        self.with(Machine::stop_keeping);
        self.wake();
    }

    /// Some records of the lane were cut, but no unit can return them. Their outcome stays unknown.
    pub(super) fn lose(&self, why: &Refusal) {
        let what = format!("lane {}", self.id);
        self.end(Refusal::new(Code::TimedOut, what, why.to_string()));
    }

    /// The sequencer and this lane disagree, so the whole line ends: none of its records can be trusted to complete.
    fn end(&self, refusal: Refusal) {
        match self.line.upgrade() {
            Some(line) => line.end(&refusal),
            None => self.abandon(&refusal),
        }
    }

    pub(super) fn abandon(&self, refusal: &Refusal) {
        let waiting = {
            let mut state = self.state.lock();
            state.ended = Some(refusal.clone());
            state.machine.abandon()
        };
        self.window.close();
        waiting
            .iter()
            .for_each(|outcome| outcome.set(Err(refusal.clone())));
        self.wake();
    }

    pub(super) fn push(&self, draft: Draft, beside: Option<u64>) -> Result<Ticket, Refusal> {
        let (ticket, new, missed) = {
            let mut state = self.state.lock();
            if let Some(refusal) = &state.ended {
                return Err(refusal.clone());
            }
            state.machine.tail().check_beside(&draft, beside)?;
            let (ticket, new) = state.machine.push(draft);
            (ticket, new, new && state.machine.misses_a_unit())
        };
        if new {
            self.wake();
        }
        if missed {
            self.note_change();
        }
        Ok(ticket)
    }

    pub(super) fn in_flight(&self) -> InFlight {
        self.with(|machine| machine.in_flight())
    }

    pub(super) fn units_with_space(&self) -> UnitsWithSpace {
        self.with(|machine| machine.units_with_space())
    }

    /// Stops taking records. The caller must call `leave` afterwards.
    pub(super) fn close(&self) {
        self.with(Machine::close);
    }
}
