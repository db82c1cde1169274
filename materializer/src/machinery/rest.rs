//! Computes how long background work rests, so that it uses only a small part of a thread.
use std::time::Duration;

/// A pause that grows with the time that the work before it has taken.
#[derive(Clone, Copy)]
pub(crate) struct Rest {
    times: u32,
    /// The work may have waited for a disk, a peer or a stopped process. Such a stall must not suspend the work for days.
    longest: Duration,
}

impl Rest {
    /// After a search through the state.
    pub(crate) const SEARCH: Rest = Rest::times(20);
    /// After a report that `status` shows, and that alerts depend on.
    pub(crate) const REPORT: Rest = Rest::SEARCH.at_most(Duration::from_mins(5));

    /// This many times as long as the work, and at most an hour.
    pub(crate) const fn times(times: u32) -> Rest {
        let longest = Duration::from_hours(1);
        Rest { times, longest }
    }

    pub(crate) const fn at_most(self, longest: Duration) -> Rest {
        Rest { longest, ..self }
    }

    pub(crate) fn after(self, took: Duration) -> Duration {
        took.saturating_mul(self.times).min(self.longest)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stall_does_not_prolong_the_rest_without_limit() {
        let seconds = |rest: Rest, took| rest.after(Duration::from_secs(took)).as_secs();
        assert_eq!(seconds(Rest::SEARCH, 2), 40);
        assert_eq!(seconds(Rest::SEARCH, 86_400), 3600);
        assert_eq!(seconds(Rest::REPORT, u64::MAX), 300);
    }
}
