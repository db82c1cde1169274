//! Changes the members of the Raft group. Each operation has its own file.
mod add_learner;
mod caught_up;
mod confirm_clocks;
mod demote;
mod drain_materializer;
mod group_status;
mod move_leadership;
mod promote;
mod remove_node;
mod remove_voter;
mod report_run;
mod restore_unit;
mod seat;
mod set_racks;
mod unit_loss;
mod watch;

use crate::admin::group_status::View;
use crate::raft::changes::ChangeError;
use crate::raft::{Group, LogId, Membership, Types};
use crate::role::{SequencerRole, audited};
use dfs_rpc::caller::Caller;
use dfs_rpc::quorum::Seats;
use dfs_wire::v1::admin_answer::Answer;
use dfs_wire::v1::admin_request::Op;
use dfs_wire::{Code, Refusal, v1};
use openraft::async_runtime::WatchReceiver;
use openraft::errors::{ChangeMembershipError, ClientWriteError, RaftError};
use openraft::{BasicNode, ChangeMembers, Instant};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tracing::info;

/// A member of the group that has not answered for this time does not count as live.
const LIVE_WITHIN: Duration = Duration::from_millis(600);

/// The state of the group at one moment, as the leader knows it.
pub(crate) struct Known {
    /// The log id of the entry that made this state. A decision is valid only for this state.
    at: Option<LogId>,
    joint: bool,
    /// The next leader may discard a membership that is not committed.
    is_committed: bool,
    voters: BTreeSet<u64>,
    addresses: BTreeMap<u64, String>,
    /// The members that have answered recently, including this one.
    live: BTreeSet<u64>,
    matched: BTreeMap<u64, u64>,
}

impl Known {
    pub(crate) fn of(group: &Group) -> Known {
        let metrics = group.metrics();
        let metrics = metrics.borrow_watched();
        let stored = &metrics.membership_config;
        let answered = metrics.heartbeat.iter().flatten();
        let live = answered.filter_map(|(id, at)| {
            let at = at.as_ref()?;
            (at.elapsed() < LIVE_WITHIN).then_some(*id)
        });
        let matched = metrics.replication.iter().flatten();
        let addresses = stored.nodes().map(|(id, node)| (*id, node.addr.clone()));
        Known {
            at: *stored.log_id(),
            joint: is_joint(stored.membership()),
            is_committed: metrics.committed_membership_config.log_id() == stored.log_id(),
            voters: stored.voter_ids().collect(),
            addresses: addresses.collect(),
            live: live.chain([metrics.id]).collect(),
            matched: matched
                .map(|(id, at)| (*id, at.map_or(0, |at| at.index)))
                .collect(),
        }
    }
}

impl Known {
    fn seats(&self) -> Seats {
        let all = self.addresses.keys().copied();
        Seats {
            voters: self.voters.clone(),
            learners: all.filter(|id| !self.voters.contains(id)).collect(),
            live: self.live.clone(),
        }
    }

    /// Returns all members that get entries, with their addresses and whether they have answered recently.
    pub(crate) fn attendance(&self) -> impl Iterator<Item = (u64, &str, bool)> {
        let all = self.addresses.iter();
        all.map(|(id, address)| (*id, address.as_str(), self.live.contains(id)))
    }
}

/// Returns whether a request changes nothing.
fn is_question(op: &Op) -> bool {
    matches!(
        op,
        Op::GroupStatus(_) | Op::CaughtUp(_) | Op::UnitLoss(_) | Op::NodeLoss(_) | Op::ReportRun(_)
    )
}

pub(crate) fn voter(id: u64) -> String {
    format!("sequencer/{id}")
}

fn busy(what: &str) -> Refusal {
    Refusal::new(Code::Busy, what, "another change of the group is under way")
}

pub(crate) fn is_joint(membership: &Membership) -> bool {
    membership.get_joint_config().len() > 1
}

