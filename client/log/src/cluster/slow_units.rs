//! Decides when a follower leaves a unit that always answers, but slowly (LOG-R3). Pure.
//!
//! Appends need only W units, so they hide a slow one. A follower reads from a single unit, and would pass its delay on to
//! all reads, and with several shards to all changes.
use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;

/// A healthy unit gets a cut at the same time as the follower, and answers within a millisecond or two.
const SLOW_FROM: Duration = Duration::from_millis(10);
/// So many consecutive answers must be slow. Fewer can come from one pause of the follower itself.
const SLOW_ANSWERS: u32 = 8;
/// A unit is tried again after this time. Trying a slower one delays some answers.
const KNOWN_FOR: Duration = Duration::from_secs(600);

#[derive(Default)]
pub(super) struct SlowUnits {
    current: Option<SlowRun>,
    known: BTreeMap<u64, Known>,
}

/// The consecutive slow answers of one unit.
#[derive(Clone, Copy)]
struct SlowRun {
    unit: u64,
    answers: u32,
    shortest: Duration,
}

#[derive(Clone, Copy)]
struct Known {
    delay: Duration,
    at: Instant,
}

impl SlowUnits {
    /// Notes how long after a cut a unit has returned its records. Returns true if another unit should be considered.
    pub(super) fn note(&mut self, unit: u64, delay: Duration, now: Instant) -> bool {
        let before = self.current.take().filter(|it| it.unit == unit);
        if delay < SLOW_FROM {
            return false;
        }
        let run = SlowRun {
            unit,
            answers: before.map_or(1, |it| it.answers + 1),
            shortest: before.map_or(delay, |it| it.shortest.min(delay)),
        };
        if run.answers < SLOW_ANSWERS {
            self.current = Some(run);
            return false;
        }
        self.known.insert(
            unit,
            Known {
                delay: run.shortest,
                at: now,
            },
        );
        true
    }

    /// Returns a unit that was not tried lately, or one that was at least twice as fast as the slow one.
    pub(super) fn choose(
        &mut self,
        slow: u64,
        units: impl Iterator<Item = u64>,
        now: Instant,
    ) -> Option<u64> {
        self.known.retain(|_, it| now < it.at + KNOWN_FOR);
        let delay_of = |unit: &u64| self.known.get(unit).map_or(Duration::ZERO, |it| it.delay);
        let chosen = units
            .filter(|it| delay_of(it) < delay_of(&slow) / 2)
            .min_by_key(delay_of)?;
        // A unit that hangs is never measured, and must not be chosen again.
        self.known.insert(
            chosen,
            Known {
                delay: Duration::MAX,
                at: now,
            },
        );
        Some(chosen)
    }
}

#[cfg(test)]
mod tests {
    use super::{Duration, SLOW_ANSWERS, SlowUnits};

    /// Returns the units that a follower reads from, if they have these delays in ms. `None`: the unit hangs.
    fn visited(delays_ms: [Option<u64>; 3]) -> Vec<u64> {
        let (mut slow, now) = (SlowUnits::default(), dfs_env::Env::real().now());
        let mut visited = vec![0];
        for _ in 0..20 * SLOW_ANSWERS {
            let unit = *visited.last().expect("it began with one");
            match delays_ms[unit as usize].map(Duration::from_millis) {
                None => visited.push((unit + 1) % 3),
                Some(delay) if slow.note(unit, delay, now) => {
                    visited.extend(slow.choose(unit, 0..3, now))
                }
                Some(_) => {}
            }
        }
        visited
    }

    #[test]
    fn a_follower_ends_at_a_fast_unit_and_tries_each_other_one_once() {
        assert_eq!(visited([Some(9), Some(1), Some(1)]), [0]);
        assert_eq!(visited([Some(50), Some(50), Some(1)]), [0, 1, 2]);
        assert_eq!(visited([Some(50), Some(60), Some(70)]), [0, 1, 2]);
        assert_eq!(visited([Some(15), Some(100), Some(100)]), [0, 1, 2, 0]);
        assert_eq!(visited([Some(50), None, Some(50)]), [0, 1, 2]);
    }
}
