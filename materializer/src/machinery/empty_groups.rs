//! Finds groups that have units away and contain no files, so that alerts ignore them. Also finds the snapshots and
//! earlier versions of files in these groups. This runs outside the loop, and only while units are away.
//!
//! The block map is ordered by extent, so an answer requires a pass through it. If the groups in question contain
//! files, the pass usually finds them immediately and ends.
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use dfs_wire::{Refusal, v1};

use super::hub::{EmptyGroups, RoleHub};
use super::open::view_failed;
use super::rest::Rest;
use crate::control::placing::Units;
use crate::failure::is_slice_away;
use crate::state::{self, GroupsInUse};

/// Alerts wait for minutes, so counting this often is enough.
const EVERY: Duration = Duration::from_secs(5);
/// The number of rows that are read between two pauses. This takes about a millisecond.
const ROWS_PER_STEP: usize = 1024;
const PAUSE: Duration = Duration::from_millis(2);

/// Runs until the role ends.
pub(crate) async fn run(hub: Arc<RoleHub>) {
    let mut rest = EVERY;
    loop {
        hub.env.sleep(rest).await;
        let begun = hub.env.now();
        match count(&hub).await {
            Ok(Some(counted)) => hub.reports.empty_groups.store(Arc::new(counted)),
            Ok(None) => {} // the role is ending, or its state is in doubt
            Err(refusal) if is_slice_away(&refusal) => {}
            Err(refusal) => return hub.fail_at_store(refusal),
        }
        let took = hub.env.now().saturating_duration_since(begun);
        rest = EVERY.max(Rest::SEARCH.after(took));
    }
}

async fn count(hub: &RoleHub) -> Result<Option<EmptyGroups>, Refusal> {
    let Ok(newest) = hub.published.newest() else {
        return Ok(None);
    };
    let groups = hub.on_store(move || state::groups(&*newest)).await?;
    let groups = groups.map_err(view_failed)?;
    let mut empty = EmptyGroups {
        groups: in_question(&groups, &hub.members()),
        groups_in_use: GroupsInUse::default(),
    };
    let mut from = Vec::new();
    while !empty.groups.is_empty() {
        let Ok(newest) = hub.published.newest() else {
            return Ok(None);
        };
        let looked = hub.on_store(move || state::groups_in_use(&*newest, &from, ROWS_PER_STEP));
        let (groups_in_use, next) = looked.await?.map_err(view_failed)?;
        empty
            .groups
            .retain(|group| !groups_in_use.files.contains(group));
        empty.groups_in_use.add(groups_in_use);
        let Some(next) = next else { break };
        from = next;
        hub.env.sleep(PAUSE).await;
    }
    Ok(Some(empty))
}

fn in_question(groups: &[v1::Group], members: &v1::Members) -> BTreeSet<u64> {
    let units = Units::new(members);
    let asked = groups
        .iter()
        .filter(|group| units.is_broken(group) || units.is_short(group));
    asked.map(|group| group.group).collect()
}

/// Adds the result of the last count to the answer, based on the current state of the units.
pub(crate) fn tell(hub: &RoleHub, answer: &mut v1::MaterializerStatusAnswer) {
    let (members, empty) = (hub.members(), hub.reports.empty_groups.load());
    let units = Units::new(&members);
    for group in &answer.groups {
        let id = group.group;
        let is_asked = units.is_broken(group) || units.is_short(group);
        let has_snapshot = empty.groups_in_use.snapshots.contains(&id);
        if is_asked && empty.groups.contains(&id) && !has_snapshot {
            answer.empty_groups.push(id);
            let past = empty.groups_in_use.past.get(&id);
            let past = past.map(|last_lsn| v1::PastGroup {
                group: id,
                last_lsn: *last_lsn,
            });
            answer.past_groups.extend(past);
            continue;
        }
        if is_asked && empty.groups.contains(&id) {
            answer.snapshot_groups.push(id);
        }
        if units.is_short(group) {
            answer.short_groups.push(id);
        }
    }
}