impl SequencerRole {
    pub(crate) async fn answer_admin(
        &self,
        caller: &Caller,
        request: v1::AdminRequest,
    ) -> Result<v1::AdminAnswer, Refusal> {
        let invalid = || {
            Refusal::new(
                Code::Invalid,
                "administration",
                "this build does not know the requested change",
            )
        };
        let op = request.op.ok_or_else(invalid)?;
        let change = (!is_question(&op)).then(|| format!("{op:?}"));
        let event = audited::change_of(&op);
        let answer = match op {
            Op::GroupStatus(_) => Answer::GroupStatus(self.view().describe()),
            Op::Seat(asked) => Answer::Seated(self.seat(asked).await?),
            Op::AddLearner(asked) => Answer::LearnerAdded(self.add_learner(asked).await?),
            Op::Promote(asked) => Answer::Promoted(self.promote(asked.id).await?),
            Op::Demote(asked) => Answer::Demoted(self.demote(asked).await?),
            Op::RemoveVoter(asked) => Answer::VoterRemoved(self.remove_voter(asked).await?),
            Op::MoveLeadership(asked) => {
                Answer::LeadershipMoved(self.move_leadership(asked.to).await?)
            }
            Op::CaughtUp(asked) => Answer::CaughtUp(self.is_caught_up(asked).await?),
            Op::RemoveNode(asked) => Answer::NodeRemoved(self.remove_node(asked).await?),
            Op::UnitLoss(asked) => Answer::UnitLoss(self.unit_loss(asked.unit_id)?),
            Op::NodeLoss(asked) => Answer::NodeLoss(self.node_loss(asked.node_id)?),
            Op::RestoreUnit(asked) => {
                Answer::UnitRestored(self.restore_unit(caller, asked.unit_id).await?)
            }
            Op::ReportRun(run) => Answer::RunReported(self.report_run(caller, &run)?),
            Op::SetRacks(asked) => Answer::RacksSet(self.set_racks(asked).await?),
            Op::DrainMaterializer(asked) => {
                Answer::DrainRecorded(self.drain_materializer(asked).await?)
            }
            Op::ConfirmClocks(_) => Answer::ClocksConfirmed(self.confirm_clocks()?),
        };
        if let Some(change) = change {
            info!(%caller, change, "an administrative change was carried out");
        }
        if let Some((action, object)) = event {
            self.audit(caller, action, &object);
        }
        Ok(v1::AdminAnswer {
            answer: Some(answer),
        })
    }

    pub(crate) fn view(&self) -> View {
        View {
            group: self.group().clone(),
            board: self.shared_board(),
            standing: self.standing(),
        }
    }

    fn known(&self) -> Known {
        Known::of(self.group())
    }

    /// Returns the state of the group. Refuses if this voter does not lead, or if a change of the members is not
    /// finished.
    fn settled(&self, what: &str) -> Result<Known, Refusal> {
        self.leading(what, |_| Ok(()))?;
        let known = self.known();
        match known.joint || !known.is_committed {
            true => Err(busy(what)),
            false => Ok(known),
        }
    }

    /// Changes the group if it still is as it was when the decision was made. A change of voters goes through joint
    /// consensus. Continues even if the caller has gone, because an unfinished change would block all others.
    async fn change(
        &self,
        what: &str,
        known: &Known,
        change: ChangeMembers<u64, BasicNode>,
    ) -> Result<u64, Refusal> {
        let (group, standing, at) = (self.group().clone(), self.standing(), known.at);
        let changed = self
            .inside(async move { Ok(standing.changes.make(&group, at, change).await) })
            .await?;
        let index = changed.map_err(|e| match e {
            ChangeError::Raft(e) => self.unchanged(what, *e),
            ChangeError::Interrupted => {
                Refusal::new(Code::TimedOut, what, e.to_string()).primary(self.leader_address())
            }
        })?;
        index.ok_or_else(|| busy(what))
    }

    fn unchanged(&self, what: &str, e: RaftError<Types, ClientWriteError<Types>>) -> Refusal {
        use ChangeMembershipError as Change;
        match e {
            RaftError::APIError(ClientWriteError::PreconditionFailed(_)) => busy(what),
            RaftError::APIError(ClientWriteError::ChangeMembershipError(
                Change::InProgress(_) | Change::UncommittedLeaderLog(_),
            )) => busy(what),
            e => self.unwritten(what, e),
        }
    }
}
