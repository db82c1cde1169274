//! Moves the events of a process from their queues to their files, in a task of its own.
use super::files::{FILE_BYTES_MAX, Files};
use super::queue::{Queue, Taken};
use super::{event, page};
use crate::access::Gate;
use dfs_env::Env;
use dfs_wire::v1::{AuditEvent, AuditKind, AuditPage, AuditRequest};
use dfs_wire::{Code, Refusal};
use parking_lot::Mutex;
use std::io;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::Notify;

/// The events of this interval share one sync, so that the stream does not slow the log down. A crash loses them.
const GATHER: Duration = Duration::from_millis(200);

/// The part of a [`Gate`] that takes the events of its process.
#[derive(Default)]
pub(crate) struct Sink {
    refused: Mutex<Queue>,
    reads: Mutex<Queue>,
    cluster: Mutex<Queue>,
    added: Notify,
    /// `None` until the stream is started. The lock keeps readers from seeing half a line.
    files: tokio::sync::Mutex<Option<Files>>,
    /// The last write has lost events, and a warning has said so.
    is_losing: AtomicBool,
}

impl Sink {
    fn queue(&self, kind: AuditKind) -> &Mutex<Queue> {
        match kind {
            AuditKind::Refused => &self.refused,
            AuditKind::Read => &self.reads,
            AuditKind::Cluster => &self.cluster,
        }
    }

    pub(super) fn add(&self, kind: AuditKind, event: AuditEvent, now_us: u64) {
        self.queue(kind).lock().push(event, now_us);
        self.added.notify_one();
    }

    /// Writes all events that wait.
    async fn write(&self, env: &Env) {
        let mut files = self.files.lock().await;
        let Some(files) = files.as_mut() else { return };
        let mut loss = None;
        for kind in [AuditKind::Cluster, AuditKind::Refused, AuditKind::Read] {
            let taken = self.queue(kind).lock().take();
            let count = taken.events.len() as u64 + taken.dropped;
            if count == 0 {
                continue;
            }
            if taken.dropped > 0 {
                loss.get_or_insert_with(|| "they come faster than the disk takes them".to_owned());
            }
            let lines = env.blocking(move || lines_of(kind, &taken)).await;
            if let Err(error) = files.append(kind, &lines).await {
                self.queue(kind).lock().lose(count);
                loss = Some(error.to_string());
            }
        }
        let was_losing = self.is_losing.swap(loss.is_some(), Ordering::Relaxed);
        if let Some(why) = loss.filter(|_| !was_losing) {
            tracing::warn!(%why, "events of the audit stream are lost");
        }
    }

    async fn page(&self, request: &AuditRequest, until_us: u64) -> io::Result<AuditPage> {
        let mut files = self.files.lock().await;
        let disk = match files.as_mut() {
            Some(files) => files.existing().await?,
            None => None,
        };
        match disk {
            Some(disk) => page::read(&*disk, request, until_us).await,
            None => Ok(AuditPage::default()),
        }
    }
}

fn lines_of(kind: AuditKind, taken: &Taken) -> Vec<String> {
    let events = taken.events.iter().map(|it| event::to_line(kind, it));
    let dropped = (taken.dropped > 0).then(|| event::dropped_line(taken.last_us, taken.dropped));
    events.chain(dropped).collect()
}

/// From now on, writes the events of this gate to files in `dir`. The directory is made for the first event.
pub async fn start(env: &Env, gate: &Gate, dir: PathBuf) {
    *gate.audit().files.lock().await = Some(Files::new(env.clone(), dir, FILE_BYTES_MAX));
    let (own, gate) = (env.clone(), gate.clone());
    env.spawn("audit", async move {
        loop {
            gate.audit().added.notified().await;
            own.sleep(GATHER).await;
            gate.audit().write(&own).await;
        }
    });
}

/// Writes the events that still wait.
pub async fn flush(gate: &Gate) {
    let own = gate.clone();
    // In a task, because a caller that leaves must not interrupt the write.
    let written = async move { own.audit().write(own.env()).await };
    let _ = gate.env().spawn("audit flush", written).await; // the process may be stopping
}

/// Answers a reader. The pages have all events that happened before the first one was requested.
pub(crate) async fn read_page(gate: &Gate, request: &AuditRequest) -> Result<AuditPage, Refusal> {
    let queue = gate.audit().queue(request.kind());
    let until_us = match (&request.from, request.until_us) {
        (Some(from), _) => from.until_us,
        (None, 0) => gate.now_us().max(queue.lock().last_us()),
        (None, until_us) => until_us,
    };
    if request.from.is_none() {
        flush(gate).await;
    }
    let page = gate.audit().page(request, until_us).await;
    let mut page = page.map_err(|error| {
        Refusal::new(Code::Unavailable, "the audit stream", error.to_string())
            .advice("Check the directory `audit` in the data directory of this process")
    })?;
    if page.next.is_none() {
        page.lost += queue.lock().dropped();
    }
    page.set_kind(request.kind());
    Ok(page)
}
