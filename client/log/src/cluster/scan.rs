//! Scans one stripe, and changes to the next unit when one is damaged, late, slow or away (LOG-R3).
use std::collections::VecDeque;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use dfs_env::Backoff;
use dfs_rpc::caller::Caller;
use dfs_rpc::roles::Answers;
use dfs_wire::frame::Frame;
use dfs_wire::{Code, Refusal, v1};
use futures::Stream;

use super::hub::{CutHub, holders};
use super::retry;
use super::slow_units::{SlowUnits, Wait};
use super::verdicts::{Verdict, Verdicts};
use crate::shared_log::{FrameAt, Lsn};

/// The most bytes of frames of a stripe that wait to be merged: two full answers of a unit.
const BUFFER_BYTES: usize = 4 << 20;
/// The most bytes of one answer. The unit may have a lower bound.
const ANSWER_BYTES: u64 = 1 << 20;
/// The bound after an answer was late. Only whole answers count as progress, and a link of 3 Mbit/s carries this much
/// within the first [`LAG_TIME`].
const SHORT_ANSWER_BYTES: u64 = 64 << 10;
/// From this many on, skips are joined. Their exact bounds only make the check of coverage more precise.
const SKIPS_KEPT: usize = 1024;
/// A unit that does not return committed records within this time is behind, and the next unit is asked.
/// The time doubles, because changing the unit does not help if every disk is slow.
const LAG_TIME: Backoff = Backoff {
    first: Duration::from_millis(500),
    longest: Duration::from_secs(16),
};
/// After this many consecutive failures, new addresses are requested.
const REFRESH_AFTER: u32 = 6;

type Later<T> = Pin<Box<dyn Future<Output = T> + Send>>;

/// The requested part of a stripe.
pub(super) struct Wanted {
    pub(super) from_lsn: Lsn,
    /// 0: the scan never ends.
    pub(super) last_lsn: Lsn,
    pub(super) tags: Vec<u64>,
    pub(super) except_lanes: Vec<u64>,
}

pub(super) struct StripeScan {
    hub: Arc<CutHub>,
    stripe: Arc<v1::StripeState>,
    /// The unit that is asked now.
    asked: u64,
    wanted: Wanted,
    /// Every LSN of this stripe up to here was answered.
    covered: Lsn,
    items: VecDeque<Item>,
    buffered_bytes: usize,
    answer_bytes: u64,
    state: State,
    /// Set while a follower waits for an answer.
    late: Option<Later<()>>,
    turn: usize,
    failures: u32,
    /// The answers of units about the next LSN.
    verdicts: Verdicts,
    /// A follower waits for everything up to here.
    needed: Lsn,
    slow_units: SlowUnits,
}

enum State {
    Idle,
    Opening(Later<Result<Answers<v1::ScanBatch>, Refusal>>),
    Open(Answers<v1::ScanBatch>),
    Pausing(Later<()>),
    /// No unit answers for the next LSN. It may belong to another stripe (LOG-R4).
    Lost(Refusal),
}

struct Item {
    first_lsn: Lsn,
    last_lsn: Lsn,
    /// The number of this stripe's records in the item.
    count: u64,
    frame: Option<FrameAt>,
}

/// Counts the records of a stripe up to some LSN.
#[derive(Default)]
pub(super) struct Answered {
    pub(super) count: u64,
    /// The records of a skip that extends beyond that LSN. Any number of them may be before it.
    pub(super) straddling: u64,
}

