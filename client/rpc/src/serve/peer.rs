//! The gRPC service of a voter for the other voters. The first message says which voter is meant.
use super::admit::reconnect;
use super::log_unit::first_of;
use super::{Call, Front, Needs, Outbound, absent, answer};
use crate::roles;
use dfs_wire::format::addressed_voter;
use dfs_wire::v1;
use dfs_wire::v1::peer_server::Peer;
use std::sync::Arc;
use tonic::{Request, Response, Status, Streaming};

impl Front {
    /// Never answers DENIED: a voter takes that to mean that it was removed from the group.
    fn admit_voter<T>(&self, request: Request<T>) -> Result<(Call, T), Status> {
        self.admit(request, Needs::Member, "act as a sequencer")
            .map_err(reconnect)
    }

    fn peer(&self, head: Option<&v1::PeerHead>) -> Result<Arc<dyn roles::Peer>, Status> {
        let (voter, _) = addressed_voter(head.map_or(0, |head| head.to));
        let found = self.roles.read().peers.get(&voter).cloned();
        found.ok_or_else(|| absent(&format!("voter {voter}")))
    }
}

#[tonic::async_trait]
impl Peer for Front {
    type ReplicateStream = Outbound<v1::Replicated>;

    async fn replicate(
        &self,
        request: Request<Streaming<v1::ReplicateRequest>>,
    ) -> Result<Response<Self::ReplicateStream>, Status> {
        let (call, message) = self.admit_voter(request)?;
        let (first, requests) = call.during(first_of(call.inbound(message))).await?;
        call.outbound(
            self.peer(first.head.as_ref())?
                .replicate(&call.caller, requests)
                .await,
        )
    }

    async fn vote(&self, request: Request<v1::VoteRequest>) -> Result<Response<v1::Voted>, Status> {
        let (call, message) = self.admit_voter(request)?;
        answer(
            self.peer(message.head.as_ref())?
                .vote(&call.caller, message)
                .await,
        )
    }

    async fn install_snapshot(
        &self,
        request: Request<Streaming<v1::SnapshotPart>>,
    ) -> Result<Response<v1::SnapshotInstalled>, Status> {
        let (call, message) = self.admit_voter(request)?;
        let (first, parts) = call.during(first_of(call.inbound(message))).await?;
        let peer = self.peer(first.head.as_ref())?;
        let installed = async { answer(peer.install_snapshot(&call.caller, parts).await) };
        call.during(installed).await
    }

    async fn transfer_leader(
        &self,
        request: Request<v1::TransferLeaderRequest>,
    ) -> Result<Response<v1::LeaderTransferred>, Status> {
        let (call, message) = self.admit_voter(request)?;
        answer(
            self.peer(message.head.as_ref())?
                .transfer_leader(&call.caller, message)
                .await,
        )
    }
}
