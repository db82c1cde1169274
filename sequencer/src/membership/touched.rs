//! Tracks the newest cut of each open stripe. A unit that has stamped it holds everything that was cut of the stripe,
//! unless it reports the stripe as short (LOG-U6).
use crate::membership::holdings::first_held;
use crate::order::Order;
use dfs_wire::v1;
use std::collections::BTreeMap;

/// Units stamp with their next fdatasync, or after a second without one.
const STAMPED_WITHIN_US: u64 = 1_000_000;
/// Closings are remembered for this time, in which units report whether they hold all of the stripe.
const CLOSED_LATELY_US: u64 = 60_000_000;

/// The cuts that a unit must have stamped to hold all of a stripe. Every voter records them while it applies cuts.
#[derive(Clone, Debug, Default)]
pub(crate) struct Touched {
    stripes: BTreeMap<u64, Newest>,
    /// The value for stripes that no cut has touched since this voter started: the newest cut that was forgotten.
    before: u64,
    /// The stripes that were closed lately, with the time.
    closed: BTreeMap<u64, u64>,
}

/// Cuts of one stripe, by their `cut_seq`.
#[derive(Clone, Copy, Debug, Default)]
struct Newest {
    newest: u64,
    /// The newest cut before `since_us`, and the newest cut at least a second before that.
    recent: u64,
    settled: u64,
    since_us: u64,
}

impl Touched {
    /// Begins from a snapshot. The cuts that it holds are known, and all others were stamped.
    pub(crate) fn begin(order: &Order) -> Touched {
        let mut touched = Touched {
            before: first_held(order) - 1,
            ..Touched::default()
        };
        for cut in &order.cuts {
            touched.cut(order, cut, 0);
        }
        touched
    }

    pub(crate) fn cut(&mut self, order: &Order, cut: &v1::Cut, now_us: u64) {
        for part in &cut.lanes {
            let Some(lane) = order.lanes.get(&part.lane) else {
                continue;
            };
            let own = self.stripes.entry(lane.stripe).or_default();
            if now_us.saturating_sub(own.since_us) >= STAMPED_WITHIN_US {
                own.settled = own.recent;
                own.recent = own.newest;
                own.since_us = now_us;
            }
            own.newest = cut.cut_seq;
        }
    }

    pub(crate) fn closed(&mut self, stripe: u64, now_us: u64) {
        self.stripes.remove(&stripe);
        let is_recent = |at: &mut u64| now_us.saturating_sub(*at) < CLOSED_LATELY_US;
        self.closed.retain(|_, at| is_recent(at));
        self.closed.insert(stripe, now_us);
    }

    /// Returns how long ago the stripe was closed. `u64::MAX`: that was long ago, or before this voter started.
    pub(crate) fn closed_for(&self, stripe: u64, now_us: u64) -> u64 {
        let closed = self.closed.get(&stripe);
        closed.map_or(u64::MAX, |at| now_us.saturating_sub(*at))
    }

    /// Returns the newest cut that units had a second to stamp.
    pub(crate) fn settled(&self, stripe: u64, now_us: u64) -> u64 {
        let Some(own) = self.stripes.get(&stripe) else {
            return self.before;
        };
        match now_us.saturating_sub(own.since_us) / STAMPED_WITHIN_US {
            0 => own.settled,
            1 => own.recent,
            _ => own.newest,
        }
    }

    /// Returns the newest cut. A unit that stores new records is always a little behind it.
    pub(crate) fn newest(&self, stripe: u64) -> u64 {
        let own = self.stripes.get(&stripe);
        own.map_or(self.before, |own| own.newest)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::order::Lane;

    #[test]
    fn a_cut_counts_once_units_had_a_second_to_stamp_it() {
        let mut order = Order::default();
        let lane = Lane {
            stripe: 7,
            ..Lane::default()
        };
        order.lanes.insert(1, lane);
        let cut = |cut_seq| v1::Cut {
            cut_seq,
            lanes: vec![v1::CutLane {
                lane: 1,
                ..v1::CutLane::default()
            }],
            ..v1::Cut::default()
        };
        let mut touched = Touched::begin(&order);
        // On a busy log, there is a cut every 100 ms.
        for number in 1..=50 {
            let now_us = 5_000_000 + number * 100_000;
            touched.cut(&order, &cut(number), now_us);
            let settled = touched.settled(7, now_us);
            assert!(settled + 10 <= number || settled == 0, "{settled} {number}");
            assert!(settled + 31 >= number, "{settled} {number}");
            assert_eq!(touched.newest(7), number);
        }
        // On an idle log, every cut has to be stamped.
        assert_eq!(touched.settled(7, 12_100_000), 50);
        touched.closed(7, 12_100_000);
        assert_eq!(touched.newest(7), 0);
        assert_eq!(touched.closed_for(7, 12_100_005), 5);
        touched.closed(8, 90_000_000);
        assert_eq!(touched.closed_for(7, 90_000_000), u64::MAX);
    }
}
