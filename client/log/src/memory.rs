//! The shared log in memory. It keeps the contract but stores nothing, and serves tests of code that uses the log.
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll, Waker};

use async_trait::async_trait;
use dfs_env::Env;
use dfs_wire::frame::first_chain;
use dfs_wire::{Code, Refusal, v1};
use parking_lot::Mutex;
use tokio::sync::{Notify, OwnedRwLockWriteGuard, RwLock};

use crate::appender::{
    Appender, FramePlace, InFlight, LaneWriter, Ticket, Trail, UnitsWithSpace, Window,
};
use crate::follower::{Follower, Source};
use crate::shared_log::{Batch, Draft, Event, Follow, FrameAt, Lsn, SharedLog, wants};
use crate::tail::{Frozen, Tail};

const CLUSTER_ID: &[u8] = b"memory log 16 B.";
/// The most frames of a batch, so that a follower that begins at 1 does not get the whole log at once.
const BATCH_FRAMES_MAX: usize = 256;

/// All simulated processes of a cluster share one `MemoryLog`, by clones of the `Arc`.
pub struct MemoryLog {
    env: Env,
    state: Arc<Mutex<State>>,
    /// Wakes the task that cuts. `None` if tests make the cuts.
    advanced: Option<Arc<Notify>>,
    /// Locked for writing while tests hold the answers of `end`.
    ends: Arc<RwLock<()>>,
    ends_asked: AtomicU64,
}

#[derive(Default)]
struct State {
    lanes: BTreeMap<u64, Lane>,
    frames: Vec<FrameAt>,
    /// The number of records cut so far. The next LSN is one more.
    records: u64,
    cut_seq: u64,
    log_time_us: u64,
    waiting: Vec<Waker>,
    history: v1::HistoryAnswer,
    lost_below: Lsn,
}

struct Lane {
    tail: Tail,
    /// Frames that are frozen and not cut.
    frozen: Vec<Frozen>,
    in_flight: InFlight,
    window: Window,
    owner: v1::Owner,
    trail: Trail,
    /// The number of records cut so far.
    length: u64,
}

impl MemoryLog {
    /// Makes a log that cuts as soon as something was appended.
    pub fn new(env: Env) -> Arc<MemoryLog> {
        MemoryLog::after(env, 0)
    }

    /// Does the same for a log that goes on after this LSN. Everything up to it was trimmed.
    pub fn after(env: Env, lsn: Lsn) -> Arc<MemoryLog> {
        let advanced = Arc::new(Notify::new());
        let state = State {
            records: lsn,
            cut_seq: lsn, // no cut is without a record
            history: v1::HistoryAnswer {
                trim_lsn: if lsn == 0 { 0 } else { lsn + 1 },
                ..v1::HistoryAnswer::default()
            },
            ..State::default()
        };
        let log = MemoryLog {
            env,
            state: Arc::new(Mutex::new(state)),
            advanced: Some(advanced.clone()),
            ends: Arc::default(),
            ends_asked: AtomicU64::new(0),
        };
        let (state, env) = (log.state.clone(), log.env.clone());
        log.env.spawn("memory log", async move {
            loop {
                advanced.notified().await;
                cut(&state, env.wall_us());
            }
        });
        Arc::new(log)
    }

    /// Makes a log that cuts only when [`MemoryLog::cut`] is called.
    pub fn stepped(env: Env) -> Arc<MemoryLog> {
        Arc::new(MemoryLog {
            env,
            state: Arc::default(),
            advanced: None,
            ends: Arc::default(),
            ends_asked: AtomicU64::new(0),
        })
    }

    /// Refuses reads below this LSN from now on. Pins do not prevent it.
    pub fn trim(&self, trim_lsn: Lsn) {
        self.state.lock().history.trim_lsn = trim_lsn;
    }

    /// Refuses new reads below this LSN with `Lost`.
    pub fn lose_below(&self, lsn: Lsn) {
        self.state.lock().lost_below = lsn;
    }

    /// Says that the log was promoted: see `v1::Renewal`.
    pub fn renew(&self, renewal: v1::Renewal) {
        self.state.lock().history.renewals.push(renewal);
    }

    /// Holds the answers of `end` until the guard is dropped. Each contains the end at the time of its call.
    pub async fn hold_ends(&self) -> OwnedRwLockWriteGuard<()> {
        self.ends.clone().write_owned().await
    }

    /// Returns how many calls of `end` have read their value, whether they are held or not.
    pub fn ends_asked(&self) -> u64 {
        self.ends_asked.load(Ordering::Relaxed)
    }

