//! Lets a request wait for entries of other stores, and gives its record those that the fold needs (FOLD-D2, FOLD-D4).
use crate::plan::{PlanId, Planned, Planning, Unplanned, carry};
use crate::shard::requests::{OpId, Work};
use crate::shard::{Shard, Task};
use crate::slices::Fetch;
use dfs_wire::{Refusal, v1};

/// A record that can be appended.
pub(super) struct Complete {
    /// As in [`carry::Needed`].
    pub(super) beside: Option<PlanId>,
}

impl<A> Shard<A> {
    /// Returns true if the last plan has lacked entries. The request is planned again when they are here.
    pub(super) fn waits_for_entries(&mut self, id: OpId) -> bool {
        if !self.borrowed.has_missed() {
            return false;
        }
        let op = self.requests.get_mut(id);
        let earlier = op.as_ref().map_or(0, |op| op.fetches);
        let (Some(fetch), Some(op)) = (self.borrowed.take_missed(earlier), op) else {
            return true;
        };
        op.fetches += 1;
        self.requests.await_fetch(id, fetch.id);
        self.begin(Task::Fetch(fetch));
        true
    }

    /// Returns true if the step of a stream before this one waits for entries. This one then waits behind it (FOLD-V2).
    pub(super) fn follows_fetching_step(&mut self, id: OpId) -> bool {
        let Some(step) = self.step_of(id) else {
            return false;
        };
        let Some(fetch) = self.requests.fetch_of(|other| self.precedes(other, step)) else {
            return false;
        };
        self.requests.await_fetch(id, fetch);
        true
    }

    pub(crate) fn fetched(&mut self, fetch: &Fetch, outcome: Result<Vec<v1::RowsPage>, Refusal>) {
        let (unlock, awaited) = (self.rounds.op, self.rounds.awaited(self.clocks.now_us));
        let keeps_shards_locked = |id: &OpId| Some(*id) == unlock || awaited.contains(id);
        let mut waiting = self.requests.end_fetch(fetch.id, keeps_shards_locked);
        // An unlock only waits for the others.
        waiting.retain(|id| Some(*id) != self.rounds.op);
        match outcome {
            Ok(pages) => self.borrowed.add(fetch, pages),
            Err(why) => waiting
                .into_iter()
                .for_each(|id| self.finish(id, Err(why.clone()))),
        }
    }

    /// Completes the record that is appended next. Returns `None` if the request waits instead, or is refused.
    pub(super) fn add_entries(&mut self, id: OpId, planned: &mut Planned) -> Option<Complete> {
        let planning = Planning {
            overlay: &self.node_role.primary()?.overlay,
            folded: &self.folded,
        };
        let added = match carry::is_due(planning) {
            Ok(false) => return Some(Complete { beside: None }),
            due => due.and_then(|_| carry::add(planning, planned)),
        };
        if self.waits_for_entries(id) {
            return None;
        }
        match added {
            Ok(beside) => return Some(Complete { beside }),
            Err(Unplanned::Blocked(ticket)) => self.wait_for_version(id, planned, ticket),
            Err(Unplanned::Refused(refusal)) => self.refuse(id, refusal),
        }
        None
    }

    /// Plans a request again when the entries that its record needs are folded.
    pub(super) fn wait_for_version(&mut self, id: OpId, planned: &Planned, ticket: PlanId) {
        // Later plans would keep a count waiting for ever, and the next step of a stream would overtake this one.
        match planned.prepares || self.step_of(id).is_some() {
            true => self.hold(id),
            false => self.wait_for_plan(id, ticket),
        }
    }

    /// Records a map of slices that a task of this node has chosen.
    pub(super) fn arrange_slices(&mut self, id: OpId) {
        let folded = &self.folded.clone();
        let planned = self.planned(id, |op, primary, context| {
            let overlay = &primary.overlay;
            let Work::Slices(of, map) = &op.work else {
                return None;
            };
            Some(of.arrange(Planning { overlay, folded }, map, context))
        });
        match planned.flatten() {
            // A full store may need this record to give slices away (FOLD-T5).
            Some(Ok(planned)) => self.append_privileged(id, planned),
            Some(Err(Unplanned::Blocked(ticket))) => self.wait_for_plan(id, ticket),
            Some(Err(Unplanned::Refused(refusal))) => self.finish(id, Err(refusal)),
            None => {}
        }
    }
}
