//! A line is an appender's lane and its successors. It decides when to move to a new lane, and does it (LOG-A4).
use std::sync::Arc;
use std::time::Duration;

use dfs_rpc::caller::Caller;
use dfs_wire::frame::chain_of;
use dfs_wire::{Code, Refusal, v1};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

use super::hub::CutHub;
use super::lane::{Lane, WriteSet, write_set};
use super::retry;
use crate::appender::{Appender, InFlight, LaneWriter, Ticket, Trail, UnitsWithSpace, Window};
use crate::machine::Machine;
use crate::shared_log::Draft;
use crate::tail::Tail;

/// The lane moves if fewer than W units take frames for this long. LOG-D6 waits equally long.
const WEAK_TIME: Duration = Duration::from_millis(500);
/// The lane moves if a unit misses frames for this long. A restart of a unit is shorter.
const MISSED_TIME: Duration = Duration::from_secs(10);
/// After the answer that there are no better units, the line asks again after this time if fewer than W units take
/// frames …
const WEAK_AGAIN: Duration = Duration::from_secs(1);
/// … and after this time if W units do.
const MISSED_AGAIN: Duration = Duration::from_secs(30);

pub(super) struct Line {
    pub(super) hub: Arc<CutHub>,
    owner: v1::Owner,
    pub(super) window: Window,
    trail: Trail,
    state: Mutex<State>,
    /// The lane has changed, or it was closed.
    changed: Notify,
}

/// Locked during pushes and moves, so that records keep their order. The hub's lock is never taken under this one.
struct State {
    /// `None` only while the line is being made.
    lane: Option<Arc<Lane>>,
    /// Earlier lanes that may still be cut below their final lengths, or that still serve a lagging unit.
    former: Vec<Arc<Lane>>,
    ended: Option<Refusal>,
}

/// The next step for the lane.
#[derive(Debug, PartialEq, Eq)]
enum Look {
    Nothing,
    /// Check again at this time.
    By(Instant),
    /// Move the lane, without these units.
    Move {
        avoid: Vec<u64>,
        urgency: Urgency,
    },
    /// The line is complete.
    Done,
}

/// Remembers since when units are missing, and when to ask for a new lane again.
#[derive(Default)]
struct Missed {
    weak_since: Option<Instant>,
    since: Option<Instant>,
    /// The urgency of the last request, and the time of the next one.
    asked: Option<(Urgency, Instant)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Urgency {
    /// Some units miss frames.
    Missed,
    /// Fewer than W units take frames.
    Weak,
    /// The lane is sealed.
    Sealed,
}

/// Opens a lane, and serves it and its successors until everything is settled.
pub(super) async fn open(hub: &Arc<CutHub>, owner: v1::Owner) -> Result<Appender, Refusal> {
    // Waits for the first Base, because cuts of a lane that was opened earlier would not reach it.
    let late = |_| {
        Refusal::new(
            Code::Unavailable,
            "opening a lane",
            "the sequencer sends no cuts",
        )
    };
    let heard = hub.env.timeout(retry::ASK_TIME, hub.ready()).await;
    heard.map_err(late)?;
    let request_id = hub.env.random_u128().to_be_bytes().to_vec().into();
    let request = v1::OpenLaneRequest {
        request_id,
        owner: Some(owner),
    };
    let opened = retry::ask(hub, "opening a lane", |sequencer| {
        let request = request.clone();
        async move { sequencer.open_lane(Caller::own(), request).await }
    })
    .await?;
    let WriteSet { ids, write_quorum } = write_set(&opened)?;
    let tail = Tail::new(opened.lane, chain_of(opened.chain_high, opened.chain_low));
    let machine = Machine::new(tail, &ids, write_quorum);
    let line = Arc::new(Line {
        hub: hub.clone(),
        owner,
        window: Window::new(),
        trail: Trail::new(opened.lane),
        state: Mutex::new(State {
            lane: None,
            former: Vec::new(),
            ended: None,
        }),
        changed: Notify::new(),
    });
    let lane = Lane::new(&line, opened, machine);
    line.state.lock().lane = Some(lane.clone());
    lane.start();
    hub.env.spawn("lane moves", watch(line.clone()));
    Ok(Appender::new(line.clone(), line.window.clone()))
}

/// Moves the lane when it must move or there are better units. Ends when the line is complete.
async fn watch(line: Arc<Line>) {
    let (mut missed, mut failures) = (Missed::default(), 0);
    loop {
        match line.look(&mut missed) {
            Look::Done => return,
            Look::Nothing => line.changed.notified().await,
            Look::By(then) => {
                let left = then.saturating_duration_since(line.hub.env.now());
                tokio::select! {
                    biased;
                    () = line.changed.notified() => {}
                    () = line.hub.env.sleep(left) => {}
                }
            }
            Look::Move { avoid, urgency } => match line.move_lane(avoid).await {
                Ok(()) => (missed, failures) = (Missed::default(), 0),
                Err(refusal) if urgency == Urgency::Sealed && is_final(&refusal) => {
                    return line.end(&refusal);
                }
                Err(refusal) => {
                    failures += 1;
                    tracing::debug!(%refusal, lane = line.trail.last(), "the lane could not be moved to other units; trying again");
                    missed.wait(urgency, failures, line.hub.env.now());
                }
            },
        }
    }
}

/// Returns true if the process no longer owns the lane.
fn is_final(refusal: &Refusal) -> bool {
    matches!(refusal.code(), Code::Mismatch | Code::NotFound)
}

impl Line {
    pub(super) fn note_change(&self) {
        self.changed.notify_one();
    }

