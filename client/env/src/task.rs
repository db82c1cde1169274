//! Tasks that belong to a group, the env of the running task, and random numbers from it.

use std::cell::RefCell;
use std::convert::Infallible;
use std::fmt;
use std::future::Future;
use std::pin::Pin;
use std::sync::OnceLock;
use std::task::{Context, Poll};

use tokio::task::JoinHandle;

use crate::env::Env;
use crate::wakes::WakeTogether;

thread_local! {
    static CURRENT: RefCell<Option<Env>> = const { RefCell::new(None) };
}

/// Returns the env of the task that this thread is polling. Outside of any task, returns the real one.
///
/// This is for code to which no `Env` can be passed, such as the async runtime that openraft takes as a type.
pub fn current() -> Env {
    static REAL: OnceLock<Env> = OnceLock::new();
    let running = CURRENT.with(|current| current.borrow().clone());
    running.unwrap_or_else(|| REAL.get_or_init(Env::real).clone())
}

/// Owns a group of tasks, and ends them when it is dropped, as [`Env::crash`] does.
#[must_use = "dropping it ends its tasks"]
pub struct Tasks(Env);

impl Tasks {
    /// Makes a child group of `parent`.
    pub fn new(parent: &Env, name: &str) -> Tasks {
        Tasks(parent.group(name))
    }

    /// Returns the env of the group. Its clones do not keep the tasks running.
    pub fn env(&self) -> &Env {
        &self.0
    }
}

impl Drop for Tasks {
    fn drop(&mut self) {
        self.0.crash();
    }
}

/// A spawned task. Await it to join it. Dropping it does not stop the task.
#[derive(Debug)]
pub struct Task<T> {
    name: &'static str,
    handle: JoinHandle<T>,
}

impl<T> Task<T> {
    pub(crate) fn new(name: &'static str, handle: JoinHandle<T>) -> Self {
        Task { name, handle }
    }

    /// Ends the task at its next await.
    pub fn abort(&self) {
        self.handle.abort();
    }

    /// Returns true if the task has returned, panicked or been aborted.
    pub fn is_finished(&self) -> bool {
        self.handle.is_finished()
    }

    /// The name given at `spawn`.
    pub fn name(&self) -> &'static str {
        self.name
    }
}

impl<T> Future for Task<T> {
    type Output = Result<T, TaskEnd>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let name = self.name;
        let joined = Pin::new(&mut self.handle).poll(cx);
        joined.map(|result| {
            result.map_err(|e| TaskEnd {
                name,
                panic: e.is_panic().then(|| e.to_string()),
            })
        })
    }
}

/// The reason why a task ended without a result.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TaskEnd {
    name: &'static str,
    panic: Option<String>,
}

impl TaskEnd {
    /// Returns true for a panic, and false for an abort or a crash of the group.
    pub fn is_panic(&self) -> bool {
        self.panic.is_some()
    }
}

impl fmt::Display for TaskEnd {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.panic {
            Some(panic) => write!(f, "task {} panicked: {panic}", self.name),
            None => write!(f, "task {} was stopped", self.name),
        }
    }
}

impl std::error::Error for TaskEnd {}

/// Wraps the future of a task. It sets `current` during each poll, stops a task of a crashed group (ENV-E1), and lets a
/// simulated world delay a poll.
pub(crate) struct InGroup<T> {
    env: Option<Env>,
    /// The type is erased, so that tokio's code for tasks is compiled once for each result, and not for each future.
    future: Work<T>,
    put_off: bool,
    /// Set while the process is paused.
    pause: Option<Pin<Box<tokio::time::Sleep>>>,
    wakes: WakeTogether,
}

pub(crate) type Work<T> = Pin<Box<dyn Future<Output = T> + Send>>;

impl<T> InGroup<T> {
    pub(crate) fn new(env: Env, future: Work<T>) -> Self {
        InGroup {
            env: Some(env),
            future,
            put_off: false,
            pause: None,
            wakes: WakeTogether::default(),
        }
    }
}

/// Restores the previous env, also if the poll panics.
struct Entered<'a> {
    own: &'a mut Option<Env>,
    former: Option<Env>,
}

impl<'a> Entered<'a> {
    fn new(own: &'a mut Option<Env>) -> Self {
        let former = CURRENT.with(|current| current.replace(own.take()));
        Entered { own, former }
    }
}

impl Drop for Entered<'_> {
    fn drop(&mut self) {
        let former = self.former.take();
        *self.own = CURRENT.with(|current| current.replace(former));
    }
}

impl<T> Future for InGroup<T> {
    type Output = T;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<T> {
        let this = &mut *self;
        let Some(env) = &this.env else {
            return Poll::Pending;
        };
        if env.is_crashed() {
            return Poll::Pending; // aborted: tokio drops the task next
        }
        if let Some(until) = env.paused_until() {
            #[allow(
                clippy::disallowed_methods,
                reason = "a paused process has no env to sleep by"
            )]
            let pause = || Box::pin(tokio::time::sleep_until(until));
            if this
                .pause
                .get_or_insert_with(pause)
                .as_mut()
                .poll(cx)
                .is_pending()
            {
                return Poll::Pending;
            }
        }
        this.pause = None;
        if !this.put_off && env.puts_poll_off() {
            this.put_off = true;
            cx.waker().wake_by_ref();
            return Poll::Pending;
        }
        this.put_off = false;
        let _entered = Entered::new(&mut this.env);
        let future = this.future.as_mut();
        this.wakes.poll(cx, |cx| future.poll(cx))
    }
}

/// A random number generator that takes every number from the env that [`current`] returns. In a simulated world the
/// numbers follow from the seed.
#[derive(Debug, Clone, Copy, Default)]
pub struct EnvRng;

impl rand::TryRng for EnvRng {
    type Error = Infallible;

    fn try_next_u32(&mut self) -> Result<u32, Infallible> {
        Ok(current().random_u64() as u32)
    }

    fn try_next_u64(&mut self) -> Result<u64, Infallible> {
        Ok(current().random_u64())
    }

    fn try_fill_bytes(&mut self, dst: &mut [u8]) -> Result<(), Infallible> {
        let env = current();
        for chunk in dst.chunks_mut(8) {
            chunk.copy_from_slice(&env.random_u64().to_le_bytes()[..chunk.len()]);
        }
        Ok(())
    }
}
