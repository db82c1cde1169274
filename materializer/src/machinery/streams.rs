//! Streams of requests. The number of unanswered requests is limited, and every request gets exactly one answer.
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use dfs_env::Env;
use dfs_rpc::caller::Caller;
use dfs_rpc::trace::{Span, TraceContext};
use dfs_wire::{Code, Refusal, v1};
use parking_lot::Mutex;
use prost::Message;
use tokio::sync::{Notify, Semaphore};

use super::audited::{AuditedRead, Auditor};
use super::capabilities::Recipient;
use super::config::{ANSWER_BYTES_MAX, ANSWERS_MAX, HELD_BYTES_MAX, STREAM_REQUESTS_MAX};
use super::metrics::{Counted, Metrics};

pub(crate) use v1::answer::Body;

/// A client's stream, with the answers that have not been sent yet.
pub(crate) struct Stream {
    state: Mutex<State>,
    changed: Notify,
    /// True if the receiver of the answers has left.
    left: AtomicBool,
    left_told: Notify,
    /// Notifies when answers have been taken.
    taken: Notify,
    /// The requests that this stream may still send (one permit for each).
    room: Semaphore,
    /// The same for all streams together.
    room_of_all: Arc<Semaphore>,
    /// The last change of a setting, which the role sends with every answer.
    settings_lsn: Arc<AtomicU64>,
    env: Env,
    metrics: Arc<Metrics>,
    /// `None` if the process has no gate.
    pub(crate) auditor: Option<Auditor>,
}

#[derive(Default)]
struct State {
    answers: Vec<v1::Answer>,
    /// The size of each of the `answers`.
    sizes: Vec<usize>,
    /// The sum of all `sizes`.
    bytes: usize,
    /// The number of requests that have no answer yet.
    owed: usize,
    no_more: bool,
}

impl Stream {
    pub(crate) fn new(
        env: Env,
        metrics: Arc<Metrics>,
        room_of_all: Arc<Semaphore>,
        settings_lsn: Arc<AtomicU64>,
        auditor: Option<Auditor>,
    ) -> Arc<Stream> {
        Arc::new(Stream {
            state: Mutex::default(),
            changed: Notify::new(),
            left: AtomicBool::new(false),
            left_told: Notify::new(),
            taken: Notify::new(),
            room: Semaphore::new(STREAM_REQUESTS_MAX),
            room_of_all,
            settings_lsn,
            env,
            metrics,
            auditor,
        })
    }

    /// Waits until there is space for `count` ≤ `STREAM_REQUESTS_MAX` requests. Returns false if the client has left.
    pub(crate) async fn admit(&self, count: usize) -> bool {
        let Ok(own) = self.room.acquire_many(count as u32).await else {
            return false;
        };
        let Ok(all) = self.room_of_all.acquire_many(count as u32).await else {
            return false;
        };
        if self.left.load(Ordering::Relaxed) {
            return false;
        }
        own.forget();
        all.forget();
        self.state.lock().owed += count;
        true
    }

    /// Returns the object that must answer an admitted request.
    pub(crate) fn reply_to(self: &Arc<Self>, id: u64, counted: Counted, span: Span) -> Reply {
        Reply {
            stream: Some(self.clone()),
            read: None,
            id,
            user: None,
            counted,
            span,
            recipient: None,
        }
    }

    /// Notes that there are no more requests. The stream ends after the last missing answer.
    pub(crate) fn no_more(&self) {
        self.state.lock().no_more = true;
        self.changed.notify_one();
    }

    /// Notes that nobody receives answers any more.
    pub(crate) fn leave(&self) {
        self.left.store(true, Ordering::SeqCst);
        self.room.close(); // ends waits in `admit`, because nobody takes the answers that they need
        self.left_told.notify_waiters();
        let mut state = self.state.lock();
        (state.bytes, state.answers, state.sizes) = (0, Vec::new(), Vec::new());
        drop(state);
        self.taken.notify_waiters();
    }

