//! A materializer at the other end of a connection.
use super::{Connection, Outgoing};
use crate::caller::Caller;
use crate::roles::{Answers, Materializer, Requests};
use async_trait::async_trait;
use dfs_wire::limits::MESSAGE_BYTES_MAX;
use dfs_wire::v1::materializer_client::MaterializerClient;
use dfs_wire::v1::streams_client::StreamsClient;
use dfs_wire::{Refusal, v1};
use tonic::transport::Channel;

pub(crate) struct RemoteMaterializer {
    connection: Connection,
}

impl RemoteMaterializer {
    pub(crate) fn new(connection: Connection) -> RemoteMaterializer {
        RemoteMaterializer { connection }
    }

    fn client(&self) -> MaterializerClient<Channel> {
        MaterializerClient::new(self.connection.channel.clone())
            .max_decoding_message_size(MESSAGE_BYTES_MAX)
            .max_encoding_message_size(MESSAGE_BYTES_MAX)
    }

    fn streams(&self) -> StreamsClient<Channel> {
        StreamsClient::new(self.connection.channel.clone())
            .max_decoding_message_size(MESSAGE_BYTES_MAX)
    }
}

#[async_trait]
impl Materializer for RemoteMaterializer {
    async fn requests(
        &self,
        caller: &Caller,
        requests: Requests<v1::RequestBatch>,
    ) -> Result<Answers<v1::AnswerBatch>, Refusal> {
        let request = self.connection.opening(caller, Outgoing(requests));
        self.connection
            .answers(self.client().requests(request).await)
    }

    async fn follow_feed(
        &self,
        caller: &Caller,
        request: v1::FollowFeedRequest,
    ) -> Result<Answers<v1::FeedPage>, Refusal> {
        let request = self.connection.opening(caller, request);
        self.connection
            .answers(self.streams().follow_feed(request).await)
    }

    async fn watch(
        &self,
        caller: &Caller,
        requests: Requests<v1::WatchRequest>,
    ) -> Result<Answers<v1::WatchNews>, Refusal> {
        let request = self.connection.opening(caller, Outgoing(requests));
        self.connection.answers(self.streams().watch(request).await)
    }

    async fn status(&self) -> Result<v1::MaterializerStatusAnswer, Refusal> {
        let request = self
            .connection
            .call(Caller::own(), v1::MaterializerStatusRequest {});
        self.connection
            .answer(self.client().materializer_status(request).await)
    }
}
