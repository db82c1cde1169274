//! Notices calls into the store that do not return, and ends the role, because the disk may never answer.
//!
//! The async runtime never waits in such a call. The shard's loop has its own thread, and all other calls go through
//! [`RoleHub::on_store`], except reads of data in memory ([`super::views::CachedState`]). The call itself cannot be ended. It
//! keeps its thread, and the store remains in use until the disk answers. Then the role opens the store again.
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use dfs_env::Env;
use dfs_wire::{Code, Refusal};

use super::hub::RoleHub;
use super::open::view_failed;
use super::store_call;
use crate::view::Progress;

/// A healthy disk answers within milliseconds, an overloaded one within seconds.
const HANGS_AFTER: Duration = Duration::from_secs(30);
/// How often a call is checked before the role gives up. A suspended process does not check, so the time while it was
/// suspended counts as one check.
const LOOKS: u32 = 30;
/// After this many checks, the shard is offered to another replica (FOLD-T6). An overloaded disk rarely takes this
/// long.
const BLOCKED_LOOKS: u32 = 5;

/// Watches the loop until the role ends. Counts checks in the same way as [`answer_within`].
pub(crate) async fn watch(hub: Arc<RoleHub>) {
    if hub.env.is_simulated() {
        return; // the store is in memory
    }
    let (mut seen, mut looks) = (0, 0);
    while looks < LOOKS {
        hub.env.sleep(HANGS_AFTER / LOOKS).await;
        let turn = hub.turns.phase();
        let is_same = turn == seen && turn % 2 == 1;
        looks = if is_same { looks + 1 } else { 0 };
        seen = turn;
        hub.handover.set_blocked(looks >= BLOCKED_LOOKS);
    }
    hub.fail(hangs());
}

/// Waits for the answer of a call until this process has run for `limit`. Returns `None` if there was no answer.
pub(super) async fn answer_within<T>(
    env: &Env,
    limit: Duration,
    call: impl Future<Output = T>,
) -> Option<T> {
    wait(env, limit, || false, call).await
}

/// Returns `None` once the call has got no row from the store for `HANGS_AFTER`.
async fn unless_hung<T>(
    env: &Env,
    progress: &Progress,
    call: impl Future<Output = T>,
) -> Option<T> {
    wait(env, HANGS_AFTER, || progress.take(), call).await
}

async fn wait<T>(
    env: &Env,
    limit: Duration,
    has_advanced: impl Fn() -> bool,
    call: impl Future<Output = T>,
) -> Option<T> {
    let (mut call, mut looks) = (pin!(call), 0);
    while looks < LOOKS {
        if let Ok(answer) = env.timeout(limit / LOOKS, &mut call).await {
            return Some(answer);
        }
        looks = if has_advanced() { 0 } else { looks + 1 };
    }
    None
}

fn hangs() -> Refusal {
    let why = format!("it has not answered for {} s", HANGS_AFTER.as_secs());
    Refusal::new(Code::Unavailable, "the materializer's store", why).advice(
        "Check the materializer's disk; the store is opened again automatically when the disk answers",
    )
}

type Done = Box<dyn std::any::Any + Send>;

impl RoleHub {
    /// Runs `work`, which the store may block, on a thread for blocking work. Ends the role if the call
    /// hangs. Fails without ending it if the work lacked entries of another materializer.
    pub(crate) async fn on_store<T, F>(&self, work: F) -> Result<T, Refusal>
    where
        F: FnOnce() -> T + Send + 'static,
        T: Send + 'static,
    {
        let done = self.call_store(Box::new(move || Box::new(work()))).await?;
        Ok(*done.downcast().expect("it is the result of `work`"))
    }

    /// Does the same for a client's read of entries. It may take long, so it leaves some calls for the role itself.
    pub(crate) async fn read_entries<T, F>(&self, work: F) -> Result<T, Refusal>
    where
        F: FnOnce() -> T + Send + 'static,
        T: Send + 'static,
    {
        let place = self.reads.clone().acquire_owned().await;
        self.on_store(move || {
            let _until_done = place;
            work()
        })
        .await
    }

    /// This is not generic, so the program has its code only once.
    async fn call_store(&self, work: Box<dyn FnOnce() -> Done + Send>) -> Result<Done, Refusal> {
        let place = self.calls.clone().acquire_owned().await;
        let progress = Progress::default();
        let noted = progress.clone();
        let call = move || {
            let done = noted.during(|| store_call::run(work));
            drop(place); // even if nobody waits for the call any more
            done
        };
        let done = async {
            match self.slices.are_used() {
                true => self.env.blocking_with_waits(call).await,
                false => self.env.blocking(call).await,
            }
        };
        let Some(done) = unless_hung(&self.env, &progress, done).await else {
            self.fail(hangs());
            return Err(hangs());
        };
        done.map_err(view_failed)
    }
}

#[cfg(test)]
mod tests {
    use super::{Duration, Env, HANGS_AFTER, Progress, answer_within, unless_hung};
    use crate::view::{Keyspace, LsmView, View};

    #[tokio::test(start_paused = true)]
    async fn a_call_hangs_only_after_its_last_row() {
        let directory = tempfile::tempdir().unwrap();
        let view = LsmView::open(directory.path()).unwrap();
        view.load(vec![(Keyspace::History, "a".into(), "row".into())])
            .unwrap();
        let (env, progress) = (Env::real(), Progress::default());
        let scan = || {
            view.snapshot()
                .stored()
                .scan(Keyspace::History, b"a", b"b")
                .count()
        };
        let call = async {
            for _ in 0..10 {
                env.sleep(HANGS_AFTER / 2).await;
                assert_eq!(progress.clone().during(scan), 1);
            }
            loop {
                env.sleep(HANGS_AFTER / 2).await;
                scan(); // rows of other calls do not count
            }
        };
        let begun = env.now();
        assert_eq!(unless_hung::<()>(&env, &progress, call).await, None);
        assert_eq!((env.now() - begun).as_secs() / HANGS_AFTER.as_secs(), 6);
    }

    /// The clock jumps as it does for a process that was suspended.
    #[tokio::test(start_paused = true)]
    async fn a_suspended_process_does_not_take_its_disk_for_hung() {
        let env = Env::real();
        let (answers, answer) = tokio::sync::oneshot::channel();
        let own = env.clone();
        let call = env.spawn("call", async move {
            answer_within(&own, HANGS_AFTER, answer).await
        });
        tokio::task::yield_now().await; // the task begins to wait
        tokio::time::advance(Duration::from_secs(3600)).await;
        tokio::task::yield_now().await; // the task notices the jump
        answers.send(7).expect("it is still waited for");
        assert_eq!(call.await, Ok(Some(Ok(7))));

        let begun = env.now();
        let never = std::future::pending::<()>();
        assert_eq!(answer_within(&env, HANGS_AFTER, never).await, None);
        assert!(env.now() - begun >= HANGS_AFTER);
    }
}
