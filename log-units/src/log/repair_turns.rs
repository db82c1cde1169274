//! Chooses the missing part of the log that is fetched next. A part that nobody has does not keep the others waiting.

use std::collections::BTreeMap;
use std::time::Duration;

use dfs_env::Backoff;
use tokio::time::Instant;

use crate::unit::events::{Unknown, WANTS_MAX};
use crate::unit::lane::Want;

/// If a lane does not grow for this time, its appender is not sending the missing end. It is longer than the time for
/// which an appender may pause.
pub(super) const PATIENCE: Duration = Duration::from_millis(250);
/// The pause after a fetch that did not return the requested data. It doubles up to the second value.
const PAUSES: Backoff = Backoff {
    first: Duration::from_millis(200),
    longest: Duration::from_secs(10),
};
/// Missing parts are searched for in pages of [`WANTS_MAX`]. The next page follows after this time.
const PAGE_FOR: Duration = Duration::from_secs(10);

/// The start of a missing part.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Place {
    Stamps { copied: Option<u64>, lsn: u64 },
    Frames { lane: u64, idx: u64 },
}

/// The earlier attempts, and the parts that may still arrive by themselves.
#[derive(Default)]
pub(super) struct Memory {
    /// For each lane, the idx up to which it is held, and since when.
    tails: BTreeMap<u64, (u64, Instant)>,
    /// The number of attempts for each part that is still missing, and the time of the next attempt.
    tried: BTreeMap<Place, (u32, Instant)>,
    /// The place where the last check ended, so that all lanes get their turn.
    last: Option<Place>,
    /// The number of missing parts before the present page.
    skipped: usize,
    page_until: Option<Instant>,
    /// The value of `turn` when the page began.
    page_turn: usize,
    /// Selects the first unit to ask.
    pub(super) turn: usize,
    /// Addresses of units that were not found at the address from the sequencer.
    pub(super) addresses: BTreeMap<u64, String>,
}

pub(super) enum Due {
    Frames(Want),
    Stamps(Unknown),
    /// Something is missing, but it is too early to fetch it.
    Later,
    Nothing,
}

impl Unknown {
    pub(super) fn place(&self) -> Place {
        Place::Stamps {
            copied: self.copied,
            lsn: self.lsns.start,
        }
    }
}

impl Want {
    pub(super) fn place(&self) -> Place {
        Place::Frames {
            lane: self.lane,
            idx: self.first_idx,
        }
    }
}

impl Memory {
    /// `page` returns the missing parts after a number of others.
    pub(super) fn next(
        &mut self,
        now: Instant,
        page: impl FnOnce(usize) -> (Vec<Want>, Vec<Unknown>),
    ) -> Due {
        let (wants, unknown) = page(self.skipped);
        self.keep(&wants, &unknown);
        if self.skipped == 0 && wants.is_empty() && unknown.is_empty() {
            self.page_until = None;
            return Due::Nothing;
        }
        let count = wants.len().max(unknown.len());
        let frames = wants.into_iter().filter(|it| self.is_due(it, now));
        let mut due: Vec<_> = frames.map(|it| (it.place(), Due::Frames(it))).collect();
        let stamps = unknown
            .into_iter()
            .filter(|it| self.may_try(it.place(), now));
        due.extend(stamps.map(|it| (it.place(), Due::Stamps(it))));
        // A part that grows is always at a new place.
        let are_tried = due.iter().all(|(place, _)| self.tried.contains_key(place))
            || self.turn > self.page_turn + 2 * WANTS_MAX;
        if count == 0 || are_tried && now >= *self.page_until.get_or_insert(now + PAGE_FOR) {
            self.skipped = if count < WANTS_MAX {
                0
            } else {
                self.skipped + WANTS_MAX
            };
            (self.page_until, self.page_turn) = (Some(now + PAGE_FOR), self.turn);
        }
        let next = due
            .into_iter()
            .min_by_key(|(place, _)| (Some(*place) <= self.last, *place));
        next.map_or(Due::Later, |(_, due)| due)
    }

    fn is_due(&mut self, want: &Want, now: Instant) -> bool {
        if want.is_tail {
            let tail = self.tails.entry(want.lane).or_insert((want.first_idx, now));
            if tail.0 != want.first_idx {
                *tail = (want.first_idx, now);
            }
            if now < tail.1 + PATIENCE {
                return false;
            }
        }
        self.may_try(want.place(), now)
    }

    fn may_try(&self, place: Place, now: Instant) -> bool {
        self.tried
            .get(&place)
            .is_none_or(|(_, until)| now >= *until)
    }

    /// Records an attempt, whether it succeeded or not. If the part is still missing, it is not requested again
    /// immediately. If a fetch has brought some of it, the rest begins at another place.
    pub(super) fn tried(&mut self, place: Place, now: Instant) {
        self.turn += 1;
        self.last = Some(place);
        let (times, until) = self.tried.entry(place).or_insert((0, now));
        (*times, *until) = (*times + 1, now + PAUSES.pause(*times));
    }

    /// Forgets parts that are no longer missing.
    fn keep(&mut self, wants: &[Want], unknown: &[Unknown]) {
        let stamps = |place: &Place| unknown.iter().any(|unknown| unknown.place() == *place);
        let lacks = |place: &Place| wants.iter().any(|want| want.place() == *place);
        self.tried.retain(|place, _| lacks(place) || stamps(place));
        self.tails
            .retain(|lane, _| wants.iter().any(|want| want.is_tail && want.lane == *lane));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use dfs_env::Env;
    use std::collections::BTreeSet;

    #[tokio::test(start_paused = true)]
    async fn a_gap_that_nobody_fills_does_not_delay_other_stripes() {
        let place = |copied| {
            let (lsns, stripes) = (5..9, Vec::new());
            Unknown {
                lsns,
                stripes,
                copied,
            }
            .place()
        };
        let (mut memory, now) = (Memory::default(), Env::real().now());
        memory.tried(place(None), now);
        memory.tried(place(Some(2)), now);
        let due = [None, Some(2), Some(3)].map(|copied| memory.may_try(place(copied), now));
        assert_eq!(due, [false, false, true]);
    }

    #[tokio::test(start_paused = true)]
    async fn every_missing_part_gets_its_turn_although_each_attempt_fails() {
        let want = |lane| Want {
            lane,
            first_idx: 0,
            chain: None,
            anchors: Vec::new(),
            is_tail: lane % 2 == 0,
        };
        let gap = |stripe| Unknown {
            lsns: 5..9,
            stripes: Vec::new(),
            copied: Some(stripe),
        };
        let page = |skipped| {
            let ids = |count: u64| (0..count).skip(skipped).take(WANTS_MAX);
            (ids(150).map(want).collect(), ids(70).map(gap).collect())
        };
        for each_takes in [50, 5_000].map(Duration::from_millis) {
            let (mut memory, mut now) = (Memory::default(), Env::real().now());
            let mut asked = BTreeSet::new();
            for _ in 0..1_000 {
                now += each_takes;
                let place = match memory.next(now, page) {
                    Due::Frames(want) => want.place(),
                    Due::Stamps(gap) => gap.place(),
                    Due::Later | Due::Nothing => continue,
                };
                memory.tried(place, now);
                asked.insert(place);
            }
            assert_eq!(asked.len(), 220, "{each_takes:?}");
        }
    }
}