    fn lane(&self) -> Option<Arc<Lane>> {
        self.state.lock().lane.clone()
    }

    fn look(&self, missed: &mut Missed) -> Look {
        let (lane, ended) = {
            let state = self.state.lock();
            (state.lane.clone(), state.ended.is_some())
        };
        let Some(lane) = lane.filter(|lane| !ended && !lane.is_settled()) else {
            return Look::Done;
        };
        let (avoid, space) = (
            lane.with(|machine| machine.missed_units()),
            lane.units_with_space(),
        );
        missed.look(avoid, &space, lane.is_sealed(), self.hub.env.now())
    }

    /// Requests a successor, and moves everything beyond the final length to it (LOG-I7).
    async fn move_lane(self: &Arc<Self>, avoid_units: Vec<u64>) -> Result<(), Refusal> {
        let request = v1::MoveLaneRequest {
            lane: self.trail.last(),
            owner: Some(self.owner),
            avoid_units,
        };
        let asked = async {
            let sequencer = self.hub.connector.sequencer().await?;
            sequencer.move_lane(Caller::own(), request).await
        };
        let moved = retry::attempt(&self.hub, "moving a lane", asked).await?;
        let nowhere = || Refusal::new(Code::Invalid, "moving a lane", "it has no successor");
        let opened = moved.successor.ok_or_else(nowhere)?;
        let set = write_set(&opened)?;
        match self.continue_in(moved.final_length, opened, &set) {
            Ok((former, lane)) => {
                self.hub.hear_seal(former.id(), moved.final_length);
                lane.start();
                former.leave();
            }
            Err(refusal) => self.end(&refusal),
        }
        Ok(())
    }

    /// Continues in a new lane. Returns the previous one, and the new one.
    fn continue_in(
        self: &Arc<Self>,
        final_length: u64,
        opened: v1::LaneOpened,
        set: &WriteSet,
    ) -> Result<(Arc<Lane>, Arc<Lane>), Refusal> {
        let mut state = self.state.lock();
        let gone = || Refusal::new(Code::State, "moving a lane", "it has ended");
        let former = state.lane.clone().ok_or_else(gone)?;
        let left = former.hand_over(final_length)?;
        let chain = chain_of(opened.chain_high, opened.chain_low);
        let machine = Machine::succeed(left, opened.lane, chain, &set.ids, set.write_quorum);
        self.trail.continue_in(final_length, opened.lane);
        let (from, to) = (former.id(), opened.lane);
        tracing::info!(
            from,
            to,
            final_length,
            stripe = opened.stripe,
            "the lane was moved to other units"
        );
        let lane = Lane::new(self, opened, machine);
        // A lagging unit is served by this lane and the one before it only, because each keeps up to 64 MiB.
        let (settled, uncut) = state.former.drain(..).partition(|lane| lane.is_settled());
        state.former = uncut;
        let settled: Vec<Arc<Lane>> = settled;
        settled.iter().for_each(|lane| lane.stop_keeping());
        state.former.push(former.clone());
        state.lane = Some(lane.clone());
        Ok((former, lane))
    }

