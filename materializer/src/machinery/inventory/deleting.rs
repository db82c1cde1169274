//! Asks units to delete copies that nothing needs. There are two kinds.
//!
//! A copy is garbage when the block map does not know its extent and the session of the extent has ended, in a state that
//! is newer than the unit's report (FOLD-B10). Then no record will ever name it, so a late request does no harm (LOG-I16).
//! Deleted files, uploads that never finished and copies that a unit brings back later all end here.
//!
//! A copy is left behind when its unit has left the group of an extent that is needed (FOLD-B11), or when the extent has
//! moved to another group (FOLD-B13). It is deleted only while all units of the extent's group have everything. The unit
//! may join the group again, and then the copy counts. So the request names the report and the state on which the decision
//! was based. A unit that has since received a request for a newer list refuses it.
//!
//! A single replica with a wrong state must not destroy data. So deletion waits until most replicas agree on the state in
//! which the primary found the copies. Every other live replica must confirm that it does not need them either.
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use dfs_env::Env;
use dfs_rpc::caller::Caller;
use dfs_rpc::roles::Connector;
use dfs_wire::jobs::keeps_garbage;
use dfs_wire::{Code, Refusal, v1};
use tokio::sync::mpsc;
use tokio::time::Instant;

use super::comparisons::{Comparison, Comparisons};
use super::confirming::confirm;
use super::copies::Copy;
use super::groups::Groups;
use super::unneeded::{Batch, Left};
use crate::machinery::agreement;
use crate::machinery::hub::RoleHub;
use crate::machinery::open::view_failed;
use crate::read::EXTENTS_MAX;
use crate::state;

/// The maximum number of copies in one request. Deleting them takes a fraction of a second. Replicas are asked about
/// the same number.
const COPIES_PER_REQUEST: usize = EXTENTS_MAX;
/// The maximum number of units that delete at the same time.
const UNITS_MAX: usize = 4;
/// How often the primary checks whether the replicas agree.
const AGREE_EVERY: Duration = Duration::from_secs(1);
/// The wait after a request that failed.
const AGAIN: Duration = Duration::from_secs(10);

struct Ended {
    unit: u64,
    /// The copies that the unit was to delete.
    copies: Vec<Copy>,
    /// The copies that other replicas need.
    kept: Vec<Copy>,
    is_confirmed: bool,
    outcome: Result<v1::Deleted, Refusal>,
}

pub(super) struct Deleting {
    hub: Arc<RoleHub>,
    env: Env,
    connector: Arc<dyn Connector>,
    /// The units that were asked, and the units that have to wait after a failure.
    asked: BTreeMap<u64, Option<Instant>>,
    ended: (mpsc::Sender<Ended>, mpsc::Receiver<Ended>),
    /// Replicas agree on the state at this LSN.
    agreed_lsn: u64,
    agree_again: Instant,
    /// The last search for an agreement was blocked.
    lacks_agreement: bool,
    /// The units whose last deletion the other materializers have not confirmed.
    unconfirmed: BTreeSet<u64>,
    /// How many times copies were deleted.
    pub(super) changes: u64,
}

impl Deleting {
    pub(super) fn new(hub: &Arc<RoleHub>, env: &Env, connector: &Arc<dyn Connector>) -> Deleting {
        Deleting {
            hub: hub.clone(),
            env: env.clone(),
            connector: connector.clone(),
            asked: BTreeMap::new(),
            ended: mpsc::channel(UNITS_MAX),
            agreed_lsn: 0,
            agree_again: hub.env.now(),
            lacks_agreement: false,
            unconfirmed: BTreeSet::new(),
            changes: 0,
        }
    }

    /// Returns whether copies wait for replicas or for holders of buckets.
    pub(super) fn is_blocked(&self) -> bool {
        self.lacks_agreement || !self.unconfirmed.is_empty()
    }

    async fn agree(&mut self, members: &v1::Members) -> Result<(), Refusal> {
        self.agree_again = self.env.now() + AGREE_EVERY;
        let found = agreement::find(&self.hub, &self.connector, members).await?;
        self.agreed_lsn = found.lsn.max(self.agreed_lsn);
        self.lacks_agreement = found.is_blocked;
        Ok(())
    }

