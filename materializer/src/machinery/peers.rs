//! Keeps one stream of requests to each other materializer, which all tasks of the role share.
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use dfs_env::Env;
use dfs_rpc::caller::Caller;
use dfs_rpc::roles::{Answers, Connector, Requests};
use dfs_wire::v1::answer::Body;
use dfs_wire::v1::request::Op;
use dfs_wire::{Code, Refusal, v1};
use futures::StreamExt;
use futures::stream::poll_fn;
use parking_lot::Mutex;
use prost::Message;
use tokio::sync::{mpsc, oneshot};

use super::config::REQUESTS_CHUNK;

/// A stream that owes answers and sends none for this long is closed. A materializer refuses earlier if it is behind.
const SILENT: Duration = Duration::from_millis(1500);
/// Further senders wait. A stream takes its requests in a few batches.
const QUEUED_MAX: usize = 1024;
/// Both ends of a stream keep a buffer of up to twice its largest message, which adds up with many materializers. So a
/// stream is replaced after a message of this size.
const LARGE_BYTES: usize = 128 << 10;
/// But only if no further one has come for this long, because a move or a snapshot needs many. This needs no timer,
/// because `keep_in_touch` uses each stream every few seconds.
const BUFFERS_KEPT: Duration = Duration::from_secs(1);

type Tell = oneshot::Sender<Result<v1::SliceAnswer, Refusal>>;
type Question = (v1::SliceRequest, Tell);

/// The streams by the addresses of their materializers.
#[derive(Default)]
pub(crate) struct Peers(Mutex<BTreeMap<String, mpsc::Sender<Question>>>);

impl Peers {
    /// Asks once. A stream that has ended is opened again by the next request.
    pub(crate) async fn ask(
        &self,
        env: &Env,
        connector: &Arc<dyn Connector>,
        address: &str,
        request: v1::SliceRequest,
    ) -> Result<v1::SliceAnswer, Refusal> {
        let stream = {
            let mut streams = self.0.lock();
            streams.retain(|_, stream| !stream.is_closed());
            let open = || {
                let (stream, questions) = mpsc::channel(QUEUED_MAX);
                let (connector, address) = (connector.clone(), address.to_owned());
                let connect = move |requests| connect(connector.clone(), address.clone(), requests);
                env.spawn("peer", run(env.clone(), connect, questions));
                stream
            };
            streams
                .entry(address.to_owned())
                .or_insert_with(open)
                .clone()
        };
        let silent = || Refusal::new(Code::Unavailable, address, "it does not answer");
        let (tell, answer) = oneshot::channel();
        stream.send((request, tell)).await.map_err(|_| silent())?;
        answer.await.map_err(|_| silent())?
    }
}

async fn connect(
    connector: Arc<dyn Connector>,
    address: String,
    requests: Requests<v1::RequestBatch>,
) -> Result<Answers<v1::AnswerBatch>, Refusal> {
    let peer = connector.materializer(&address).await?;
    peer.requests(Caller::own(), requests).await
}

/// The requests of a stream that are sent and not answered.
#[derive(Default)]
struct Owed {
    by_id: BTreeMap<u64, Tell>,
    last_id: u64,
}

impl Owed {
    fn batch(&mut self, questions: &mut Vec<Question>) -> v1::RequestBatch {
        let requests = questions.drain(..).map(|(asked, tell)| {
            self.last_id += 1;
            self.by_id.insert(self.last_id, tell);
            v1::Request {
                id: self.last_id,
                op: Some(Op::Slices(Box::new(asked))),
                ..v1::Request::default()
            }
        });
        let requests = requests.collect();
        v1::RequestBatch { requests }
    }

    fn answer(&mut self, answer: v1::Answer) {
        let (tell, outcome) = match (self.by_id.remove(&answer.id), answer.body) {
            (Some(tell), Some(Body::Slices(answer))) => (tell, Ok(*answer)),
            (Some(tell), Some(Body::Refusal(refusal))) => (tell, Err(refusal.into())),
            _ => return,
        };
        let _ = tell.send(outcome); // the task no longer waits
    }
}

