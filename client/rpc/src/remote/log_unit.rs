//! A log unit at the other end of a connection.
use super::{Connection, Outgoing};
use crate::caller::Caller;
use crate::long_parts::{self, receive, send};
use crate::roles::{Answers, LogUnit, Requests};
use async_trait::async_trait;
use dfs_wire::limits::MESSAGE_BYTES_MAX;
use dfs_wire::v1::log_unit_client::LogUnitClient;
use dfs_wire::v1::store_part::Part;
use dfs_wire::{Refusal, v1};
use futures::{StreamExt, stream};
use tonic::transport::Channel;

pub(crate) struct RemoteLogUnit {
    connection: Connection,
}

impl RemoteLogUnit {
    pub(crate) fn new(connection: Connection) -> RemoteLogUnit {
        RemoteLogUnit { connection }
    }

    fn client(&self) -> LogUnitClient<Channel> {
        LogUnitClient::new(self.connection.channel.clone())
            .max_decoding_message_size(MESSAGE_BYTES_MAX)
            .max_encoding_message_size(MESSAGE_BYTES_MAX)
    }
}

#[async_trait]
impl LogUnit for RemoteLogUnit {
    async fn append(
        &self,
        caller: &Caller,
        frames: Requests<v1::AppendRequest>,
    ) -> Result<Answers<v1::CreditBatch>, Refusal> {
        let request = self.connection.opening(caller, Outgoing(frames));
        self.connection.answers(self.client().append(request).await)
    }

    async fn scan(
        &self,
        caller: &Caller,
        request: v1::ScanRequest,
    ) -> Result<Answers<v1::ScanBatch>, Refusal> {
        let request = self.connection.opening(caller, request);
        self.connection.answers(self.client().scan(request).await)
    }

    async fn store(
        &self,
        caller: &Caller,
        parts: Requests<v1::StorePart>,
    ) -> Result<v1::Stored, Refusal> {
        let mut parts = parts.fuse();
        let first = parts.next().await;
        let header = first.as_ref().and_then(|first| first.part.as_ref());
        let is_long = matches!(header, Some(Part::Header(it)) if long_parts::is_long(it.length));
        let parts = stream::iter(first).chain(parts).boxed();
        let mut request = self.connection.opening(caller, parts);
        if is_long {
            request = send::request(request);
        }
        let channel = long_parts::store_channel(self.connection.channel.clone());
        let mut client = LogUnitClient::new(channel).max_encoding_message_size(MESSAGE_BYTES_MAX);
        self.connection
            .answer(client.store(request.map(Outgoing)).await)
    }

    async fn load(
        &self,
        caller: &Caller,
        request: v1::LoadRequest,
    ) -> Result<Answers<v1::LoadPart>, Refusal> {
        let is_long = long_parts::is_long(request.length);
        let request = self.connection.opening(caller, request);
        if !is_long {
            return self.connection.answers(self.client().load(request).await);
        }
        let connection = self.connection.clone();
        let mut client = LogUnitClient::new(long_parts::load_channel(connection.channel.clone()));
        let answer = client.load(request).await;
        let parts = receive::load_parts(answer.map_err(|status| connection.refusal(&status))?);
        let parts = parts.map(move |part| part.map_err(|status| connection.refusal(&status)));
        Ok(parts.boxed())
    }

    async fn status(
        &self,
        request: v1::UnitStatusRequest,
    ) -> Result<v1::UnitStatusAnswer, Refusal> {
        let request = self.connection.call(Caller::own(), request);
        self.connection
            .answer(self.client().unit_status(request).await)
    }

    async fn fetch(
        &self,
        caller: &Caller,
        request: v1::FetchRequest,
    ) -> Result<Answers<v1::FetchBatch>, Refusal> {
        let request = self.connection.opening(caller, request);
        self.connection.answers(self.client().fetch(request).await)
    }
    async fn report_extents(
        &self,
        caller: &Caller,
        request: v1::ReportRequest,
    ) -> Result<Answers<v1::ExtentReport>, Refusal> {
        let request = self.connection.opening(caller, request);
        self.connection
            .answers(self.client().report_extents(request).await)
    }

    async fn mend_extents(
        &self,
        caller: &Caller,
        request: v1::MendRequest,
    ) -> Result<Answers<v1::Mended>, Refusal> {
        let request = self.connection.opening(caller, request);
        self.connection
            .answers(self.client().mend_extents(request).await)
    }

    async fn delete_extents(
        &self,
        caller: &Caller,
        request: v1::DeleteRequest,
    ) -> Result<v1::Deleted, Refusal> {
        let request = self.connection.call(caller, request);
        self.connection
            .answer(self.client().delete_extents(request).await)
    }

    async fn scrub_extents(
        &self,
        caller: &Caller,
        request: v1::ScrubRequest,
    ) -> Result<v1::ScrubStarted, Refusal> {
        let request = self.connection.call(caller, request);
        self.connection
            .answer(self.client().scrub_extents(request).await)
    }

    async fn verify_log(
        &self,
        caller: &Caller,
        request: v1::VerifyLogRequest,
    ) -> Result<v1::VerifyLogAnswer, Refusal> {
        let request = self.connection.opening(caller, request);
        self.connection
            .answer(self.client().verify_log(request).await)
    }
}
