//! The shared log of a cluster. Units store its lanes, and the sequencer's cuts give the order.
use std::sync::Arc;

use async_trait::async_trait;
use dfs_env::Env;
use dfs_rpc::caller::Caller;
use dfs_rpc::roles::{Connector, Sequencer};
use dfs_wire::limits::FRAME_RECORDS_MAX;
use dfs_wire::{Refusal, v1};

use crate::appender::Appender;
use crate::follower::Follower;
use crate::shared_log::{Follow, Lsn, SharedLog};

mod cut_queue;
mod denied;
mod end;
mod finding;
mod hub;
mod lane;
mod line;
mod reader;
mod retry;
mod scan;
mod slow_units;
mod unit_stream;
mod verdicts;

use end::Ends;
use hub::CutHub;
use reader::Reader;

/// A process has one `ClusterLog`. Its appenders and followers share one subscription to the cuts.
pub struct ClusterLog {
    hub: Arc<CutHub>,
    ends: Arc<Ends>,
}

impl ClusterLog {
    /// Starts to listen for cuts. Returns at once; calls that need the cluster wait until it answers.
    pub fn open(env: Env, connector: Arc<dyn Connector>, node: v1::Owner) -> Arc<ClusterLog> {
        let hub = CutHub::new(env, connector, node);
        let ends = Arc::new(Ends::default());
        hub.env.spawn("cut stream", hub::run(hub.clone()));
        hub.env
            .spawn("end questions", end::run(ends.clone(), hub.clone()));
        Arc::new(ClusterLog { hub, ends })
    }

    /// Returns the units that have missed more frames than a lane of this process keeps (LOG-A3), for `status`.
    pub fn lagging(&self) -> Vec<v1::UnitLag> {
        self.hub.lagging()
    }

    /// Returns the last known (next LSN, log time), without a call.
    pub fn heard(&self) -> Option<(Lsn, u64)> {
        self.hub
            .known()
            .map(|known| (known.next_lsn, known.log_time_us))
    }

    async fn follower(&self, from: Lsn, bound: Lsn, what: Follow) -> Result<Follower, Refusal> {
        self.hub.ready().await;
        self.hub.check_trim(from)?;
        Ok(Follower::new(denied::UntilDenied {
            source: Reader::new(self.hub.clone(), from, bound, what),
            denied: self.hub.denied(),
        }))
    }
}

#[async_trait]
impl SharedLog for ClusterLog {
    async fn appender(&self, owner: v1::Owner) -> Result<Appender, Refusal> {
        line::open(&self.hub, owner).await
    }

    async fn follow(&self, from: Lsn, what: Follow) -> Result<Follower, Refusal> {
        self.follower(from, Lsn::MAX, what).await
    }

    async fn follow_until(&self, from: Lsn, last: Lsn) -> Result<Follower, Refusal> {
        // The frame that has `last` must end within the bound.
        let bound = last.saturating_add(FRAME_RECORDS_MAX as u64);
        self.follower(from, bound, Follow::default()).await
    }

    async fn end(&self, linearizable: bool) -> Result<v1::EndAnswer, Refusal> {
        self.ends.ask(linearizable).await
    }

    async fn history(&self) -> Result<v1::HistoryAnswer, Refusal> {
        let call = |role: Arc<dyn Sequencer>| async move { role.history(Caller::own()).await };
        retry::ask(&self.hub, "history", call).await
    }

    async fn change_history(
        &self,
        change: v1::HistoryChange,
    ) -> Result<v1::HistoryAnswer, Refusal> {
        let call = |role: Arc<dyn Sequencer>| {
            let change = change.clone();
            async move { role.change_history(Caller::own(), change).await }
        };
        retry::ask(&self.hub, "history", call).await
    }
}