    /// Handles requests that have ended, and sends requests to units that have copies to delete. `is_summed` is true if
    /// `comparisons` list all units whose bytes differ from the checksums in the records. Before that, a copy that was left
    /// behind could be the only one with the correct bytes.
    pub(super) async fn turn(
        &mut self,
        comparisons: &mut Comparisons,
        is_summed: bool,
        groups: &Groups,
        members: &v1::Members,
    ) -> Result<(), Refusal> {
        self.take_ended(comparisons);
        let now = self.env.now();
        self.asked
            .retain(|_, again| again.is_none_or(|again| now < again));
        self.unconfirmed
            .retain(|unit| self.asked.contains_key(unit));
        let unneeded = comparisons.units.values();
        let unneeded = unneeded.flat_map(|it| [&it.garbage, &it.left_behind]);
        let unneeded = unneeded.filter(|it| !it.is_empty());
        let Some(judged_lsn) = unneeded.map(|it| it.judged_lsn).max() else {
            self.lacks_agreement = false;
            self.unconfirmed.clear();
            return Ok(());
        };
        let newest = self.hub.published.newest()?;
        if keeps_garbage(&state::settings(&*newest).map_err(view_failed)?) {
            self.lacks_agreement = false;
            return Ok(());
        }
        self.lacks_agreement &= self.agreed_lsn < judged_lsn;
        if self.agreed_lsn < judged_lsn && now >= self.agree_again {
            self.agree(members).await?;
        }
        if self.hub.published.doubt().is_some() {
            self.agreed_lsn = 0;
            return Ok(());
        }
        for unit in members.units.iter().filter(|unit| unit.live) {
            let running = self.asked.values().filter(|again| again.is_none()).count();
            if running >= UNITS_MAX || self.asked.contains_key(&unit.unit_id) {
                continue;
            }
            let Some(compared) = comparisons.units.get(&unit.unit_id) else {
                continue;
            };
            let left = || left_behind(comparisons, groups, members, unit, self.agreed_lsn);
            let left = || is_summed.then(left).flatten();
            let batch = garbage(compared, self.agreed_lsn).or_else(left);
            let is_waiting = compared.left_behind.judged_lsn > self.agreed_lsn || !is_summed;
            let is_stuck = batch.is_none() && !compared.left_behind.is_empty();
            if let Some(compared) = comparisons.units.get_mut(&unit.unit_id) {
                compared.left_behind.is_stuck = is_stuck && !is_waiting;
            }
            match batch {
                Some(batch) => {
                    // Copies that are being deleted must not count as the last ones of another unit.
                    if let Some(compared) = comparisons.units.get_mut(&unit.unit_id)
                        && batch.left.is_some()
                    {
                        compared.deleted(&batch.copies);
                    }
                    self.ask(unit.clone(), batch);
                }
                // Some group is not whole yet.
                None if is_stuck => drop(self.asked.insert(unit.unit_id, Some(now + AGREE_EVERY))),
                None => {}
            }
        }
        Ok(())
    }

    fn take_ended(&mut self, comparisons: &mut Comparisons) {
        while let Ok(Ended {
            unit,
            copies,
            kept,
            is_confirmed,
            outcome,
        }) = self.ended.1.try_recv()
        {
            self.asked.remove(&unit);
            if !is_confirmed {
                self.unconfirmed.insert(unit);
            }
            if let Some(compared) = comparisons.units.get_mut(&unit) {
                compared.left_behind.postpone(&kept); // a new list shows them again if they are needed no more
            }
            let deleted = match outcome {
                Ok(deleted) => deleted,
                Err(refusal) => {
                    if let Some(compared) = comparisons.units.get_mut(&unit) {
                        compared.left_behind.doubt();
                    }
                    if refusal.code() == Code::Conflict {
                        continue;
                    }
                    tracing::warn!(unit, %refusal, "a unit did not delete extents that nothing needs");
                    self.asked.insert(unit, Some(self.env.now() + AGAIN));
                    continue;
                }
            };
            let (extents, bytes) = (deleted.copies, deleted.freed_bytes);
            tracing::info!(
                unit,
                extents,
                bytes,
                "a unit has deleted extents that nothing needs"
            );
            self.changes += 1;
            if let Some(compared) = comparisons.units.get_mut(&unit) {
                compared.deleted(&copies);
            }
        }
    }

