//! Logs when this process has lost the leading sequencer, and when it has found one again.
use dfs_env::Env;
use dfs_rpc::members::Heard;
use dfs_wire::Refusal;
use std::time::Duration;

/// Several times the duration of an election. After this time, the cause is another one, and a person may have to
/// look.
const LONG: Duration = Duration::from_secs(3);

/// Logs one line for a change of the leader, or two if it takes long.
pub(super) async fn tell(env: Env, heard: Heard) {
    let mut is_led = heard.is_led;
    while is_led.wait_for(|led| *led).await.is_ok() {
        if is_led.wait_for(|led| !*led).await.is_err() {
            return;
        }
        let since = env.now();
        let again = is_led.wait_for(|led| *led);
        if env.timeout(LONG, again).await.is_err() {
            warn(heard.ended.borrow().as_ref());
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

fn warn(ended: Option<&Refusal>) {
    match ended.filter(|refusal| refusal.is_final()) {
        Some(refusal) => {
            let advice = refusal.get().advice.as_str();
            tracing::warn!(%refusal, advice, "the sequencer refuses this process");
        }
        None => tracing::warn!(
            "this process has no contact with a leading sequencer: nothing can be written"
        ),
    }
}
