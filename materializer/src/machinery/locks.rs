//! Finds the lock that is in the way of another one, and waits for its end without a slot or a record (FOLD-N7).
use std::sync::Arc;
use std::time::Duration;

use dfs_rpc::caller::Caller;
use dfs_wire::{Refusal, v1};

use super::hub::RoleHub;
use crate::permit::{self, Who};
use crate::read::At;
use crate::state::locks;
use crate::state::walk::{Operation, store_failed};
use crate::view::Snapshot;

/// The longest wait. It is short, so that a client soon notices a replica that has failed.
const WAIT_MAX: Duration = Duration::from_secs(1);
/// A waiter looks at most this often, however many records are folded.
const LOOK_EVERY: Duration = Duration::from_millis(5);

/// `snapshot` has everything that was acknowledged before the request, whose deadline is `left` from now.
pub(super) async fn test(
    hub: &RoleHub,
    mut snapshot: Arc<Snapshot>,
    user: Option<&Caller>,
    request: &v1::TestLockRequest,
    left: Duration,
) -> Result<v1::TestedLock, Refusal> {
    let wait = Duration::from_micros(request.wait_us);
    let until = hub.env.now() + wait.min(WAIT_MAX).min(left / 2);
    // Permissions are checked once.
    let mut user = user.cloned();
    loop {
        let (next_lsn, caller, asked) = (snapshot.stamp.lsn + 1, user.take(), request.clone());
        let looked = hub.read_entries(move || look(&snapshot, caller.as_ref(), &asked));
        let tested = looked.await??;
        let left = until.saturating_duration_since(hub.env.now());
        if tested.in_the_way.is_none() || left.is_zero() {
            return Ok(tested);
        }
        let news = async {
            hub.env.sleep(LOOK_EVERY).await;
            hub.published.at_least(next_lsn).await
        };
        snapshot = match hub.env.timeout(left, news).await {
            Ok(newer) => newer?,
            Err(_) => return Ok(tested),
        };
    }
}

fn look(
    snapshot: &Snapshot,
    user: Option<&Caller>,
    request: &v1::TestLockRequest,
) -> Result<v1::TestedLock, Refusal> {
    if let Some(who) = user.and_then(Who::of) {
        permit::check_test_lock(At::head(snapshot), who, request)?;
    }
    let (verb, path) = ("test a lock of", &request.path.clone().unwrap_or_default());
    let wanted = locks::checked(Operation { verb, path }, request.lock.unwrap_or_default())?;
    let all = locks::of_file(snapshot, path.tree, request.inode).map_err(store_failed)?;
    let in_the_way = locks::in_the_way(snapshot, &all, &wanted).map_err(store_failed)?;
    Ok(v1::TestedLock { in_the_way })
}