    fn ask(&mut self, unit: v1::UnitRef, batch: Batch) {
        self.asked.insert(unit.unit_id, None);
        let (connector, ended) = (self.connector.clone(), self.ended.0.clone());
        let hub = self.hub.clone();
        self.env.spawn("delete", async move {
            let (mut batch, mut kept) = (batch, Vec::new());
            let confirmed = confirm(&hub, &connector, &unit, &batch).await;
            let is_confirmed = confirmed.is_ok();
            let outcome = match confirmed {
                Ok(ids) => {
                    let is_kept = |copy: &Copy| ids.contains(&copy.id);
                    (kept, batch.copies) = batch.copies.into_iter().partition(is_kept);
                    delete(&connector, &unit, &batch).await
                }
                Err(refusal) => Err(refusal),
            };
            let ending = Ended {
                unit: unit.unit_id,
                copies: batch.copies,
                kept,
                is_confirmed,
                outcome,
            };
            let _ = ended.send(ending).await; // the comparison has ended
        });
    }
}

/// Returns the next copies of extents that the block map does not know.
fn garbage(compared: &Comparison, agreed_lsn: u64) -> Option<Batch> {
    let garbage = &compared.garbage;
    let is_due = !garbage.is_empty() && garbage.judged_lsn <= agreed_lsn;
    is_due.then(|| Batch {
        copies: garbage.copies().take(COPIES_PER_REQUEST).copied().collect(),
        judged_lsn: garbage.judged_lsn,
        left: None,
    })
}

/// Returns the next copies that are left behind on the unit, and whose extents all units of their groups have. A unit that
/// is to leave keeps them until then, in case another one fails.
fn left_behind(
    comparisons: &Comparisons,
    groups: &Groups,
    members: &v1::Members,
    unit: &v1::UnitRef,
    agreed_lsn: u64,
) -> Option<Batch> {
    let compared = comparisons.units.get(&unit.unit_id)?;
    let left = &compared.left_behind;
    let stays = matches!(
        unit.state(),
        v1::UnitState::Active | v1::UnitState::ReadOnly
    );
    if left.is_empty() || left.judged_lsn > agreed_lsn || !stays {
        return None;
    }
    let (counted, mut whole) = (comparisons.counted(members), BTreeMap::new());
    let is_spare = |copy: &&Copy| {
        let Some(group) = groups.get(copy.lies_in) else {
            return false;
        };
        let is_whole = whole.entry(copy.lies_in);
        let is_whole = *is_whole.or_insert_with(|| comparisons.is_whole(group, &counted));
        let has_moved = copy.lies_in != copy.group;
        is_whole && (has_moved || !state::has_place(group, unit.unit_id, copy.shard))
    };
    let copies = left.copies().filter(is_spare);
    let copies: Vec<Copy> = copies.take(COPIES_PER_REQUEST).copied().collect();
    (!copies.is_empty()).then_some(Batch {
        copies,
        judged_lsn: left.judged_lsn,
        left: Some(Left {
            run: compared.run,
            oldest_lsn: left.oldest_lsn,
        }),
    })
}

async fn delete(
    connector: &Arc<dyn Connector>,
    unit: &v1::UnitRef,
    batch: &Batch,
) -> Result<v1::Deleted, Refusal> {
    let role = connector.unit(unit.unit_id, &unit.address).await?;
    let request = v1::DeleteRequest {
        unit_id: unit.unit_id,
        copies: batch.copies.iter().map(|copy| (*copy).into()).collect(),
        run: batch.left.map_or(0, |left| left.run),
        judged_lsn: batch.left.map_or(0, |left| left.oldest_lsn),
    };
    role.delete_extents(Caller::own(), request).await
}
