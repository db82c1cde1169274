//! Pauses between the attempts of one request, until its deadline.

use std::time::Duration;

use dfs_env::{Backoff, Env};
use tokio::time::Instant;

/// The first pause is shorter than a fail-over, and longer than a busy moment. The longest one adds to the time that a
/// fail-over takes.
const BACKOFF: Backoff = Backoff {
    first: Duration::from_millis(5),
    longest: Duration::from_millis(250),
};

#[derive(Default)]
pub(crate) struct Pauses {
    made: u32,
}

impl Pauses {
    /// Waits, but not beyond the deadline. Returns false when the deadline has passed.
    pub(crate) async fn pause(&mut self, env: &Env, deadline: Instant) -> bool {
        let pause = BACKOFF.random_pause(self.made, env);
        self.made = self.made.saturating_add(1);
        let left = deadline.saturating_duration_since(env.now());
        env.sleep(pause.min(left)).await;
        env.now() < deadline
    }
}
