//! Asks a sequencer for the end of the log over a stream that stays open. Every linearizable read waits for this
//! answer, and a call of its own would cost more than the read.
use super::{CALL_TIMEOUT, Connection, Outgoing};
use crate::caller::Caller;
use dfs_wire::v1;
use dfs_wire::v1::sequencer_client::SequencerClient;
use futures::{StreamExt, stream};
use parking_lot::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use tokio::sync::mpsc;
use tonic::{Status, Streaming};

#[derive(Default)]
pub(super) struct Ends {
    idle: Mutex<Option<Box<IdleStream>>>,
    /// The sequencer runs a build without such streams.
    is_unsupported: AtomicBool,
}

/// A stream without an open question.
struct IdleStream {
    requests: mpsc::Sender<v1::EndRequest>,
    answers: Streaming<v1::EndAnswer>,
}

impl Ends {
    /// Asks for this process itself. Returns `None` if the question needs a call of its own.
    pub(super) async fn ask(
        &self,
        connection: &Connection,
        request: v1::EndRequest,
    ) -> Option<Result<v1::EndAnswer, Status>> {
        if self.is_unsupported.load(Ordering::Relaxed) {
            return None;
        }
        let asked = dfs_env::current().timeout(CALL_TIMEOUT, self.exchange(connection, request));
        match asked.await {
            Err(_) => Some(Err(Status::deadline_exceeded("no answer in time"))),
            Ok(Err(status)) if status.code() == tonic::Code::Unimplemented => {
                self.is_unsupported.store(true, Ordering::Relaxed);
                None
            }
            // The stream had the credentials of its start, and there may be newer ones.
            Ok(Err(status)) if status.code() == tonic::Code::PermissionDenied => None,
            Ok(answer) => answer.transpose(),
        }
    }

    /// Takes the stream out while it waits. So if the caller gives up, no later question gets this older answer.
    async fn exchange(
        &self,
        connection: &Connection,
        request: v1::EndRequest,
    ) -> Result<Option<v1::EndAnswer>, Status> {
        let idle = self.idle.lock().take();
        let mut kept = match idle {
            Some(kept) if kept.requests.try_send(request).is_ok() => kept,
            _ => Box::pin(open(connection, request)).await?,
        };
        let answer = kept.answers.message().await?;
        if answer.is_some() {
            *self.idle.lock() = Some(kept);
        }
        Ok(answer)
    }
}

async fn open(connection: &Connection, first: v1::EndRequest) -> Result<Box<IdleStream>, Status> {
    let (requests, mut later) = mpsc::channel(1);
    let all = stream::iter([first]).chain(stream::poll_fn(move |cx| later.poll_recv(cx)));
    let opening = connection.opening(Caller::own(), Outgoing(all.boxed()));
    let mut client = SequencerClient::new(connection.channel.clone());
    let answers = client.ends(opening).await?.into_inner();
    Ok(Box::new(IdleStream { requests, answers }))
}
