//! Lets blocking work wait for a future, such as an answer over the network, also in a simulated world.
#![allow(
    clippy::disallowed_methods,
    reason = "a simulated world has no pool, so such work gets its thread here"
)]

use std::cell::RefCell;
use std::panic::resume_unwind;
use std::pin::{Pin, pin};
use std::sync::mpsc::{Receiver, sync_channel};
use std::thread::JoinHandle;

use tokio::runtime::Handle;

use crate::env::Env;
use crate::wakes::wake_kept;

type Awaited = Pin<Box<dyn Future<Output = ()> + Send>>;
type HandOver = Box<dyn Fn(Awaited)>;

thread_local! {
    /// Passes a future to the task for which this thread works.
    static TO_TASK: RefCell<Option<HandOver>> = const { RefCell::new(None) };
}

/// Blocks until the task that called [`Env::blocking_with_waits`] has run the future. Returns `None` outside of such
/// work, or if that task no longer waits for it.
pub fn wait_for<T: Send + 'static>(future: impl Future<Output = T> + Send + 'static) -> Option<T> {
    let (sender, result) = sync_channel(1);
    let awaited: Awaited = Box::pin(async move {
        let value = future.await;
        let _ = sender.send(value); // the receiver waits
    });
    TO_TASK.with_borrow(|to_task| to_task.as_ref().map(|to_task| to_task(awaited)))?;
    result.recv().ok()
}

fn working_for<T>(to_task: HandOver, work: impl FnOnce() -> T) -> T {
    struct Reset;
    impl Drop for Reset {
        fn drop(&mut self) {
            TO_TASK.set(None);
        }
    }
    TO_TASK.set(Some(to_task));
    let _reset = Reset;
    work()
}

impl Env {
    /// Does the same as [`Env::blocking`] for work that may call [`wait_for`].
    pub async fn blocking_with_waits<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> T {
        if self.is_simulated() {
            return in_turns(work).await;
        }
        // The work waits for one future at a time.
        let (sender, mut awaited) = tokio::sync::mpsc::channel(1);
        let to_task = move |future| {
            drop(sender.try_send(future));
            wake_kept(); // the work may keep its wake-ups, and so also that of the task
        };
        let mut done = pin!(self.blocking(move || working_for(Box::new(to_task), work)));
        loop {
            tokio::select! {
                biased;
                value = &mut done => return value,
                Some(future) = awaited.recv() => future.await,
            }
        }
    }
}

/// The thread of simulated work. It runs only while the world's thread is blocked, so a seed still decides everything.
struct Worker<T> {
    awaited: Receiver<Awaited>,
    thread: Option<JoinHandle<T>>,
}

impl<T> Drop for Worker<T> {
    /// Refuses all further waits, until the work has ended.
    fn drop(&mut self) {
        self.awaited.iter().for_each(drop);
        drop(self.thread.take().map(JoinHandle::join));
    }
}

async fn in_turns<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    let ((sender, awaited), runtime) = (sync_channel(1), Handle::current());
    let thread = Some(std::thread::spawn(move || {
        let _clock = runtime.enter();
        let to_task = move |future| {
            wake_kept(); // while the world still stands still
            drop(sender.send(future));
        };
        working_for(Box::new(to_task), work)
    }));
    let mut worker = Worker { awaited, thread };
    while let Ok(future) = worker.awaited.recv() {
        future.await;
    }
    let thread = worker.thread.take().expect("only the end takes it");
    thread.join().unwrap_or_else(|panic| resume_unwind(panic))
}

#[cfg(test)]
mod tests {
    use super::{Env, sync_channel, wait_for};
    use crate::sim::SimWorld;
    use std::time::Duration;

    const MOMENT: Duration = Duration::from_millis(5);

    async fn waits_and_is_given_up(env: Env) {
        let own = env.clone();
        let slept = move || wait_for(async move { own.sleep(MOMENT).await });
        let begun = env.now();
        assert_eq!(env.blocking_with_waits(slept).await, Some(()));
        assert!(env.now() - begun >= MOMENT);
        assert_eq!(env.blocking(|| wait_for(async {})).await, None);

        let (tell, told) = sync_channel(1);
        let never = move || tell.send([wait_for(std::future::pending()), wait_for(async {})]);
        assert!(
            env.timeout(MOMENT, env.blocking_with_waits(never))
                .await
                .is_err()
        );
        assert_eq!(told.recv(), Ok([None, None]));
    }

    #[tokio::test]
    async fn blocking_work_waits_only_while_its_task_does() {
        waits_and_is_given_up(Env::real()).await;
    }

    #[tokio::test]
    async fn work_that_keeps_its_wake_ups_still_wakes_its_task() {
        let (env, own) = (Env::real(), Env::real());
        let work = || crate::keep_during(|| (0..100).filter_map(|_| wait_for(async {})).count());
        let task = env.spawn("waits", async move { own.blocking_with_waits(work).await });
        assert_eq!(
            env.timeout(Duration::from_secs(20), task).await,
            Ok(Ok(100))
        );
    }

    #[test]
    fn simulated_work_waits_only_while_its_task_does() {
        SimWorld::run(1, |world| waits_and_is_given_up(world.node("one")));
    }
}
