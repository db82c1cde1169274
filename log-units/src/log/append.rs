//! Handles one append stream: verifies frames when they arrive, and returns credits when they change.

use std::sync::Arc;

use dfs_rpc::roles::{Answers, Requests};
use dfs_wire::frame::Frame;
use dfs_wire::{Code, Refusal, v1};
use futures::{StreamExt, stream};
use tokio::sync::mpsc;

use crate::log::board::{Board, Listening};
use crate::log::ledger::Ledger;
use crate::log::writer::{Append, Order, permits_for};

/// Returns credits until either side ends the stream.
pub(crate) fn append(
    env: &dfs_env::Env,
    ledger: &Arc<Ledger>,
    queue: &mpsc::Sender<Order>,
    requests: Requests<v1::AppendRequest>,
) -> Answers<v1::CreditBatch> {
    let board = Arc::new(Board::default());
    let intake = Intake {
        ledger: ledger.clone(),
        queue: queue.clone(),
        board: board.clone(),
        requests,
    };
    env.spawn("append", intake.run());
    let delay = ledger.config.credit_delay;
    let state = (Listening(board), env.clone());
    stream::unfold(state, move |(listening, env)| async move {
        let next = listening.0.next(&env, delay).await?;
        Some((next, (listening, env)))
    })
    .boxed()
}

struct Intake {
    ledger: Arc<Ledger>,
    queue: mpsc::Sender<Order>,
    board: Arc<Board>,
    requests: Requests<v1::AppendRequest>,
}

impl Intake {
    async fn run(mut self) {
        let board = self.board.clone();
        let ledger = self.ledger.clone();
        tokio::select! {
            biased;
            () = board.closed() => {}
            () = ledger.stopped() => board.end(),
            taken = self.take_all() => match taken {
                Ok(()) => board.end(),
                Err(refusal) => board.refuse(refusal),
            },
        }
    }

    async fn take_all(&mut self) -> Result<(), Refusal> {
        while let Some(request) = self.requests.next().await {
            if self.board.is_refused() {
                return Ok(());
            }
            self.take(request).await?;
        }
        Ok(())
    }

    async fn take(&mut self, mut request: v1::AppendRequest) -> Result<(), Refusal> {
        crate::service::check_unit(&self.ledger.config, request.unit_id)?;
        let bytes = permits_for(&request.frames);
        let traces = std::mem::take(&mut request.traces);
        let (lane, frames) = (request.lane, parse(request)?);
        // Waits while too many bytes of all lanes together are staged.
        let room = self.ledger.room.clone().acquire_many_owned(bytes).await;
        let room = room.map_err(|_| ended())?;
        let append = Append {
            lane,
            frames,
            traces,
            board: self.board.clone(),
            room,
        };
        self.queue
            .send(Order::Append(append))
            .await
            .map_err(|_| ended())
    }
}

/// Parses whole frames of one lane. They must be contiguous, and begin where the request says.
fn parse(request: v1::AppendRequest) -> Result<Vec<Frame>, Refusal> {
    let (lane, mut expected_idx) = (request.lane, request.first_idx);
    let mut frames = Vec::with_capacity(request.frames.len());
    for bytes in request.frames {
        let what = || format!("frame at lane {lane} idx {expected_idx}");
        let frame =
            Frame::parse(bytes).map_err(|e| Refusal::new(Code::Corrupt, what(), e.to_string()))?;
        if (frame.header.lane, frame.header.first_idx) != (lane, expected_idx) {
            let why = "its lane or its place is not the one that the request names";
            return Err(Refusal::new(Code::Invalid, what(), why));
        }
        expected_idx = frame.end_idx();
        frames.push(frame);
    }
    Ok(frames)
}

fn ended() -> Refusal {
    Refusal::new(Code::Unavailable, "append", "the unit has stopped")
}
