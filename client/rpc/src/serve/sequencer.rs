//! The gRPC service of the sequencer. It passes calls to the role's trait.
use super::admit::{ADMINISTER, OBSERVE, OPERATE};
use super::{Front, Needs, Outbound, answer, inbound};
use crate::status::from_status;
use crate::trace::within;
use dfs_wire::v1;
use dfs_wire::v1::sequencer_server::Sequencer;
use futures::StreamExt;
use tonic::{Request, Response, Status, Streaming};

#[tonic::async_trait]
impl Sequencer for Front {
    type KeepAliveStream = Outbound<v1::Members>;
    type UnitStream = Outbound<v1::UnitOrder>;
    type SubscribeStream = Outbound<v1::LogEvent>;
    type EndsStream = Outbound<v1::EndAnswer>;

    async fn register(
        &self,
        request: Request<v1::RegisterRequest>,
    ) -> Result<Response<v1::Registered>, Status> {
        let (call, message) = self.admit(request, Needs::Member, "register a process")?;
        let asked = async { answer(self.sequencer()?.register(&call.caller, message).await) };
        within(call.trace, asked).await
    }

    async fn keep_alive(
        &self,
        request: Request<Streaming<v1::Beat>>,
    ) -> Result<Response<Self::KeepAliveStream>, Status> {
        let (call, message) = self.admit(request, Needs::Member, "send heartbeats")?;
        let asked = async {
            call.outbound(
                self.sequencer()?
                    .keep_alive(&call.caller, call.inbound(message))
                    .await,
            )
        };
        within(call.trace, asked).await
    }

    async fn open_lane(
        &self,
        request: Request<v1::OpenLaneRequest>,
    ) -> Result<Response<v1::LaneOpened>, Status> {
        let (call, message) = self.admit(request, Needs::Member, "open a lane")?;
        let asked = async { answer(self.sequencer()?.open_lane(&call.caller, message).await) };
        within(call.trace, asked).await
    }

    async fn move_lane(
        &self,
        request: Request<v1::MoveLaneRequest>,
    ) -> Result<Response<v1::LaneMoved>, Status> {
        let (call, message) = self.admit(request, Needs::Member, "move a lane")?;
        let asked = async { answer(self.sequencer()?.move_lane(&call.caller, message).await) };
        within(call.trace, asked).await
    }

    async fn unit(
        &self,
        request: Request<Streaming<v1::UnitReport>>,
    ) -> Result<Response<Self::UnitStream>, Status> {
        let (call, message) = self.admit(request, Needs::Member, "report as a log unit")?;
        let asked = async {
            call.outbound(
                self.sequencer()?
                    .unit(&call.caller, call.inbound(message))
                    .await,
            )
        };
        within(call.trace, asked).await
    }

    async fn subscribe(
        &self,
        request: Request<v1::SubscribeRequest>,
    ) -> Result<Response<Self::SubscribeStream>, Status> {
        let (call, message) = self.admit(request, ADMINISTER, "read the log")?;
        let asked =
            async { call.outbound(self.sequencer()?.subscribe(&call.caller, message).await) };
        within(call.trace, asked).await
    }

    async fn end(
        &self,
        request: Request<v1::EndRequest>,
    ) -> Result<Response<v1::EndAnswer>, Status> {
        let (call, message) = self.admit(request, Needs::SignedIn, "read the end of the log")?;
        let asked = async { answer(self.sequencer()?.end(&call.caller, message).await) };
        within(call.trace, asked).await
    }

    async fn ends(
        &self,
        request: Request<Streaming<v1::EndRequest>>,
    ) -> Result<Response<Self::EndsStream>, Status> {
        let (call, messages) = self.admit(request, Needs::SignedIn, "read the end of the log")?;
        let (front, caller) = (self.clone(), call.caller.clone());
        let answers = inbound(messages).then(move |message| {
            // The role may have stopped or restarted since the last request.
            let (role, caller) = (front.sequencer(), caller.clone());
            async move {
                let role = role.map_err(|status| from_status(&status, "sequencer"))?;
                role.end(&caller, message).await
            }
        });
        call.outbound(Ok(answers.boxed()))
    }

    async fn sequencer_status(
        &self,
        request: Request<v1::SequencerStatusRequest>,
    ) -> Result<Response<v1::SequencerStatusAnswer>, Status> {
        // Every client finds the leader and the materializers by it.
        self.admit(request, Needs::SignedIn, "list the members")?;
        answer(self.sequencer()?.status().await)
    }

    async fn history(
        &self,
        request: Request<v1::HistoryRequest>,
    ) -> Result<Response<v1::HistoryAnswer>, Status> {
        let (call, _) = self.admit(request, OBSERVE, "show the history of the log")?;
        answer(self.sequencer()?.history(&call.caller).await)
    }

    async fn change_history(
        &self,
        request: Request<v1::HistoryChange>,
    ) -> Result<Response<v1::HistoryAnswer>, Status> {
        let (needs, action) = match request.get_ref().change {
            Some(v1::history_change::Change::SetMirror(_)) => (ADMINISTER, "change a mirror"),
            _ => (Needs::Member, "change the history of the log"),
        };
        let (call, message) = self.admit(request, needs, action)?;
        let asked = async {
            answer(
                self.sequencer()?
                    .change_history(&call.caller, message)
                    .await,
            )
        };
        within(call.trace, asked).await
    }

    async fn drain_unit(
        &self,
        request: Request<v1::DrainUnitRequest>,
    ) -> Result<Response<v1::DrainProgress>, Status> {
        let needs = match request.get_ref().only_progress {
            true => OBSERVE,
            false => OPERATE,
        };
        let (call, message) = self.admit(request, needs, "drain a unit")?;
        let asked = async { answer(self.sequencer()?.drain_unit(&call.caller, message).await) };
        within(call.trace, asked).await
    }

    async fn remove_unit(
        &self,
        request: Request<v1::RemoveUnitRequest>,
    ) -> Result<Response<v1::UnitRemoved>, Status> {
        let (call, message) = self.admit(request, ADMINISTER, "remove a unit")?;
        let asked = async { answer(self.sequencer()?.remove_unit(&call.caller, message).await) };
        within(call.trace, asked).await
    }
}
