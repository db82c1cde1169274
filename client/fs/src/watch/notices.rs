//! Receives the notices for a cache from any replica, and opens another stream when one has failed or is slow.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use dfs_env::Backoff;
use dfs_rpc::roles::{Answers, Requests};
use dfs_rpc::slow_peers::SlowPeers;
use dfs_wire::limits::WATCH_STEPS_MAX;
use dfs_wire::v1::NoticeKind;
use dfs_wire::{CONTROL_SHARD, Code, Refusal, v1};
use futures::{StreamExt, stream};
use parking_lot::Mutex;
use tokio::sync::mpsc;
use tokio::time::Instant;

use super::{Line, Queued, WHAT, unavailable};
use crate::dialog::{SLOW_FROM, silent};
use crate::fs::Fs;
use crate::ops::{too_old, unexpected_answer};

/// A stream sends a sign of life this often.
const SIGN_EVERY: Duration = Duration::from_secs(1);
/// A stream is given up after this silence, or once its materializer is gone. It may have to wait for an election.
const SILENCE_MAX: Duration = Duration::from_secs(4);
/// The most steps that wait for the stream: a whole cache can be watched at once.
const QUEUE_MAX: usize = 1 << 20;
/// The longest pause is for refusals that last, such as that of an older build.
const BACKOFF: Backoff = Backoff {
    first: Duration::from_millis(10),
    longest: Duration::from_secs(2),
};

/// The next thing that a cache has to do.
#[derive(Clone, Debug, PartialEq)]
pub enum News {
    /// Empty the cache, and fill it again from now on. All earlier watches have ended.
    Reset,
    /// Empty the cache, and cache nothing until [`News::Reset`]. This is repeated for each failed attempt to open a stream.
    Lost(Refusal),
    /// Drop what the notices name. All notices up to `lsn` have arrived. A sign of life has none.
    Changed { notices: Vec<Notice>, lsn: u64 },
}

/// A part of a cache that is outdated, unless it was read at the LSN of the notice or later. If this LSN is that of a
/// [`crate::Committed`], the change is the client's own.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Notice {
    /// The attributes, the content or the names of an inode have changed. Without an LSN, drop them in any case.
    Inode { inode: u64, lsn: Option<u64> },
    /// The name was made or removed, or has another inode. The watch of the directory continues.
    Name {
        directory: u64,
        name: Bytes,
        lsn: u64,
    },
    /// Drop all names of the directory in any case, also those that were not found. The watch of its names has ended.
    AllNames { directory: u64 },
}

/// The receiving end of [`Fs::watch`]. Dropping it ends the stream.
pub struct Notices {
    fs: Fs,
    tree: u64,
    line: Arc<Mutex<Line>>,
    news: Option<Answers<v1::WatchNews>>,
    /// When the stream is given up, unless it sends a message.
    deadline: Instant,
    /// The materializer that was asked last.
    address: String,
    /// Why its stream has ended, and the number of failures since a stream last worked.
    failed: Option<Refusal>,
    failures: u32,
    /// The times of `catch_up`.
    slow: SlowPeers<String>,
    /// The materializer for the next stream, if the last one was only slow.
    faster: Option<String>,
    /// The `caught_up` and the `lsn` of the last message.
    caught_up: u64,
    lsn: u64,
}

impl Notices {
    pub(super) fn new(fs: Fs, tree: u64, line: Arc<Mutex<Line>>) -> Notices {
        Notices {
            deadline: fs.env().now(),
            fs,
            tree,
            line,
            news: None,
            address: String::new(),
            failed: None,
            failures: 0,
            slow: SlowPeers::new(SLOW_FROM),
            faster: None,
            caught_up: 0,
            lsn: 0,
        }
    }

    /// Waits for the next news, and confirms that the earlier ones are handled. Dropping the future loses nothing. If the
    /// caller is too slow, it gets [`News::Reset`] instead of the notices that it has missed.
    pub async fn next(&mut self) -> News {
        self.confirm();
        let received = match self.news.take() {
            Some(news) => self.receive(news).await,
            None => {
                let opened = Box::pin(self.open()).await;
                self.faster = None;
                opened
            }
        };
        received.unwrap_or_else(|why| {
            self.news = None;
            self.line.lock().close();
            self.failed = Some(why.clone());
            self.failures = self.failures.saturating_add(1);
            News::Lost(why)
        })
    }

    fn confirm(&mut self) {
        let mut line = self.line.lock();
        let handled = line
            .waiting
            .partition_point(|it| it.number <= self.caught_up);
        for call in line.waiting.drain(..handled) {
            let _ = call.tell.send(self.lsn); // the caller may have stopped waiting
        }
    }

    /// FOLD-R10: notes the time of `catch_up`. Returns the materializer for a new stream if this one is always slow. A new
    /// stream empties the cache, so that one must have answered a read faster, and must not have had a slow stream lately.
    fn note_catch_up(&mut self, caught_up: u64) -> Option<String> {
        let line = self.line.lock();
        let answered = line.waiting.iter().take_while(|it| it.number <= caught_up);
        let (begun, now) = (answered.last()?.begun, self.fs.env().now());
        drop(line);
        if !self.slow.note(&self.address, begun..now) {
            return None;
        }
        let faster = self
            .fs
            .shared
            .dialog
            .faster_than(self.slow.delay_of(&self.address, now));
        self.slow.choose(&self.address, faster.into_iter(), now)
    }

