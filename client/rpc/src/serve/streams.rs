//! The gRPC service for streams of changes. It passes calls to the trait of the materializer.
use super::{Front, Needs, Outbound};
use dfs_wire::v1;
use dfs_wire::v1::streams_server::Streams;
use tonic::{Request, Response, Status, Streaming};

#[tonic::async_trait]
impl Streams for Front {
    type FollowFeedStream = Outbound<v1::FeedPage>;

    async fn follow_feed(
        &self,
        request: Request<v1::FollowFeedRequest>,
    ) -> Result<Response<Self::FollowFeedStream>, Status> {
        let (call, message) = self.admit(request, Needs::SignedIn, "follow the feed")?;
        let role = self.materializer()?;
        let pages = role.follow_feed(&call.caller, message).await;
        call.outbound(pages)
    }

    type WatchStream = Outbound<v1::WatchNews>;

    async fn watch(
        &self,
        request: Request<Streaming<v1::WatchRequest>>,
    ) -> Result<Response<Self::WatchStream>, Status> {
        let (call, messages) = self.admit(request, Needs::SignedIn, "watch for changes")?;
        let role = self.materializer()?;
        let news = role.watch(&call.caller, call.inbound(messages)).await;
        call.outbound(news)
    }
}
