//! Chooses the unit that is next compared with the state, and gets the copies that it has missed.
use std::collections::BTreeSet;
use std::time::Duration;

use dfs_wire::v1;
use tokio::time::Instant;

/// The pause between rounds through all units. On a large mirror, a round takes longer than this.
const PAUSE: Duration = Duration::from_secs(3600);

pub(crate) struct Rounds {
    /// From this time on, every unit counts as incomplete: an earlier copier may have left it out, or it was slow.
    pub(crate) next_at: Instant,
    /// The units whose turn in this round has not ended.
    left: BTreeSet<u64>,
    last_unit: u64,
}

impl Rounds {
    /// The first round begins after `last_unit`. So all units get a turn even if the copier often starts again.
    pub(crate) fn new(now: Instant, last_unit: u64) -> Rounds {
        Rounds {
            next_at: now,
            left: BTreeSet::new(),
            last_unit,
        }
    }

    /// Ends the turn of the last unit, and takes the next one out of `incomplete`.
    pub(crate) fn next(
        &mut self,
        now: Instant,
        units: &[v1::UnitRef],
        incomplete: &mut BTreeSet<u64>,
    ) -> Option<v1::UnitRef> {
        if self.left.remove(&self.last_unit) {
            self.next_at = now + PAUSE;
        }
        if now >= self.next_at {
            self.left = units.iter().map(|it| it.unit_id).collect();
            incomplete.extend(&self.left);
            self.next_at = now + PAUSE;
        }
        let due = units
            .iter()
            .filter(|it| it.live && incomplete.contains(&it.unit_id));
        let unit = due.min_by_key(|it| (it.unit_id <= self.last_unit, it.unit_id))?;
        incomplete.remove(&unit.unit_id);
        self.last_unit = unit.unit_id;
        Some(unit.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the units of eight turns that each take this long; 0 stands for a pause.
    fn turns(each: Duration, failing: Option<u64>) -> Vec<u64> {
        let units = [1, 2, 3].map(|unit_id| v1::UnitRef {
            unit_id,
            live: true,
            ..v1::UnitRef::default()
        });
        let begun = dfs_env::Env::real().now();
        let (mut rounds, mut incomplete) = (Rounds::new(begun, 3), BTreeSet::new());
        let turn = |turn| {
            incomplete.extend(failing);
            rounds
                .next(begun + each * turn, &units, &mut incomplete)
                .map_or(0, |it| it.unit_id)
        };
        (0..8).map(turn).collect()
    }

    #[tokio::test]
    async fn neither_slow_nor_failing_units_keep_the_others_waiting() {
        assert_eq!(turns(PAUSE * 2, None), [1, 2, 3, 0, 1, 2, 3, 0]);
        assert_eq!(turns(PAUSE / 2, Some(1)), [1, 2, 3, 1, 1, 2, 3, 1]);
    }
}