    async fn receive(&mut self, news: Answers<v1::WatchNews>) -> Result<News, Refusal> {
        let (env, dialog) = (self.fs.env(), &self.fs.shared.dialog);
        let (left, next) = (dialog.left(self.deadline), next_of(self.news.insert(news)));
        let due = self.deadline - (SILENCE_MAX - SIGN_EVERY);
        let received = dialog.answer_of(&self.address, due, left, next).await;
        let news = received.unwrap_or_else(|| Err(silent(&self.address)))?;
        if self.line.lock().queue.is_none() {
            return Err(unavailable("it has not taken all watches"));
        }
        self.deadline = env.now() + SILENCE_MAX;
        self.faster = self.note_catch_up(news.caught_up);
        if self.faster.is_some() {
            return Err(unavailable(&format!(
                "the materializer at {} is slow",
                self.address
            )));
        }
        (self.caught_up, self.lsn, self.failures) = (news.caught_up, news.lsn, 0);
        if news.has_forgotten {
            return Ok(News::Reset);
        }
        let notices: Result<_, _> = news.notices.into_iter().map(notice_of).collect();
        Ok(News::Changed {
            notices: notices?,
            lsn: news.lsn,
        })
    }

    async fn open(&mut self) -> Result<News, Refusal> {
        let dialog = self.fs.shared.dialog.clone();
        let env = &dialog.env;
        if let Some(why) = self.failed.take().filter(|_| self.faster.is_none()) {
            env.sleep(BACKOFF.random_pause(self.failures - 1, env))
                .await;
            // The choice of a replica also applies to requests, so it changes only if this one has failed.
            if !matches!(why.code(), Code::Mismatch | Code::Denied | Code::Invalid) {
                dialog
                    .look_elsewhere(CONTROL_SHARD, &self.address, &why, dialog.deadline())
                    .await;
            }
        }
        self.address = match self.faster.clone() {
            Some(faster) => faster,
            None => {
                let place = env.timeout(SILENCE_MAX, dialog.place(CONTROL_SHARD)).await;
                place.unwrap_or_else(|_| Err(silent("the sequencer")))?
            }
        };
        let (queue, queued) = mpsc::channel(QUEUE_MAX);
        let (address, requests) = (self.address.as_str(), requests(self.tree, queued));
        let opened = async {
            let materializer = dialog.connector.materializer(address).await?;
            let mut news = match materializer.watch(&dialog.config.caller(), requests).await {
                Err(refusal) if refusal.code() == Code::Mismatch => Err(too_old(WHAT)),
                opened => opened,
            }?;
            next_of(&mut news).await?;
            Ok::<_, Refusal>(news)
        };
        let opened = dialog.answer_of(address, env.now(), SILENCE_MAX, opened);
        self.news = Some(opened.await.unwrap_or_else(|| Err(silent(address)))?);
        self.deadline = env.now() + SILENCE_MAX;
        self.line.lock().queue = Some(queue);
        Ok(News::Reset)
    }
}

impl Drop for Notices {
    fn drop(&mut self) {
        self.line.lock().close();
    }
}

async fn next_of(news: &mut Answers<v1::WatchNews>) -> Result<v1::WatchNews, Refusal> {
    let ended = || Err(unavailable("the materializer ended it"));
    news.next().await.unwrap_or_else(ended)
}

/// Begins the stream, and then puts all that is queued when the stream is ready into one message.
fn requests(tree: u64, queued: mpsc::Receiver<Queued>) -> Requests<v1::WatchRequest> {
    let first = v1::WatchRequest {
        tree,
        ..v1::WatchRequest::default()
    };
    let later = stream::unfold(queued, |mut queued| async move {
        let (mut all, mut request) = (Vec::new(), v1::WatchRequest::default());
        if queued.recv_many(&mut all, WATCH_STEPS_MAX).await == 0 {
            return None;
        }
        for one in all {
            match one {
                Queued::Step(step) => request.steps.push(step),
                Queued::CatchUp(number) => request.catch_up = number,
            }
        }
        Some((request, queued))
    });
    stream::iter([first]).chain(later).boxed()
}

fn notice_of(notice: v1::WatchNotice) -> Result<Notice, Refusal> {
    let (inode, lsn) = (notice.inode, notice.lsn);
    Ok(match notice.kind() {
        NoticeKind::Inode => Notice::Inode {
            inode,
            lsn: (lsn != 0).then_some(lsn),
        },
        NoticeKind::Name => Notice::Name {
            directory: inode,
            name: notice.name,
            lsn,
        },
        NoticeKind::AllNames => Notice::AllNames { directory: inode },
        NoticeKind::Unspecified => return Err(unexpected_answer(WHAT)),
    })
}
