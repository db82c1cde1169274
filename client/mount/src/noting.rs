//! Writes the notes from which the next mount process continues (MOUNT-M5), and finds the changes that an earlier process has
//! made for a request of the kernel (MOUNT-M7).

mod files;

use std::collections::HashMap;
use std::io::{self, Read, Write};
use std::os::unix::net::UnixStream;

use dfs_fs::{Committed, Fate, Fs, Journal, Sent};
use dfs_wire::Refusal;
use dfs_wire::limits::SESSION_SLOTS;
use parking_lot::Mutex;

pub(crate) use files::adopt_nodes;

use crate::keeper::records::{Change, Outcomes, Record, Session, Step};
use crate::rules::notes::{Batch, Notes, length_of};

/// The kernel adds this bit to the id of a request that it sends again.
const RESENT: u64 = 1 << 63;

tokio::task_local! {
    static REQUEST: u64;
}

/// Returns the id that a request had when it was first sent.
pub(crate) fn first_id(id: u64) -> u64 {
    id & !RESENT
}

/// Runs work for a request of the kernel. With 0, its changes are never taken for those of an earlier process.
pub(crate) fn for_request<F: Future>(id: u64, work: F) -> impl Future<Output = F::Output> {
    REQUEST.scope(first_id(id), work)
}

/// Returns the request for which this task works; 0: none.
pub(crate) fn request() -> u64 {
    REQUEST.try_with(|id| *id).unwrap_or(0)
}

/// The mount process's end of the channel to the keeper.
pub(crate) struct Noting(Mutex<Inner>);

struct Inner {
    channel: UnixStream,
    batch: Batch,
    session: u64,
    /// These two have the same contents as the notes of their kinds.
    changes: HashMap<u64, Change>,
    outcomes: HashMap<u64, Outcomes>,
    /// The outcomes from earlier processes that their requests have not used yet.
    earlier: HashMap<u64, Outcomes>,
}

fn id_of(sent: Sent) -> u64 {
    sent.session * u64::from(SESSION_SLOTS) + u64::from(sent.slot)
}

fn put<R: Record>(batch: &mut Batch, id: u64, record: &R) {
    batch.set(R::key(id), Some(&record.encode_to_vec()[..]));
}

impl Inner {
    fn flush(&mut self) {
        if self.channel.write_all(&self.batch.take_frame()).is_err() {
            std::process::exit(1); // the keeper has ended, which kills this process anyway
        }
    }

    fn forget(&mut self, request: u64) {
        if self.outcomes.remove(&request).is_some() {
            self.earlier.remove(&request);
            self.batch.set(Outcomes::key(request), None);
        }
    }
}

impl Noting {
    /// Receives the notes of the earlier processes.
    pub(crate) fn open(mut channel: UnixStream) -> io::Result<(Noting, Notes)> {
        let mut length = [0; 4];
        channel.read_exact(&mut length)?;
        let mut frame = length.to_vec();
        frame.resize(4 + length_of(&length), 0);
        channel.read_exact(&mut frame[4..])?;
        let mut notes = Notes::default();
        notes.apply(&frame);
        let inner = Inner {
            channel,
            batch: Batch::default(),
            session: Session::only(&notes).map_or(0, |session| session.id),
            changes: Change::all(&notes).collect(),
            outcomes: Outcomes::all(&notes).collect(),
            earlier: HashMap::new(),
        };
        Ok((Noting(Mutex::new(inner)), notes))
    }

    /// The note is kept after the next [`Noting::flush`], as is a deletion.
    pub(crate) fn put(&self, id: u64, record: &impl Record) {
        put(&mut self.0.lock().batch, id, record);
    }

    pub(crate) fn delete<R: Record>(&self, id: u64) {
        self.0.lock().batch.set(R::key(id), None);
    }

    pub(crate) fn flush(&self) {
        self.0.lock().flush();
    }

    pub(crate) fn session(&self) -> u64 {
        self.0.lock().session
    }

    /// Renews the session, and learns the outcomes of the changes that were in flight. Call it before the first change.
    pub(crate) async fn continue_session(&self, fs: &Fs) -> Result<(), Refusal> {
        if self.session() == 0 {
            return Ok(());
        }
        // Reads work without a session, for example while the disks are full.
        if let Err(refusal) = fs.session().await {
            tracing::warn!(%refusal, "the session was not renewed");
        }
        let changes: Vec<Change> = self.0.lock().changes.values().cloned().collect();
        for change in changes {
            let (session, slot, seq) = (change.session, change.slot, change.seq);
            let sent = Sent { session, slot, seq };
            self.answered(sent, Box::pin(fs.fate_of(sent)).await?);
        }
        let mut inner = self.0.lock();
        inner.earlier = inner.outcomes.clone();
        Ok(())
    }

    /// Returns whether an earlier process has sent a change for this request. Checks that precede the change must then be
    /// left out, because they would see its effect.
    pub(crate) fn has_earlier(&self) -> bool {
        self.0.lock().earlier.contains_key(&request())
    }

    /// Forgets the changes of a request that the kernel will not send again.
    pub(crate) fn end_request(&self, id: u64) {
        self.0.lock().forget(first_id(id));
    }

    /// Does the same for the requests of earlier processes that do not run. They were answered, or their callers were killed.
    pub(crate) fn end_earlier_requests(&self, running: &[u64]) {
        let mut inner = self.0.lock();
        for request in inner.earlier.keys().copied().collect::<Vec<u64>>() {
            if !running.contains(&(request | RESENT)) {
                inner.forget(request);
            }
        }
    }
}

impl Journal for Noting {
    fn recall(&self, step: &str) -> Fate {
        let mut inner = self.0.lock();
        let found = inner.earlier.get_mut(&request()).and_then(|earlier| {
            let index = earlier.steps.iter().position(|it| it.name == step)?;
            Some(earlier.steps.remove(index))
        });
        match found {
            None => Fate::NotMade,
            Some(Step { lsn: 0, .. }) => Fate::Unknown,
            Some(made) => Fate::Made(Committed {
                lsn: made.lsn,
                inode: made.inode,
                entries: made.entries,
                ..Committed::default()
            }),
        }
    }

    fn sending(&self, sent: Sent, step: &str) {
        let Sent { session, slot, seq } = sent;
        let change = Change {
            session,
            slot,
            seq,
            request: if step.is_empty() { 0 } else { request() },
            step: step.to_owned(),
        };
        let mut inner = self.0.lock();
        if session > inner.session {
            inner.session = session;
            put(&mut inner.batch, 0, &Session { id: session });
        }
        put(&mut inner.batch, id_of(sent), &change);
        inner.changes.insert(id_of(sent), change);
        inner.flush();
    }

    /// This does not flush, because the slot has the outcome until its next change.
    fn answered(&self, sent: Sent, fate: Fate) {
        let mut guard = self.0.lock();
        let inner = &mut *guard;
        inner.batch.set(Change::key(id_of(sent)), None);
        let change = inner.changes.remove(&id_of(sent));
        let Some(change) = change.filter(|change| change.request != 0) else {
            return;
        };
        let made = match fate {
            Fate::NotMade => return,
            Fate::Unknown => Committed::default(),
            Fate::Made(made) => made,
        };
        let outcomes = inner.outcomes.entry(change.request).or_default();
        outcomes.steps.push(Step {
            name: change.step,
            lsn: made.lsn,
            inode: made.inode,
            entries: made.entries,
        });
        put(&mut inner.batch, change.request, &*outcomes);
    }
}
