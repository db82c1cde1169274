//! WatchGroup: sends the state of the group, as its leader sees it, at short intervals.
use crate::role::{SequencerRole, ended, not_leading};
use dfs_rpc::roles::Answers;
use dfs_wire::{Refusal, v1};
use futures::{StreamExt, stream};
use std::time::Duration;

/// The time between two messages. The state is polled, because no event announces the progress that members report.
const TELL_EVERY: Duration = Duration::from_millis(40);

impl SequencerRole {
    pub(crate) fn stream_group(&self) -> Result<Answers<v1::GroupStatus>, Refusal> {
        let what = "watch over the group";
        if !self.leads() {
            return Err(not_leading(what).primary(self.leader_address()));
        }
        let (view, env) = (self.view(), self.env().clone());
        let statuses = stream::unfold(false, move |again| {
            let (view, env) = (view.clone(), env.clone());
            async move {
                if again {
                    env.sleep(TELL_EVERY).await;
                }
                view.leads().then(|| (Ok(view.describe()), true))
            }
        });
        let end = stream::once(async move { Err(ended(what)) });
        Ok(statuses.chain(end).boxed())
    }
}
