//! The totals of directories as plans see them: bounds that hold whichever of the plans in flight become void (FOLD-Q4).
//! So writers below one quota do not wait for each other.
use super::PlanId;
use crate::fold::kinds::Difference;
use crate::state::totals::{self, Summed, TotalsValue, combine};
use crate::state::{rows, value};
use crate::view::{Keyspace, Layered, Read, Scan, ViewError};
use bytes::Bytes;
use dfs_wire::v1;
use dfs_wire::v1::mutation::Kind;
use prost::Message;
use std::collections::BTreeMap;
use std::sync::OnceLock;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Bound {
    /// Everything that is added takes effect, and nothing that is removed.
    Most,
    Least,
}

/// The parts of the row of a directory that are no sums. Plans replace them.
#[derive(Clone, PartialEq)]
struct Shape {
    next_name: Option<Bytes>,
    rules: v1::DirectoryRules,
}

impl Shape {
    fn of(row: Option<Bytes>) -> Result<Option<Shape>, ViewError> {
        let row = row.map(rows::value_of::<TotalsValue>).transpose()?;
        Ok(row.map(|row| Shape {
            next_name: row.next_name,
            rules: row.rules,
        }))
    }
}

/// The changes of one row that are in flight.
#[derive(Default)]
struct Pending {
    sum: Difference,
    /// The newest shape and its plan. There is no shape if the row ends.
    shape: Option<(PlanId, Option<Shape>)>,
    changes: usize,
    newest: Option<PlanId>,
}

/// The changes that one plan makes to totals.
pub(super) struct Changes {
    differences: Vec<(Vec<u8>, Difference)>,
    shapes: Vec<(Vec<u8>, Option<Shape>)>,
}

impl Changes {
    pub(super) fn of(differences: Vec<(Vec<u8>, Difference)>) -> Changes {
        Changes {
            differences,
            shapes: Vec::new(),
        }
    }

    /// Notes a row with sums that the plan writes. `seen` is the state before the plan.
    pub(super) fn note(
        &mut self,
        seen: &dyn Read,
        key: Vec<u8>,
        new: Option<Bytes>,
    ) -> Result<(), ViewError> {
        if let Some(Summed::Directory(_)) = Summed::of(Keyspace::Control, &key) {
            // A shape that a plan only repeats would hide the result of a count.
            let (old, new) = (seen.get(Keyspace::Control, &key)?, Shape::of(new)?);
            if Shape::of(old)? != new {
                self.shapes.push((key, new));
            }
        }
        Ok(())
    }
}

#[derive(Default)]
pub(crate) struct TotalsInFlight {
    /// It is read once in a term, because only the records of this planner change it.
    are_used: OnceLock<bool>,
    pending: BTreeMap<Vec<u8>, Pending>,
    by_plan: BTreeMap<PlanId, Vec<(Vec<u8>, Difference)>>,
    /// The newest count.
    counting: Option<PlanId>,
    /// The newest plan that was made while a count was in flight, or that changes one of `unseen_directories`.
    unseen: Option<PlanId>,
    /// The directories that such plans in flight make. The fold may give them totals that the overlay does not have.
    unseen_directories: BTreeMap<u64, PlanId>,
}

impl TotalsInFlight {
    pub(crate) fn are_used(&self, folded: &dyn Read) -> Result<bool, ViewError> {
        if let Some(known) = self.are_used.get() {
            return Ok(*known);
        }
        let are_used = totals::are_used(folded)?;
        Ok(*self.are_used.get_or_init(|| are_used))
    }

    /// Returns the newest plan whose changes the totals that were just counted may lack.
    pub(crate) fn unseen(&self) -> Option<PlanId> {
        self.unseen
    }

    /// Returns the newest plan in flight that changes the totals of a directory.
    pub(crate) fn changing(&self, directory: u64) -> Option<PlanId> {
        self.pending.get(&totals::key(directory))?.newest
    }