impl StripeScan {
    pub(super) fn new(
        hub: Arc<CutHub>,
        stripe: Arc<v1::StripeState>,
        wanted: Wanted,
    ) -> StripeScan {
        // The past is not read from a unit of this process first: after a restart, that unit lacks it too.
        let node_id = Some(hub.node_id()).filter(|id| *id != 0 && wanted.last_lsn == 0);
        let was_late = |unit: &v1::UnitRef| hub.was_late(unit.unit_id);
        let turn = first_turn(&stripe.units, node_id, was_late, hub.env.random_u64());
        StripeScan {
            hub,
            stripe,
            asked: 0,
            covered: wanted.from_lsn - 1,
            wanted,
            items: VecDeque::new(),
            buffered_bytes: 0,
            answer_bytes: ANSWER_BYTES,
            state: State::Idle,
            late: None,
            turn,
            failures: 0,
            verdicts: Verdicts::default(),
            needed: 0,
            slow_units: SlowUnits::default(),
        }
    }

    pub(super) fn first_lsn(&self) -> Lsn {
        self.wanted.from_lsn
    }

    /// Returns the LSN up to which the scan is complete. It exceeds every LSN once a bounded scan has ended.
    pub(super) fn covered(&self) -> Lsn {
        if self.has_ended() {
            Lsn::MAX
        } else {
            self.covered
        }
    }

    /// Returns true if the scan does not return frames of this lane.
    pub(super) fn leaves_out(&self, lane: u64) -> bool {
        self.wanted.except_lanes.contains(&lane)
    }

    pub(super) fn is_lost(&self) -> bool {
        matches!(self.state, State::Lost(_))
    }

    /// Returns the end of a range without gaps that has this LSN, if the stripe has returned one.
    pub(super) fn owns_from(&self, lsn: Lsn) -> Option<Lsn> {
        let item = self
            .items
            .get(self.items.partition_point(|it| it.last_lsn < lsn))?;
        let is_dense = item.frame.is_some() || item.count == item.last_lsn + 1 - item.first_lsn;
        (item.first_lsn <= lsn && is_dense).then_some(item.last_lsn)
    }

    /// Continues after LSNs that belong to other stripes.
    pub(super) fn skip(&mut self, through: Lsn) {
        (self.covered, self.state) = (through, State::Idle);
        (self.late, self.failures) = (None, 0);
        self.verdicts.clear();
    }

    /// Notes a wait for the unit, and changes to another one if it is always slow.
    pub(super) fn note_wait(&mut self, wait: Wait) {
        if !self.slow_units.note(self.asked, wait) {
            return;
        }
        let stripe = self.heard();
        // A unit of this process is only as slow as the follower itself.
        if holders(&stripe).any(|it| it.unit_id == self.asked && it.node_id == self.hub.node_id()) {
            return;
        }
        let may_answer =
            |it: &&v1::UnitRef| it.state() != v1::UnitState::Dead && !self.hub.was_late(it.unit_id);
        let units = holders(&stripe).filter(may_answer).map(|it| it.unit_id);
        let faster = self
            .slow_units
            .delays
            .choose(&self.asked, units, wait.ended);
        if let Some(turn) = holders(&stripe).position(|it| Some(it.unit_id) == faster) {
            tracing::debug!(
                stripe = stripe.stripe,
                unit = self.asked,
                "leaving a slow unit"
            );
            (self.state, self.late, self.turn) = (State::Idle, None, turn);
        }
    }

    fn has_ended(&self) -> bool {
        self.wanted.last_lsn != 0 && self.covered >= self.wanted.last_lsn
    }

