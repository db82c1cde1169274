//! The planner's own frames in flight, as if they were folded, and locks for the frames that may still become void
//! (FOLD-P1).
use super::totals::{Bound, Bounded, Changes, TotalsInFlight};
use super::{PlanId, Planned};
use crate::fold::{PROVISIONAL_LSN, Stage, kinds};
use crate::state::keys::{self, letter};
use crate::state::totals::{Summed, linked_inode};
use crate::view::{Keyspace, Layer, Layered, Read, ViewError};
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::atomic::{AtomicBool, Ordering};

type Key = (Keyspace, Vec<u8>);

/// The overlay is used only for planning (FOLD-P2). The fold's own code makes it, so that a plan over the overlay
/// sees the same as a plan after the fold (MATERIALIZER-I4).
#[derive(Default)]
pub struct Overlay {
    rows: Layer,
    /// The newest plan that wrote each row.
    writers: BTreeMap<Key, PlanId>,
    locks: BTreeMap<Key, PlanId>,
    /// The rows that each plan in flight wrote or locked.
    in_flight: BTreeMap<PlanId, Vec<Key>>,
    /// Rows with sums are here, and not in `rows`.
    pub(super) totals: TotalsInFlight,
    /// A plan relies on a row that any shard may change: that of a file with several names, or of a full directory (FOLD-L2).
    has_read_shared: AtomicBool,
}

impl Overlay {
    /// Adds a plan that will be appended. Plans must be added in the order of planning. `folded` is the state that
    /// the plan was based on.
    pub fn add(
        &mut self,
        ticket: PlanId,
        planned: &Planned,
        folded: &dyn Read,
    ) -> Result<(), ViewError> {
        debug_assert!(self.newest() < Some(ticket), "tickets rise");
        let mut written = Layer::default();
        let under = self.bounded(folded, Bound::Most);
        let mut no_digest = 0;
        let mut stage = Stage::new(&mut written, &under, PROVISIONAL_LSN, 0, &mut no_digest);
        stage.has_totals = self.totals.are_used(folded)?;
        kinds::apply(&mut stage, &planned.record)?;
        let mut changes = Changes::of(std::mem::take(&mut stage.differences));
        let foreign = planned.foreign;
        #[cfg(test)]
        let foreign = foreign && !crate::mutants::on(crate::mutants::Mutant::OverlayOverForeign);
        let mut touched = Vec::new();
        for (space, key, value) in written.into_writes() {
            if Summed::of(space, &key).is_some() {
                changes.note(&self.bounded(folded, Bound::Most), key, value)?;
                continue;
            }
            let at = match linked_inode(space, &key) {
                // A write through another name would not find this one.
                Some(inode) if foreign => (Keyspace::Head, keys::own(0, inode)),
                _ => (space, key),
            };
            if foreign {
                if !lockable(at.0, &at.1) {
                    continue;
                }
                self.locks.insert(at.clone(), ticket);
            } else {
                self.rows.set(space, &at.1, value);
                self.writers.insert(at.clone(), ticket);
            }
            touched.push(at);
        }
        self.in_flight.insert(ticket, touched);
        self.totals.add(ticket, &planned.record, changes);
        Ok(())
    }

    /// Removes a plan. Its frame is folded, even if it was void, and the state for new plans contains it.
    pub fn folded(&mut self, ticket: PlanId) {
        self.totals.folded(ticket);
        for at in self.in_flight.remove(&ticket).unwrap_or_default() {
            if self.locks.get(&at) == Some(&ticket) {
                self.locks.remove(&at);
            }
            if let Entry::Occupied(writer) = self.writers.entry(at)
                && *writer.get() == ticket
            {
                let ((space, key), _) = writer.remove_entry();
                self.rows.unset(space, &key);
            }
        }
    }

    /// Removes all plans, because the term is over. New plans do not depend on its frames.
    pub fn clear(&mut self) {
        *self = Overlay::default();
    }

    pub(super) fn note_shared_read(&self) {
        self.has_read_shared.store(true, Ordering::Relaxed);
    }

    /// Returns whether a plan has relied on such a row since the last call.
    pub(crate) fn take_shared_read(&self) -> bool {
        self.has_read_shared.swap(false, Ordering::Relaxed)
    }

    /// Returns the newest plan in flight, which a refusal has to wait for (FOLD-P3).
    pub fn newest(&self) -> Option<PlanId> {
        self.in_flight.keys().next_back().copied()
    }

    pub(crate) fn over<'a>(&'a self, folded: &'a dyn Read) -> Layered<'a> {
        Layered {
            over: &self.rows,
            under: folded,
        }
    }

    /// Does the same with bounds of the totals of directories.
    pub(super) fn bounded<'a>(&'a self, folded: &'a dyn Read, bound: Bound) -> Bounded<'a> {
        self.totals.over(self.over(folded), bound)
    }

    /// Returns the plan that has locked this row.
    pub(crate) fn lock(&self, space: Keyspace, key: &[u8]) -> Option<PlanId> {
        // Usually there are no locks. Then no key has to be allocated.
        if self.locks.is_empty() {
            return None;
        }
        self.locks.get(&(space, key.to_vec())).copied()
    }

    /// Returns a plan that has locked any row of head in [`from`, `to`).
    pub(crate) fn lock_within(&self, from: Vec<u8>, to: Vec<u8>) -> Option<PlanId> {
        let range = (Keyspace::Head, from)..(Keyspace::Head, to);
        self.locks.range(range).map(|(_, ticket)| *ticket).next()
    }

    /// Returns the plan in flight that last wrote this row.
    pub(crate) fn writer(&self, space: Keyspace, key: &[u8]) -> Option<PlanId> {
        self.writers.get(&(space, key.to_vec())).copied()
    }
}

/// Returns whether a row can be locked. This applies to entries, directories, pins, and what several names share. Locking a
/// directory's own row has no effect: its changes are differences, which do not conflict (FOLD-P1), and nothing
/// checks its lock.
fn lockable(space: Keyspace, key: &[u8]) -> bool {
    #[cfg(test)]
    if crate::mutants::on(crate::mutants::Mutant::InodesUnlocked) && keys::is_own(key) {
        return false;
    }
    match space {
        Keyspace::Head => keys::is_entry(key) || keys::is_own(key),
        Keyspace::Control => matches!(
            key.first().copied(),
            Some(letter::PLACE | letter::PIN | letter::POINTS)
        ),
        Keyspace::History | Keyspace::Slots | Keyspace::Blocks => false,
    }
}
