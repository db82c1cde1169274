//! Retries for a role that keeps failing: logs each reason once and waits longer between attempts.
use super::RETRY_EVERY;
use dfs_env::{Backoff, Env};
use std::time::Duration;
use tokio::time::Instant;

/// The same reason is logged again after this time, so that the last minutes of a log always contain it.
const SAY_AGAIN_AFTER: Duration = Duration::from_secs(300);
/// A repaired disk is noticed after the longest pause.
const BACKOFF: Backoff = Backoff {
    first: RETRY_EVERY,
    longest: Duration::from_secs(2),
};
/// A role that ran for this time was healthy, so the next failure is logged again.
const WELL_AFTER: Duration = Duration::from_secs(10);

/// The last reason why the role ended, and the pause before the next attempt.
pub(super) struct Retries {
    said: Option<(String, Instant)>,
    wait: Duration,
    runs_since: Option<Instant>,
}

impl Default for Retries {
    fn default() -> Retries {
        Retries {
            said: None,
            wait: BACKOFF.first,
            runs_since: None,
        }
    }
}

impl Retries {
    /// Returns whether `why` should be logged now, and counts it as logged.
    pub(super) fn is_news(&mut self, env: &Env, why: &str) -> bool {
        let now = env.now();
        let ran = self.runs_since.take();
        if ran.is_some_and(|since| now.saturating_duration_since(since) >= WELL_AFTER) {
            self.said = None;
        }
        let is_known = self.said.as_ref().is_some_and(|(known, _)| known == why);
        self.wait = match is_known {
            true => BACKOFF.after(self.wait),
            false => BACKOFF.first,
        };
        let is_recent =
            |(_, at): &(String, Instant)| now.saturating_duration_since(*at) < SAY_AGAIN_AFTER;
        if is_known && self.said.as_ref().is_some_and(is_recent) {
            return false;
        }
        self.said = Some((why.to_owned(), now));
        true
    }

    /// Waits until the next attempt is due.
    pub(super) async fn wait(&self, env: &Env) {
        env.sleep(self.wait).await;
    }

    /// Notes that the role runs.
    pub(super) fn runs(&mut self, env: &Env) {
        self.runs_since = Some(env.now());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_same_is_said_once_in_a_while_and_tried_less_often() {
        let (env, mut retries) = (Env::real(), Retries::default());
        assert!(retries.is_news(&env, "full") && !retries.is_news(&env, "full"));
        assert_eq!(retries.wait, 2 * RETRY_EVERY);
        (0..9).for_each(|_| assert!(!retries.is_news(&env, "full")));
        assert_eq!(retries.wait, BACKOFF.longest);
        retries.runs(&env);
        assert!(!retries.is_news(&env, "full"), "it ended at once");
        retries.runs(&env);
        env.sleep(WELL_AFTER).await;
        assert!(retries.is_news(&env, "full"));
        assert_eq!(retries.wait, RETRY_EVERY);
        assert!(retries.is_news(&env, "broken") && retries.is_news(&env, "full"));
        env.sleep(SAY_AGAIN_AFTER).await;
        assert!(retries.is_news(&env, "full") && !retries.is_news(&env, "full"));
    }
}
