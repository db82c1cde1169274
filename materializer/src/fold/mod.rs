//! The fold turns frames into rows. It is deterministic and accepts every known frame. What it does not know halts it
//! (FOLD-G1, FOLD-X5).
mod changed;
mod effect;
mod guards;
mod halt;
pub(crate) mod kinds;
mod order;
mod part;
mod stage;
mod time;
mod void;

#[cfg(test)]
mod extent_groups_tests;
#[cfg(test)]
mod large_contents_tests;
#[cfg(test)]
mod tests;

pub(crate) use changed::Changed;
#[cfg(test)]
pub(crate) use extent_groups_tests::move_all;
pub use halt::Halt;
pub(crate) use part::PartChange;
pub(crate) use stage::{PROVISIONAL_LSN, Stage};

use crate::buckets::StoredBuckets;
use crate::fold::order::FrameOrder;
use crate::fold::part::{PartialStore, Storing};
use crate::fold::stage::Counted;
use crate::state::{self, row_sum::RowSum};
use crate::view::{Keyspace, Layer, Layered, Part, Read, Snapshot, Stamp, View, ViewError};
use dfs_wire::CONTROL_SHARD;
use dfs_wire::format::FORMAT;
use dfs_wire::frame::Frame;
use dfs_wire::v1;
use dfs_wire::v1::mutation::Kind;
use prost::Message;
use std::sync::Arc;

/// The maximum number of records in one batch. One commit of the store is shared by all of them.
pub const BATCH_RECORDS_MAX: usize = 512;
/// The maximum number of bytes of rows in one batch. This limits the memory that a batch uses.
pub const BATCH_BYTES_MAX: usize = 1 << 20;

/// A frame with its position in the log.
#[derive(Clone, Debug)]
pub struct FoldFrame {
    pub first_lsn: u64,
    pub log_time_us: u64,
    pub cut_seq: u64,
    pub frame: Frame,
}

/// The effects of a frame.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Folded {
    pub first_lsn: u64,
    pub last_lsn: u64,
    pub log_time_us: u64,
    /// Why the frame had no effect: usually a guard that failed (FOLD-G4). `None` if the frame took effect.
    pub void: Option<String>,
    /// The results that its records stored in slots, with their LSNs. Empty if the frame is void.
    pub slots: Vec<(u64, v1::SlotDone)>,
    /// Mutations of CONTROL that took effect, with their LSNs. The machinery watches terms, sessions, groups and
    /// digests.
    pub control: Vec<(u64, v1::Mutation)>,
    /// The records with digests of any replica, and the digest of this replica at the same LSN (`None` if it is not
    /// known, or no longer).
    pub digests: Vec<(v1::DigestTaken, Option<u64>)>,
}

/// Folds frames into a store, in batches.
pub struct Folder {
    view: Arc<dyn View>,
    base: Snapshot,
    layer: Layer,
    stamp: Stamp,
    /// The number of bytes of all folded frames.
    log_bytes: u64,
    /// All void frames from this LSN on are recorded.
    voids_from: u64,
    /// The number of LSNs between two recorded digests. This is a setting of the cluster (FOLD-X4).
    digest_every: u64,
    /// As in [`Stage`].
    has_totals: bool,
    has_buckets: bool,
    row_sum: RowSum,
    storing: Storing,
    records: usize,
    /// As in [`Stage`], for the earlier records of the frame.
    counted: Option<Counted>,
    /// The changes of the open batch, if somebody has asked for them.
    changed: Option<Vec<Changed>>,
}

impl Folder {
    /// Continues from the state that the store contains.
    pub fn new(view: Arc<dyn View>) -> Result<Folder, ViewError> {
        let base = view.snapshot();
        let (stamp, log_bytes) = (base.stamp, state::log_bytes(&base)?);
        let digest_every = state::digest_every(&base)?;
        let voids_from = void::noted_from(&base, stamp)?;
        let has_totals = state::totals::are_used(&base)?;
        Ok(Folder {
            row_sum: RowSum::of(&base)?,
            storing: Storing::of(&base)?,
            has_buckets: state::buckets::are_used(&base)?,
            view,
            base,
            layer: Layer::default(),
            stamp,
            log_bytes,
            voids_from,
            digest_every,
            has_totals,
            records: 0,
            counted: None,
            changed: None,
        })
    }

    /// Returns the position after the last folded frame, whether it is committed or not.
    pub fn stamp(&self) -> Stamp {
        self.stamp
    }

    /// Returns the rows after the last commit, and which slices and buckets they include.
    pub(crate) fn part(&self) -> Part {
        let (rows, held) = (self.base.clone(), self.storing.held.clone());
        let buckets = self.buckets().held.clone();
        Part {
            rows,
            held,
            buckets,
        }
    }

    pub(crate) fn buckets(&self) -> &StoredBuckets {
        &self.storing.buckets
    }

