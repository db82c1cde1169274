//! Repeats calls to the sequencer until it answers, with pauses between the attempts.
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use dfs_env::Backoff;
use dfs_rpc::roles::Sequencer;
use dfs_wire::{Code, Refusal};

use super::hub::CutHub;

/// The time for one attempt. A healthy process answers much sooner.
pub(super) const ATTEMPT_TIME: Duration = Duration::from_secs(5);
/// The time for a question to the sequencer. It is longer than a restart, so callers only notice latency.
pub(super) const ASK_TIME: Duration = Duration::from_secs(10);
/// The longest pause adds to the restart of a role.
const BACKOFF: Backoff = Backoff {
    first: Duration::from_millis(10),
    longest: Duration::from_millis(250),
};

/// Returns the pause after this many consecutive failures.
pub(super) fn pause(failures: u32) -> Duration {
    BACKOFF.pause(failures.saturating_sub(1))
}

/// Makes one attempt, within `ATTEMPT_TIME`.
pub(super) async fn attempt<T>(
    hub: &CutHub,
    what: &'static str,
    asked: impl Future<Output = Result<T, Refusal>>,
) -> Result<T, Refusal> {
    let late = |_| Refusal::new(Code::TimedOut, what, "no answer in time");
    hub.env.timeout(ATTEMPT_TIME, asked).await.map_err(late)?
}

/// Repeats a call, for at most `ASK_TIME`, until the answer is one that another attempt would not change.
pub(super) async fn ask<T, F>(
    hub: &CutHub,
    what: &'static str,
    call: impl Fn(Arc<dyn Sequencer>) -> F,
) -> Result<T, Refusal>
where
    F: Future<Output = Result<T, Refusal>>,
{
    let begun = hub.env.now();
    let mut failures = 0;
    loop {
        let asked = async { call(hub.connector.sequencer().await?).await };
        let refusal = match attempt(hub, what, asked).await {
            Ok(answer) => return Ok(answer),
            Err(refusal) => refusal,
        };
        failures += 1;
        let pause = pause(failures);
        if !refusal.is_retryable() || hub.env.now() + pause > begun + ASK_TIME {
            return Err(refusal);
        }
        hub.env.sleep(pause).await;
    }
}
