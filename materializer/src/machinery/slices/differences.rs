//! Reports that the copies of a slice or of a bucket differ (FOLD-D9, FOLD-H6).
use std::time::Duration;

use super::holdings;
use crate::machinery::hub::RoleHub;

const PAUSE_MIN: Duration = Duration::from_secs(60);
const PAUSE_MAX: Duration = Duration::from_hours(1);

/// Each report makes all materializers fold the log again. So the pauses between reports grow while differences continue.
pub(super) async fn report(hub: &RoleHub, part: &str) {
    hub.metrics.compared(false);
    let now = hub.env.now();
    {
        let mut last = hub.slices.last_difference.lock();
        let Some(pause) = last.map_or(Some(PAUSE_MIN), |(at, pause)| next_pause(now - at, pause))
        else {
            return;
        };
        *last = Some((now, pause));
    }
    tracing::error!(
        part,
        "materializers have different rows in their copies, and check their stores"
    );
    holdings::report_damage(hub).await;
}

/// Returns `None` while the pause after the last report lasts.
fn next_pause(elapsed: Duration, pause: Duration) -> Option<Duration> {
    match elapsed {
        _ if elapsed < pause => None,
        _ if elapsed > 2 * PAUSE_MAX => Some(PAUSE_MIN),
        _ => Some(PAUSE_MAX.min(2 * pause)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_grow_until_there_was_no_difference_for_long() {
        assert_eq!(next_pause(PAUSE_MIN / 2, PAUSE_MIN), None);
        assert_eq!(next_pause(PAUSE_MIN, PAUSE_MIN), Some(2 * PAUSE_MIN));
        assert_eq!(next_pause(PAUSE_MAX, PAUSE_MAX), Some(PAUSE_MAX));
        assert_eq!(next_pause(3 * PAUSE_MAX, PAUSE_MAX), Some(PAUSE_MIN));
    }
}
