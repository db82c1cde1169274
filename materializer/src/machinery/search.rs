//! Answers a search for files: any replica finds the files of groups, and the primary finds those that lack copies or shards
//! (FOLD-B19).
use dfs_wire::{Code, Refusal, v1};

use super::affected::Affected;
use super::hub::RoleHub;
use super::open::view_failed;
use crate::read::{self, At, StoredIn};
use crate::state;

/// The maximum number of groups in a request, because each extent is compared with all of them.
const GROUPS_MAX: usize = 1024;

/// Returns the next page. Blocks on the store.
pub(super) fn page(
    hub: &RoleHub,
    at: At<'_>,
    request: &v1::SearchRequest,
) -> Result<v1::Found, Refusal> {
    let groups = request.stored_in.len();
    if groups > GROUPS_MAX {
        let why = format!("it names {groups} groups, and at most {GROUPS_MAX} are allowed");
        return Err(Refusal::new(Code::Invalid, "the search for files", why));
    }
    if groups > 0 {
        return read::search(at, request, &StoredIn(&request.stored_in));
    }
    let members = hub.members();
    check_primary(hub, &members)?;
    let groups = state::groups(at.snapshot).map_err(view_failed)?;
    if members.units.is_empty() && !groups.is_empty() {
        let why = "the primary has not received the list of log units yet";
        return Err(Refusal::new(Code::Unavailable, "the search for files", why));
    }
    if members.awaits_members {
        let why = "the leading sequencer is new, and does not know yet which log units are away";
        return Err(Refusal::new(Code::Busy, "the search for files", why));
    }
    let damage = hub.reports.damage.load_full();
    let affected = Affected::new(&groups, &members, &damage);
    let found = read::search(at, request, &affected)?;
    Ok(v1::Found {
        is_comparing: affected.is_comparing,
        doubts: affected.doubts.into_iter().collect(),
        ..found
    })
}

/// Refuses on other replicas, and names the primary if it is known.
fn check_primary(hub: &RoleHub, members: &v1::Members) -> Result<(), Refusal> {
    let standing = hub.standing.load();
    if standing.is_serving_primary() {
        return Ok(());
    }
    let owner = standing.term.map(|term| term.owner.node_id);
    let owner = owner.filter(|node| *node != hub.owner.node_id);
    let mut live = members.members.iter().filter(|member| !member.gone);
    let why = "only the primary materializer knows which extents the log units have";
    let refusal = |code| Refusal::new(code, "the search for files", why);
    Err(match live.find(|member| Some(member.node_id) == owner) {
        Some(primary) => refusal(Code::Moved).primary(primary.address.clone()),
        None => refusal(Code::Unavailable),
    })
}
