//! The gRPC service of the sequencer for changes of the group.
use super::admit::{ADMINISTER, OBSERVE, OPERATE};
use super::{Awaited, Front, Needs, Outbound, answer};
use crate::trace::within;
use dfs_wire::v1;
use dfs_wire::v1::admin_request::Op;
use dfs_wire::v1::admin_server::Admin;
use tonic::{Request, Response, Status};

#[tonic::async_trait]
impl Admin for Front {
    type WatchGroupStream = Outbound<v1::GroupStatus>;

    async fn administer(
        &self,
        request: Request<v1::AdminRequest>,
    ) -> Result<Response<v1::AdminAnswer>, Status> {
        let (needs, action) = needs_of(request.get_ref().op.as_ref());
        let (call, message) = self.admit(request, needs, action)?;
        let asked = async {
            let sequencer = self.sequencer();
            let sequencer = sequencer.map_err(|absent| self.not_yet(Awaited::Sequencer, absent))?;
            answer(sequencer.administer(&call.caller, message).await)
        };
        within(call.trace, asked).await
    }

    async fn watch_group(
        &self,
        request: Request<v1::WatchGroupRequest>,
    ) -> Result<Response<Self::WatchGroupStream>, Status> {
        let (call, _) = self.admit(request, OBSERVE, "show the sequencers")?;
        call.outbound(self.sequencer()?.watch_group(&call.caller).await)
    }
}

/// Returns what a request needs, and its name for refusals.
fn needs_of(op: Option<&Op>) -> (Needs, &'static str) {
    match op {
        Some(Op::GroupStatus(_) | Op::CaughtUp(_)) => (OBSERVE, "show the sequencers"),
        Some(Op::UnitLoss(_) | Op::NodeLoss(_)) => (OBSERVE, "show what a removal would lose"),
        Some(Op::MoveLeadership(_)) => (OPERATE, "move the leader"),
        Some(Op::SetRacks(_)) => (OPERATE, "set racks"),
        Some(Op::DrainMaterializer(_)) => (OPERATE, "drain a materializer"),
        Some(Op::AddLearner(_) | Op::Promote(_)) => (ADMINISTER, "add a sequencer"),
        Some(Op::Demote(_) | Op::RemoveVoter(_)) => (ADMINISTER, "remove a sequencer"),
        Some(Op::RemoveNode(_)) => (ADMINISTER, "remove a node"),
        Some(Op::RestoreUnit(_)) => (ADMINISTER, "restore a unit"),
        // A later time ends the retention of old versions.
        Some(Op::ConfirmClocks(_)) => (ADMINISTER, "confirm the time"),
        Some(Op::Seat(_) | Op::ReportRun(_)) | None => (Needs::Member, "act as a member"),
    }
}
