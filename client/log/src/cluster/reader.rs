//! Reads the log for a follower: first from the stamps of units, then cut by cut from where this process began to
//! listen (LOG-R1).
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::task::{Context, Poll};

use dfs_wire::{Code, Refusal, Tag};
use tokio::time::Instant;

use super::cut_queue::{CutEvent, CutQueue, Segment};
use super::hub::{CutHub, Known};
use super::scan::{Answered, StripeScan, Wanted};
use super::slow_units::Wait;
use crate::follower::Source;
use crate::shared_log::{Batch, Event, Follow, FrameAt, Lsn, wants};

/// A batch is returned once it has this many bytes of frames, which are four steps of a fold.
const BATCH_BYTES: usize = 4 << 20;
/// A batch is returned once it has this many events. This bound applies if frames are small.
const BATCH_EVENTS: usize = 1024;
/// A stripe's scan is closed after this many cuts without frames of other processes. Most processes only write.
const IDLE_CUTS_MAX: u32 = 256;
/// So many stripes are scanned before the reader has reached their first LSN. Each of them takes up to 8 MiB.
const STRIPES_AHEAD: usize = 4;

pub(super) struct Reader {
    hub: Arc<CutHub>,
    tags: Vec<Tag>,
    own: bool,
    /// The first LSN that was not returned yet.
    next: Lsn,
    /// Frames that end after this LSN need not be returned.
    bound: Lsn,
    /// The end from which `queue` has the cuts. Below it, the stamps of units give the order.
    joined: Known,
    queue: Arc<CutQueue>,
    past: Option<Past>,
    cuts: VecDeque<Arc<CutEvent>>,
    /// The number of segments of the front cut that were returned.
    segments_done: usize,
    tails: BTreeMap<u64, Tail>,
    log_time_us: u64,
    events: Vec<Event>,
    bytes: usize,
}

/// A scan of all stripes over [from, joined).
struct Past {
    /// They are sorted by their first LSNs.
    scans: Vec<StripeScan>,
    from: Lsn,
    counted: u64,
}

/// An endless scan of one stripe.
struct Tail {
    scan: StripeScan,
    /// The LSN from which `expected` and `counted` count.
    from: Lsn,
    /// The number of the stripe's records according to the cuts, and according to the unit's answers.
    expected: u64,
    counted: u64,
    idle_cuts: u32,
    /// Since when the follower has waited for the unit to return the current segment.
    waiting_since: Option<Instant>,
}

impl Source for Reader {
    fn poll_batch(&mut self, cx: &mut Context<'_>) -> Poll<Result<Batch, Refusal>> {
        loop {
            if self.next > self.bound {
                return Poll::Pending;
            }
            let before = self.next;
            let polled = if self.past.is_some() {
                self.poll_past(cx)
            } else if self.queue.has_lagged() {
                self.join();
                continue;
            } else {
                self.poll_cuts(cx)
            };
            if let Err(refusal) = polled {
                // LOG-I15: the reader may have started before its process heard of a trim.
                if matches!(refusal.code(), Code::Corrupt | Code::Lost) {
                    self.hub.check_trim(self.next)?;
                }
                return Poll::Ready(Err(refusal));
            }
            if self.next > before {
                return Poll::Ready(Ok(self.batch()));
            }
            let lagged = self.past.is_none() && self.queue.has_lagged();
            if !lagged && polled == Ok(false) {
                return Poll::Pending;
            }
        }
    }

    fn waits_for(&self) -> Option<Refusal> {
        let past = self.past.iter().flat_map(|past| &past.scans);
        let tails = self.tails.values().map(|tail| &tail.scan);
        past.chain(tails).find_map(StripeScan::waits_for)
    }
}

