//! Gives a unit the copies that it has missed while it was away, from the other units of the mirror.
//!
//! The block map and the list of a unit are both sorted by the ids of extents, so they are compared page by page.
use std::collections::VecDeque;
use std::sync::Arc;

use dfs_wire::{Refusal, v1};

use crate::hub::{Hub, Mirrored};
use crate::source::Source;
use crate::units::{self, Lacking, Storer};

/// The rows of the block map for one step. Batches wait for it.
const ROWS: usize = 512;
/// A step ends after this many copies, for the same reason.
const COPIES_MAX: usize = 32;

/// Names a copy in the order of a unit's list: the session, the counter, the shard and the group.
type CopyKey = (u64, u64, u32, u64);

/// A pass through the block map for one unit.
pub(crate) struct Completion {
    pub(crate) unit: v1::UnitRef,
    /// The LSN of the journal at which this copier began.
    claim_lsn: u64,
    /// The first extent that is not compared yet.
    next: v1::ExtentId,
    /// The rest of the last part of the unit's list, and the end of that part.
    listed: VecDeque<CopyKey>,
    position: Option<v1::ReportPosition>,
}

impl Completion {
    pub(crate) fn new(unit: v1::UnitRef, claim_lsn: u64) -> Box<Completion> {
        Box::new(Completion {
            unit,
            claim_lsn,
            next: v1::ExtentId::default(),
            listed: VecDeque::new(),
            position: None,
        })
    }

    /// Compares the next extents, and copies those that the unit lacks. Returns true after the last one.
    pub(crate) async fn step(
        &mut self,
        hub: &Arc<Hub>,
        source: &Arc<Source>,
        mirrored: Mirrored,
    ) -> Result<bool, Refusal> {
        let (state, from) = (mirrored.state.clone(), self.next);
        let page = hub
            .env
            .blocking(move || state.needed_from(from, ROWS))
            .await?;
        let (mut absent, mut next) = (Vec::new(), page.next);
        for (id, group) in page.extents {
            if absent.len() == COPIES_MAX {
                next = Some(id);
                break;
            }
            if let Some(shard) = mirrored.placement.shard_of(group, self.unit.unit_id)
                && !self
                    .is_listed(hub, (id.session, id.counter, shard, group))
                    .await?
            {
                absent.push((id, group));
            }
        }
        if !absent.is_empty() {
            let (storer, lsn) = (
                Storer::new(hub, source, mirrored.placement.clone()),
                mirrored.lsn(),
            );
            let lacking = hub
                .env
                .blocking(move || of_files(&mirrored, absent))
                .await?;
            // An extent that no unit has was counted when it was lost.
            Box::pin(storer.copy(lacking, lsn)).await?;
        }
        self.next = next.unwrap_or_default();
        Ok(next.is_none())
    }

    /// The copies of successive calls must rise. A list that begins again is read up to the same place.
    async fn is_listed(&mut self, hub: &Hub, copy: CopyKey) -> Result<bool, Refusal> {
        loop {
            while self.listed.front().is_some_and(|it| *it < copy) {
                self.listed.pop_front();
            }
            if !self.listed.is_empty() || self.position.is_some_and(|it| it.complete) {
                return Ok(self.listed.front() == Some(&copy));
            }
            let part = units::list(hub, &self.unit, self.position, self.claim_lsn).await?;
            self.position = part.position;
            for it in part.list {
                let id = it.extent.unwrap_or_default();
                self.listed
                    .push_back((id.session, id.counter, it.shard, it.group));
            }
        }
    }
}

/// Leaves out the extents of snapshots. Blocks on the store.
fn of_files(
    mirrored: &Mirrored,
    absent: Vec<(v1::ExtentId, u64)>,
) -> Result<Vec<Lacking>, Refusal> {
    let mut lacking = Vec::new();
    for (id, group) in absent {
        if !mirrored.state.is_of_snapshot(id)? {
            lacking.push(Lacking::Moved {
                id,
                from_group: group,
                to_group: group,
            });
        }
    }
    Ok(lacking)
}
