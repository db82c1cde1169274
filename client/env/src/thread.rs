//! Runs work that blocks on a disk for long: tasks with their own thread, and slow drops.
#![allow(
    clippy::disallowed_methods,
    reason = "the threads of such tasks are made here and nowhere else"
)]

use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::sync::mpsc::sync_channel;
use std::thread::Builder;
use std::time::Duration;

use tokio::runtime::Handle;
use tokio::sync::oneshot;

use crate::env::Env;
use crate::task::{InGroup, Task};
use crate::wakes::keep_during;

impl Env {
    /// Starts a task on its own thread. It may block between two awaits without delaying other tasks. Its wake-ups of
    /// other tasks are kept until it waits, and then sent together. In a simulated world it is an ordinary task.
    ///
    /// After a crash of the group, the task counts as ended even if its thread still hangs in a call to the disk.
    /// This call must not prevent the next incarnation from starting.
    pub fn spawn_thread<F>(&self, name: &'static str, f: F) -> Task<F::Output>
    where
        F: Future + Send + 'static,
        F::Output: Send + 'static,
    {
        if self.is_simulated() {
            return self.spawn(name, f);
        }
        let (leash, let_go) = oneshot::channel::<()>();
        let (sender, receiver) = oneshot::channel();
        let (runtime, mut task) = (Handle::current(), InGroup::new(self.clone(), Box::pin(f)));
        let task = poll_fn(move |cx| keep_during(|| Pin::new(&mut task).poll(cx)));
        let started = spawn_detached(name, move || {
            runtime.block_on(async {
                tokio::select! {
                    biased;
                    _ = let_go => {}
                    value = task => drop(sender.send(value)),
                }
            });
        });
        self.spawn(name, async move {
            let _leash = leash;
            if let Err(error) = started {
                panic!("cannot start the thread of {name}: {error}");
            }
            match receiver.await {
                Ok(value) => value,
                Err(_) => panic!("the thread of {name} panicked"),
            }
        })
    }
}

/// Drops `value` on its own thread, because closing it waits for a disk.
pub fn drop_on_thread<T: Send + 'static>(value: T) {
    // If no thread can be started, the closure is dropped here, and the value with it.
    let _ = spawn_detached("closing", move || drop(value));
}

/// Starts a thread that nobody joins. It ends only after its handle is dropped, because glibc may read the freed stack of
/// a thread that ends while it is detached (its bug 19951).
pub(crate) fn spawn_detached(name: &str, work: impl FnOnce() + Send + 'static) -> io::Result<()> {
    let (detaching, detached) = sync_channel::<()>(0);
    drop(Builder::new().name(name.into()).spawn(move || {
        work();
        let _ = detached.recv(); // the sender is only dropped
    })?);
    drop(detaching);
    Ok(())
}

/// Blocks this thread for `d`. Only for work inside [`Env::blocking`] or [`Env::spawn_thread`].
pub fn hold_thread(d: Duration) {
    std::thread::sleep(d);
}

/// Lets threads run that wait for this core. Otherwise, the kernel may keep them waiting for several milliseconds. Only
/// for long computations inside [`Env::blocking`].
pub fn give_way() {
    std::thread::yield_now();
}
