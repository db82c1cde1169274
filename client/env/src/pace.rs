//! A clock that runs at the pace of elapsed time and follows wall clocks slowly. Pure.
//!
//! A wall clock may be set to any time at any moment. This clock moves towards it by 5 ms a second, so a clock that
//! is wrong for two seconds changes it by only 10 ms. If the wall clock stays ahead for the whole `hold` time, it is
//! believed: the process was paused, or the wall clock had been wrong before. This clock then jumps by the smallest
//! lead that it saw during that time. It never goes back.

/// This clock is corrected by one part in this many of the elapsed time. That is far more than quartz clocks drift,
/// and makes 0.3 s in a minute.
const DRAWN_PER: u64 = 200;
/// Smaller differences are only corrected slowly, never by a jump.
const AHEAD_FROM_US: u64 = 1_000_000;
/// If two readings are further apart than this, nobody watched the wall clock in between. Such time corrects the
/// clock no further, and does not count towards `hold`.
const WATCHED_US: u64 = 60_000_000;

/// All times are µs. `elapsed_us` is [`crate::Env::elapsed_us`], which only rises.
#[derive(Clone, Debug)]
pub struct Pace {
    time_us: u64,
    /// The elapsed time at which `time_us` was right.
    read_us: u64,
    hold_us: u64,
    ahead: Option<Ahead>,
}

/// Since when the wall clock has been ahead, and the smallest lead since then.
#[derive(Clone, Copy, Debug)]
struct Ahead {
    least_us: u64,
    since_us: u64,
}

impl Pace {
    /// Makes a clock that shows `time_us` at `elapsed_us`. A wall clock must be ahead for `hold_us` to be believed.
    pub fn new(time_us: u64, elapsed_us: u64, hold_us: u64) -> Pace {
        Pace {
            time_us,
            read_us: elapsed_us,
            hold_us,
            ahead: None,
        }
    }

    pub fn at(&self, elapsed_us: u64) -> u64 {
        let passed_us = elapsed_us.saturating_sub(self.read_us);
        self.time_us.saturating_add(passed_us)
    }

    /// Compares this clock with a wall clock. Returns how far it jumped: 0 unless the wall clock is believed now.
    pub fn follow(&mut self, elapsed_us: u64, wall_us: u64) -> u64 {
        let passed_us = elapsed_us.saturating_sub(self.read_us);
        (self.time_us, self.read_us) = (self.at(elapsed_us), self.read_us.max(elapsed_us));
        let drawn_us = passed_us.min(WATCHED_US) / DRAWN_PER;
        if wall_us <= self.time_us {
            self.time_us -= drawn_us.min(self.time_us - wall_us);
            self.ahead = None;
            return 0;
        }
        self.time_us += drawn_us.min(wall_us - self.time_us);
        let ahead_us = wall_us - self.time_us;
        if ahead_us < AHEAD_FROM_US {
            self.ahead = None;
            return 0;
        }
        let ahead = self.ahead.get_or_insert(Ahead {
            least_us: ahead_us,
            since_us: elapsed_us,
        });
        ahead.least_us = ahead.least_us.min(ahead_us);
        if passed_us > WATCHED_US {
            ahead.since_us = ahead.since_us.saturating_add(passed_us).min(elapsed_us);
        }
        if elapsed_us.saturating_sub(ahead.since_us) < self.hold_us {
            return 0;
        }
        let believed_us = ahead.least_us;
        self.ahead = None;
        self.time_us += believed_us;
        believed_us
    }

    /// Sets the clock to a time that a person confirmed, or that another process has reached. Returns how far it jumped: 0
    /// if it was already ahead. For the rest of the wall clock's lead, the `hold` time continues.
    pub fn believe(&mut self, elapsed_us: u64, time_us: u64) -> u64 {
        let known_us = self.at(elapsed_us);
        let jumped_us = time_us.saturating_sub(known_us);
        (self.time_us, self.read_us) = (known_us + jumped_us, elapsed_us);
        self.ahead.take_if(|ahead| {
            ahead.least_us = ahead.least_us.saturating_sub(jumped_us);
            ahead.least_us < AHEAD_FROM_US
        });
        jumped_us
    }
}

#[cfg(test)]
#[path = "../tests/unit/pace.rs"]
mod tests;
