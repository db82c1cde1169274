//! Decides when an answer of a unit is late, and how many requests readers may make because of that.

use std::collections::VecDeque;
use std::time::Duration;

/// The number of durations that are kept for each size: enough for a percentile, and few enough to follow the load.
const KEPT: usize = 200;
/// With fewer durations, the percentile would depend on single reads.
const ENOUGH: usize = 20;
/// An answer counts as late after this time if there are too few others to compare it with.
const UNKNOWN: Duration = Duration::from_millis(250);
/// An answer is never late before this time, because timers have steps of a millisecond.
const LEAST: Duration = Duration::from_millis(1);
/// A longer piece takes longer, so pieces are compared with others of about the same size. These are the upper limits
/// of the smaller sizes, in bytes.
const SIZES: [u32; 2] = [64 << 10, 1 << 20];

/// The durations of recent loads, by size.
#[derive(Default)]
pub(crate) struct Durations {
    of_size: [VecDeque<Duration>; SIZES.len() + 1],
}

impl Durations {
    /// Adds the duration of a load. If the reader has stopped waiting for it, this is the time that it has waited.
    pub(crate) fn add(&mut self, bytes: u32, took: Duration) {
        let kept = &mut self.of_size[size(bytes)];
        if kept.len() >= KEPT {
            kept.pop_front();
        }
        kept.push_back(took);
    }

    /// Returns the 95th percentile of recent loads of about this size.
    pub(crate) fn late_after(&self, bytes: u32) -> Duration {
        let kept = &self.of_size[size(bytes)];
        if kept.len() < ENOUGH {
            return UNKNOWN;
        }
        let mut sorted: Vec<Duration> = kept.iter().copied().collect();
        let at = sorted.len() * 95 / 100;
        (*sorted.select_nth_unstable(at).1).max(LEAST)
    }
}

/// Returns whether the reader's own link is the likely cause: several units are `sending`, and none has finished in a long
/// time. A further request would then only delay them.
pub(crate) fn is_link_full(sending: usize, waited: Duration) -> bool {
    sending > 1 && waited >= UNKNOWN
}

fn size(bytes: u32) -> usize {
    SIZES.partition_point(|limit| *limit < bytes)
}

/// Readers may make one more request for this many that they need: 4 %. If all units are slow, all answers are late,
/// and a second request for each would make them slower.
const REQUESTS_FOR_ONE: u32 = 25;
/// The number of further requests that a new client may make. It may read only one file.
const AT_FIRST: u32 = 8;
/// The largest number of further requests at one time. It bounds the load that many clients cause together when a
/// unit becomes slow.
const AT_ONCE_MAX: u32 = 32;

/// The requests that readers may make beyond those that they need.
pub(crate) struct Further {
    /// Counted so that each request costs [`REQUESTS_FOR_ONE`].
    saved: u32,
}

impl Default for Further {
    fn default() -> Further {
        Further {
            saved: AT_FIRST * REQUESTS_FOR_ONE,
        }
    }
}

impl Further {
    /// Counts a request that a reader needs.
    pub(crate) fn earn(&mut self) {
        self.saved = (self.saved + 1).min(AT_ONCE_MAX * REQUESTS_FOR_ONE);
    }

    /// Returns whether this many further requests may be made now, and counts them.
    pub(crate) fn take(&mut self, requests: u32) -> bool {
        let left = self.saved.checked_sub(requests * REQUESTS_FOR_ONE);
        self.saved = left.unwrap_or(self.saved);
        left.is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn late_is_what_takes_longer_than_most_of_its_size() {
        let mut durations = Durations::default();
        let ms = Duration::from_millis;
        for took in 1..ENOUGH as u64 {
            durations.add(5000, ms(took));
        }
        assert_eq!(durations.late_after(5000), UNKNOWN);
        for took in 1..=KEPT as u64 {
            durations.add(5000, ms(took));
            durations.add(8 << 20, ms(10 * took));
        }
        assert_eq!(durations.late_after(1), ms(191));
        assert_eq!(durations.late_after(2 << 20), ms(1910));
        assert_eq!(durations.late_after(70_000), UNKNOWN);
    }

    #[test]
    fn further_requests_are_a_small_share() {
        let (mut further, mut made) = (Further::default(), 0);
        for _ in 0..10_000 {
            further.earn();
            made += u32::from(further.take(1));
        }
        assert_eq!(made, 10_000 / REQUESTS_FOR_ONE + AT_FIRST);
    }
}