/// Runs until a stream fails. All that wait then hear that it does not answer.
async fn run<F: Future<Output = Result<Answers<v1::AnswerBatch>, Refusal>>>(
    env: Env,
    open: impl Fn(Requests<v1::RequestBatch>) -> F,
    mut questions: mpsc::Receiver<Question>,
) -> Option<()> {
    loop {
        // Requests gather in `questions` while one batch waits here.
        let (batches, mut outgoing) = mpsc::channel(1);
        let requests = poll_fn(move |cx| outgoing.poll_recv(cx)).boxed();
        let opened = env.timeout(SILENT, open(requests)).await.ok()?;
        let answers = opened.inspect_err(log).ok()?;
        exchange(&env, &mut questions, batches, answers).await?;
    }
}

fn log(refusal: &Refusal) {
    tracing::debug!(%refusal, "cannot ask another materializer");
}

/// Uses one stream. Returns `None` if it has failed, and `Some` if it owes nothing and should be replaced.
async fn exchange(
    env: &Env,
    questions: &mut mpsc::Receiver<Question>,
    batches: mpsc::Sender<v1::RequestBatch>,
    mut answers: Answers<v1::AnswerBatch>,
) -> Option<()> {
    let (mut owed, mut taken, mut heard) = (Owed::default(), Vec::new(), env.now());
    let mut replaced_from = None;
    loop {
        let (is_idle, patience) = (
            owed.by_id.is_empty(),
            SILENT.saturating_sub(env.now() - heard),
        );
        if is_idle && replaced_from.is_some_and(|from| heard >= from) {
            return Some(());
        }
        let next = async {
            let room = batches.reserve().await.ok()?;
            (questions.recv_many(&mut taken, REQUESTS_CHUNK).await > 0).then_some(room)
        };
        tokio::select! {
            biased;
            batch = answers.next() => {
                heard = env.now();
                let batch = batch?.inspect_err(log).ok()?;
                if batch.encoded_len() >= LARGE_BYTES {
                    replaced_from = Some(heard + BUFFERS_KEPT);
                }
                batch.answers.into_iter().for_each(|answer| owed.answer(answer));
            }
            () = env.sleep(patience), if !is_idle => return None,
            room = next => room?.send(owed.batch(&mut taken)),
        }
        if is_idle {
            heard = env.now();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::atomic::{AtomicU32, Ordering};

    /// Answers each request with a page of as many bytes as it allows.
    fn answer(request: v1::Request) -> v1::Answer {
        let Some(Op::Slices(asked)) = request.op else {
            panic!("{request:?}");
        };
        let Some(v1::slice_request::Wanted::Rows(rows)) = asked.wanted else {
            panic!("{asked:?}");
        };
        let page = v1::RowsPage {
            end: vec![0; rows.bytes_max as usize].into(),
            ..v1::RowsPage::default()
        };
        let answer = Some(v1::slice_answer::Answer::Page(page));
        v1::Answer {
            id: request.id,
            body: Some(Body::Slices(Box::new(v1::SliceAnswer { answer }))),
            ..v1::Answer::default()
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_stream_is_replaced_once_its_large_answers_have_ended() {
        let (env, opened) = (Env::real(), Arc::new(AtomicU32::new(0)));
        let count = opened.clone();
        let open = move |requests: Requests<v1::RequestBatch>| {
            count.fetch_add(1, Ordering::Relaxed);
            let answers = requests.map(|batch| {
                let answers = batch.requests.into_iter().map(answer).collect();
                Ok(v1::AnswerBatch { answers })
            });
            std::future::ready(Ok(answers.boxed()))
        };
        let (stream, questions) = mpsc::channel(QUEUED_MAX);
        env.spawn("peer", run(env.clone(), open, questions));
        // Each size is requested for ten times as long as buffers are kept.
        for (bytes_max, streams) in [(10, 1), (1 << 20, 1), (10, 2), (10, 2)] {
            for _ in 0..20 {
                let (tell, answer) = oneshot::channel();
                let wanted = Some(v1::slice_request::Wanted::Rows(v1::RowsRequest {
                    bytes_max,
                    ..v1::RowsRequest::default()
                }));
                let question = (v1::SliceRequest { wanted }, tell);
                stream.send(question).await.unwrap();
                answer.await.unwrap().unwrap();
                env.sleep(BUFFERS_KEPT / 2).await;
            }
            assert_eq!(opened.load(Ordering::Relaxed), streams);
        }
    }
}
