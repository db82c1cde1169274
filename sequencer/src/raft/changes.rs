//! Changes the membership of the group, one change at a time.
//!
//! openraft refuses a change that overlaps another one, but logs that as an ERROR. So overlaps are found here first.
use crate::raft::{Group, LogId, Types};
use openraft::errors::{ClientWriteError, RaftError};
use openraft::raft::Precondition;
use openraft::{BasicNode, ChangeMembers};
use tokio::sync::{Mutex, Notify, oneshot};

/// The only way in which a running voter changes the membership.
#[derive(Default)]
pub(crate) struct Changes {
    /// Held through both steps of joint consensus, so that no other task proposes the second step.
    running: Mutex<()>,
    /// Notified when a change has failed. The group may then be left in joint consensus under the same leader, for
    /// example if its lease had expired between the two steps.
    pub(crate) failed: Notify,
}

impl Changes {
    /// Makes a change that was decided for the membership in entry `at`, and returns the index of its last entry.
    /// Returns `None` and changes nothing if another change is under way, or was made since the decision.
    pub(crate) async fn make(
        &self,
        group: &Group,
        at: Option<LogId>,
        change: ChangeMembers<u64, BasicNode>,
    ) -> Result<Option<u64>, Box<RaftError<Types, ClientWriteError<Types>>>> {
        let Ok(_running) = self.running.try_lock() else {
            return Ok(None);
        };
        if overlaps(group, at).await {
            return Ok(None);
        }
        let only = Precondition::LastMembershipLogId {
            last_membership_log_id: at,
        };
        // A former voter stays as a learner, so that it learns about this change.
        match group.change_membership_if(change, true, [only]).await {
            Ok(written) => Ok(Some(written.log_id.index)),
            Err(e) => {
                self.failed.notify_one();
                Err(Box::new(e))
            }
        }
    }
}

/// Returns whether the newest membership is not the one in entry `at`, or is not committed yet. Asks openraft itself,
/// because its metrics may lag. If the group has stopped, returns false, and the change reports the reason.
async fn overlaps(group: &Group, at: Option<LogId>) -> bool {
    let (sender, answer) = oneshot::channel();
    // `with_raft_state` would log an ERROR if the caller is cancelled.
    let asking = group.external_request(move |state| {
        let newest = *state.membership_state.effective().log_id();
        let committed = *state.membership_state.committed().log_id();
        let _ = sender.send(newest != at || committed != at); // the caller may have gone
    });
    let is_asked = asking.await.is_ok();
    is_asked && answer.await.unwrap_or(false)
}
