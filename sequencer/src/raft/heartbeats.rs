//! Passes the leader's requests to openraft, and answers heartbeats without waiting for an fsync.
//!
//! openraft answers a heartbeat only when all entries before it are on disk. So a slow disk would look like a silent
//! voter, and the leader's lease would expire. An answer means that this voter follows the leader now, and that it has the
//! named entry. Both are already on disk.
//!
//! openraft 0.10.2 answers heartbeats in this way itself. After that upgrade, this file only has to note who leads.
use crate::raft::journal::Journal;
use crate::raft::standing::Standing;
use crate::raft::{Group, Types};
use dfs_env::Env;
use futures::stream::{self, BoxStream, Stream, StreamExt};
use openraft::errors::Fatal;
use openraft::raft::{AppendEntriesRequest, StreamAppendResult};
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::sync::Arc;
use tokio::sync::mpsc;

/// The number of requests of one stream that openraft accepts before it has answered the first.
const UNDER_WAY: usize = 64;

type Answer = Result<StreamAppendResult<Types>, Fatal<Types>>;

/// The requests that openraft has not answered yet, the oldest first. The flag says whether this file has already
/// answered.
type Open = Arc<Mutex<VecDeque<bool>>>;

/// Answers the requests of the leader.
#[derive(Clone)]
pub(crate) struct Follower {
    pub(crate) env: Env,
    pub(crate) group: Group,
    pub(crate) journal: Journal,
    pub(crate) standing: Arc<Standing>,
}

struct Answering {
    appended: BoxStream<'static, Answer>,
    early: mpsc::Receiver<StreamAppendResult<Types>>,
    open: Open,
}

impl Follower {
    /// Returns the answers to the requests of this voter, in order.
    pub(crate) fn append(
        self,
        from: u64,
        requests: impl Stream<Item = AppendEntriesRequest<Types>> + Send + 'static,
    ) -> BoxStream<'static, Answer> {
        let (answers, early) = mpsc::channel(UNDER_WAY);
        let open = Open::default();
        let (group, waiting) = (self.group.clone(), open.clone());
        let requests =
            requests.inspect(move |request| self.hear(from, request, &answers, &waiting));
        let answering = Answering {
            appended: group.stream_append(requests).boxed(),
            early,
            open,
        };
        let answers = stream::unfold(answering, |mut this| async move {
            let answer = this.next().await?;
            Some((answer, this))
        });
        answers.boxed()
    }

    fn hear(
        &self,
        from: u64,
        request: &AppendEntriesRequest<Types>,
        answers: &mpsc::Sender<StreamAppendResult<Types>>,
        open: &Mutex<VecDeque<bool>>,
    ) {
        if self.standing.follows(&request.vote) {
            self.standing.is_led_by(from, self.env.now());
        }
        let mut open = open.lock();
        let last = request.prev_log_id;
        let is_next = open.iter().all(|answered| *answered);
        let agrees = is_next
            && request.entries.is_empty()
            && self.journal.agrees(&request.vote, last.as_ref());
        open.push_back(agrees && answers.try_send(Ok(last)).is_ok());
    }
}

impl Answering {
    async fn next(&mut self) -> Option<Answer> {
        loop {
            let answer = tokio::select! {
                biased;
                Some(answer) = self.early.recv() => return Some(Ok(answer)),
                answer = self.appended.next() => answer?,
            };
            let was_answered = self.open.lock().pop_front() == Some(true);
            match answer {
                Ok(Ok(_)) if was_answered => {}
                // openraft now follows another leader. The stream ends, and the next request gets the reason.
                Ok(Err(_)) if was_answered => return None,
                answer => return Some(answer),
            }
        }
    }
}
