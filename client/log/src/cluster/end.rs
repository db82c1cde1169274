//! Asks the sequencer for the end of the log. Many callers share one call.
use std::sync::Arc;

use dfs_rpc::caller::Caller;
use dfs_wire::{Refusal, v1};
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::hub::CutHub;
use super::retry;
use crate::outcome::Outcome;

type Answer = Outcome<Result<v1::EndAnswer, Refusal>>;

#[derive(Default)]
pub(super) struct Ends {
    /// Callers that came after the last call was sent. Only a later call is linearizable for them (LOG-I10).
    waiting: Mutex<Option<Question>>,
    asked: Notify,
}

struct Question {
    linearizable: bool,
    answer: Arc<Answer>,
}

impl Ends {
    pub(super) async fn ask(&self, linearizable: bool) -> Result<v1::EndAnswer, Refusal> {
        let answer = {
            let mut waiting = self.waiting.lock();
            let question = waiting.get_or_insert_with(|| Question {
                linearizable: false,
                answer: Outcome::new(),
            });
            question.linearizable |= linearizable;
            question.answer.wait()
        };
        self.asked.notify_one();
        answer.await
    }
}

/// Answers questions until its task group ends.
pub(super) async fn run(ends: Arc<Ends>, hub: Arc<CutHub>) {
    loop {
        ends.asked.notified().await;
        let question = ends.waiting.lock().take();
        let Some(Question {
            linearizable,
            answer,
        }) = question
        else {
            continue;
        };
        let call = |sequencer: Arc<dyn dfs_rpc::roles::Sequencer>| {
            let request = v1::EndRequest {
                linearizable,
                // LOG-I10: it is taken only now, after all callers of this question have asked.
                witness: hub.connector.witness(),
            };
            async move { sequencer.end(Caller::own(), request).await }
        };
        let end = retry::ask(&hub, "end of the log", call).await;
        if let Ok(end) = &end {
            hub.note_end(end.next_lsn);
        }
        answer.set(end);
    }
}