    /// Gives everything appended so far its LSNs. False when there was nothing.
    pub fn cut(&self) -> bool {
        cut(&self.state, self.env.wall_us())
    }

    /// Seals every lane at its cut length. All of them continue in successors (LOG-A4).
    pub fn move_lanes(&self) {
        let mut state = self.state.lock();
        let lanes = std::mem::take(&mut state.lanes);
        let first = lanes.keys().last().map_or(1, |last| last + 1);
        let moved = (first..).zip(lanes.into_values());
        state.lanes = moved.map(|(id, lane)| (id, lane.moved(id))).collect();
    }
}

#[async_trait]
impl SharedLog for MemoryLog {
    async fn appender(&self, owner: v1::Owner) -> Result<Appender, Refusal> {
        let window = Window::new();
        let mut state = self.state.lock();
        let lane = state.lanes.keys().last().map_or(1, |last| last + 1);
        let (tail, in_flight) = (Tail::new(lane, chain_of(lane, owner)), InFlight::default());
        let trail = Trail::new(lane);
        state.lanes.insert(
            lane,
            Lane {
                tail,
                frozen: vec![],
                in_flight,
                window: window.clone(),
                owner,
                trail: trail.clone(),
                length: 0,
            },
        );
        let (state, advanced) = (self.state.clone(), self.advanced.clone());
        Ok(Appender::new(
            Arc::new(Writer {
                trail,
                state,
                advanced,
            }),
            window,
        ))
    }

    async fn follow(&self, from: Lsn, what: Follow) -> Result<Follower, Refusal> {
        let trim_lsn = self.state.lock().history.trim_lsn;
        if from < trim_lsn {
            let why = format!("the log begins at LSN {trim_lsn}");
            let what = format!("cannot read the log at LSN {from}");
            let refusal = Refusal::new(Code::Trimmed, what, why);
            return Err(refusal.at(trim_lsn));
        }
        if from < self.state.lock().lost_below {
            return Err(Refusal::new(Code::Lost, "the log", "records are lost").at(from));
        }
        let state = self.state.clone();
        Ok(Follower::new(Reader {
            state,
            what,
            next: from.max(1),
            at: None,
        }))
    }

    async fn end(&self, _linearizable: bool) -> Result<v1::EndAnswer, Refusal> {
        let (next_lsn, log_time_us) = {
            let state = self.state.lock();
            (state.records + 1, state.log_time_us)
        };
        let end = v1::EndAnswer {
            next_lsn,
            log_time_us,
            now_us: log_time_us.max(self.env.wall_us()),
            ..v1::EndAnswer::default()
        };
        self.ends_asked.fetch_add(1, Ordering::Relaxed);
        drop(self.ends.read().await);
        Ok(end)
    }

    async fn history(&self) -> Result<v1::HistoryAnswer, Refusal> {
        let state = self.state.lock();
        Ok(v1::HistoryAnswer {
            next_lsn: state.records + 1,
            ..state.history.clone()
        })
    }

    /// Only notes snapshots and pins: the log is trimmed by [`MemoryLog::trim`] alone.
    async fn change_history(
        &self,
        change: v1::HistoryChange,
    ) -> Result<v1::HistoryAnswer, Refusal> {
        if let Some(change) = change.change {
            note(&mut self.state.lock().history, change);
        }
        self.history().await
    }
}

fn note(history: &mut v1::HistoryAnswer, change: v1::history_change::Change) {
    use v1::history_change::Change;
    let (known, pins) = (&mut history.snapshots, &mut history.pins);
    match change {
        Change::SnapshotDone(done) => {
            if known.last().is_none_or(|newest| newest.lsn < done.lsn) {
                known.push(done);
            }
            if known.len() > 2 {
                known.remove(0);
            }
        }
        Change::Pin(pin) if pins.iter().all(|it| it.name != pin.name) => pins.push(pin),
        Change::Pin(_) => {}
        Change::Unpin(unpin) => pins.retain(|it| it.name != unpin.name || it.lsn > unpin.lsn),
        Change::AdvancePin(to) => {
            for pin in pins.iter_mut().filter(|it| it.name == to.name) {
                pin.lsn = pin.lsn.max(to.lsn);
            }
        }
        // A log in memory never waits for a restore, and mirrors nothing.
        Change::RestoreBegun(_) | Change::RestoreFinished(_) | Change::SetMirror(_) => {}
    }
}

fn cut(state: &Mutex<State>, wall_us: u64) -> bool {
    let (answers, waiting) = {
        let mut state = state.lock();
        let answers = state.cut(wall_us);
        let waiting = if answers.is_empty() {
            vec![]
        } else {
            std::mem::take(&mut state.waiting)
        };
        (answers, waiting)
    };
    let some = !answers.is_empty();
    for (frozen, place) in answers {
        frozen.outcome.set(Ok(place));
    }
    waiting.into_iter().for_each(Waker::wake);
    some
}

