//! The changes of holds. Each has all facts that it needs, except for the rows of its own bucket (FOLD-H2).
use crate::state::values::HoldValue;
use crate::state::{Kept, buckets, keys, slices};
use crate::view::Keys;
use dfs_wire::v1;
use prost::Message;
use std::sync::Arc;

/// A change of one hold.
#[derive(Clone, Debug)]
pub(crate) enum HoldChange {
    /// Replaces the hold of a snapshot.
    Set(HoldValue),
    /// A file begins to refer to the extent.
    Take(HoldValue),
    /// A file refers to it at this many more places, or at fewer (FOLD-W3).
    Add(HoldValue, i64),
    /// Sets the number of further places.
    Count(u32),
    Release,
    /// Its branch is deleted. The hold then covers no LSN, so no snapshot keeps its extent. It still waits for the floor.
    End,
}

impl HoldChange {
    pub(crate) fn may_begin(&self) -> bool {
        matches!(self, HoldChange::Take(_) | HoldChange::Add(_, 1..))
    }

    pub(crate) fn may_release(&self) -> bool {
        matches!(self, HoldChange::Release | HoldChange::Add(_, ..0))
    }

    /// Returns whether this change has released a hold that it has returned.
    pub(crate) fn has_released(&self, after: &HoldValue) -> bool {
        self.may_release() && after.released != 0
    }

    /// Returns the hold after the record with this LSN, or `None` if nothing is written.
    pub(crate) fn after(&self, before: Option<HoldValue>, lsn: u64) -> Option<HoldValue> {
        match *self {
            HoldChange::Set(ref new) => Some(new.clone()),
            HoldChange::Take(ref new) => Some(taken(before, new, 0)),
            HoldChange::Add(ref new, more) => {
                let living = before.as_ref().filter(|hold| hold.released == 0);
                let known = living.map_or(0, |hold| 1 + i64::from(hold.further));
                #[cfg(test)]
                let known = match crate::mutants::on(crate::mutants::Mutant::PlacesUncounted) {
                    true => known.min(1),
                    false => known,
                };
                match u32::try_from(known + more - 1) {
                    Ok(further) => Some(taken(before, new, further)),
                    Err(_) => HoldChange::Release.after(before.filter(|_| known > 0), lsn),
                }
            }
            HoldChange::Count(further) => {
                let hold = before.filter(|hold| hold.further != further)?;
                Some(HoldValue { further, ..hold })
            }
            HoldChange::Release => Some(HoldValue {
                released: lsn,
                further: 0,
                ..before?
            }),
            HoldChange::End => {
                let hold = before?;
                let released = if hold.released == 0 {
                    lsn
                } else {
                    hold.released
                };
                Some(HoldValue {
                    made: released,
                    released,
                    further: 0,
                    ..hold
                })
            }
        }
    }

    /// Returns the bytes that stand for the change in the digest. They never change.
    pub(crate) fn encode(&self, is_forgotten: bool) -> Vec<u8> {
        let (kind, number, hold) = match self {
            HoldChange::Set(hold) => (1, 0, Some(hold)),
            HoldChange::Take(hold) => (2, 0, Some(hold)),
            HoldChange::Add(hold, more) => (3, *more, Some(hold)),
            HoldChange::Count(further) => (4, i64::from(*further), None),
            HoldChange::Release => (5, 0, None),
            HoldChange::End => (6, 0, None),
        };
        let hold = hold.map(Message::encode_to_vec).unwrap_or_default();
        [
            &[kind, is_forgotten.into()][..],
            &number.to_le_bytes(),
            &hold,
        ]
        .concat()
    }
}

/// If the extent was held before, one longer hold covers the same time as two, and never lets bytes be deleted too early.
fn taken(before: Option<HoldValue>, new: &HoldValue, further: u32) -> HoldValue {
    let made = before.map_or(new.made, |hold| hold.made.min(new.made));
    HoldValue {
        made,
        further,
        ..*new
    }
}

/// A change within one bucket.
#[derive(Clone, Debug)]
pub(crate) enum BucketChange {
    Hold {
        key: Vec<u8>,
        change: HoldChange,
        /// History is off where the hold is released (FOLD-K8).
        is_forgotten: bool,
    },
    /// Removes the holds of those extents that are garbage. Their session has ended.
    Reap {
        run: v1::ExtentRun,
        kept: Arc<Kept>,
        with_snapshots: bool,
    },
}

impl BucketChange {
    pub(super) fn bucket(&self) -> u8 {
        match self {
            BucketChange::Hold { key, .. } => buckets::of_key(key),
            BucketChange::Reap { run, .. } => buckets::of_extent((run.session, run.first_counter)),
        }
    }

    /// Returns the holds that it may change.
    pub(crate) fn keys(&self) -> Keys {
        match self {
            BucketChange::Hold { key, .. } => slices::only(key),
            BucketChange::Reap { run, .. } => keys::holds(run),
        }
    }
}
