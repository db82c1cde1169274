//! Checks a sequencer until it has been silent for too long, or nobody uses it any more.
use super::memory::{Found, Memory};
use super::search::STATUS_TIMEOUT;
use crate::caller::Caller;
use dfs_env::Env;
use dfs_wire::v1;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::Notify;

/// How often to check that the leader still answers, if another voter could lead. A host that has vanished closes no
/// connection …
const WATCH_EVERY: Duration = Duration::from_millis(100);
/// … so the leader counts as gone after this silence. An answer from memory takes less time, and an election about as
/// long.
const SILENT_MAX: Duration = Duration::from_millis(400);
/// On a long or busy link, the silence may last this many times as long as the last answer took.
const SILENT_ROUND_TRIPS: u32 = 3;
/// How often to check if no other voter could lead, or if the connection was not used recently. That is often enough
/// to learn of new voters before the known one leaves.
const IDLE_EVERY: Duration = Duration::from_millis(500);
/// If a check ends this long after its limit, this process itself was paused, and the silence proves nothing.
const STOOD_STILL: Duration = Duration::from_millis(100);

struct Watch {
    env: Env,
    memory: Weak<Memory>,
    found: Weak<Found>,
    used: Arc<Notify>,
    is_remembered: bool,
}

/// Watches a sequencer in a task of its own. The task keeps neither the sequencer nor the memory.
pub(super) fn begin(env: &Env, memory: &Arc<Memory>, found: &Arc<Found>) {
    let watch = Watch {
        env: env.clone(),
        memory: Arc::downgrade(memory),
        found: Arc::downgrade(found),
        used: found.used.clone(),
        is_remembered: found.is_remembered(),
    };
    env.spawn("sequencer watch", watch.run(found.round_trip));
}

impl Watch {
    async fn run(self, mut round_trip: Duration) {
        let env = &self.env;
        while let Some(voters) = self.memory.upgrade().map(|memory| memory.voters()) {
            // If this one does not lead, there must be others.
            let others = !self.is_remembered || voters.count > 1;
            let idle = env.sleep(IDLE_EVERY - WATCH_EVERY);
            tokio::select! {
                biased;
                () = self.used.notified(), if others => {}
                () = idle => {}
            }
            env.sleep(WATCH_EVERY).await;
            let (Some(memory), Some(found)) = (self.memory.upgrade(), self.found.upgrade()) else {
                return;
            };
            let begun = env.now();
            let asked = found
                .sequencer
                .end(Caller::own(), v1::EndRequest::default());
            let limit = (round_trip * SILENT_ROUND_TRIPS).clamp(SILENT_MAX, STATUS_TIMEOUT);
            if let Ok(answered) = env.timeout(limit, asked).await {
                round_trip = env.now() - begun;
                let changed = |end: v1::EndAnswer| end.voters_index != voters.index;
                if self.is_remembered && answered.is_ok_and(changed) {
                    learn_voters(env, &memory, &found).await;
                }
                continue;
            }
            if !others || env.now() - begun > limit + STOOD_STILL {
                continue;
            }
            tracing::debug!("{} is silent: searching for another leader", found.address);
            memory.set_silent(&found);
            return;
        }
    }
}

/// Asks for the list of voters again, because it has changed.
async fn learn_voters(env: &Env, memory: &Memory, found: &Found) {
    let asked = env.timeout(STATUS_TIMEOUT, found.sequencer.status());
    match asked.await {
        Ok(Ok(status)) if status.is_of_leader() => memory.learn(status),
        Ok(Ok(_)) => memory.forget(found),
        Ok(Err(_)) | Err(_) => {} // the next check asks again
    }
}