impl State {
    fn cut(&mut self, wall_us: u64) -> Vec<(Frozen, FramePlace)> {
        let mut answers = Vec::new();
        let (cut_seq, log_time_us) = (self.cut_seq + 1, wall_us.max(self.log_time_us + 1));
        for lane in self.lanes.values_mut() {
            lane.frozen.extend(lane.tail.freeze());
            let mut cost = 0;
            for frozen in lane.frozen.drain(..) {
                let (first_lsn, frame) = (self.records + 1, frozen.frame.clone());
                self.records += u64::from(frame.header.count);
                lane.length += u64::from(frame.header.count);
                self.frames.push(FrameAt {
                    first_lsn,
                    cut_seq,
                    log_time_us,
                    frame,
                });
                cost += frozen.cost;
                answers.push((
                    frozen,
                    FramePlace {
                        first_lsn,
                        log_time_us,
                        cut_seq,
                    },
                ));
            }
            lane.in_flight = InFlight::default();
            lane.window.give_back(cost);
        }
        if !answers.is_empty() {
            (self.cut_seq, self.log_time_us) = (cut_seq, log_time_us);
        }
        answers
    }
}

fn chain_of(lane: u64, owner: v1::Owner) -> u128 {
    first_chain(CLUSTER_ID, 1, lane, owner.node_id, owner.incarnation)
}

impl Lane {
    fn moved(mut self, lane: u64) -> Lane {
        let mut tail = self.tail.hand_over(self.length);
        tail.begin(lane, chain_of(lane, self.owner));
        let frozen = self.frozen.iter().map(|frozen| tail.take_over(frozen));
        let frozen = frozen.collect();
        self.trail.continue_in(self.length, lane);
        Lane {
            tail,
            frozen,
            length: 0,
            ..self
        }
    }
}

struct Writer {
    trail: Trail,
    state: Arc<Mutex<State>>,
    advanced: Option<Arc<Notify>>,
}

impl LaneWriter for Writer {
    fn trail(&self) -> &Trail {
        &self.trail
    }

    fn push(&self, draft: Draft, beside: Option<u64>) -> Result<Ticket, Refusal> {
        let mut state = self.state.lock();
        let lane = state
            .lanes
            .get_mut(&self.trail.last())
            .expect("lanes of a memory log go on");
        lane.tail.check_beside(&draft, beside)?;
        lane.in_flight.records += 1;
        lane.in_flight.bytes += draft.record.len() as u64;
        let ticket = lane.tail.push(draft, &mut lane.frozen);
        drop(state);
        if let Some(advanced) = &self.advanced {
            advanced.notify_one();
        }
        Ok(ticket)
    }

    fn in_flight(&self) -> InFlight {
        self.state.lock().lanes[&self.trail.last()].in_flight
    }

    fn units_with_space(&self) -> UnitsWithSpace {
        UnitsWithSpace {
            units: 1,
            full: 0,
            write_quorum: 1,
        }
    }

    fn close(&self) {}
}

struct Reader {
    state: Arc<Mutex<State>>,
    what: Follow,
    /// The first LSN that is not covered yet.
    next: Lsn,
    /// The index of the first frame that was not examined, once it was searched for.
    at: Option<usize>,
}

impl Source for Reader {
    fn poll_batch(&mut self, cx: &mut Context<'_>) -> Poll<Result<Batch, Refusal>> {
        let mut state = self.state.lock();
        if state.records < self.next {
            if !state
                .waiting
                .iter()
                .any(|waker| waker.will_wake(cx.waker()))
            {
                state.waiting.push(cx.waker().clone());
            }
            return Poll::Pending;
        }
        let next = self.next;
        let search = || {
            state
                .frames
                .partition_point(|frame| frame.last_lsn() < next)
        };
        let at = self.at.unwrap_or_else(search);
        let end = state.frames.len().min(at + BATCH_FRAMES_MAX);
        let mut events = Vec::new();
        for frame in &state.frames[at..end] {
            if wants(&self.what.tags, &frame.frame.header.tags) {
                events.push(Event::Frame(frame.clone()));
            }
        }
        let last = &state.frames[end - 1];
        let (lsn, log_time_us) = (last.last_lsn(), last.log_time_us);
        events.push(Event::Through { lsn, log_time_us });
        (self.next, self.at) = (lsn + 1, Some(end));
        Poll::Ready(Ok(Batch { events }))
    }
}
