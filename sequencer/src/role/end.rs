//! End: returns the first LSN that is not assigned yet. One assertion of leadership answers all callers that wait for
//! it.
use super::SequencerRole;
use crate::board::Board;
use crate::raft::Group;
use dfs_wire::{Code, Refusal, v1};
use openraft::ReadPolicy;
use openraft::errors::LinearizableReadError;
use std::sync::Arc;
use tokio::sync::{mpsc, oneshot};

/// The number of queued callers: as many as about a hundred busy processes have. Further callers wait to be queued.
pub(crate) const CALLERS_QUEUED: usize = 4_096;

pub(super) type Caller = oneshot::Sender<Result<v1::EndAnswer, Refusal>>;

impl SequencerRole {
    pub(super) async fn find_end(&self, request: v1::EndRequest) -> Result<v1::EndAnswer, Refusal> {
        if !request.linearizable {
            return Ok(end_now(&self.board));
        }
        // A witness counts only for its own caller: the reads of others may have arrived after it was taken.
        if let Some(witness) = request.witness
            && self.is_confirmed_by(witness).await?
        {
            return self.board.sound().map(|()| end_now(&self.board));
        }
        let (caller, answer) = oneshot::channel();
        let stopped = || Refusal::new(Code::Unavailable, "end of the log", "the sequencer stopped");
        self.ends.send(caller).await.map_err(|_| stopped())?;
        answer.await.map_err(|_| stopped())?
    }

    /// Asks in a task of the role, because a caller may give up, and calls of openraft must not be cancelled.
    async fn is_confirmed_by(&self, witness: v1::Witness) -> Result<bool, Refusal> {
        let (standing, group) = (self.standing.clone(), self.group.clone());
        let asked = async move { Ok(standing.is_confirmed_by(&group, witness).await) };
        self.inside(asked).await
    }
}

fn end_now(board: &Board) -> v1::EndAnswer {
    board.with(|seen| {
        let now_us = board.clock_us(seen);
        let ahead = seen.clock.ahead();
        v1::EndAnswer {
            next_lsn: seen.order.next_lsn,
            log_time_us: seen.order.log_time_us,
            now_us,
            ahead_us: ahead.by_us,
            ahead_since_us: ahead.since_us,
            ..v1::EndAnswer::default()
        }
    })
}

/// LOG-I10: an assertion begins only after all callers that it answers have asked. Later callers wait for the next
/// one.
pub(super) async fn answer(group: Group, board: Arc<Board>, mut callers: mpsc::Receiver<Caller>) {
    while let Some(first) = callers.recv().await {
        let mut waiting = vec![first];
        while let Ok(next) = callers.try_recv() {
            waiting.push(next);
        }
        let asserted = group.ensure_linearizable(ReadPolicy::ReadIndex).await;
        let answer = asserted.map_err(|e| {
            let why = match e.api_error() {
                Some(LinearizableReadError::ForwardToLeader(_)) => "this sequencer does not lead",
                Some(LinearizableReadError::QuorumNotEnough(_)) => {
                    "too few sequencers have confirmed that this one leads"
                }
                None => "this sequencer has stopped",
            };
            Refusal::new(Code::Unavailable, "end of the log", why)
        });
        let answer = answer.and_then(|_| board.sound()).map(|()| end_now(&board));
        for caller in waiting {
            let _gone = caller.send(answer.clone());
        }
    }
}