impl Reader {
    /// The hub must have received its first Base.
    pub(super) fn new(hub: Arc<CutHub>, from: Lsn, bound: Lsn, what: Follow) -> Reader {
        let mut reader = Reader {
            hub,
            tags: what.tags,
            own: what.own,
            next: from.max(1),
            bound,
            joined: Known::default(),
            queue: Arc::default(),
            past: None,
            cuts: VecDeque::new(),
            segments_done: 0,
            tails: BTreeMap::new(),
            log_time_us: 0,
            events: Vec::new(),
            bytes: 0,
        };
        reader.join();
        reader
    }

    /// Starts to receive cuts. Earlier records that were not returned yet are read from units.
    fn join(&mut self) {
        self.joined = self.hub.join(&self.queue);
        self.cuts.clear();
        self.segments_done = 0;
        self.tails.clear();
        let through = self.joined.next_lsn.saturating_sub(1).min(self.bound);
        if self.next > through {
            return;
        }
        let from = self.next;
        let scan = |stripe: Arc<dfs_wire::v1::StripeState>| {
            // The stripe has no records below its first LSN, so do not wait for its units there: they may be away.
            let from_lsn = from.max(stripe.first_lsn);
            let last_lsn = if stripe.closed {
                stripe.last_lsn.min(through)
            } else {
                through
            };
            let tags = self.tags.iter().map(|tag| tag.0).collect();
            let wanted = Wanted {
                from_lsn,
                last_lsn,
                tags,
                except_lanes: Vec::new(),
            };
            StripeScan::new(self.hub.clone(), stripe, wanted)
        };
        let mut scans = Vec::from_iter(self.hub.stripes(from, through).into_iter().map(scan));
        scans.sort_by_key(StripeScan::first_lsn);
        self.past = Some(Past {
            scans,
            from,
            counted: 0,
        });
    }

    fn batch(&mut self) -> Batch {
        self.bytes = 0;
        let (lsn, log_time_us) = (self.next - 1, self.log_time_us);
        let mut events = std::mem::take(&mut self.events);
        events.push(Event::Through { lsn, log_time_us });
        Batch { events }
    }

    fn is_full(&self) -> bool {
        self.bytes >= BATCH_BYTES || self.events.len() >= BATCH_EVENTS
    }

    fn give(&mut self, at: FrameAt) {
        if wants(&self.tags, &at.frame.header.tags) {
            self.bytes += at.frame.bytes().len();
            self.events.push(Event::Frame(at));
        }
    }

    /// Merges the answers of all stripes. Returns false if there is nothing more for now.
    fn poll_past(&mut self, cx: &mut Context<'_>) -> Result<bool, Refusal> {
        let Some(mut past) = self.past.take() else {
            return Ok(false);
        };
        let last = (self.joined.next_lsn - 1).min(self.bound);
        past.poll(cx, self.next, last)?;
        let covered = past
            .scans
            .iter()
            .map(StripeScan::covered)
            .fold(last, Lsn::min);
        if covered >= self.next {
            let (mut frames, mut straddling) = (Vec::new(), 0);
            for scan in &mut past.scans {
                let answered = scan.take(covered, &mut frames);
                past.counted += answered.count;
                straddling += answered.straddling;
            }
            let answered = Answered {
                count: past.counted,
                straddling,
            };
            check_coverage(past.from, covered, covered + 1 - past.from, &answered)?;
            frames.sort_unstable_by_key(|at| at.first_lsn);
            for at in frames {
                self.log_time_us = self.log_time_us.max(at.log_time_us);
                self.give(at);
            }
            self.next = covered + 1;
        }
        if covered < last {
            self.past = Some(past);
        } else if last < self.bound {
            self.log_time_us = self.joined.log_time_us;
        }
        Ok(false)
    }

