//! Logs when this process has lost the leading sequencer, and when it has found one again.
use dfs_env::Env;
use dfs_rpc::members::Heard;
use dfs_wire::{Code, Refusal};
use std::time::Duration;

/// Several times the duration of an election. After this time, the cause is another one, and a person may have to
/// look.
const LONG: Duration = Duration::from_secs(3);

/// Logs one line for a change of the leader, or two if it takes long.
pub(super) async fn tell(env: Env, heard: Heard) {
    let mut is_led = heard.is_led.clone();
    while is_led.wait_for(|led| *led).await.is_ok() {
        if is_led.wait_for(|led| !*led).await.is_err() {
            return;
        }
        let since = env.now();
        let again = is_led.wait_for(|led| *led);
        if env.timeout(LONG, again).await.is_err() {
            warn(&heard);
            if is_led.wait_for(|led| *led).await.is_err() {
                return;
            }
        }
        let away_ms = env.now().duration_since(since).as_millis() as u64;
        tracing::info!(
            away_ms,
            "this process has contact with a leading sequencer again"
        );
    }
}

/// Returns why the sequencer does not accept this process, for example because it was removed.
pub(super) fn refusal(heard: &Heard) -> Option<Refusal> {
    let ended = heard.ended.borrow().clone();
    ended.filter(|refusal| matches!(refusal.code(), Code::Mismatch | Code::LogWentBack))
}

fn warn(heard: &Heard) {
    match refusal(heard) {
        Some(refusal) => {
            let advice = refusal.get().advice.as_str();
            tracing::warn!(%refusal, advice, "the sequencer refuses this process");
        }
        None => tracing::warn!(
            "this process has no contact with a leading sequencer: nothing can be written"
        ),
    }
}