    /// Changes which rows the store has. This must not be called within a batch.
    pub(crate) fn change_part(&mut self, change: PartChange) -> Result<(), ViewError> {
        assert!(!self.is_dirty(), "a part changes between batches");
        let batch = self.storing.change(change, self.base.stored())?;
        if !batch.is_empty() {
            self.view.commit(batch, self.stamp)?;
        }
        self.base = self.view.snapshot();
        Ok(())
    }

    /// Returns the writes of the open batch, also those for other stores.
    pub(crate) fn batch(&self) -> &Layer {
        &self.layer
    }

    /// Returns the state after the last commit. It lacks the slices and buckets that the store does not have.
    pub fn snapshot(&self) -> &Snapshot {
        &self.base
    }

    /// Returns the digest that is recorded for this LSN, whether it is committed or not (FOLD-X4).
    pub(crate) fn digest_at(&self, lsn: u64) -> Result<Option<u64>, ViewError> {
        let read = Layered {
            over: &self.layer,
            under: &self.base,
        };
        state::digest(&read, lsn)
    }

    /// Folds a frame into the open batch. The frames must be in the order of their LSNs, without a gap.
    ///
    /// # Errors
    /// [`Halt`]: the batch contains nothing of the frame. The replica stops here and reports the reason.
    pub fn fold(&mut self, frame: &FoldFrame) -> Result<Folded, Halt> {
        let first = frame.first_lsn;
        let expected = self.stamp.lsn + 1;
        if first != expected {
            return Err(Halt::NotNext {
                lsn: first,
                expected,
            });
        }
        let header = &frame.frame.header;
        let guards = guards::decode(first, &header.guards)?;
        let control = Layered {
            over: &self.layer,
            under: &self.base,
        };
        #[cfg(test)]
        let nothing = Layer::default();
        #[cfg(test)]
        let control = match crate::mutants::on(crate::mutants::Mutant::ControlOfTheBatch) {
            true => Layered {
                over: &nothing,
                under: &self.base,
            },
            false => control,
        };
        // FOLD-G3: the state immediately before the frame is CONTROL at exactly n − 1.
        let mut void = guards::broken(&control, first, &guards)?;
        let place = order::place(&control, first, header.order)?;
        if let (FrameOrder::Repeated, None) = (&place, &void) {
            void = Some("it has already been folded".to_owned());
        }
        // FOLD-G1: the body of a void frame is never decoded.
        let records = void
            .is_none()
            .then(|| decode(frame, &self.storing))
            .transpose()?;

        if let FrameOrder::Next(key, order) = place {
            let row = order.encode_to_vec().into();
            self.layer.set(Keyspace::Control, &key, Some(row));
        }
        if frame.log_time_us != self.stamp.log_time_us {
            time::index(&mut self.layer, first, frame.log_time_us, self.log_bytes);
        }
        self.log_bytes += frame.frame.bytes().len() as u64;
        time::count_bytes(&mut self.layer, self.log_bytes);
        let mut folded = Folded {
            first_lsn: first,
            last_lsn: first + u64::from(header.count) - 1,
            log_time_us: frame.log_time_us,
            void,
            ..Folded::default()
        };
        void::note(&mut self.layer, self.voids_from, &folded);
        for lsn in folded.first_lsn..=folded.last_lsn {
            let record = records
                .as_ref()
                .and_then(|records| records.get((lsn - first) as usize));
            self.apply(lsn, frame.log_time_us, record, &mut folded)?;
        }
        self.records += header.count as usize;
        self.stamp = Stamp {
            lsn: folded.last_lsn,
            log_time_us: frame.log_time_us,
            cut_seq: frame.cut_seq,
            digest: self.stamp.digest,
        };
        Ok(folded)
    }

    /// Applies one LSN. There is no record if the frame is void.
    fn apply(
        &mut self,
        lsn: u64,
        log_time_us: u64,
        record: Option<&Decoded>,
        folded: &mut Folded,
    ) -> Result<(), ViewError> {
        let digest = &mut self.stamp.digest;
        let (storing, stored) = (&self.storing, self.base.stored());
        let partial = PartialStore { storing, stored };
        let under = if storing.has_all_entries {
            stored
        } else {
            &partial
        };
        let carried = record.and_then(|it| it.carried.as_deref());
        let with_carried = carried.map(|over| Layered { over, under });
        let mut stage = Stage::new(
            &mut self.layer,
            with_carried.as_ref().map_or(under, |it| it as &dyn Read),
            lsn,
            log_time_us,
            digest,
        );
        stage.changed = self.changed.as_mut();
        (stage.has_totals, stage.has_buckets) = (self.has_totals, self.has_buckets);
        if let Some(Decoded { record, .. }) = record {
            report(&stage, record, folded)?;
            stage.counted = self.counted.take();
            kinds::apply(&mut stage, record)?;
            match stage.counted {
                Some(all) if lsn == folded.last_lsn => stage.write_counts(CONTROL_SHARD, all)?,
                so_far => self.counted = so_far,
            }
            (self.has_totals, self.has_buckets) = (stage.has_totals, stage.has_buckets);
            self.row_sum.add(stage.summed);
            if kinds::is_genesis(record) {
                self.digest_every = state::digest_every(&stage.read())?;
            }
        }
        time::keep_digest(&mut stage, self.digest_every);
        let changes = stage.for_buckets;
        self.storing
            .buckets
            .fold(&mut self.layer, stored, lsn, changes)
    }

