//! Runs the requests of the kernel as tasks, and answers early if a signal ends a call (MOUNT-M4).

use std::sync::Arc;
use std::time::Duration;

use fuser::{Errno, INodeNo, Request};
use futures::FutureExt;
use futures::future::BoxFuture;
use tokio::sync::watch;

use super::Kernel;
use super::answers::Answer;
use crate::errno::Answered;
use crate::mount::Mount;
use crate::noting::{first_id, for_request};
use crate::rules::calls::CallKind;
use crate::rules::processes::{Process, has_interrupting_signal, is_dying};
use crate::rules::table::Name;
use crate::running::{Begun, Running, Signal, as_abandoned};

/// The kernel reports only the first signal of a call, so a later one that kills has to be looked for.
const LOOK_EVERY: Duration = Duration::from_millis(200);
/// A caught signal ends only a call that has waited this long. Few programs expect EINTR from a disk, and `SA_RESTART` has no
/// effect on FUSE, so neither a slow call nor a usual failover may cause it.
const INTERRUPTS_AFTER_US: u64 = 5_000_000;

pub(super) struct Call {
    id: u64,
    pid: u32,
    uid: u32,
    gid: u32,
    kind: CallKind,
    pub(super) signal: Signal,
    /// The names that it removes or replaces. After an early answer, the kernel may cache them before they change.
    pub(super) changes: Vec<Name>,
}

impl Call {
    pub(super) fn process(&self) -> Process {
        let (pid, uid, gid) = (self.pid, self.uid, self.gid);
        Process { pid, uid, gid }
    }
}

impl Kernel {
    pub(super) fn begin(&self, request: &Request, ino: INodeNo, kind: CallKind) -> Call {
        let (sender, receiver) = watch::channel(false);
        let (id, pid) = (request.request_id().0, request.pid());
        let begun = Begun {
            kind,
            pid,
            ino: ino.0,
            at_us: self.0.env.elapsed_us(),
            awaits_lock: false,
        };
        let running = Running {
            signal: sender,
            begun,
            // An earlier process may have stored a write that the kernel sends again.
            is_repeatable: kind.is_repeatable() || (kind == CallKind::Write && first_id(id) == id),
        };
        self.0.calls.lock().insert(id, running);
        Call {
            id,
            pid,
            // Without a number, the cluster finds no user.
            uid: request.uid().unwrap_or(u32::MAX),
            gid: request.gid().unwrap_or(u32::MAX),
            kind,
            signal: Signal(receiver),
            changes: Vec::new(),
        }
    }

    /// Notes that a call may wait for a lock, and returns the signal that ends this wait.
    pub(super) fn await_lock(&self, call: &Call) -> Signal {
        if let Some(running) = self.0.calls.lock().get_mut(&call.id) {
            running.begun.awaits_lock = true;
        }
        call.signal.clone()
    }

    pub(super) fn serve<T, F>(
        &self,
        call: Call,
        reply: impl Answer<T>,
        work: impl FnOnce(Arc<Mount>) -> F,
    ) where
        T: Send + 'static,
        F: Future<Output = Answered<T>> + Send + 'static,
    {
        let work = for_request(call.id, work(self.0.clone())).boxed();
        let work = self.0.for_caller(call.kind, call.process(), work);
        let is_often_ready = call.kind.is_often_ready();
        let task = run(self.0.clone(), call, reply, work);
        if is_often_ready {
            self.0.spawn_unless_ready("call", task.boxed());
        } else {
            self.0.spawn("call", task);
        }
    }
}

async fn run<T: Send + 'static, R: Answer<T>>(
    mount: Arc<Mount>,
    call: Call,
    reply: R,
    mut work: BoxFuture<'static, Answered<T>>,
) {
    let begun_us = mount.env.elapsed_us();
    let ended = tokio::select! {
        biased;
        ended = &mut work => Some(ended),
        () = interrupted(&mount, &call, begun_us) => None,
    };
    mount.calls.lock().remove(&call.id);
    let (us, is_ok) = (
        mount.env.elapsed_us() - begun_us,
        matches!(ended, Some(Ok(_))),
    );
    mount.metrics.count(call.kind, us, !is_ok);
    match ended {
        Some(Ok(value)) => reply.send(&mount, value),
        Some(Err(errno)) => {
            reply.fail(errno);
            if errno == Errno::EACCES || errno == Errno::ENOENT {
                mount.with(|state| state.is_suspect = true);
            }
        }
        None => {
            reply.fail(Errno::EINTR);
            if let Ok(value) = as_abandoned(work).await {
                R::undo(&mount, value);
            }
            for at in &call.changes {
                mount.with(|state| state.table.distrust_name(at));
            }
        }
    }
    mount.noting.end_request(call.id);
}

/// Waits until a signal ends a call. It runs in the task of the call, so the work cannot go on between its decision and the answer.
async fn interrupted(mount: &Mount, call: &Call, begun_us: u64) {
    call.signal.clone().arrives().await;
    loop {
        mount.env.sleep(LOOK_EVERY).await;
        let status = mount.status_of(call.process()).await;
        let is_late = mount.env.elapsed_us() >= begun_us + INTERRUPTS_AFTER_US;
        let is_repeatable = mount
            .calls
            .lock()
            .get(&call.id)
            .is_some_and(|it| it.is_repeatable);
        // A process in another namespace cannot be seen, and has to stay killable.
        let gives_up = status.is_empty() || (is_repeatable && has_interrupting_signal(&status));
        if is_dying(&status) || (is_late && gives_up) {
            return;
        }
    }
}
