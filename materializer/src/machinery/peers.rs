//! Keeps one stream of requests to each other materializer, which all tasks of the role share.
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use dfs_env::Env;
use dfs_rpc::caller::Caller;
use dfs_rpc::roles::Connector;
use dfs_wire::v1::answer::Body;
use dfs_wire::v1::request::Op;
use dfs_wire::{Code, Refusal, v1};
use futures::StreamExt;
use futures::stream::poll_fn;
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot};

use super::config::REQUESTS_CHUNK;

/// A stream that owes answers and sends none for this long is closed. A materializer refuses earlier if it is behind.
const SILENT: Duration = Duration::from_millis(1500);
/// Further senders wait. A stream takes its requests in a few batches.
const QUEUED_MAX: usize = 1024;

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
                let task = run(env.clone(), connector.clone(), address.into(), questions);
                env.spawn("peer", task);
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

/// Runs until the stream fails. All that wait then hear that it does not answer.
async fn run(
    env: Env,
    connector: Arc<dyn Connector>,
    address: String,
    mut questions: mpsc::Receiver<Question>,
) -> Option<()> {
    // Requests gather in `questions` while one batch waits here.
    let (batches, mut outgoing) = mpsc::channel(1);
    let requests = poll_fn(move |cx| outgoing.poll_recv(cx)).boxed();
    let opening = async {
        let peer = connector.materializer(&address).await?;
        peer.requests(Caller::own(), requests).await
    };
    let opened = env.timeout(SILENT, opening).await.ok()?;
    let log = |refusal: &Refusal| tracing::debug!(%refusal, "cannot ask another materializer");
    let mut answers = opened.inspect_err(log).ok()?;
    let (mut owed, mut taken, mut heard) = (Owed::default(), Vec::new(), env.now());
    loop {
        let (is_idle, patience) = (
            owed.by_id.is_empty(),
            SILENT.saturating_sub(env.now() - heard),
        );
        let next = async {
            let room = batches.reserve().await.ok()?;
            (questions.recv_many(&mut taken, REQUESTS_CHUNK).await > 0).then_some(room)
        };
        tokio::select! {
            biased;
            batch = answers.next() => {
                heard = env.now();
                let batch = batch?.inspect_err(log).ok()?;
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