    fn note_if_unseen(&mut self, ticket: PlanId, record: &v1::Record) {
        let kinds = || record.mutations.iter().filter_map(|it| it.kind.as_ref());
        let is_in_unseen = |kind: &Kind| match kind {
            Kind::ParentTouched(touched) => self.unseen_directories.contains_key(&touched.inode),
            _ => false,
        };
        if self.counting.is_none() && !kinds().any(is_in_unseen) {
            return;
        }
        self.unseen = Some(ticket);
        for kind in kinds() {
            if let Kind::Made(made) = kind
                && made.kind() == v1::Kind::Directory
            {
                self.unseen_directories.insert(made.inode, ticket);
            }
        }
    }

    pub(super) fn add(&mut self, ticket: PlanId, record: &v1::Record, changes: Changes) {
        if let [first] = &record.mutations[..]
            && let Some(Kind::TotalsCounted(_)) = first.kind
        {
            (self.are_used, self.counting) = (OnceLock::from(true), Some(ticket));
        } else if self.counting.or(self.unseen).is_some() {
            self.note_if_unseen(ticket, record);
        }
        let mut differences = changes.differences;
        for (key, shape) in changes.shapes {
            self.pending.entry(key.clone()).or_default().shape = Some((ticket, shape));
            differences.push((key, Difference::default()));
        }
        for (key, difference) in &differences {
            let pending = self.pending.entry(key.clone()).or_default();
            pending.sum = pending.sum.combine(*difference, u64::wrapping_add);
            pending.changes += 1;
            pending.newest = Some(ticket);
        }
        if !differences.is_empty() {
            self.by_plan.insert(ticket, differences);
        }
    }

    pub(super) fn folded(&mut self, ticket: PlanId) {
        self.counting.take_if(|newest| *newest == ticket);
        self.unseen.take_if(|newest| *newest == ticket);
        self.unseen_directories.retain(|_, maker| *maker != ticket);
        for (key, difference) in self.by_plan.remove(&ticket).unwrap_or_default() {
            let Some(pending) = self.pending.get_mut(&key) else {
                continue;
            };
            pending.sum = pending.sum.combine(difference, u64::wrapping_sub);
            pending.shape.take_if(|(newest, _)| *newest == ticket);
            pending.changes -= 1;
            if pending.changes == 0 {
                self.pending.remove(&key);
            }
        }
    }

    pub(super) fn over<'a>(&'a self, rows: Layered<'a>, bound: Bound) -> Bounded<'a> {
        Bounded {
            pending: &self.pending,
            rows,
            bound,
        }
    }
}

/// The state with the plans in flight, in which sums are bounds. Scans show the folded sums.
pub(crate) struct Bounded<'a> {
    pending: &'a BTreeMap<Vec<u8>, Pending>,
    rows: Layered<'a>,
    bound: Bound,
}

impl Read for Bounded<'_> {
    fn get(&self, space: Keyspace, key: &[u8]) -> Result<Option<Bytes>, ViewError> {
        let summed = Summed::of(space, key);
        let Some(pending) = summed.and_then(|_| self.pending.get(key)) else {
            return self.rows.get(space, key);
        };
        let mut row = match (value::<TotalsValue>(&self.rows, key)?, &pending.shape) {
            (_, Some((_, None))) => return Ok(None),
            (folded, Some((_, Some(shape)))) => TotalsValue {
                next_name: shape.next_name.clone(),
                rules: shape.rules,
                ..folded.unwrap_or_default()
            },
            (None, None) if matches!(summed, Some(Summed::Directory(_))) => return Ok(None),
            (folded, None) => folded.unwrap_or_default(),
        };
        // The less a session has reserved, the more a write adds.
        let is_most = (self.bound == Bound::Most) != (summed == Some(Summed::Reservation));
        row.sums = match is_most {
            true => combine(row.sums, pending.sum.grows, u64::saturating_add),
            false => combine(row.sums, pending.sum.shrinks, u64::saturating_sub),
        };
        Ok(Some(row.encode_to_vec().into()))
    }

    fn scan<'a>(&'a self, space: Keyspace, from: &[u8], to: &[u8]) -> Scan<'a> {
        self.rows.scan(space, from, to)
    }

    fn last(
        &self,
        space: Keyspace,
        from: &[u8],
        to: &[u8],
    ) -> Result<Option<(Bytes, Bytes)>, ViewError> {
        self.rows.last(space, from, to)
    }
}
