//! The gRPC service of the materializer. It passes calls to the role's trait.
use super::admit::OBSERVE;
use super::{Awaited, Front, Needs, Outbound, answer};
use crate::trace::within;
use dfs_wire::v1;
use dfs_wire::v1::materializer_server::Materializer;
use tonic::{Request, Response, Status, Streaming};

#[tonic::async_trait]
impl Materializer for Front {
    type RequestsStream = Outbound<v1::AnswerBatch>;

    async fn requests(
        &self,
        request: Request<Streaming<v1::RequestBatch>>,
    ) -> Result<Response<Self::RequestsStream>, Status> {
        let (call, message) = self.admit(request, Needs::SignedIn, "use files")?;
        let asked = async {
            call.outbound(
                self.materializer()?
                    .requests(&call.caller, call.inbound(message))
                    .await,
            )
        };
        within(call.trace, asked).await
    }

    async fn materializer_status(
        &self,
        request: Request<v1::MaterializerStatusRequest>,
    ) -> Result<Response<v1::MaterializerStatusAnswer>, Status> {
        // `df`, `setrep` and transfers need it.
        let (call, _) = self.admit(request, Needs::SignedIn, "show a materializer")?;
        let materializer = self.materializer();
        let materializer =
            materializer.map_err(|absent| self.not_yet(Awaited::Materializer, absent))?;
        let status = materializer.status().await;
        match OBSERVE.check(&call.caller, "show paths") {
            Ok(()) => answer(status),
            Err(_) => answer(status.map(without_paths)),
        }
    }
}

/// Removes the paths of conversions and merges, because they may be in directories that the user cannot list.
fn without_paths(mut status: v1::MaterializerStatusAnswer) -> v1::MaterializerStatusAnswer {
    for job in status.conversions.iter_mut().chain(&mut status.merges) {
        job.path.clear();
    }
    for unmerged in &mut status.unmerged {
        unmerged.paths.clear();
    }
    // Such a user does not see all pins (FOLD-K7).
    status.filling_pins.clear();
    // The damage of an archive may name a file of the tree.
    for archive in status
        .archives
        .iter_mut()
        .filter(|it| !it.damage.is_empty())
    {
        archive.damage = "an administrator can see where".to_owned();
    }
    for stream in status
        .streams
        .iter_mut()
        .filter(|it| !it.trouble.is_empty())
    {
        stream.trouble = "an administrator can see why".to_owned();
    }
    status
}
