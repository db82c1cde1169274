//! Says how a process that runs a stream paces its rounds and its retries.

use std::time::Duration;

use dfs_env::{Backoff, Env};
use dfs_wire::v1::StateCause;
use dfs_wire::{Code, Refusal};

use super::Stream;

impl Stream {
    /// The usual limit for [`Stream::advance`]. After so many changes, the pins move and the conflicts are reported.
    pub const ROUND_CHANGES: u64 = 1024;
    /// Leaves ten seconds to open the stream, so that it continues within half a minute after both clusters work again.
    pub const AFTER_OUTAGE: Backoff = Backoff {
        first: Duration::from_millis(100),
        longest: Duration::from_secs(20),
    };

    /// Returns the pause before the next attempt, if the refusal is that of an outage. `failures` counts the earlier
    /// attempts that have failed. `None`: another process has taken the stream, or a person must usually act.
    pub fn pause_after(refusal: &Refusal, failures: u32, env: &Env) -> Option<Duration> {
        let earlier = match Hindrance::of(refusal) {
            // Opening writes records, and succeeds even if files cannot be written. So these get the longest pause at once.
            Hindrance::FullDisks | Hindrance::SafeMode => u32::MAX,
            Hindrance::Outage => failures,
            Hindrance::OtherProcess | Hindrance::Lasting => return None,
        };
        Some(Stream::AFTER_OUTAGE.random_pause(earlier, env))
    }
}

/// The reason why a round has failed.
pub(super) enum Hindrance {
    Outage,
    SafeMode,
    FullDisks,
    OtherProcess,
    /// Waiting does not help.
    Lasting,
}

impl Hindrance {
    pub(super) fn of(refusal: &Refusal) -> Hindrance {
        match refusal.code() {
            Code::NoSpace => Hindrance::FullDisks,
            Code::Conflict => Hindrance::OtherProcess,
            Code::State if refusal.state_cause() == StateCause::SafeMode => Hindrance::SafeMode,
            _ if is_outage(refusal) => Hindrance::Outage,
            _ => Hindrance::Lasting,
        }
    }
}

pub(super) fn is_outage(refusal: &Refusal) -> bool {
    matches!(
        refusal.code(),
        Code::Unavailable
            | Code::Void
            | Code::Moved
            | Code::Busy
            | Code::Absent
            | Code::NotYet
            | Code::Reaped
            | Code::TimedOut
            | Code::SessionGone
    )
}

#[cfg(test)]
mod tests {
    use super::{Code, Env, Refusal, StateCause, Stream};

    #[tokio::test]
    async fn only_outages_are_retried_and_a_cluster_that_takes_no_files_rarely() {
        let (env, backoff) = (Env::real(), Stream::AFTER_OUTAGE);
        let refusal = |code| Refusal::new(code, "a stream", "it has failed");
        let pause = |refusal: Refusal| Stream::pause_after(&refusal, 0, &env);
        for code in [Code::Unavailable, Code::TimedOut, Code::SessionGone] {
            assert!(pause(refusal(code)).is_some_and(|it| it <= backoff.first));
        }
        let mut safe_mode = refusal(Code::State).into_wire();
        safe_mode.set_state_cause(StateCause::SafeMode);
        for unwritable in [refusal(Code::NoSpace), Refusal::from(safe_mode)] {
            assert!(pause(unwritable).is_some_and(|it| it >= backoff.longest / 2));
        }
        for code in [Code::Conflict, Code::Denied, Code::State, Code::Trimmed] {
            assert_eq!(pause(refusal(code)), None);
        }
    }
}