    /// Reads until there is nothing more for now, or the buffer is full. `needed` is the LSN that the follower waits
    /// for. An error is final, except that [`StripeScan::skip`] ends LOST.
    pub(super) fn poll(&mut self, cx: &mut Context<'_>, needed: Lsn) -> Result<(), Refusal> {
        self.needed = needed;
        while !self.has_ended() && self.buffered_bytes < BUFFER_BYTES {
            let polled = match &mut self.state {
                State::Idle => {
                    self.state = State::Opening(self.open());
                    continue;
                }
                State::Lost(refusal) if self.covered < needed => return Err(refusal.clone()),
                State::Lost(_) => return Ok(()),
                State::Pausing(pause) => match pause.as_mut().poll(cx) {
                    Poll::Ready(()) => {
                        self.state = State::Idle;
                        continue;
                    }
                    Poll::Pending => return Ok(()),
                },
                State::Opening(opening) => opening.as_mut().poll(cx).map_ok(State::Open),
                State::Open(answers) => match Pin::new(answers).poll_next(cx) {
                    Poll::Ready(Some(Ok(batch))) => {
                        if let Err(refusal) = self.absorb(batch) {
                            self.failed(refusal)?;
                        }
                        continue;
                    }
                    Poll::Ready(Some(Err(refusal))) => Poll::Ready(Err(refusal)),
                    Poll::Ready(None) => Poll::Ready(Err(self.refusal("the unit stopped"))),
                    Poll::Pending => Poll::Pending,
                },
            };
            match polled {
                Poll::Ready(Ok(state)) => self.state = state,
                Poll::Ready(Err(refusal)) => self.failed(refusal)?,
                Poll::Pending if self.is_late(cx, needed) => {
                    self.answer_bytes = SHORT_ANSWER_BYTES;
                    self.hub.note_late(self.asked);
                    self.failed(self.refusal("the unit has not caught up"))?;
                }
                Poll::Pending => return Ok(()),
            }
        }
        Ok(())
    }

    fn refusal(&self, why: &str) -> Refusal {
        let what = format!(
            "stripe {} from LSN {}",
            self.stripe.stripe,
            self.covered + 1
        );
        Refusal::new(Code::Unavailable, what, why)
    }

    fn open(&mut self) -> Later<Result<Answers<v1::ScanBatch>, Refusal>> {
        self.stripe = self.heard();
        let (hub, stripe) = (self.hub.clone(), self.stripe.stripe);
        let turn = self.turn % self.copies();
        let unit = holders(&self.stripe).nth(turn).cloned();
        self.asked = unit.as_ref().map_or(0, |unit| unit.unit_id);
        let mut request = v1::ScanRequest {
            unit_id: 0,
            stripe,
            from_lsn: self.covered + 1,
            tags: self.wanted.tags.clone(),
            except_lanes: self.wanted.except_lanes.clone(),
            max_bytes: self.answer_bytes,
            last_lsn: self.wanted.last_lsn,
        };
        Box::pin(async move {
            let nobody = || Refusal::new(Code::Absent, format!("stripe {stripe}"), "has no units");
            let unit = unit.ok_or_else(nobody)?;
            request.unit_id = unit.unit_id;
            let address = hub.address(stripe, unit.unit_id).unwrap_or(unit.address);
            let scanned = async {
                let role = hub.connector.unit(unit.unit_id, &address).await?;
                role.scan(Caller::own(), request).await
            };
            retry::attempt(&hub, "scan", scanned).await
        })
    }

    fn is_late(&mut self, cx: &mut Context<'_>, needed: Lsn) -> bool {
        if self.covered >= needed {
            self.late = None;
            return false;
        }
        let (hub, time) = (&self.hub, LAG_TIME.pause(self.failures));
        let late = self.late.get_or_insert_with(|| {
            let env = hub.env.clone();
            Box::pin(async move { env.sleep(time).await })
        });
        late.as_mut().poll(cx).is_ready()
    }

    /// Returns the number of units with a copy, but at least 1. In a stripe without units, nothing is ever found.
    fn copies(&self) -> usize {
        holders(&self.stripe).count().max(1)
    }

    /// Decides if the records are LOST, or for which units to wait, based on the last known states of the units.
    fn judge(&self) -> Verdict {
        let units: Vec<v1::UnitRef> = holders(&self.heard()).cloned().collect();
        self.verdicts.judge(&units, self.hub.env.now())
    }

    /// Returns the last known state of the stripe. Its own units never change, but other units may have copied it.
    fn heard(&self) -> Arc<v1::StripeState> {
        let heard = self.hub.stripe(self.stripe.stripe);
        heard.unwrap_or_else(|| self.stripe.clone())
    }

