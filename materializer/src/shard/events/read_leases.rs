//! Keeps changes back while replicas may read their paths under a lease (FOLD-L10).
use crate::plan::{Planned, Reach, safe_mode};
use crate::shard::Shard;
use crate::shard::read_leases::Met;
use crate::shard::requests::{OpId, Work};
use bytes::Bytes;
use dfs_wire::shards::ShardSet;
use dfs_wire::v1;
use dfs_wire::v1::change_shards::Change;
use dfs_wire::v1::mutate::Op;
use dfs_wire::v1::mutation::Kind;

impl<A> Shard<A> {
    /// The work of the cluster itself meets the leases before it is planned.
    pub(super) fn duty_waits_for_read_leases(&mut self, id: OpId, reach: &Reach) -> bool {
        !self.read_leases.is_empty()
            && self
                .requests
                .get(id)
                .is_some_and(|op| !matches!(op.work, Work::Mutate { .. }))
            && self.waits_for_read_leases(id, reach)
    }

    /// The request of a client meets them only if its plan changes something. Otherwise a user without any permission
    /// could keep all leases paused. A request that has waited is planned again.
    pub(super) fn plan_waits_for_read_leases(
        &mut self,
        id: OpId,
        reach: &Reach,
        planned: &Planned,
    ) -> bool {
        let mut mutations = planned.record.mutations.iter();
        mutations.any(|it| !matches!(it.kind, Some(Kind::SessionOpened(_))))
            && self.waits_for_read_leases(id, reach)
    }

    /// Returns true if the request now waits, or has its answer.
    fn waits_for_read_leases(&mut self, id: OpId, reach: &Reach) -> bool {
        let Some(op) = self
            .requests
            .get(id)
            .filter(|_| !self.read_leases.is_empty())
        else {
            return false;
        };
        let paths = changed_paths(&op.work, reach);
        let now_us = self.clocks.now_us;
        let met = match self.leads_other_shard() {
            true => self.read_leases.meet_in_other_shard(&paths, now_us),
            false => self.read_leases.meet(&paths, now_us),
        };
        match met {
            Met::NoLease => return false,
            // A record in flight may end the pause.
            Met::OnlyPaused => return self.waits_for_map(id),
            Met::InUse if self.leads_other_shard() => self.pass_on(id),
            Met::InUse => self.read_leases.wait(id),
        }
        true
    }
}

/// Returns the paths at and below which the work may change what a stat or a listing shows.
fn changed_paths(work: &Work, reach: &Reach) -> Vec<Bytes> {
    let changes_files = match work {
        Work::Mutate { slot: None, .. } => false,
        Work::Mutate { request, .. } => match &request.op {
            Some(Op::ChangeShards(v1::ChangeShards {
                change: Some(Change::RemoveLease(path)),
            })) => return vec![path.clone()],
            op => op.as_ref().is_some_and(safe_mode::changes_files),
        },
        Work::Merge(_) | Work::Reap(_) => true,
        _ => false,
    };
    match changes_files {
        false => Vec::new(),
        true if reach.shards == ShardSet::ALL => vec![Bytes::new()],
        true => reach.paths.clone(),
    }
}
