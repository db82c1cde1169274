//! Decides when a follower leaves a unit that always answers, but slowly (LOG-R3). Pure.
//!
//! Appends need only W units, so they hide a slow one. A follower reads from a single unit, and would pass its delay on to
//! all reads, and with several shards to all changes.
use std::time::Duration;

use dfs_rpc::slow_peers::SlowPeers;
use tokio::time::Instant;

/// A healthy unit gets a cut at the same time as the follower, and answers within a millisecond or two.
const SLOW_FROM: Duration = Duration::from_millis(10);

/// A follower has waited for records of a cut.
#[derive(Clone, Copy)]
pub(super) struct Wait {
    pub(super) cut_at: Instant,
    pub(super) begun: Instant,
    pub(super) ended: Instant,
}

pub(super) struct SlowUnits {
    last: Option<Wait>,
    pub(super) delays: SlowPeers<u64>,
}

impl Default for SlowUnits {
    fn default() -> SlowUnits {
        SlowUnits {
            last: None,
            delays: SlowPeers::new(SLOW_FROM),
        }
    }
}

impl SlowUnits {
    /// Returns true if another unit should be considered.
    pub(super) fn note(&mut self, unit: u64, wait: Wait) -> bool {
        let last = self.last.replace(wait);
        // A large cut takes many answers.
        if last.is_some_and(|it| it.cut_at == wait.cut_at) {
            return false;
        }
        // A follower that works for longer than it waits has caused the delay itself.
        let working_since = last.map_or(wait.cut_at, |it| it.ended.max(wait.cut_at));
        let is_own = wait.begun - working_since > wait.ended - wait.begun;
        if is_own && wait.ended - wait.cut_at >= SLOW_FROM {
            self.delays.end_run(&unit);
            return false;
        }
        self.delays.note(&unit, wait.cut_at..wait.ended)
    }
}

#[cfg(test)]
mod tests {
    use super::{Duration, SlowUnits, Wait};
    use dfs_rpc::slow_peers::SLOW_ANSWERS;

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
                visited.extend(slow.delays.choose(&unit, 0..3, ended));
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
