//! The gRPC service of log units. It passes calls to the role's trait. The first message says which unit is meant.
use super::admit::{ADMINISTER, OPERATE};
use super::{Awaited, Front, Needs, Outbound, answer, inbound};
use crate::audit::note_denial;
use crate::long_parts;
use crate::roles::Requests;
use crate::status::to_status;
use crate::trace::within;
use dfs_wire::v1;
use dfs_wire::v1::log_unit_server::LogUnit;
use dfs_wire::v1::store_part::Part;
use dfs_wire::{Code, Refusal};
use futures::StreamExt;
use tonic::{Request, Response, Status, Streaming};

#[tonic::async_trait]
impl LogUnit for Front {
    type AppendStream = Outbound<v1::CreditBatch>;
    type ScanStream = Outbound<v1::ScanBatch>;
    type LoadStream = Outbound<v1::LoadPart>;
    type FetchStream = Outbound<v1::FetchBatch>;
    type ReportExtentsStream = Outbound<v1::ExtentReport>;
    type MendExtentsStream = Outbound<v1::Mended>;

    async fn append(
        &self,
        request: Request<Streaming<v1::AppendRequest>>,
    ) -> Result<Response<Self::AppendStream>, Status> {
        let (call, message) = self.admit(request, Needs::Member, "append to the log")?;
        let asked = async {
            let (first, frames) = call.during(first_of(call.inbound(message))).await?;
            call.outbound(self.unit(first.unit_id)?.append(&call.caller, frames).await)
        };
        within(call.trace, asked).await
    }

    async fn scan(
        &self,
        request: Request<v1::ScanRequest>,
    ) -> Result<Response<Self::ScanStream>, Status> {
        let (call, message) = self.admit(request, ADMINISTER, "read the log")?;
        let asked = async {
            call.outbound(
                self.unit(message.unit_id)?
                    .scan(&call.caller, message)
                    .await,
            )
        };
        within(call.trace, asked).await
    }

    async fn store(
        &self,
        request: Request<Streaming<v1::StorePart>>,
    ) -> Result<Response<v1::Stored>, Status> {
        let request = long_parts::receive::store_parts(request);
        let (call, message) = self.admit(request, Needs::SignedIn, "store an extent")?;
        let asked = async {
            let (first, parts) = first_of(inbound(message)).await?;
            let Some(Part::Header(header)) = first.part else {
                return Err(to_status(Refusal::new(
                    Code::Invalid,
                    "store",
                    "it does not begin with a header",
                )));
            };
            let stored = self.unit(header.unit_id)?.store(&call.caller, parts).await;
            answer(stored.inspect_err(|why| note_denial(&call.caller, "store", why)))
        };
        within(call.trace, call.during(asked)).await
    }

    async fn load(
        &self,
        request: Request<v1::LoadRequest>,
    ) -> Result<Response<Self::LoadStream>, Status> {
        let (call, message) = self.admit(request, Needs::SignedIn, "load an extent")?;
        let is_long = long_parts::is_long(message.length);
        let asked = async {
            call.outbound(
                self.unit(message.unit_id)?
                    .load(&call.caller, message)
                    .await
                    .inspect_err(|why| note_denial(&call.caller, "load", why)),
            )
        };
        let parts = within(call.trace, asked).await?;
        Ok(match is_long {
            true => long_parts::send::answer(parts),
            false => parts,
        })
    }

    async fn unit_status(
        &self,
        request: Request<v1::UnitStatusRequest>,
    ) -> Result<Response<v1::UnitStatusAnswer>, Status> {
        // `df` needs it.
        let (call, request) = self.admit(request, Needs::SignedIn, "show a unit")?;
        let asked = async {
            let id = request.unit_id;
            let unit = self.unit(id);
            let unit = unit.map_err(|absent| self.not_yet(Awaited::Unit(id), absent))?;
            answer(unit.status(request).await)
        };
        within(call.trace, asked).await
    }

    async fn fetch(
        &self,
        request: Request<v1::FetchRequest>,
    ) -> Result<Response<Self::FetchStream>, Status> {
        let (call, message) = self.admit(request, Needs::Member, "copy the log")?;
        let asked = async {
            call.outbound(
                self.unit(message.unit_id)?
                    .fetch(&call.caller, message)
                    .await,
            )
        };
        within(call.trace, asked).await
    }

    async fn delete_extents(
        &self,
        request: Request<v1::DeleteRequest>,
    ) -> Result<Response<v1::Deleted>, Status> {
        let (call, message) = self.admit(request, Needs::Member, "delete extents")?;
        let asked = async {
            let unit = self.unit(message.unit_id)?;
            answer(unit.delete_extents(&call.caller, message).await)
        };
        within(call.trace, asked).await
    }

    async fn scrub_extents(
        &self,
        request: Request<v1::ScrubRequest>,
    ) -> Result<Response<v1::ScrubStarted>, Status> {
        let (call, message) = self.admit(request, OPERATE, "scrub a unit")?;
        let asked = async {
            let unit = self.unit(message.unit_id)?;
            answer(unit.scrub_extents(&call.caller, message).await)
        };
        within(call.trace, asked).await
    }

    async fn verify_log(
        &self,
        request: Request<v1::VerifyLogRequest>,
    ) -> Result<Response<v1::VerifyLogAnswer>, Status> {
        // The hash of a record allows guesses at its content, so this needs the same role as a scan.
        let (call, message) = self.admit(request, ADMINISTER, "verify the log")?;
        let asked = async {
            let unit = self.unit(message.unit_id)?;
            answer(unit.verify_log(&call.caller, message).await)
        };
        within(call.trace, asked).await
    }

    async fn report_extents(
        &self,
        request: Request<v1::ReportRequest>,
    ) -> Result<Response<Self::ReportExtentsStream>, Status> {
        let (call, message) = self.admit(request, Needs::Member, "list extents")?;
        let asked = async {
            call.outbound(
                self.unit(message.unit_id)?
                    .report_extents(&call.caller, message)
                    .await,
            )
        };
        within(call.trace, asked).await
    }

    async fn mend_extents(
        &self,
        request: Request<v1::MendRequest>,
    ) -> Result<Response<Self::MendExtentsStream>, Status> {
        let (call, message) = self.admit(request, Needs::Member, "repair extents")?;
        let asked = async {
            call.outbound(
                self.unit(message.unit_id)?
                    .mend_extents(&call.caller, message)
                    .await,
            )
        };
        within(call.trace, asked).await
    }
}

/// Returns the first message, and the stream with this message in front again.
pub(super) async fn first_of<T: Clone + Send + 'static>(
    mut stream: Requests<T>,
) -> Result<(T, Requests<T>), Status> {
    let Some(first) = stream.next().await else {
        return Err(to_status(Refusal::new(
            Code::Invalid,
            "stream",
            "it has no messages",
        )));
    };
    let again = futures::stream::iter([first.clone()]);
    Ok((first, again.chain(stream).boxed()))
}
