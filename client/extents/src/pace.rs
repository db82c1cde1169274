//! Lets only so many bytes be on their way to or from a unit as its link carries in a short time (EXTENTS-P1).
//!
//! Transfers share a link. If all began at once on a narrow one, each would look like a silent unit, and all would be repeated.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use dfs_env::Env;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

/// The window for a unit about which nothing is known. A longer transfer then runs alone.
const WINDOW_MIN: u64 = 1 << 20;
/// A window has the bytes that arrive in this share of the time-out.
const TIMEOUT_SHARE: u32 = 5;
/// A transfer widens it by at most so many times its length, because a narrow link may let a few bytes pass quickly.
const GROWTH_MAX: u64 = 8;
/// The progress of so many bytes shows the rate of the link, without the sync of the disk at the end.
const LONG_BYTES: u64 = 6 << 20;

/// After a pause of this process, transfers are tried again for so many time-outs, even if their deadlines have passed.
const TIMEOUTS_AFTER_PAUSE: u32 = 3;

/// The stores or the loads of a client.
pub(crate) struct Pace {
    env: Env,
    timeout: Duration,
    lines: Mutex<BTreeMap<u64, Arc<Line>>>,
    /// When this process last went on after it was stopped, or after it had waited for the reader of its output.
    resumed: Arc<Mutex<Option<Instant>>>,
}

/// The transfers of one unit.
struct Line {
    env: Env,
    timeout: Duration,
    /// Its holder is the first of those that wait.
    queue: tokio::sync::Mutex<()>,
    freed: Notify,
    resumed: Arc<Mutex<Option<Instant>>>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    window: u64,
    in_flight: u64,
    /// The bytes of all complete transfers.
    delivered: u64,
    moved: Option<Instant>,
    has_queue: bool,
    /// The unit is silent. Waiting transfers fail, and later ones get a new line.
    is_given_up: bool,
}

impl State {
    fn fits(&self, bytes: u64) -> bool {
        self.in_flight == 0 || self.in_flight + bytes <= self.window.max(WINDOW_MIN)
    }
}

/// A running transfer.
pub(crate) struct Transfer {
    pub(crate) progress: Progress,
    bytes: u64,
    begun: Instant,
    delivered_before: u64,
}

#[derive(Clone)]
pub(crate) struct Progress {
    line: Arc<Line>,
    moved: Arc<Mutex<Option<Instant>>>,
}

impl Pace {
    pub(crate) fn new(env: Env, timeout: Duration) -> Pace {
        let lines = Mutex::default();
        Pace {
            env,
            timeout,
            lines,
            resumed: Arc::default(),
        }
    }

    fn line(&self, unit_id: u64) -> Arc<Line> {
        let mut lines = self.lines.lock();
        if let Some(line) = lines
            .get(&unit_id)
            .filter(|it| !it.state.lock().is_given_up)
        {
            return line.clone();
        }
        let line = Arc::new(Line {
            env: self.env.clone(),
            timeout: self.timeout,
            queue: tokio::sync::Mutex::default(),
            freed: Notify::new(),
            resumed: self.resumed.clone(),
            state: Mutex::default(),
        });
        lines.insert(unit_id, line.clone());
        line
    }

    /// Waits for room in the window, as long as the transfers in it move. `None`: the unit is silent.
    pub(crate) async fn begin(&self, unit_id: u64, bytes: u32) -> Option<Transfer> {
        let (line, bytes) = (self.line(unit_id), u64::from(bytes));
        {
            let mut state = line.state.lock();
            if !state.has_queue && state.fits(bytes) {
                return Some(line.admit(&mut state, bytes));
            }
        }
        let waiting = line.while_moving(|| line.state.lock().moved, line.queue_up(bytes));
        Box::pin(waiting).await?
    }

    pub(crate) fn has_room(&self, unit_id: u64, bytes: u32) -> bool {
        self.line(unit_id).state.lock().fits(bytes.into())
    }

    /// Returns whether transfers of a unit are running, and none has shown progress for this time.
    pub(crate) fn is_stalled(&self, unit_id: u64, time: Duration) -> bool {
        let line = self.line(unit_id);
        let state = line.state.lock();
        state.in_flight > 0 && state.moved.is_none_or(|it| self.env.now() >= it + time)
    }

