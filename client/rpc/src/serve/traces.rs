//! The gRPC service that returns the spans of this process. They are the same whichever roles run here.
use super::admit::OBSERVE;
use super::{Front, Needs};
use crate::trace::{joined, ring};
use dfs_wire::v1;
use dfs_wire::v1::traces_server::Traces;
use tonic::{Request, Response, Status};

#[tonic::async_trait]
impl Traces for Front {
    async fn spans(
        &self,
        request: Request<v1::SpansRequest>,
    ) -> Result<Response<v1::SpansAnswer>, Status> {
        let (_, asked) = self.admit(request, OBSERVE, "read a trace")?;
        let trace_id = joined(asked.trace_high, asked.trace_low);
        Ok(Response::new(v1::SpansAnswer {
            spans: ring::spans_of(trace_id, dfs_env::current().now()),
            left_out: ring::left_out(),
        }))
    }

    async fn keep(
        &self,
        request: Request<v1::SpansToKeep>,
    ) -> Result<Response<v1::SpansKept>, Status> {
        let (_, spans) = self.admit(request, Needs::SignedIn, "hand over spans")?;
        ring::keep_from_client(joined(spans.trace_high, spans.trace_low), spans.spans);
        Ok(Response::new(v1::SpansKept {}))
    }
}
