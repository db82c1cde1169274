//! Carries calls between the voters of different processes.
use super::link::Link;
use async_trait::async_trait;
use dfs_rpc::caller::Caller;
use dfs_rpc::roles::{Answers, Peer, Requests};
use dfs_rpc::serve::Roles;
use dfs_wire::{Refusal, v1};
use futures::StreamExt;
use std::sync::Arc;

pub(super) struct FarPeer {
    pub(super) link: Link,
    pub(super) voter: u64,
}

impl FarPeer {
    fn pick(&self) -> impl FnOnce(&Roles) -> Option<Arc<dyn Peer>> + Send + use<> {
        let voter = self.voter;
        move |roles: &Roles| roles.peers.get(&voter).cloned()
    }
}

#[async_trait]
impl Peer for FarPeer {
    async fn replicate(
        &self,
        caller: &Caller,
        requests: Requests<v1::ReplicateRequest>,
    ) -> Result<Answers<v1::Replicated>, Refusal> {
        let caller = caller.seen_from_afar();
        self.link.there("replicate").await?;
        let role = self.link.role("replicate", self.pick())?;
        let network = self.link.network.clone();
        let altered = move |request| network.replicated(request);
        let requests = requests.map(altered).boxed();
        let (requests, held) = self.link.outgoing("entries", requests, None);
        let handler = async move { role.replicate(&caller, requests).await };
        self.link.answers("replicated", handler, Some(held)).await
    }

    async fn vote(&self, caller: &Caller, request: v1::VoteRequest) -> Result<v1::Voted, Refusal> {
        let caller = caller.seen_from_afar();
        let asked = request.clone();
        let act = |role: Arc<dyn Peer>| async move { role.vote(&caller, asked).await };
        self.link.call("vote", &request, self.pick(), act).await
    }

    async fn install_snapshot(
        &self,
        caller: &Caller,
        parts: Requests<v1::SnapshotPart>,
    ) -> Result<v1::SnapshotInstalled, Refusal> {
        let caller = caller.seen_from_afar();
        self.link.there("snapshot").await?;
        let role = self.link.role("snapshot", self.pick())?;
        let (parts, _held) = self.link.outgoing("snapshot", parts, None);
        let handler = async move { role.install_snapshot(&caller, parts).await };
        let installed = self.link.handled("snapshot", handler).await;
        self.link.back("installed", installed).await
    }

    async fn transfer_leader(
        &self,
        caller: &Caller,
        request: v1::TransferLeaderRequest,
    ) -> Result<v1::LeaderTransferred, Refusal> {
        let caller = caller.seen_from_afar();
        let asked = request.clone();
        let act = |role: Arc<dyn Peer>| async move { role.transfer_leader(&caller, asked).await };
        self.link.call("transfer", &request, self.pick(), act).await
    }
}
