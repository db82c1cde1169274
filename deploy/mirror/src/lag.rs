//! Computes how old a state is from the ends that the source has reported, as FOLD-R3 does. Pure.
use std::collections::VecDeque;

/// With more unreached ends, every second one is dropped. The age is then less exact, and never too low.
const ENDS_MAX: usize = 4096;

/// Times are µs of a monotonic clock.
#[derive(Default)]
pub(crate) struct Lag {
    /// When the source was asked, and its last LSN then. Both rise.
    ends: VecDeque<(u64, u64)>,
    current_us: Option<u64>,
    source_lsn: u64,
}

impl Lag {
    pub(crate) fn heard(&mut self, asked_us: u64, last_lsn: u64) {
        while self.ends.back().is_some_and(|(_, lsn)| *lsn >= last_lsn) {
            self.ends.pop_back();
        }
        if self.ends.len() == ENDS_MAX {
            self.ends = self.ends.iter().copied().step_by(2).collect();
        }
        self.ends.push_back((asked_us, last_lsn));
        self.source_lsn = last_lsn;
    }

    pub(crate) fn source_lsn(&self) -> u64 {
        self.source_lsn
    }

    /// Returns the last time at which the source had nothing after this LSN. The LSNs of calls must not fall.
    pub(crate) fn current_at(&mut self, lsn: u64) -> Option<u64> {
        while let Some((asked_us, _)) = self.ends.front().copied().filter(|end| end.1 <= lsn) {
            self.current_us = Some(asked_us);
            self.ends.pop_front();
        }
        self.current_us
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_state_is_as_old_as_the_last_end_that_it_has_reached() {
        let mut lag = Lag::default();
        for (asked_us, lsn) in [(10, 5), (20, 5), (30, 9)] {
            lag.heard(asked_us, lsn);
        }
        assert_eq!((lag.current_at(4), lag.source_lsn()), (None, 9));
        assert_eq!(lag.current_at(8), Some(20));
        assert_eq!(lag.current_at(9), Some(30));
        for lsn in 10..20_000 {
            lag.heard(10 * lsn, lsn);
        }
        assert!(lag.ends.len() <= ENDS_MAX);
        let then_us = lag.current_at(15_000).unwrap();
        assert!((149_000..=150_000).contains(&then_us), "{then_us}");
    }
}