    /// Returns cuts in order: own frames at once, those of others when their stripes have answered.
    fn poll_cuts(&mut self, cx: &mut Context<'_>) -> Result<bool, Refusal> {
        while !self.is_full() {
            let Some(cut) = self.cuts.front().cloned() else {
                self.cuts = self.queue.take(cx);
                if self.cuts.is_empty() {
                    return Ok(false);
                }
                continue;
            };
            while let Some(segment) = cut.segments.get(self.segments_done) {
                if segment.last_lsn >= self.next {
                    match self.poll_segment(cx, &cut, segment) {
                        Ok(true) => {}
                        // LOG-R4: this LSN was returned already. A new scan begins after it.
                        Err(lost) if lost.code() == Code::Lost && lost.get().lsn < self.next => {
                            self.tails.remove(&segment.stripe);
                            continue;
                        }
                        stopped => return stopped,
                    }
                }
                self.segments_done += 1;
            }
            self.log_time_us = cut.log_time_us;
            self.cuts.pop_front();
            self.segments_done = 0;
            self.tails.retain(|_, tail| {
                tail.idle_cuts += 1;
                tail.idle_cuts <= IDLE_CUTS_MAX
            });
        }
        Ok(true)
    }

    /// Returns false if the stripe has not answered yet.
    fn poll_segment(
        &mut self,
        cx: &mut Context<'_>,
        cut: &CutEvent,
        segment: &Segment,
    ) -> Result<bool, Refusal> {
        let own = if self.own { segment.own.as_ref() } else { None };
        if let Some(frames) = own {
            if let Some(tail) = self.tails.get_mut(&segment.stripe) {
                tail.pass(cx, segment)?;
            }
            let next = self.next;
            frames
                .iter()
                .filter(|at| at.last_lsn() >= next)
                .for_each(|at| self.give(at.clone()));
        } else {
            let from = self.next.max(segment.first_lsn);
            let tail = self.tails.get(&segment.stripe);
            if tail.is_none_or(|tail| tail.scan.leaves_out(segment.lane)) {
                self.open_tail(segment.stripe, from)?;
            }
            loop {
                let tail = self.tails.get_mut(&segment.stripe).expect("just opened");
                let (through, frames) = tail.read(cx, segment)?;
                if through < self.next {
                    tail.waiting_since.get_or_insert_with(|| self.hub.env.now());
                    return Ok(false);
                }
                if let Some(begun) = tail.waiting_since.take() {
                    let (cut_at, ended) = (cut.heard_at, self.hub.env.now());
                    tail.scan.note_wait(Wait {
                        cut_at,
                        begun,
                        ended,
                    });
                }
                frames.into_iter().for_each(|at| self.give(at));
                self.next = through + 1;
                if through == segment.last_lsn {
                    return Ok(true);
                }
            }
        }
        self.next = segment.last_lsn + 1;
        Ok(true)
    }

    fn open_tail(&mut self, stripe: u64, from: Lsn) -> Result<(), Refusal> {
        let unknown = || Refusal::new(Code::Absent, format!("stripe {stripe}"), "never opened");
        let state = self.hub.stripe(stripe).ok_or_else(unknown)?;
        let mut except_lanes = match self.own {
            true => self.hub.own_lanes(),
            false => Vec::new(),
        };
        // A lane that was searched for may have been found since. Cuts that wait here came without its frames, so the
        // scan must return them.
        let waiting = self.cuts.iter().flat_map(|cut| &cut.segments);
        for segment in waiting.filter(|segment| segment.own.is_none()) {
            except_lanes.retain(|lane| *lane != segment.lane);
        }
        let tags = self.tags.iter().map(|tag| tag.0).collect();
        let wanted = Wanted {
            from_lsn: from,
            last_lsn: 0,
            tags,
            except_lanes,
        };
        let scan = StripeScan::new(self.hub.clone(), state, wanted);
        let tail = Tail {
            scan,
            from,
            expected: 0,
            counted: 0,
            idle_cuts: 0,
            waiting_since: None,
        };
        self.tails.insert(stripe, tail);
        Ok(())
    }
}