    /// Changes to the next unit, and pauses after all of them have failed. If no copy has the LSN, it is LOST
    /// (LOG-R3).
    fn failed(&mut self, refusal: Refusal) -> Result<(), Refusal> {
        let units = self.copies();
        if refusal.code() == Code::Trimmed {
            return Err(refusal);
        }
        let now = self.hub.env.now();
        match self.asked {
            0 => return Err(self.lost("it has no units")),
            unit => self.verdicts.note(unit, &refusal, now),
        }
        if let Verdict::Lost(why) = self.judge() {
            self.state = State::Lost(self.lost(&why));
            return Ok(());
        }
        let stripe = self.stripe.stripe;
        tracing::debug!(%refusal, stripe, from_lsn = self.covered + 1, "asking the next unit");
        (self.late, self.turn, self.failures) = (None, self.turn + 1, self.failures + 1);
        if self.failures.is_multiple_of(REFRESH_AFTER) {
            self.hub.refresh();
        }
        let rounds = self.failures / units as u32;
        self.state = if (self.failures as usize).is_multiple_of(units) {
            let env = self.hub.env.clone();
            State::Pausing(Box::pin(
                async move { env.sleep(retry::pause(rounds)).await },
            ))
        } else {
            State::Idle
        };
        Ok(())
    }

    /// Returns the LSNs that no unit returns, as text: from the first one to at most the last.
    fn range(&self) -> String {
        let from = self.covered + 1;
        match self.needed.max(self.wanted.last_lsn) {
            last if last > from => format!("log from LSN {from} to at most {last}"),
            0 => format!("log from LSN {from}"),
            _ => format!("log at LSN {from}"),
        }
    }

    fn lost(&self, why: &str) -> Refusal {
        let stripe = self.stripe.stripe;
        let why = format!("no unit of stripe {stripe} has it: {why}");
        let advice = "Bring back the units' directories; the search for these records is repeated automatically";
        Refusal::new(Code::Lost, self.range(), why)
            .advice(advice)
            .at(self.covered + 1)
    }

    /// Returns the reason why the follower waits for this stripe, once all of its units have failed.
    pub(super) fn waits_for(&self) -> Option<Refusal> {
        if self.has_ended() || self.covered >= self.needed {
            return None;
        }
        let Verdict::Waits(why) = self.judge() else {
            return None;
        };
        let why = format!("stripe {}: {why}", self.stripe.stripe);
        let advice = "Start these units, or repair the network to them; reading then continues";
        let refusal = Refusal::new(Code::Unavailable, self.range(), why);
        Some(refusal.advice(advice).at(self.covered + 1))
    }

    fn absorb(&mut self, batch: v1::ScanBatch) -> Result<(), Refusal> {
        use v1::scan_item::Item as I;
        let before = self.covered;
        for item in batch.items {
            match item.item {
                Some(I::Frame(frame)) => self.absorb_frame(frame)?,
                Some(I::Skip(skip)) => self.absorb_skip(skip)?,
                Some(I::ProgressThroughLsn(lsn)) => self.covered = self.covered.max(lsn),
                None => {}
            }
        }
        if self.covered > before {
            (self.late, self.failures) = (None, 0);
            self.verdicts.clear();
        }
        Ok(())
    }