    /// Begins to note the inodes and names that the next batch changes. Does nothing within a batch.
    pub(crate) fn note_changes(&mut self) {
        if !self.is_dirty() {
            self.changed = Some(Vec::new());
        }
    }

    /// Returns the changes of the batch that was committed last. `None` if they were not noted.
    pub(crate) fn take_changes(&mut self) -> Option<Vec<Changed>> {
        self.changed.take()
    }

    /// Adds the rows that an older build has folded to the sum (FOLD-X4c).
    pub(crate) fn complete_row_sum(&mut self, lacking: u64) {
        self.row_sum.complete(lacking);
    }

    /// Returns whether the batch should be committed before another frame is folded.
    pub fn is_full(&self) -> bool {
        self.records >= BATCH_RECORDS_MAX || self.layer.bytes() >= BATCH_BYTES_MAX
    }

    /// Returns whether folded frames are not committed yet.
    pub fn is_dirty(&self) -> bool {
        self.stamp != self.base.stamp
    }

    /// Writes the batch and publishes the new state. A batch never ends within a frame (MATERIALIZER-I1), because later
    /// records of a frame may read entries that are left out here (FOLD-D2).
    pub fn commit(&mut self) -> Result<Snapshot, ViewError> {
        if self.is_dirty() {
            self.row_sum.write(&mut self.layer, self.stamp.lsn);
            if !self.storing.has_all_entries {
                self.storing
                    .leave_out(&mut self.layer, self.base.stored())?;
            }
            self.view
                .commit(std::mem::take(&mut self.layer), self.stamp)?;
            self.base = self.view.snapshot();
            self.records = 0;
            self.storing.buckets.end_batch();
        }
        Ok(self.base.clone())
    }

    /// Returns the state after the last folded frame, and does not change the store.
    pub(crate) fn into_uncommitted(mut self) -> Snapshot {
        self.row_sum.write(&mut self.layer, self.stamp.lsn);
        self.base.with(self.layer, self.stamp)
    }
}

struct Decoded {
    record: v1::Record,
    /// The entries that it reads and the store may lack (FOLD-D2).
    carried: Option<Box<Layer>>,
}

/// Decodes the records of a frame that takes effect. All records are checked before one is applied, so a frame is
/// folded completely or not at all.
fn decode(frame: &FoldFrame, storing: &Storing) -> Result<Vec<Decoded>, Halt> {
    let first = frame.first_lsn;
    let undecodable = |lsn, what| Halt::Undecodable { lsn, what };
    let bodies = frame
        .frame
        .records()
        .map_err(|error| undecodable(first, error.to_string()))?;
    let mut records = Vec::with_capacity(bodies.len());
    for (lsn, body) in (first..).zip(bodies) {
        let carried = storing.carried(lsn, &body)?;
        let record = v1::Record::decode(body)
            .map_err(|error| undecodable(lsn, format!("a record: {error}")))?;
        let unknown = record.mutations.iter().find_map(unknown);
        if let Some(what) = unknown {
            return Err(Halt::Unknown { lsn, what });
        }
        records.push(Decoded { record, carried });
    }
    Ok(records)
}

/// Returns the name of the part of a mutation that this build cannot fold.
fn unknown(mutation: &v1::Mutation) -> Option<String> {
    match &mutation.kind {
        None => Some("a kind of mutation".to_owned()),
        Some(Kind::FormatRaised(raised)) if raised.format > FORMAT => {
            Some(format!("the switch to data format {}", raised.format))
        }
        Some(Kind::AccessChanged(changed)) if changed.fact.is_none() => {
            Some("a change of users or keys".to_owned())
        }
        Some(_) => None,
    }
}

/// Notes what the machinery needs to know about a record, based on the state before it.
fn report(stage: &Stage<'_>, record: &v1::Record, folded: &mut Folded) -> Result<(), ViewError> {
    for mutation in &record.mutations {
        if let Some(Kind::DigestTaken(taken)) = &mutation.kind {
            let ours = state::digest(&stage.read(), taken.lsn)?;
            folded.digests.push((taken.clone(), ours));
        }
        if mutation.kind.as_ref().is_some_and(kinds::is_control) {
            folded.control.push((stage.lsn, mutation.clone()));
        }
    }
    if let Some(done) = &record.slot {
        folded.slots.push((stage.lsn, done.clone()));
    }
    Ok(())
}