impl Past {
    /// Polls the scans that begin up to `next`, and a few more. An LSN is LOST only if no other stripe has it (LOG-R4).
    fn poll(&mut self, cx: &mut Context<'_>, next: Lsn, last: Lsn) -> Result<(), Refusal> {
        let begun = self.scans.partition_point(|it| it.first_lsn() <= next);
        loop {
            let mut lost = Vec::new();
            for (at, scan) in self
                .scans
                .iter_mut()
                .enumerate()
                .take(begun + STRIPES_AHEAD)
            {
                match scan.poll(cx, last) {
                    Err(refusal) if scan.is_lost() => lost.push((at, refusal)),
                    polled => polled?,
                }
            }
            let Some((at, refusal)) = lost.into_iter().min_by_key(|(_, it)| it.get().lsn) else {
                return Ok(());
            };
            let covered = self.scans[at].covered();
            let mut through = covered;
            while let Some(end) = self.scans.iter().find_map(|it| it.owns_from(through + 1)) {
                through = end;
            }
            if through == covered {
                let may_have = |scan: &StripeScan| !scan.is_lost() && scan.covered() <= covered;
                return match self.scans.iter().any(may_have) {
                    true => Ok(()),
                    false => Err(refusal),
                };
            }
            self.scans[at].skip(through);
        }
    }
}

impl Tail {
    /// Counts a segment that was delivered from memory. The unit will report it too, sooner or later.
    fn pass(&mut self, cx: &mut Context<'_>, segment: &Segment) -> Result<(), Refusal> {
        self.scan.poll(cx, 0)?;
        self.expected += segment.count();
        self.counted += self.scan.take(segment.last_lsn, &mut Vec::new()).count;
        Ok(())
    }

    /// Returns the frames of the segment that the stripe has returned and the follower has not, and the LSN up to
    /// which the answer is complete.
    fn read(
        &mut self,
        cx: &mut Context<'_>,
        segment: &Segment,
    ) -> Result<(Lsn, Vec<FrameAt>), Refusal> {
        self.idle_cuts = 0;
        self.scan.poll(cx, segment.last_lsn)?;
        let through = self.scan.covered().min(segment.last_lsn);
        let mut frames = Vec::new();
        if through < segment.first_lsn {
            return Ok((through, frames));
        }
        let answered = self.scan.take(through, &mut frames);
        self.counted += answered.count;
        let expected = self.expected + (through + 1 - segment.first_lsn.max(self.from));
        let answered = Answered {
            count: self.counted,
            ..answered
        };
        check_coverage(self.from, through, expected, &answered)?;
        if through == segment.last_lsn {
            self.expected = expected;
        }
        // Before the segment there are only own frames, of a lane that was opened after the scan began.
        frames.retain(|at| at.last_lsn() >= segment.first_lsn);
        frames.iter().try_for_each(|at| check_place(segment, at))?;
        Ok((through, frames))
    }
}

/// Checks that the cut and the unit agree on the place of a frame.
fn check_place(segment: &Segment, at: &FrameAt) -> Result<(), Refusal> {
    let header = &at.frame.header;
    let idx = at
        .first_lsn
        .checked_sub(segment.first_lsn)
        .map(|n| n + segment.from_idx);
    if header.lane == segment.lane && Some(header.first_idx) == idx {
        return Ok(());
    }
    let why = format!("by the cut, lane {} belongs there", segment.lane);
    let what = format!("frame at LSN {}", at.first_lsn);
    Err(Refusal::new(Code::Corrupt, what, why).at(at.first_lsn))
}

/// Checks that frames and skips add up to the records of the stripe (LOG-R2). A skip that extends beyond `through`
/// can only be counted approximately until its end is reached.
fn check_coverage(
    from: Lsn,
    through: Lsn,
    expected: u64,
    answered: &Answered,
) -> Result<(), Refusal> {
    let Answered { count, straddling } = *answered;
    if count <= expected && expected <= count + straddling {
        return Ok(());
    }
    let what = format!("answers for LSN {from} to {through}");
    let why = format!("units answered for {count} of {expected} records (LOG-R2)");
    Err(Refusal::new(Code::Corrupt, what, why).at(from))
}