    /// Returns whether to try again after `round` retries. Two may come after the deadline, which the wait for a narrow link
    /// may have used up.
    pub(crate) fn grants_retry(&self, round: u32, deadline: Instant) -> bool {
        let (now, resumed) = (self.env.now(), *self.resumed.lock());
        now < deadline
            || resumed.is_some_and(|it| now < it + TIMEOUTS_AFTER_PAUSE * self.timeout)
            || (round < 2 && self.lines.lock().values().any(|line| line.is_moving()))
    }
}

impl Line {
    fn admit(self: &Arc<Line>, state: &mut State, bytes: u64) -> Transfer {
        state.in_flight += bytes;
        Transfer {
            progress: Progress {
                line: self.clone(),
                moved: Arc::default(),
            },
            bytes,
            begun: self.env.now(),
            delivered_before: state.delivered,
        }
    }

    async fn queue_up(self: &Arc<Line>, bytes: u64) -> Option<Transfer> {
        let _first = self.queue.lock().await;
        loop {
            {
                let mut state = self.state.lock();
                if state.is_given_up {
                    return None;
                }
                state.has_queue = !state.fits(bytes);
                if !state.has_queue {
                    return Some(self.admit(&mut state, bytes));
                }
            }
            self.freed.notified().await;
        }
    }

    fn is_moving(&self) -> bool {
        let moved = self.state.lock().moved;
        moved.is_some_and(|it| self.env.now() < it + self.timeout / 2)
    }

    /// Counts the time-out from the last time that `moved` returns.
    async fn while_moving<F: Future>(
        &self,
        moved: impl Fn() -> Option<Instant>,
        work: F,
    ) -> Option<F::Output> {
        let (mut work, mut left) = (pin!(work), self.timeout);
        while !left.is_zero() {
            let due = self.env.now() + left;
            let ended = self.env.timeout(left, &mut work).await;
            // A late timer shows a pause of this process, for which the unit is not to blame.
            let resumed = Some(self.env.now()).filter(|now| *now > due + self.timeout / 2);
            if resumed.is_some() {
                *self.resumed.lock() = resumed;
            }
            if let Ok(done) = ended {
                return Some(done);
            }
            let until = resumed.or_else(&moved).map(|it| it + self.timeout);
            left = until.map_or(Duration::ZERO, |it| {
                it.saturating_duration_since(self.env.now())
            });
        }
        let is_silent = !self.is_moving();
        let mut state = self.state.lock();
        state.window = 0;
        state.is_given_up |= is_silent;
        self.freed.notify_one();
        None
    }
}

impl Progress {
    /// Notes that some bytes have crossed the link.
    pub(crate) fn note(&self) {
        let now = Some(self.line.env.now());
        *self.moved.lock() = now;
        self.line.state.lock().moved = now;
    }
}

impl Transfer {
    /// Returns `None` after a time-out without progress.
    pub(crate) fn watch<F: Future>(&self, work: F) -> impl Future<Output = Option<F::Output>> {
        let Progress { line, moved } = &self.progress;
        line.while_moving(|| *moved.lock(), work)
    }

    /// Fits the window to the rate that the unit had during this transfer.
    pub(crate) fn complete(self) {
        let line = &self.progress.line;
        let (now, aim) = (line.env.now(), line.timeout / TIMEOUT_SHARE);
        let moved = *self.progress.moved.lock();
        let crossed = moved.filter(|_| self.bytes >= LONG_BYTES).unwrap_or(now);
        let took = crossed.saturating_duration_since(self.begun);
        let mut state = line.state.lock();
        (state.delivered, state.moved) = (state.delivered + self.bytes, Some(now));
        let bytes = state.delivered - self.delivered_before;
        let carried = (bytes as f64 * aim.div_duration_f64(took)) as u64;
        let former = state.window.max(WINDOW_MIN);
        // The link may not have been full, or the disk was slow. So only the risk of a time-out narrows the window.
        let least = if took <= line.timeout / 2 { former } else { 0 };
        state.window = carried.clamp(least, former + GROWTH_MAX * self.bytes);
    }
}

impl Drop for Transfer {
    fn drop(&mut self) {
        let line = &self.progress.line;
        line.state.lock().in_flight -= self.bytes;
        line.freed.notify_one();
    }
}
