//! Reports that the copies of a slice or of a bucket differ (FOLD-D8, FOLD-D9, FOLD-H6).
use std::time::Duration;

use super::holdings;
use crate::machinery::hub::RoleHub;

/// Many requests may meet the same difference.
const PAUSE: Duration = Duration::from_secs(10);

pub(super) async fn report(hub: &RoleHub, part: &str) {
    hub.metrics.compared(false);
    {
        let (mut last, now) = (hub.slices.last_difference.lock(), hub.env.now());
        if last.is_some_and(|at| now < at + PAUSE) {
            return;
        }
        *last = Some(now);
    }
    tracing::error!(
        part,
        "materializers have different rows in their copies, and check their stores"
    );
    holdings::report_damage(hub).await;
}
