//! Calls a sequencer that was found. Another one is searched for once it has failed.
use super::memory::{Found, Memory};
use crate::caller::Caller;
use crate::roles::{Answers, Requests, Sequencer};
use async_trait::async_trait;
use dfs_env::Env;
use dfs_wire::{Code, Refusal, v1};
use futures::StreamExt;
use futures::stream::{self, BoxStream};
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

/// The status with which a sequencer was found answers the first question for it, if that comes within this time.
const FOUND_FOR: Duration = Duration::from_millis(100);

/// Calls a sequencer. It is forgotten when it refuses a call that another sequencer might accept, and when a stream
/// ends.
pub(super) struct Followed {
    pub(super) env: Env,
    pub(super) found: Arc<Found>,
    pub(super) memory: Arc<Memory>,
}

impl Followed {
    async fn noted<T>(
        &self,
        asked: impl Future<Output = Result<T, Refusal>> + Send,
    ) -> Result<T, Refusal> {
        self.found.used.notify_one();
        self.found.first_status.lock().take();
        let answer = tokio::select! {
            biased;
            answer = asked => answer,
            // The sequencer may have carried out the call all the same.
            () = self.found.falls_silent() => Err(fell_silent(Code::TimedOut)),
        };
        // The next search also notices that a sequencer has halted.
        let is_over =
            |refusal: &Refusal| refusal.is_retryable() || refusal.code() == Code::LogWentBack;
        if answer.as_ref().is_err_and(is_over) {
            self.memory.forget(&self.found);
        }
        answer
    }

    /// Marks the connection as used whenever the stream has an item. Beats must not pass here, because they never
    /// stop.
    fn using<T: Send + 'static>(&self, stream: BoxStream<'static, T>) -> BoxStream<'static, T> {
        let used = self.found.used.clone();
        stream.inspect(move |_| used.notify_one()).boxed()
    }

    async fn noted_stream<T: Send + 'static>(
        &self,
        asked: impl Future<Output = Result<Answers<T>, Refusal>> + Send,
    ) -> Result<Answers<T>, Refusal> {
        let answers = self.noted(asked).await?;
        let (memory, found) = (self.memory.clone(), self.found.clone());
        let answers = stream::unfold(Some(answers), move |answers| {
            let (memory, found) = (memory.clone(), found.clone());
            async move {
                let mut answers = answers?;
                let answer = tokio::select! {
                    biased;
                    answer = answers.next() => answer,
                    () = found.falls_silent() => Some(Err(fell_silent(Code::Unavailable))),
                };
                match answer {
                    Some(Ok(answer)) => Some((Ok(answer), Some(answers))),
                    ended => {
                        memory.forget(&found);
                        ended.map(|refusal| (refusal, None))
                    }
                }
            }
        });
        Ok(answers.boxed())
    }
}

fn fell_silent(code: Code) -> Refusal {
    Refusal::new(code, "sequencer", "it does not answer any more")
}

#[async_trait]
impl Sequencer for Followed {
    async fn register(
        &self,
        caller: &Caller,
        request: v1::RegisterRequest,
    ) -> Result<v1::Registered, Refusal> {
        self.noted(self.found.sequencer.register(caller, request))
            .await
    }

    async fn keep_alive(
        &self,
        caller: &Caller,
        beats: Requests<v1::Beat>,
    ) -> Result<Answers<v1::Members>, Refusal> {
        self.noted_stream(self.found.sequencer.keep_alive(caller, beats))
            .await
    }

    async fn open_lane(
        &self,
        caller: &Caller,
        request: v1::OpenLaneRequest,
    ) -> Result<v1::LaneOpened, Refusal> {
        self.noted(self.found.sequencer.open_lane(caller, request))
            .await
    }

    async fn move_lane(
        &self,
        caller: &Caller,
        request: v1::MoveLaneRequest,
    ) -> Result<v1::LaneMoved, Refusal> {
        self.noted(self.found.sequencer.move_lane(caller, request))
            .await
    }

    async fn unit(
        &self,
        caller: &Caller,
        reports: Requests<v1::UnitReport>,
    ) -> Result<Answers<v1::UnitOrder>, Refusal> {
        let reports = self.using(reports);
        self.noted_stream(self.found.sequencer.unit(caller, reports))
            .await
    }

    async fn subscribe(
        &self,
        caller: &Caller,
        request: v1::SubscribeRequest,
    ) -> Result<Answers<v1::LogEvent>, Refusal> {
        let events = self.noted_stream(self.found.sequencer.subscribe(caller, request));
        Ok(self.using(events.await?))
    }

    async fn end(
        &self,
        caller: &Caller,
        request: v1::EndRequest,
    ) -> Result<v1::EndAnswer, Refusal> {
        self.noted(self.found.sequencer.end(caller, request)).await
    }

    async fn status(&self) -> Result<v1::SequencerStatusAnswer, Refusal> {
        let first = self.found.first_status.lock().take();
        if let Some(first) = first.filter(|first| self.env.now() - first.at < FOUND_FOR) {
            return Ok(first.status);
        }
        let status = self.noted(self.found.sequencer.status()).await?;
        if !status.is_of_leader() {
            self.memory.forget(&self.found);
        }
        Ok(status)
    }

    async fn administer(
        &self,
        caller: &Caller,
        request: v1::AdminRequest,
    ) -> Result<v1::AdminAnswer, Refusal> {
        self.noted(self.found.sequencer.administer(caller, request))
            .await
    }

    async fn watch_group(&self, caller: &Caller) -> Result<Answers<v1::GroupStatus>, Refusal> {
        self.noted_stream(self.found.sequencer.watch_group(caller))
            .await
    }

    async fn history(&self, caller: &Caller) -> Result<v1::HistoryAnswer, Refusal> {
        self.noted(self.found.sequencer.history(caller)).await
    }

    async fn change_history(
        &self,
        caller: &Caller,
        change: v1::HistoryChange,
    ) -> Result<v1::HistoryAnswer, Refusal> {
        self.noted(self.found.sequencer.change_history(caller, change))
            .await
    }

    async fn drain_unit(
        &self,
        caller: &Caller,
        asked: v1::DrainUnitRequest,
    ) -> Result<v1::DrainProgress, Refusal> {
        self.noted(self.found.sequencer.drain_unit(caller, asked))
            .await
    }

    async fn remove_unit(
        &self,
        caller: &Caller,
        asked: v1::RemoveUnitRequest,
    ) -> Result<v1::UnitRemoved, Refusal> {
        self.noted(self.found.sequencer.remove_unit(caller, asked))
            .await
    }
}
