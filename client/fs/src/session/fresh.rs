//! Tracks how recent this client's settings are. Every answer of the primary says when they last changed.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use super::Grant;

/// Settings are used without another question for this time after the last request that the primary answered. A
/// change must be seen everywhere within a second, and this is half of it.
const TRUSTED_FOR: Duration = Duration::from_millis(500);

/// A busy client learns of a change with its next answer. An idle client asks first.
#[derive(Default)]
pub(crate) struct Fresh {
    /// The last change of the settings that a primary has reported.
    settings_lsn: AtomicU64,
    /// When the client sent the last request that the primary has answered.
    asked: Mutex<Option<Instant>>,
}

impl Fresh {
    pub(crate) fn heard(&self, asked: Instant, settings_lsn: u64) {
        self.settings_lsn.fetch_max(settings_lsn, Ordering::Relaxed);
        let mut last = self.asked.lock();
        *last = Some(last.map_or(asked, |last| last.max(asked)));
    }

    pub(crate) fn is_within(&self, age: Duration, now: Instant) -> bool {
        let last = *self.asked.lock();
        last.is_some_and(|last| now.saturating_duration_since(last) <= age)
    }

    pub(crate) fn knows(&self, grant: &Grant, now: Instant) -> bool {
        self.is_within(TRUSTED_FOR, now)
            && self.settings_lsn.load(Ordering::Relaxed) <= grant.settings_lsn
    }
}
