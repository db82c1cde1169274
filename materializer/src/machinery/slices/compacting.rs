//! Remembers which keyspaces still need a complete compaction, and when the next attempt may begin (FOLD-D5).
use dfs_env::Env;
use dfs_wire::Refusal;
use tokio::time::Instant;

use crate::machinery::rest::Rest;
use crate::view::{Compacted, Keyspace};

/// After an attempt that has given way to writes.
const REST: Rest = Rest::times(4);

#[derive(Default)]
pub(super) struct Compactions {
    pending: Vec<Keyspace>,
    rests_until: Option<Instant>,
}

impl Compactions {
    pub(super) fn request(&mut self) {
        self.pending = Keyspace::DIVIDED.to_vec();
    }

    pub(super) fn is_due(&self, now: Instant) -> bool {
        !self.pending.is_empty() && self.rests_until.is_none_or(|until| until <= now)
    }

    /// Compacts keyspaces until one gives way. Nothing is repeated after a failure, because each attempt may take minutes.
    pub(super) async fn run<F: Future<Output = Result<Compacted, Refusal>>>(
        &mut self,
        env: &Env,
        compact: impl Fn(Keyspace) -> F,
    ) -> Result<(), Refusal> {
        let pending = std::mem::take(&mut self.pending);
        for (done, space) in pending.iter().enumerate() {
            let begun = env.now();
            if compact(*space).await? == Compacted::GaveWay {
                self.pending = pending[done..].to_vec();
                self.rests_until = Some(env.now() + REST.after(env.now() - begun));
                break;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::failure::stopped;
    use std::cell::RefCell;
    use std::time::Duration;

    const TAKES: Duration = Duration::from_secs(10);

    #[tokio::test(start_paused = true)]
    async fn it_continues_after_a_rest_with_the_keyspace_that_has_given_way() {
        let (env, tried) = (&Env::real(), &RefCell::new(Vec::new()));
        let compact = |space| async move {
            env.sleep(TAKES).await;
            tried.borrow_mut().push(space);
            match tried.borrow().len() {
                2 => Ok(Compacted::GaveWay),
                5 => Err(stopped()),
                _ => Ok(Compacted::Completely),
            }
        };
        let mut compactions = Compactions::default();
        compactions.request();
        compactions.run(env, compact).await.unwrap();
        assert!(!compactions.is_due(env.now() + TAKES * 3));
        env.sleep(TAKES * 5).await;
        assert!(compactions.is_due(env.now()));
        compactions.run(env, compact).await.unwrap();
        assert!(!compactions.is_due(env.now()));
        let [head, history, blocks] = Keyspace::DIVIDED;
        assert_eq!(*tried.borrow(), [head, history, history, blocks]);

        compactions.request();
        compactions.run(env, compact).await.unwrap_err();
        assert!(!compactions.is_due(env.now()));
    }
}
