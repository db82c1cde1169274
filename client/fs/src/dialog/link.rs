//! A request stream to one materializer. A message carries many requests, and answers may arrive in any order.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use dfs_env::Env;
use dfs_rpc::caller::Caller;
use dfs_rpc::roles::{Answers, Materializer};
use dfs_wire::{Code, Refusal, v1};
use futures::future::{BoxFuture, Shared, WeakShared};
use futures::stream::{self, BoxStream};
use futures::{FutureExt, StreamExt};
use parking_lot::Mutex;
use prost::Message;
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;

/// The number of requests that may wait for the stream: more than 64 slots and the reads of a busy gateway.
const QUEUE_MAX: usize = 1024;
/// The number of requests in one message: a materializer folds as many in one step.
const BATCH_REQUESTS_MAX: usize = 128;
/// The size of one message, unless a single request is larger: far below the limit for messages.
const BATCH_BYTES_MAX: usize = 4 << 20;

/// Why there is no answer.
#[derive(Debug)]
pub(crate) enum Failed {
    /// The request was not sent.
    NotSent(Refusal),
    /// The request may have arrived.
    Unanswered(Refusal),
}

impl Failed {
    pub(crate) fn into_refusal(self) -> Refusal {
        match self {
            Failed::NotSent(refusal) | Failed::Unanswered(refusal) => refusal,
        }
    }
}

pub(crate) struct Link {
    /// A request is boxed, because each future on its way would otherwise hold a copy.
    queue: mpsc::Sender<Box<v1::Request>>,
    waiting: Arc<Mutex<Waiting>>,
    /// The materializer has the log that this client knows (FOLD-S6).
    is_checked: AtomicBool,
    check: Mutex<Option<Check>>,
}

type Asking = BoxFuture<'static, Result<v1::Answer, Refusal>>;

/// The newest request for the time of a record.
struct Check {
    lsn: u64,
    shared_until: Instant,
    /// It is dropped with the last caller that waits for it.
    answer: WeakShared<Asking>,
}

/// The callers that wait for answers. Sorted, so that they are woken in a fixed order when the stream ends.
#[derive(Default)]
struct Waiting {
    last_id: u64,
    askers: BTreeMap<u64, oneshot::Sender<v1::Answer>>,
    ended: Option<Refusal>,
}

impl Link {
    pub(crate) async fn open(
        env: &Env,
        materializer: Arc<dyn Materializer>,
        caller: &Caller,
    ) -> Result<Link, Refusal> {
        let (queue, queued) = mpsc::channel(QUEUE_MAX);
        let answers = materializer.requests(caller, batches(queued)).await?;
        let waiting = Arc::new(Mutex::new(Waiting::default()));
        env.spawn("answers", hand_out(answers, waiting.clone()));
        Ok(Link {
            queue,
            waiting,
            is_checked: AtomicBool::new(false),
            check: Mutex::new(None),
        })
    }

    pub(super) fn is_checked(&self) -> bool {
        self.is_checked.load(Ordering::Relaxed)
    }

    pub(super) fn set_checked(&self) {
        self.is_checked.store(true, Ordering::Relaxed);
    }

    /// Asks for the time of `lsn` with `request`, unless an earlier request for it is unanswered and still shared.
    /// Every caller drives the returned future, so none depends on another one that has stopped waiting or polling.
    pub(super) fn ask_together(
        self: &Arc<Self>,
        lsn: u64,
        request: Box<v1::Request>,
        now: Instant,
        shared_for: Duration,
    ) -> Shared<Asking> {
        let mut check = self.check.lock();
        if let Some(earlier) = check.as_ref()
            && earlier.lsn == lsn
            && now < earlier.shared_until
            && let Some(answer) = earlier.answer.upgrade()
            && answer.peek().is_none()
        {
            return answer;
        }
        let link = Arc::clone(self);
        let asking: Asking =
            Box::pin(async move { link.ask(request).await.map_err(Failed::into_refusal) });
        let shared = asking.shared();
        *check = shared.downgrade().map(|answer| Check {
            lsn,
            shared_until: now + shared_for,
            answer,
        });
        shared
    }

    pub(crate) fn is_ended(&self) -> bool {
        self.waiting.lock().ended.is_some()
    }