    /// Ends the line: it takes no more records, and waiting callers learn that the outcome is unknown.
    pub(super) fn end(&self, refusal: &Refusal) {
        let lanes: Vec<Arc<Lane>> = {
            let mut state = self.state.lock();
            state.ended.get_or_insert_with(|| refusal.clone());
            let former = std::mem::take(&mut state.former);
            former.into_iter().chain(state.lane.clone()).collect()
        };
        lanes.iter().for_each(|lane| lane.abandon(refusal));
        self.note_change();
    }
}

impl Missed {
    fn look(
        &mut self,
        avoid: Vec<u64>,
        space: &UnitsWithSpace,
        sealed: bool,
        now: Instant,
    ) -> Look {
        let weak = avoid.len() > (space.units - space.write_quorum) as usize;
        let since = |since: Option<Instant>, holds: bool| holds.then(|| since.unwrap_or(now));
        self.weak_since = since(self.weak_since, weak);
        self.since = since(self.since, !avoid.is_empty());
        // A full unit says so, and is not just late. So there is no need to wait.
        let full = space.full > space.units - space.write_quorum;
        let (urgency, due) = match (sealed, self.weak_since, self.since) {
            (true, _, _) => (Urgency::Sealed, now),
            (false, Some(_), _) if full => (Urgency::Weak, now),
            (false, Some(since), _) => (Urgency::Weak, since + WEAK_TIME),
            (false, None, Some(since)) => (Urgency::Missed, since + MISSED_TIME),
            (false, None, None) => {
                self.asked = None;
                return Look::Nothing;
            }
        };
        let again = self.asked.filter(|asked| asked.0 >= urgency);
        match again.map_or(due, |(_, again)| again.max(due)) {
            due if due > now => Look::By(due),
            _ => Look::Move { avoid, urgency },
        }
    }

    /// Sets the time of the next request after a refusal.
    fn wait(&mut self, urgency: Urgency, failures: u32, now: Instant) {
        let pause = match urgency {
            Urgency::Sealed => retry::pause(failures),
            Urgency::Weak => WEAK_AGAIN,
            Urgency::Missed => MISSED_AGAIN,
        };
        self.asked = Some((urgency, now + pause));
    }
}

impl LaneWriter for Line {
    fn trail(&self) -> &Trail {
        &self.trail
    }

    fn push(&self, draft: Draft, beside: Option<u64>) -> Result<Ticket, Refusal> {
        let state = self.state.lock();
        match (&state.ended, &state.lane) {
            (Some(refusal), _) => Err(refusal.clone()),
            (None, Some(lane)) => lane.push(draft, beside),
            (None, None) => Err(Refusal::new(Code::State, "lane", "it is not open yet")),
        }
    }

    fn in_flight(&self) -> InFlight {
        let state = self.state.lock();
        let lanes = state.former.iter().chain(&state.lane);
        lanes.fold(InFlight::default(), |sum, lane| {
            let InFlight { records, bytes } = lane.in_flight();
            InFlight {
                records: sum.records + records,
                bytes: sum.bytes + bytes,
            }
        })
    }

    fn units_with_space(&self) -> UnitsWithSpace {
        let none = UnitsWithSpace {
            units: 0,
            full: 0,
            write_quorum: 1,
        };
        self.lane().map_or(none, |lane| lane.units_with_space())
    }

    fn close(&self) {
        let lane = {
            let state = self.state.lock();
            state.lane.iter().for_each(|lane| lane.close());
            state.lane.clone()
        };
        lane.iter().for_each(|lane| lane.leave());
        self.note_change();
    }
}
