//! Decides when the primary asks units for a complete list of their extents again, and why.
//!
//! All times are durations since the primary began to compare.
use core::time::Duration;
use dfs_env::Backoff;
use std::collections::{BTreeMap, BTreeSet};

/// Units are compared again after this time, because an upload that was unfinished when a unit returned may have been
/// committed since. The next comparison follows after eight times as long, and so on.
const FIRST_RECHECK: Duration = Duration::from_secs(60);
const RECHECK_PAUSE_MAX: Duration = Duration::from_secs(6 * 3600);
/// The minimum time between two comparisons that look for copies of extents which have left the block map.
const REAPED_EVERY: Duration = Duration::from_secs(60);
/// If lists are too old to judge last copies, the primary requests new ones immediately, and then after
/// these pauses. The reason is that writers still commit extents to a group for some seconds after
/// one of its units has left.
const BACKOFF: Backoff = Backoff {
    first: Duration::from_secs(2),
    longest: Duration::from_secs(60),
};
/// The minimum time between two lists of a unit that only show further copies which may be deleted.
const NEXT_COPIES_EVERY: Duration = Duration::from_secs(60);

/// A reason to request a new list.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Reason {
    /// All units: an unfinished upload may have been committed since the last comparison.
    Recheck,
    /// All units: extents have left the block map, so there are copies to delete.
    Reaped,
    /// The list is too old to judge last copies.
    LastCopies,
    /// The list is needed to change a group, or to delete what a change has left.
    GroupChange,
    /// The checksums of the unit are to be compared with those of other units.
    Checksums,
    /// The listed copies cannot be fetched or deleted now, and hide others that can.
    HiddenCopies,
    /// The sizes of groups are to be counted. Any list leads to a pass, which does that.
    Sizes,
    /// The unit has more to fetch or to delete than could be listed, and the listed work is done or stuck.
    MoreWork,
}

/// The facts of one moment that call for new lists.
#[derive(Default)]
pub(super) struct Needs {
    /// Rises whenever extents leave the block map.
    pub(super) reaped: u64,
    /// The units for [`Reason::HiddenCopies`].
    pub(super) hiding: BTreeSet<u64>,
    /// The unit for [`Reason::Sizes`].
    pub(super) for_sizes: Option<u64>,
    /// The units for [`Reason::MoreWork`].
    pub(super) with_more_work: BTreeSet<u64>,
}

/// The lists that are to be requested now. If there are several reasons, it names one.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Due {
    pub(super) of_all: Option<Reason>,
    pub(super) of_units: BTreeMap<u64, Reason>,
}

impl Due {
    fn add(&mut self, reason: Reason, units: impl IntoIterator<Item = u64>) {
        self.of_units
            .extend(units.into_iter().map(|unit| (unit, reason)));
    }
}

pub(super) struct Relisting {
    recheck: Recheck,
    /// The value of [`Needs::reaped`] when lists were last requested for it.
    pub(super) reaped: u64,
    reaped_again: Duration,
    last_copies: Patience,
    /// The units for [`Reason::GroupChange`].
    wanted: BTreeMap<u64, Patience>,
    /// The units for [`Reason::Checksums`].
    pub(super) unsummed: BTreeSet<u64>,
    checksums: Patience,
    hidden_again: Duration,
}

impl Relisting {
    pub(super) fn new(reaped: u64) -> Relisting {
        let now = Duration::ZERO;
        Relisting {
            recheck: Recheck::new(now),
            reaped,
            reaped_again: now,
            last_copies: Patience::new(now),
            wanted: BTreeMap::new(),
            unsummed: BTreeSet::new(),
            checksums: Patience::new(now),
            hidden_again: now,
        }
    }

    /// Begins the rechecks again with the shortest pause.
    pub(super) fn unit_restarted(&mut self, now: Duration) {
        self.recheck = Recheck::new(now);
    }

    /// Sets the units for [`Reason::GroupChange`]. Those that were already wanted keep their pauses.
    pub(super) fn want(&mut self, now: Duration, units: &BTreeSet<u64>) {
        self.wanted.retain(|unit, _| units.contains(unit));
        for unit in units {
            self.wanted
                .entry(*unit)
                .or_insert_with(|| Patience::new(now));
        }
    }

