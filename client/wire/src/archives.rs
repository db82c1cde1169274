//! Judges the reports of scheduled backups, for `status` and for the metrics.
use crate::v1::ArchiveReport;

/// An archive is behind after this time. A working one is seconds old, but large files take minutes to copy.
const BEHIND_US: u64 = 15 * 60 * 1_000_000;
/// A verification is overdue after two intervals and this time, which it may need itself.
const VERIFY_WITHIN_US: u64 = 3_600_000_000;

impl ArchiveReport {
    /// Returns the age of the newest restorable moment. On an idle cluster, that moment is the present.
    pub fn age_us(&self) -> u64 {
        self.now_us.saturating_sub(self.current_us)
    }

    pub fn is_behind(&self) -> bool {
        self.age_us() > BEHIND_US
    }

    /// Returns the time since the last verification, or since the schedule began if there was none.
    pub fn unverified_us(&self) -> u64 {
        let since_us = match self.verified_us {
            0 => self.scheduled_us,
            verified_us => verified_us,
        };
        self.now_us.saturating_sub(since_us)
    }

    pub fn is_unverified(&self) -> bool {
        let limit_us = self
            .verify_every_us
            .saturating_mul(2)
            .saturating_add(VERIFY_WITHIN_US);
        self.verify_every_us > 0 && self.unverified_us() > limit_us
    }
}
