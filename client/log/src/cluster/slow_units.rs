//! Decides when a follower leaves a unit that always answers, but slowly (LOG-R3). Pure.
//!
//! Appends need only W units, so they hide a slow one. A follower reads from a single unit, and would pass its delay on to
//! all reads, and with several shards to all changes.
use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;

/// A healthy unit gets a cut at the same time as the follower, and answers within a millisecond or two.
const SLOW_FROM: Duration = Duration::from_millis(10);
/// So many consecutive waits must be slow. Fewer can come from one pause of the follower itself.
const SLOW_ANSWERS: u32 = 8;
/// A unit is tried again after this time. Trying a slower one delays some answers.
const KNOWN_FOR: Duration = Duration::from_secs(600);

/// A follower has waited for records of a cut.
#[derive(Clone, Copy)]
pub(super) struct Wait {
    pub(super) cut_at: Instant,
    pub(super) begun: Instant,
    pub(super) ended: Instant,
}

#[derive(Default)]
pub(super) struct SlowUnits {
    last: Option<Wait>,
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
    /// Returns true if another unit should be considered.
    pub(super) fn note(&mut self, unit: u64, wait: Wait) -> bool {
        let last = self.last.replace(wait);
        // A large cut takes many answers.
        if last.is_some_and(|it| it.cut_at == wait.cut_at) {
            return false;
        }
        let before = self.current.take().filter(|it| it.unit == unit);
        let (delay, now) = (wait.ended - wait.cut_at, wait.ended);
        if delay < SLOW_FROM {
            self.known.remove(&unit);
            return false;
        }
        // A follower that works for longer than it waits has caused the delay itself.
        let working_since = last.map_or(wait.cut_at, |it| it.ended.max(wait.cut_at));
        if wait.begun - working_since > wait.ended - wait.begun {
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
    use super::{Duration, SLOW_ANSWERS, SlowUnits, Wait};

    /// Returns the units that a follower reads from, if they have these delays in ms. `None`: the unit hangs. The follower
    /// gets a cut every second, and needs `busy_ms` before it waits for the unit.
    fn visited_if_busy(delays_ms: [Option<u64>; 3], busy_ms: u64) -> Vec<u64> {
        let (mut slow, first) = (SlowUnits::default(), dfs_env::Env::real().now());
        let mut visited = vec![0];
        for second in 0..20 * SLOW_ANSWERS {
            let unit = *visited.last().expect("it began with one");
            let Some(delay_ms) = delays_ms[unit as usize] else {
                visited.push((unit + 1) % 3);
                continue;
            };
            let cut_at = first + Duration::from_secs(second.into());
            let begun = cut_at + Duration::from_millis(busy_ms);
            let ended = begun + Duration::from_millis(delay_ms);
            if slow.note(
                unit,
                Wait {
                    cut_at,
                    begun,
                    ended,
                },
            ) {
                visited.extend(slow.choose(unit, 0..3, ended));
            }
        }
        visited
    }

    fn visited(delays_ms: [Option<u64>; 3]) -> Vec<u64> {
        visited_if_busy(delays_ms, 0)
    }

    #[test]
    fn a_busy_follower_does_not_blame_its_unit() {
        assert_eq!(visited_if_busy([Some(5); 3], 300), [0]);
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