    /// Returns the lists to request now. `doubted` has the units for [`Reason::LastCopies`], and is emptied when they are
    /// due.
    pub(super) fn due(&mut self, now: Duration, needs: Needs, doubted: &mut BTreeSet<u64>) -> Due {
        let mut due = Due::default();
        if self.recheck.is_due(now) {
            due.of_all = Some(Reason::Recheck);
        }
        if needs.reaped != self.reaped && now >= self.reaped_again {
            (self.reaped, self.reaped_again) = (needs.reaped, now + REAPED_EVERY);
            due.of_all = Some(Reason::Reaped);
        }
        if !doubted.is_empty() && self.last_copies.is_over_for_another(now) {
            due.add(Reason::LastCopies, std::mem::take(doubted));
        }
        let wanted = self.wanted.iter_mut();
        let wanted = wanted.filter_map(|(unit, patience)| patience.is_over(now).then_some(*unit));
        due.add(Reason::GroupChange, wanted);
        if !self.unsummed.is_empty() && self.checksums.is_over_for_another(now) {
            due.add(Reason::Checksums, std::mem::take(&mut self.unsummed));
        }
        if !needs.hiding.is_empty() && now >= self.hidden_again {
            self.hidden_again = now + NEXT_COPIES_EVERY;
            due.add(Reason::HiddenCopies, needs.hiding);
        }
        due.add(Reason::Sizes, needs.for_sizes);
        due.add(Reason::MoreWork, needs.with_more_work);
        due
    }
}

/// When all units are compared again, and the pause after that.
struct Recheck {
    at: Duration,
    pause: Duration,
}

impl Recheck {
    fn new(now: Duration) -> Recheck {
        Recheck {
            at: now + FIRST_RECHECK,
            pause: FIRST_RECHECK,
        }
    }

    fn is_due(&mut self, now: Duration) -> bool {
        let is_due = now >= self.at;
        if is_due {
            self.pause = (self.pause * 8).min(RECHECK_PAUSE_MAX);
            self.at = now + self.pause;
        }
        is_due
    }
}

/// Decides when lists are requested again for one reason: immediately, and then after the pauses of [`BACKOFF`].
struct Patience {
    again: Duration,
    pause: Duration,
}

impl Patience {
    fn new(now: Duration) -> Patience {
        Patience {
            again: now,
            pause: BACKOFF.first,
        }
    }

    /// Returns true if lists may be requested now.
    fn is_over(&mut self, now: Duration) -> bool {
        let is_over = now >= self.again;
        if is_over {
            self.again = now + self.pause;
            self.pause = BACKOFF.after(self.pause);
        }
        is_over
    }

    /// Does the same for reasons that come and go. After a long time, the next one is another reason.
    fn is_over_for_another(&mut self, now: Duration) -> bool {
        if now >= self.again + BACKOFF.longest {
            self.pause = BACKOFF.first;
        }
        self.is_over(now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the seconds of the first ten minutes in which lists are due for this reason.
    fn seconds(mut relisting: Relisting, reason: Reason, needs: fn(u64) -> Needs) -> Vec<u64> {
        let is_due = |second: &u64| {
            let now = Duration::from_secs(*second);
            let due = relisting.due(now, needs(*second), &mut BTreeSet::new());
            due.of_all == Some(reason) || due.of_units.get(&1) == Some(&reason)
        };
        (0..600).filter(is_due).collect()
    }

    #[test]
    fn pauses_grow_while_a_reason_lasts() {
        let nothing = |_| Needs::default();
        assert_eq!(
            seconds(Relisting::new(0), Reason::Recheck, nothing),
            [60, 540]
        );
        let mut relisting = Relisting::new(0);
        relisting.want(Duration::ZERO, &[1].into());
        let wanted = seconds(relisting, Reason::GroupChange, nothing);
        assert_eq!(wanted[..8], [0, 2, 6, 14, 30, 62, 122, 182]);
    }

    #[test]
    fn garbage_causes_lists_once_a_minute_until_all_was_seen() {
        let needs = |second: u64| Needs {
            reaped: second.min(70),
            ..Needs::default()
        };
        assert_eq!(
            seconds(Relisting::new(0), Reason::Reaped, needs),
            [1, 61, 121]
        );
    }
}
