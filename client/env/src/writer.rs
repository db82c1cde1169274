//! The single thread that writes to a directory. It takes jobs from a bounded queue, and runs them in order (ENV-E3).

use std::collections::VecDeque;
use std::fs::File;
use std::io;
use std::sync::Arc;

use parking_lot::{Condvar, Mutex};
use tokio::sync::{Semaphore, oneshot};

use crate::disk::stale_handle;
use crate::thread::spawn_detached;

type Job = Box<dyn FnOnce() + Send>;

/// The most jobs in the queue. Every lane and journal of a unit can have one in flight, and the newest still waits
/// only for milliseconds.
const QUEUE_MAX: usize = 256;

struct Queue {
    jobs: Mutex<Jobs>,
    ready: Condvar,
    permits: Semaphore,
}

struct Jobs {
    waiting: VecDeque<Job>,
    open: bool,
}

/// The sending side of the queue. After it is closed or dropped, the thread ends once the queued jobs are done.
pub(crate) struct Writer {
    queue: Arc<Queue>,
}

impl Writer {
    /// Starts the thread. It holds `lock`, the flock of the directory, until it ends.
    pub(crate) fn start(lock: Arc<File>) -> io::Result<Writer> {
        let jobs = Mutex::new(Jobs {
            waiting: VecDeque::new(),
            open: true,
        });
        let permits = Semaphore::new(QUEUE_MAX);
        let queue = Arc::new(Queue {
            jobs,
            ready: Condvar::new(),
            permits,
        });
        let served = queue.clone();
        spawn_detached("disk-writer", move || {
            serve(&served);
            drop(lock);
        })?;
        Ok(Writer { queue })
    }

    /// Runs `f` on the thread, after all jobs that are already queued.
    pub(crate) async fn run<T, F>(&self, f: F) -> io::Result<T>
    where
        F: FnOnce() -> io::Result<T> + Send + 'static,
        T: Send + 'static,
    {
        let Ok(permits) = self.queue.permits.acquire().await else {
            return Err(stale_handle());
        };
        let (reply, answer) = oneshot::channel();
        let job: Job = Box::new(move || drop(reply.send(f())));
        {
            let mut jobs = self.queue.jobs.lock();
            if !jobs.open {
                return Err(stale_handle());
            }
            permits.forget();
            jobs.waiting.push_back(job);
        }
        self.queue.ready.notify_one();
        answer.await.unwrap_or_else(|_| Err(stale_handle()))
    }

    /// Accepts no more jobs. The thread ends once the queued ones are done.
    pub(crate) fn close(&self) {
        self.queue.jobs.lock().open = false;
        self.queue.permits.close();
        self.queue.ready.notify_one();
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        self.close();
    }
}

fn serve(queue: &Queue) {
    loop {
        let job = {
            let mut jobs = queue.jobs.lock();
            loop {
                if let Some(job) = jobs.waiting.pop_front() {
                    break job;
                }
                if !jobs.open {
                    return;
                }
                queue.ready.wait(&mut jobs);
            }
        };
        job();
        queue.permits.add_permits(1);
    }
}