    /// Waits until the client has taken the stored answers, if they are large. So large answers are not made faster
    /// than they are read.
    pub(crate) async fn drained(&self) {
        loop {
            let taken = self.taken.notified();
            if self.is_drained() {
                return;
            }
            taken.await;
        }
    }

    fn is_drained(&self) -> bool {
        self.state.lock().bytes < HELD_BYTES_MAX || self.left.load(Ordering::Relaxed)
    }

    pub(crate) async fn left(&self) {
        let told = self.left_told.notified();
        if !self.left.load(Ordering::SeqCst) {
            told.await;
        }
    }

    fn answer(&self, counted: Counted, mut answer: v1::Answer) {
        answer.settings_lsn = self.settings_lsn.load(Ordering::Relaxed);
        self.metrics
            .answered(&self.env, counted, answer.body.as_ref());
        {
            let bytes = bytes_of(&answer);
            let mut state = self.state.lock();
            state.owed -= 1;
            if !self.left.load(Ordering::Relaxed) {
                state.bytes += bytes;
                state.sizes.push(bytes);
                state.answers.push(answer);
            }
        }
        self.room_of_all.add_permits(1);
        self.changed.notify_one();
    }

    /// Returns the next answers, as many as fit into one message. Returns `None` after the last answer.
    pub(crate) async fn answers(&self) -> Option<v1::AnswerBatch> {
        loop {
            if let Some(answers) = self.take()? {
                self.room.add_permits(answers.len());
                self.taken.notify_waiters();
                return Some(v1::AnswerBatch { answers });
            }
            self.changed.notified().await;
        }
    }

    /// The outer `None` means the end of the stream. The inner `None` means that there are no answers yet.
    fn take(&self) -> Option<Option<Vec<v1::Answer>>> {
        let mut state = self.state.lock();
        if state.answers.is_empty() {
            return if state.no_more && state.owed == 0 {
                None
            } else {
                Some(None)
            };
        }
        let (mut count, mut bytes) = (0, 0);
        for more in state.sizes.iter().take(ANSWERS_MAX) {
            if count > 0 && bytes + more > ANSWER_BYTES_MAX {
                break;
            }
            (count, bytes) = (count + 1, bytes + more);
        }
        state.bytes -= bytes;
        state.sizes.drain(..count);
        if count == state.answers.len() {
            return Some(Some(std::mem::take(&mut state.answers)));
        }
        let rest = state.answers.split_off(count);
        Some(Some(std::mem::replace(&mut state.answers, rest)))
    }
}

/// Returns the size of an answer. Only answers that can be large are measured.
fn bytes_of(answer: &v1::Answer) -> usize {
    match &answer.body {
        Some(Body::Listing(listing)) => listing.encoded_len(),
        Some(Body::Entry(entry)) if entry.content.is_some() || !entry.xattrs.is_empty() => {
            entry.encoded_len()
        }
        Some(Body::Objects(page)) => page.encoded_len(),
        Some(Body::Found(found)) => found.encoded_len(),
        Some(Body::Feed(page)) => page.encoded_len(),
        Some(Body::BranchChanges(page)) => page.encoded_len(),
        Some(Body::UndoPage(page)) => page.encoded_len(),
        Some(Body::PathHistory(page)) => page.encoded_len(),
        Some(Body::Pins(page)) => page.encoded_len(),
        Some(Body::Slices(page)) => page.encoded_len(),
        Some(Body::Access(table)) => table.encoded_len(),
        Some(Body::Placement(placement)) => placement.encoded_len(),
        _ => 64,
    }
}

/// The client's end of the requests. When it is dropped, for example with its task, there are no more requests.
pub(crate) struct Incoming(pub(crate) Arc<Stream>);

impl Drop for Incoming {
    fn drop(&mut self) {
        self.0.no_more();
    }
}