    fn absorb_frame(&mut self, scanned: v1::ScannedFrame) -> Result<(), Refusal> {
        let v1::ScannedFrame {
            first_lsn,
            cut_seq,
            log_time_us,
            lane,
            frame,
        } = scanned;
        let what = || format!("frame at LSN {first_lsn} of stripe {}", self.stripe.stripe);
        let frame = Frame::parse(frame)
            .map_err(|e| Refusal::new(Code::Corrupt, what(), e.to_string()).at(first_lsn))?;
        let last_lsn = first_lsn + u64::from(frame.header.count) - 1;
        if frame.header.lane != lane {
            return Err(Refusal::new(
                Code::Corrupt,
                what(),
                "it belongs to another lane",
            ));
        }
        if last_lsn <= self.covered {
            return Ok(());
        }
        let count = last_lsn - self.covered.max(first_lsn - 1);
        self.buffered_bytes += frame.bytes().len();
        let frame = Some(FrameAt {
            first_lsn,
            cut_seq,
            log_time_us,
            frame,
        });
        self.items.push_back(Item {
            first_lsn,
            last_lsn,
            count,
            frame,
        });
        self.covered = last_lsn;
        Ok(())
    }

    fn absorb_skip(&mut self, skip: v1::Skip) -> Result<(), Refusal> {
        let v1::Skip {
            mut first_lsn,
            last_lsn,
            mut count,
        } = skip;
        if last_lsn < first_lsn || count > last_lsn - first_lsn + 1 {
            return Err(self.refusal("the unit has skipped more records than there can be"));
        }
        if last_lsn <= self.covered {
            return Ok(());
        }
        if first_lsn <= self.covered {
            // The scan began inside this skip's frame, so only the rest of it counts.
            count = count.saturating_sub(self.covered + 1 - first_lsn);
            first_lsn = self.covered + 1;
        }
        self.covered = last_lsn;
        let joins = self.items.len() >= SKIPS_KEPT;
        match self
            .items
            .back_mut()
            .filter(|last| joins && last.frame.is_none())
        {
            Some(last) => {
                last.last_lsn = last_lsn;
                last.count += count;
            }
            None => self.items.push_back(Item {
                first_lsn,
                last_lsn,
                count,
                frame: None,
            }),
        }
        Ok(())
    }

    /// Takes everything at or below `through` from the buffer.
    pub(super) fn take(&mut self, through: Lsn, frames: &mut Vec<FrameAt>) -> Answered {
        let mut answered = Answered::default();
        while let Some(item) = self.items.front() {
            if item.last_lsn > through {
                if item.first_lsn <= through {
                    answered.straddling = item.count;
                }
                break;
            }
            answered.count += item.count;
            if let Some(frame) = self.items.pop_front().and_then(|item| item.frame) {
                self.buffered_bytes -= frame.frame.bytes().len();
                frames.push(frame);
            }
        }
        answered
    }
}

/// Returns the position of the unit that is asked first. A unit of the process `node_id` needs no messages (LOG-R3).
/// Otherwise, processes that scan the same stripe begin with different units. One that was late is chosen only if all were.
fn first_turn(
    units: &[v1::UnitRef],
    node_id: Option<u64>,
    was_late: impl Fn(&v1::UnitRef) -> bool,
    chance: u64,
) -> usize {
    let random = (chance % units.len().max(1) as u64) as usize;
    let turns = (random..units.len()).chain(0..random);
    let rank = |turn: &usize| {
        (
            was_late(&units[*turn]),
            Some(units[*turn].node_id) != node_id,
        )
    };
    turns.min_by_key(rank).unwrap_or(random)
}

#[cfg(test)]
mod tests {
    use super::{first_turn, v1};

    #[test]
    fn a_unit_of_the_same_process_is_asked_first() {
        let units = [7, 8, 9].map(|node_id| v1::UnitRef {
            node_id,
            ..Default::default()
        });
        let turns =
            |node_id: Option<u64>| [0, 1, 2].map(|n| first_turn(&units, node_id, |_| false, n));
        assert_eq!(turns(Some(8)), [1, 1, 1]);
        assert_eq!(turns(Some(4)), [0, 1, 2]);
        assert_eq!(turns(None), [0, 1, 2]);
        assert_eq!(first_turn(&[], Some(8), |_| false, 5), 0);
        assert_eq!(first_turn(&units, Some(8), |it| it.node_id == 8, 1), 2);
    }
}
