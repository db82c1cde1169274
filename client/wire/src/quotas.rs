//! Quotas and object lock, as far as clients and materializers must agree on them (FOLD-Q rules).
use crate::v1::change_rules::Change;
use crate::v1::{self, RetentionMode};

/// Removes a limit, in a [`v1::QuotaChange`].
pub const NO_LIMIT: u64 = u64::MAX;
/// The longest default retention.
pub const RETENTION_YEARS_MAX: u32 = 100;
pub const RETENTION_DAYS_MAX: u32 = 36_500;
/// The end of the year 9999. Later times have no text that clients can read.
pub const RETAINED_UNTIL_US_MAX: u64 = 253_402_300_799_999_999;

const DAY_US: u64 = 86_400_000_000;

impl v1::ChangeRules {
    /// Returns the words that refusals put before the path.
    pub fn verb(&self) -> &'static str {
        match self.change {
            Some(Change::Quota(_)) | None => "set the quota of",
            Some(Change::LockRule(_)) => "set the object lock of",
            Some(Change::Reserve(_)) => "write into",
            Some(Change::Release(_)) => "end a reservation below",
        }
    }

    /// Returns whether it makes or ends a reservation, which belongs to a session as a hold does.
    pub fn is_reservation(&self) -> bool {
        matches!(self.change, Some(Change::Reserve(_) | Change::Release(_)))
    }

    pub fn is_release(&self) -> bool {
        matches!(self.change, Some(Change::Release(_)))
    }
}

impl v1::Totals {
    /// Returns the bytes that count against a quota.
    pub fn used_bytes(&self) -> u64 {
        self.bytes.saturating_add(self.reserved_bytes)
    }

    /// Returns false if it is certain that no file is locked.
    pub fn may_have_locks(&self, now_us: u64) -> bool {
        self.legal_holds > 0 || (self.retained > 0 && self.retained_until_us > now_us)
    }
}

impl v1::DirectoryRules {
    pub fn has_quota(&self) -> bool {
        self.bytes_max.is_some() || self.entries_max.is_some()
    }

    pub fn is_exceeded_by(&self, totals: v1::Totals) -> bool {
        self.bytes_max.is_some_and(|max| totals.used_bytes() > max)
            || self.entries_max.is_some_and(|max| totals.entries > max)
    }

    pub fn is_empty(&self) -> bool {
        !self.has_quota() && self.object_lock.is_none()
    }
}

impl v1::RuledDirectory {
    /// Returns the bytes that can still be added. `None` if they have no limit.
    pub fn bytes_left(&self) -> Option<u64> {
        let used = self.totals.unwrap_or_default().used_bytes();
        Some(self.rules?.bytes_max?.saturating_sub(used))
    }

    /// Does the same for entries.
    pub fn entries_left(&self) -> Option<u64> {
        let used = self.totals.unwrap_or_default().entries;
        Some(self.rules?.entries_max?.saturating_sub(used))
    }
}

impl v1::LockRule {
    pub fn is_valid(&self) -> bool {
        match (RetentionMode::try_from(self.mode), self.days, self.years) {
            (Err(_), _, _) => false,
            (Ok(RetentionMode::None), days, years) => (days, years) == (0, 0),
            (Ok(_), 1..=RETENTION_DAYS_MAX, 0) | (Ok(_), 0, 1..=RETENTION_YEARS_MAX) => true,
            (Ok(_), _, _) => false,
        }
    }

    /// Returns how long it retains a new object. Years include the most leap days that they can have.
    pub fn period_us(&self) -> u64 {
        let years = u64::from(self.years);
        (u64::from(self.days) + years * 365 + years.div_ceil(4)).saturating_mul(DAY_US)
    }
}

impl v1::ObjectLock {
    pub fn is_valid(&self) -> bool {
        match RetentionMode::try_from(self.mode) {
            Err(_) => false,
            Ok(RetentionMode::None) => self.until_us == 0,
            Ok(_) => (1..=RETAINED_UNTIL_US_MAX).contains(&self.until_us),
        }
    }

    /// Returns the mode of a retention that has not passed.
    pub fn mode_at(&self, now_us: u64) -> RetentionMode {
        match self.until_us > now_us {
            true => self.mode(),
            false => RetentionMode::None,
        }
    }

    /// Returns whether it has a legal hold, or a retention that has not passed.
    pub fn is_in_force(&self, now_us: u64) -> bool {
        self.has_legal_hold || self.mode_at(now_us) != RetentionMode::None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_default_retention_has_either_days_or_years() {
        let rule = |mode: RetentionMode, days, years| v1::LockRule {
            mode: mode as i32,
            days,
            years,
        };
        assert!(rule(RetentionMode::None, 0, 0).is_valid());
        assert!(!rule(RetentionMode::None, 1, 0).is_valid());
        for (days, years) in [(0, 0), (1, 1), (RETENTION_DAYS_MAX + 1, 0), (0, 101)] {
            assert!(!rule(RetentionMode::Governance, days, years).is_valid());
        }
        let five_years = rule(RetentionMode::Compliance, 0, 5);
        assert!(five_years.is_valid());
        assert_eq!(five_years.period_us(), (5 * 365 + 2) * DAY_US);
    }
}