/// Must send one answer. If it is dropped without an answer, it reports an unknown outcome.
pub(crate) struct Reply {
    stream: Option<Arc<Stream>>,
    /// Present if the request is a read for the audit stream.
    read: Option<Box<AuditedRead>>,
    id: u64,
    /// The caller, if it is a verified user.
    pub(crate) user: Option<Box<Caller>>,
    counted: Counted,
    /// The span lasts until the request is answered.
    span: Span,
    recipient: Option<Box<Recipient>>,
}

impl Reply {
    /// Lets the answer carry capabilities for this user.
    pub(crate) fn for_recipient(mut self, recipient: Option<Box<Recipient>>) -> Reply {
        self.recipient = recipient;
        self
    }

    /// Returns the trace context for work that belongs to the request.
    pub(crate) fn trace(&self) -> Option<TraceContext> {
        self.span.context()
    }

    /// Lets the answer add this read to the audit stream.
    pub(crate) fn with_read(mut self, read: Option<Box<AuditedRead>>) -> Reply {
        self.read = read;
        self
    }

    pub(crate) async fn drained(&self) {
        if let Some(stream) = &self.stream {
            stream.drained().await;
        }
    }

    /// Returns whether `drained` would return immediately.
    pub(crate) fn is_drained(&self) -> bool {
        self.stream
            .as_ref()
            .is_none_or(|stream| stream.is_drained())
    }

    /// Identifies the client among all that wait for an answer.
    pub(crate) fn client(&self) -> Option<*const Stream> {
        self.stream.as_ref().map(Arc::as_ptr)
    }

    pub(crate) fn answer(mut self, lsn: u64, log_time_us: u64, mut body: Body) {
        if let Some(recipient) = self.recipient.take()
            && let Err(refusal) = recipient.add_to(&mut body)
        {
            return self.refuse(refusal);
        }
        drop(std::mem::take(&mut self.span)); // the span ends before the client gets the answer
        if let Some(stream) = self.stream.take() {
            let mut answer = v1::Answer {
                id: self.id,
                lsn,
                log_time_us,
                body: Some(body),
                ..v1::Answer::default()
            };
            if let Some(user) = &self.user {
                super::permitted::complete(user, &mut answer);
            }
            if let Some(auditor) = &stream.auditor {
                auditor.answered(self.counted.kind(), self.read.as_deref(), &answer);
            }
            stream.answer(self.counted, answer);
        }
    }

    pub(crate) fn refuse(self, refusal: Refusal) {
        self.span.refused(&refusal);
        let lsn = refusal.get().lsn;
        self.answer(lsn, 0, Body::Refusal(refusal.into_wire()));
    }
}

impl Drop for Reply {
    fn drop(&mut self) {
        if let Some(stream) = self.stream.take() {
            let why = Refusal::new(
                Code::TimedOut,
                "the request was interrupted",
                "the materializer was stopped",
            );
            let body = Some(Body::Refusal(why.into_wire()));
            let answer = v1::Answer {
                id: self.id,
                body,
                ..v1::Answer::default()
            };
            stream.answer(self.counted, answer);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{Arc, STREAM_REQUESTS_MAX, Semaphore, Stream};
    use futures::FutureExt;
    use std::pin::pin;

    #[tokio::test]
    async fn who_waits_for_room_is_let_go_when_the_asker_leaves() {
        let room = Arc::new(Semaphore::new(2 * STREAM_REQUESTS_MAX));
        let stream = Stream::new(
            dfs_env::Env::real(),
            Arc::default(),
            room,
            Arc::default(),
            None,
        );
        assert!(stream.admit(STREAM_REQUESTS_MAX).await);
        let mut waiting = pin!(stream.admit(1));
        assert_eq!(waiting.as_mut().now_or_never(), None);
        stream.leave();
        assert_eq!(waiting.now_or_never(), Some(false));
    }
}
