//! Confirms the leadership without heartbeats, from a follower's vote in the request (LOG-I10).
use crate::raft::standing::Standing;
use crate::raft::wire::{vote_of, vote_to_wire};
use crate::raft::{Group, Types};
use dfs_rpc::quorum::majority;
use dfs_wire::v1;
use openraft::async_runtime::WatchReceiver;
use openraft::{RaftState, ReadPolicy};
use std::collections::BTreeSet;
use tokio::time::Instant;

impl Standing {
    /// Returns which leader this voter follows now. It has promised nothing to a later one, because the journal has each
    /// vote before it is sent.
    pub(crate) fn witness(&self, group: &Group, now: Instant) -> Option<v1::Witness> {
        let vote = self.journal().vote()?;
        // A leader sends nothing to a directory that it knows as emptied or older, and that may have lost a vote.
        let is_accepted = self.hears(vote.leader_id.node_id, now) && self.takes_part().is_ok();
        // In a larger group, the leader would check it in vain.
        let metrics = group.server_metrics();
        let voters = metrics
            .borrow_watched()
            .membership_config
            .voter_ids()
            .count();
        (vote.committed && is_accepted && majority(voters) <= 2).then(|| v1::Witness {
            voter: self.voter(),
            follows: Some(vote_to_wire(&vote)),
        })
    }

    /// Returns true if this voter and the witness are a majority for its leadership, and everything committed is applied.
    pub(crate) async fn is_confirmed_by(&self, group: &Group, witness: v1::Witness) -> bool {
        let Ok(vote) = vote_of(witness.follows) else {
            return false;
        };
        let both = BTreeSet::from([self.voter(), witness.voter]);
        let has_majority = group.with_raft_state(move |state: &RaftState<Types>| {
            let membership = state.membership_state.effective().membership();
            is_majority(&both, membership.get_joint_config())
        });
        // This is how openraft gives its commit index without heartbeats. Safety does not depend on the lease.
        let applied = group.ensure_linearizable(ReadPolicy::LeaseRead);
        match futures::join!(has_majority, applied) {
            (Ok(true), Ok(applied)) => *applied.committed_leader_id() == vote.leader_id,
            _ => false,
        }
    }
}

/// While the voters change, there are two sets of them, and each needs a majority.
fn is_majority(some: &BTreeSet<u64>, sets: &[BTreeSet<u64>]) -> bool {
    let is_enough =
        |voters: &BTreeSet<u64>| voters.intersection(some).count() >= majority(voters.len());
    sets.iter().all(is_enough)
}

#[cfg(test)]
mod tests {
    use super::{BTreeSet, is_majority};

    #[test]
    fn two_are_a_majority_of_three_voters_in_each_set() {
        let cases: [(&[&[u64]], bool); 6] = [
            (&[&[1, 2]], true),
            (&[&[1, 2, 3]], true),
            (&[&[1, 3, 4]], false),
            (&[&[1, 2, 3, 4]], false),
            (&[&[1, 2, 3], &[1, 2, 4]], true),
            (&[&[1, 2, 3], &[1, 3, 4]], false),
        ];
        for (sets, expected) in cases {
            let sets = Vec::from_iter(sets.iter().map(|set| set.iter().copied().collect()));
            let found = is_majority(&BTreeSet::from([1, 2]), &sets);
            assert_eq!(found, expected, "{sets:?}");
        }
    }
}
