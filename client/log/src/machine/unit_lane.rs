//! The state of a lane for one unit: what was sent to it, what it has confirmed, and if it is left alone for a while.
use std::time::Duration;

use dfs_env::Backoff;
use dfs_wire::v1;

/// Bytes in flight before the unit has stated its window.
const FIRST_WINDOW_BYTES: u64 = 1 << 20;
/// A unit that refused frames is tried again after this time, which doubles. The sequencer will probably announce the lane to it soon.
/// A full disk that gets free space is noticed within the longest pause.
const HOLD: Backoff = Backoff {
    first: Duration::from_millis(2),
    longest: Duration::from_millis(200),
};
/// A unit that reports gaps below all kept frames is given up after this many in a row. A single report may answer an
/// old request.
const STRIKES_MAX: u32 = 8;
/// The same bound while a unit is tried again. Its peers need some seconds to give it what it lacks.
const TRIAL_STRIKES_MAX: u32 = 32;
/// A unit that was given up is tried again after this time, which doubles (LOG-A3).
const TRIAL_AFTER: Backoff = Backoff {
    first: Duration::from_secs(2),
    longest: Duration::from_secs(30),
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Link {
    Away,
    Ready,
    /// The unit refused what was sent. Nothing more is sent until the hold is over.
    Held,
    /// The unit missed more than is kept (LOG-A3), or has lost data.
    GivenUp,
}

#[derive(Debug)]
pub(super) struct UnitLane {
    pub(super) unit_id: u64,
    pub(super) link: Link,
    /// All three are ends of frames: sent on this stream, staged, and durable.
    pub(super) sent_idx: u64,
    pub(super) staged_idx: u64,
    pub(super) durable_idx: u64,
    pub(super) window_bytes: u64,
    pub(super) full: bool,
    holds: u32,
    strikes: u32,
    /// The unit was given up and is tried again. It is not known yet if it has caught up.
    pub(super) on_trial: bool,
    trials: u32,
}

impl UnitLane {
    pub(super) fn new(unit_id: u64) -> UnitLane {
        UnitLane {
            unit_id,
            link: Link::Away,
            sent_idx: 0,
            staged_idx: 0,
            durable_idx: 0,
            window_bytes: FIRST_WINDOW_BYTES,
            full: false,
            holds: 0,
            strikes: 0,
            on_trial: false,
            trials: 0,
        }
    }

    pub(super) fn connected(&mut self, from: u64) {
        if self.link != Link::GivenUp {
            self.link = Link::Ready;
            (self.sent_idx, self.staged_idx) = (from, from);
        }
    }

    pub(super) fn disconnected(&mut self) {
        if self.link != Link::GivenUp {
            self.link = Link::Away;
        }
    }

    pub(super) fn resume(&mut self, from: u64) {
        if self.link == Link::Held {
            self.link = Link::Ready;
            self.sent_idx = from;
        }
    }

    pub(super) fn give_up(&mut self) {
        self.link = Link::GivenUp;
        self.on_trial = false;
    }

    /// Tries a unit again that was given up. It may have got the frames that are no longer kept here from its peers
    /// (LOG-A3).
    pub(super) fn try_again(&mut self) {
        if self.link == Link::GivenUp {
            self.link = Link::Away;
            (self.on_trial, self.trials) = (true, self.trials + 1);
            (self.holds, self.strikes) = (0, 0);
        }
    }

    /// Returns how long a unit that was given up is left alone.
    pub(super) fn trial_after(&self) -> Option<Duration> {
        (self.link == Link::GivenUp).then(|| TRIAL_AFTER.pause(self.trials))
    }

    /// Ends the lane at `final_length`. Nothing beyond it is sent or awaited.
    pub(super) fn end_at(&mut self, final_length: u64) {
        for idx in [
            &mut self.sent_idx,
            &mut self.staged_idx,
            &mut self.durable_idx,
        ] {
            *idx = final_length.min(*idx);
        }
    }

    pub(super) fn hold(&self) -> Option<Duration> {
        (self.link == Link::Held).then(|| HOLD.pause(self.holds.saturating_sub(1)))
    }

    /// `staged` is the staged index of the credit, rounded down to the start of a kept frame.
    pub(super) fn credit(
        &mut self,
        credit: &v1::Credit,
        staged: u64,
        kept_from: u64,
        end_idx: u64,
    ) {
        let was_full = std::mem::replace(&mut self.full, credit.full);
        self.window_bytes = credit.window_bytes;
        self.durable_idx = self.durable_idx.max(credit.durable_idx.min(end_idx));
        if credit.gap {
            self.staged_idx = staged;
            self.strikes += u32::from(credit.staged_idx < kept_from);
        } else if staged > self.staged_idx {
            (self.holds, self.strikes) = (0, 0);
            if self.link != Link::GivenUp {
                (self.on_trial, self.trials) = (false, 0);
            }
            self.staged_idx = staged;
        }
        self.sent_idx = self.sent_idx.max(self.staged_idx);
        let waits = self.sent_idx > self.staged_idx;
        let strikes_max = match self.on_trial {
            true => TRIAL_STRIKES_MAX,
            false => STRIKES_MAX,
        };
        if self.strikes >= strikes_max {
            self.give_up();
        } else if credit.gap || credit.unknown_lane || (credit.full && waits) {
            self.refused();
        } else if self.link == Link::Held && (!waits || (was_full && !credit.full)) {
            self.link = Link::Ready;
            self.sent_idx = self.staged_idx;
        }
    }

    fn refused(&mut self) {
        if self.link == Link::Ready {
            self.link = Link::Held;
            self.holds += 1;
        }
    }
}