    pub(crate) async fn ask(&self, mut request: Box<v1::Request>) -> Result<v1::Answer, Failed> {
        let (asker, answer) = oneshot::channel();
        let place = Place::take(&self.waiting, asker).map_err(Failed::NotSent)?;
        request.id = place.id;
        if self.queue.send(request).await.is_err() {
            return Err(Failed::NotSent(self.why_ended()));
        }
        let answer = answer.await;
        answer.map_err(|_| Failed::Unanswered(self.why_ended()))
    }

    fn why_ended(&self) -> Refusal {
        self.waiting.lock().ended.clone().unwrap_or_else(ended)
    }
}

/// The entry of one caller in `Waiting`. It is removed when the caller stops waiting.
struct Place<'a> {
    waiting: &'a Mutex<Waiting>,
    id: u64,
}

impl<'a> Place<'a> {
    fn take(
        waiting: &'a Mutex<Waiting>,
        asker: oneshot::Sender<v1::Answer>,
    ) -> Result<Place<'a>, Refusal> {
        let mut state = waiting.lock();
        if let Some(why) = &state.ended {
            return Err(why.clone());
        }
        state.last_id += 1;
        let id = state.last_id;
        state.askers.insert(id, asker);
        Ok(Place { waiting, id })
    }
}

impl Drop for Place<'_> {
    fn drop(&mut self) {
        self.waiting.lock().askers.remove(&self.id);
    }
}

/// Puts all requests that are queued when the stream is ready into one message. Waits only for tasks that can run now.
fn batches(queued: mpsc::Receiver<Box<v1::Request>>) -> BoxStream<'static, v1::RequestBatch> {
    let state = (queued, Vec::new());
    let batches = stream::unfold(state, |(mut queued, mut requests)| async move {
        if requests.is_empty() {
            let first = queued.recv().await?;
            // Answers wake many callers at once, and the first of them would send its next request alone.
            // A message costs much more than a request in it, because its reads ask the sequencer.
            tokio::task::yield_now().await;
            requests.reserve_exact((queued.len() + 1).min(BATCH_REQUESTS_MAX));
            requests.push(*first);
            let others = std::iter::from_fn(|| queued.try_recv().ok().map(|it| *it));
            requests.extend(others.take(BATCH_REQUESTS_MAX - 1));
        }
        let later = requests.split_off(fitting(&requests));
        Some((v1::RequestBatch { requests }, (queued, later)))
    });
    batches.boxed()
}

/// Returns how many of the first requests fit into one message: at least one, which need not be measured.
fn fitting(requests: &[v1::Request]) -> usize {
    if requests.len() < 2 {
        return requests.len();
    }
    let mut bytes = 0;
    let fits = |request: &&v1::Request| {
        bytes += request.encoded_len();
        bytes <= BATCH_BYTES_MAX
    };
    requests.iter().take_while(fits).count().max(1)
}

async fn hand_out(mut answers: Answers<v1::AnswerBatch>, waiting: Arc<Mutex<Waiting>>) {
    let why = loop {
        match answers.next().await {
            Some(Ok(batch)) => {
                for answer in batch.answers {
                    let asker = waiting.lock().askers.remove(&answer.id);
                    if let Some(asker) = asker {
                        let _ = asker.send(answer); // the caller may have stopped waiting
                    }
                }
            }
            Some(Err(refusal)) => break refusal,
            None => break ended(),
        }
    };
    let mut state = waiting.lock();
    state.ended = Some(why);
    state.askers.clear();
}

fn ended() -> Refusal {
    Refusal::new(
        Code::Unavailable,
        "the request stream",
        "the materializer ended it",
    )
}

#[cfg(test)]
mod tests {
    use super::{BATCH_REQUESTS_MAX, QUEUE_MAX, StreamExt, batches, mpsc};

    #[tokio::test]
    async fn the_first_request_waits_for_those_of_running_tasks() {
        let (queue, queued) = mpsc::channel(QUEUE_MAX);
        let mut messages = batches(queued);
        queue.try_send(Box::default()).unwrap();
        assert!(futures::poll!(messages.next()).is_pending());
        for _ in 0..BATCH_REQUESTS_MAX {
            queue.try_send(Box::default()).unwrap();
        }
        drop(queue);
        let sizes: Vec<usize> = messages.map(|it| it.requests.len()).collect().await;
        assert_eq!(sizes, [BATCH_REQUESTS_MAX, 1]);
    }
}
