//! Reports the calls that a port refuses, and counts the failed attempts of each address.
use crate::access::Gate;
use crate::caller::Caller;
use dfs_wire::Refusal;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::time::Instant;

/// All limits of this file apply to periods of this length.
const PERIOD: Duration = Duration::from_secs(60);
/// Enough lines to see who is refused, and too few to fill a disk.
const LINES_MAX: u32 = 30;
/// More than a person causes who mistypes a secret a few times.
const FAILURES_MAX: u32 = 20;
/// Limits the memory to some hundred kilobytes. All further addresses count as having failed too often.
const ADDRESSES_MAX: usize = 4096;

static REFUSED: AtomicU64 = AtomicU64::new(0);

/// Returns how many calls this process has refused because of their credentials or roles.
pub fn refused_calls() -> u64 {
    REFUSED.load(Ordering::Relaxed)
}

#[derive(Default)]
pub(super) struct Refusals(Mutex<Period>);

#[derive(Default)]
struct Period {
    begun: Option<Instant>,
    lines: u32,
    failures: BTreeMap<IpAddr, u32>,
}

impl Period {
    /// Returns the period of this time.
    fn at(&mut self, now: Instant) -> &mut Period {
        if self.begun.is_none_or(|begun| now - begun >= PERIOD) {
            *self = Period::default();
            self.begun = Some(now);
        }
        self
    }
}

impl Refusals {
    /// Writes a refusal to the counter, the audit stream and the log.
    pub(super) fn report(&self, gate: &Gate, caller: &Caller, action: &str, refusal: &Refusal) {
        REFUSED.fetch_add(1, Ordering::Relaxed);
        crate::audit::refused(gate, caller, action, refusal);
        let mut locked = self.0.lock();
        let period = locked.at(gate.env().now());
        period.lines = period.lines.saturating_add(1);
        let line = period.lines;
        drop(locked);
        if line <= LINES_MAX {
            tracing::warn!(%caller, action, %refusal, "a call is refused");
        } else if line == LINES_MAX + 1 {
            tracing::warn!(
                "many calls are refused; further ones are not logged for up to a minute"
            );
        }
    }

    /// Counts an attempt with wrong credentials. Returns true if the address has made too many.
    pub(super) fn count_failure(&self, address: IpAddr, now: Instant) -> bool {
        let mut locked = self.0.lock();
        let failures = &mut locked.at(now).failures;
        if failures.len() >= ADDRESSES_MAX && !failures.contains_key(&address) {
            return true;
        }
        let count = failures.entry(address).or_default();
        *count = count.saturating_add(1);
        *count > FAILURES_MAX
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::Ipv4Addr;

    #[tokio::test]
    async fn failures_count_for_one_address_and_one_period() {
        let (refusals, now) = (Refusals::default(), dfs_env::Env::real().now());
        let fail = |number: u32, at| refusals.count_failure(Ipv4Addr::from(number).into(), at);
        assert!((0..FAILURES_MAX).all(|_| !fail(0, now)));
        assert!(fail(0, now));
        let most = ADDRESSES_MAX as u32;
        assert!((1..most).all(|other| !fail(other, now)));
        assert!(fail(most, now));
        assert_eq!(refusals.0.lock().failures.len(), ADDRESSES_MAX);
        assert!(!fail(0, now + PERIOD));
    }
}
