//! A sequencer at the other end of a connection.
use super::ends::Ends;
use super::{Connection, Outgoing};
use crate::caller::{Authentication, Caller};
use crate::roles::{Answers, Requests, Sequencer};
use async_trait::async_trait;
use dfs_wire::limits::MESSAGE_BYTES_MAX;
use dfs_wire::v1::admin_client::AdminClient;
use dfs_wire::v1::sequencer_client::SequencerClient;
use dfs_wire::{Refusal, v1};
use std::time::Duration;
use tonic::transport::Channel;

/// A change of members takes some round trips and syncs, and a call may wait until a learner has caught up.
const ADMIN_TIMEOUT: Duration = Duration::from_secs(60);

pub(crate) struct RemoteSequencer {
    connection: Connection,
    ends: Ends,
}

impl RemoteSequencer {
    pub(crate) fn new(connection: Connection) -> RemoteSequencer {
        RemoteSequencer {
            connection,
            ends: Ends::default(),
        }
    }

    fn admin(&self) -> AdminClient<Channel> {
        AdminClient::new(self.connection.channel.clone())
            .max_decoding_message_size(MESSAGE_BYTES_MAX)
            .max_encoding_message_size(MESSAGE_BYTES_MAX)
    }

    fn client(&self) -> SequencerClient<Channel> {
        SequencerClient::new(self.connection.channel.clone())
            .max_decoding_message_size(MESSAGE_BYTES_MAX)
            .max_encoding_message_size(MESSAGE_BYTES_MAX)
    }
}

#[async_trait]
impl Sequencer for RemoteSequencer {
    async fn register(
        &self,
        caller: &Caller,
        request: v1::RegisterRequest,
    ) -> Result<v1::Registered, Refusal> {
        let request = self.connection.call(caller, request);
        self.connection
            .answer(self.client().register(request).await)
    }

    async fn keep_alive(
        &self,
        caller: &Caller,
        beats: Requests<v1::Beat>,
    ) -> Result<Answers<v1::Members>, Refusal> {
        let request = self.connection.opening(caller, Outgoing(beats));
        self.connection
            .answers(self.client().keep_alive(request).await)
    }

    async fn open_lane(
        &self,
        caller: &Caller,
        request: v1::OpenLaneRequest,
    ) -> Result<v1::LaneOpened, Refusal> {
        let request = self.connection.call(caller, request);
        self.connection
            .answer(self.client().open_lane(request).await)
    }

    async fn move_lane(
        &self,
        caller: &Caller,
        request: v1::MoveLaneRequest,
    ) -> Result<v1::LaneMoved, Refusal> {
        let request = self.connection.call(caller, request);
        self.connection
            .answer(self.client().move_lane(request).await)
    }

    async fn unit(
        &self,
        caller: &Caller,
        reports: Requests<v1::UnitReport>,
    ) -> Result<Answers<v1::UnitOrder>, Refusal> {
        let request = self.connection.opening(caller, Outgoing(reports));
        self.connection.answers(self.client().unit(request).await)
    }

    async fn subscribe(
        &self,
        caller: &Caller,
        request: v1::SubscribeRequest,
    ) -> Result<Answers<v1::LogEvent>, Refusal> {
        let request = self.connection.opening(caller, request);
        self.connection
            .answers(self.client().subscribe(request).await)
    }

    async fn end(
        &self,
        caller: &Caller,
        request: v1::EndRequest,
    ) -> Result<v1::EndAnswer, Refusal> {
        // Only a call of its own can name another caller or a trace.
        if request.linearizable
            && caller.authentication() == Authentication::OwnProcess
            && crate::trace::current().is_none()
            && let Some(answer) = self.ends.ask(&self.connection, request).await
        {
            return answer.map_err(|status| self.connection.refusal(&status));
        }
        let request = self.connection.call(caller, request);
        self.connection.answer(self.client().end(request).await)
    }

    async fn status(&self) -> Result<v1::SequencerStatusAnswer, Refusal> {
        let request = self
            .connection
            .call(Caller::own(), v1::SequencerStatusRequest {});
        self.connection
            .answer(self.client().sequencer_status(request).await)
    }

    async fn administer(
        &self,
        caller: &Caller,
        request: v1::AdminRequest,
    ) -> Result<v1::AdminAnswer, Refusal> {
        // Some changes wait for other processes' disks. Each of them has its own limit.
        let request = self.connection.call_within(ADMIN_TIMEOUT, caller, request);
        self.connection
            .answer(self.admin().administer(request).await)
    }

    async fn watch_group(&self, caller: &Caller) -> Result<Answers<v1::GroupStatus>, Refusal> {
        let request = self.connection.opening(caller, v1::WatchGroupRequest {});
        self.connection
            .answers(self.admin().watch_group(request).await)
    }

    async fn history(&self, caller: &Caller) -> Result<v1::HistoryAnswer, Refusal> {
        let request = self.connection.call(caller, v1::HistoryRequest {});
        self.connection.answer(self.client().history(request).await)
    }

    async fn change_history(
        &self,
        caller: &Caller,
        change: v1::HistoryChange,
    ) -> Result<v1::HistoryAnswer, Refusal> {
        let request = self.connection.call(caller, change);
        self.connection
            .answer(self.client().change_history(request).await)
    }

    async fn drain_unit(
        &self,
        caller: &Caller,
        asked: v1::DrainUnitRequest,
    ) -> Result<v1::DrainProgress, Refusal> {
        let request = self.connection.call(caller, asked);
        self.connection
            .answer(self.client().drain_unit(request).await)
    }

    async fn remove_unit(
        &self,
        caller: &Caller,
        asked: v1::RemoveUnitRequest,
    ) -> Result<v1::UnitRemoved, Refusal> {
        // The sequencer may wait longer for the judgement of the files than other calls may take.
        let request = self.connection.call_within(ADMIN_TIMEOUT, caller, asked);
        self.connection
            .answer(self.client().remove_unit(request).await)
    }
}
