//! Applies changes to the buckets that a store has (FOLD-H2), and lets it gain or lose buckets (FOLD-H4).
use super::{BucketChange, Replaced};
use crate::state::rows::value_of;
use crate::state::{buckets, garbage_in, row_sum};
use crate::view::{Buckets, Keyspace, Layer, Layered, Read, ViewError};
use bytes::Bytes;
use dfs_wire::v1;
use prost::Message;
use std::collections::VecDeque;
use std::sync::Arc;

/// Each step of catching up writes about this many rows, which takes some milliseconds.
const ROWS_PER_STEP: usize = if cfg!(test) { 5 } else { 4096 };

/// A longer queue would take more than about 50 MiB. The store then gains fewer buckets at once.
const QUEUED_MAX: usize = if cfg!(test) { 8 } else { 1 << 18 };

/// A step by which a store gains or loses buckets. It changes neither the state nor its digest.
#[derive(Debug)]
pub(crate) enum BucketMove {
    /// Begins to queue the changes of these buckets, of which the store has no rows. Cancels any earlier beginning.
    Begin(Buckets),
    /// Rows of these buckets, exactly as they were at the beginning.
    Fill(Vec<v1::StoredRow>),
    /// Applies more changes than were queued since the last such step, so the queue shrinks under any load. After the last
    /// change, the store holds the buckets. If the queue was too long, it holds only some, and the others have left rows.
    CatchUp,
    GiveUp(Buckets),
    /// Deletes rows of buckets that the store does not hold.
    Delete(Vec<Bytes>),
}

pub(crate) struct StoredBuckets {
    pub(crate) held: Arc<Buckets>,
    begun: Buckets,
    /// The buckets that the store will gain in this move. A long queue makes them fewer.
    filling: Buckets,
    /// Their changes since the beginning, with their LSNs.
    queued: VecDeque<(u64, BucketChange)>,
    /// The length of the queue after the last step of catching up. `usize::MAX` before the first.
    backlog: usize,
    /// The changes of all buckets in the open batch.
    pub(crate) changes: Vec<BucketChange>,
    /// The rows of the store that they have replaced.
    pub(crate) replaced: Vec<Replaced>,
}

impl StoredBuckets {
    pub(crate) fn of(stored: &dyn Read) -> Result<StoredBuckets, ViewError> {
        Ok(StoredBuckets {
            held: Arc::new(buckets::held(stored)?),
            begun: Buckets::new(),
            filling: Buckets::new(),
            queued: VecDeque::new(),
            backlog: usize::MAX,
            changes: Vec::new(),
            replaced: Vec::new(),
        })
    }

    /// Adds the changes of one record to the open batch.
    pub(crate) fn fold(
        &mut self,
        batch: &mut Layer,
        stored: &dyn Read,
        lsn: u64,
        changes: Vec<BucketChange>,
    ) -> Result<(), ViewError> {
        let replaced = &mut self.replaced;
        let mut writer = Writer {
            batch,
            stored,
            lsn,
            replaced,
        };
        for together in changes.chunk_by(|one, next| one.bucket() == next.bucket()) {
            let bucket = together[0].bucket();
            if self.held.contains(&bucket) {
                writer.apply(bucket, together)?;
            } else if self.filling.contains(&bucket) {
                self.queued
                    .extend(together.iter().map(|it| (lsn, it.clone())));
            }
        }
        self.changes.extend(changes);
        self.shorten_queue();
        Ok(())
    }

    /// Leaves half of the buckets to a later move. One bucket always stays, so that each move gains something.
    fn shorten_queue(&mut self) {
        while self.queued.len() > QUEUED_MAX && self.filling.len() > 1 {
            let half = self.filling.iter().take(self.filling.len() / 2);
            self.filling = half.copied().collect();
            self.queued
                .retain(|(_, change)| self.filling.contains(&change.bucket()));
            self.backlog = usize::MAX;
        }
    }

    pub(crate) fn end_batch(&mut self) {
        self.changes.clear();
        self.replaced.clear();
    }

    /// Returns the writes that make the step.
    pub(crate) fn step(&mut self, step: BucketMove, stored: &dyn Read) -> Result<Layer, ViewError> {
        let mut batch = Layer::default();
        match step {
            BucketMove::Begin(buckets) => {
                self.begun = buckets.clone();
                (self.filling, self.queued, self.backlog) = (buckets, VecDeque::new(), usize::MAX);
            }
            BucketMove::Fill(rows) => {
                for row in rows {
                    let is_begun = self.begun.contains(&buckets::of_key(&row.key));
                    assert!(is_begun, "FOLD-H4: `Begin` comes first");
                    batch.set(
                        Keyspace::Blocks,
                        &row.key,
                        Some(Bytes::copy_from_slice(&row.value)),
                    );
                }
            }
            BucketMove::CatchUp => self.catch_up(&mut batch, stored)?,
            BucketMove::GiveUp(buckets) => self.hold(&*self.held - &buckets, &mut batch),
            BucketMove::Delete(keys) => {
                for key in keys {
                    let is_held = self.held.contains(&buckets::of_key(&key));
                    assert!(!is_held, "FOLD-H4: `GiveUp` comes first");
                    batch.set(Keyspace::Blocks, &key, None);
                }
            }
        }
        Ok(batch)
    }

    fn catch_up(&mut self, batch: &mut Layer, stored: &dyn Read) -> Result<(), ViewError> {
        let replaced = &mut Vec::new();
        while replaced.len() < ROWS_PER_STEP {
            let Some((lsn, change)) = self.queued.pop_front() else {
                let gained = std::mem::take(&mut self.filling);
                self.begun.clear();
                self.hold(&*self.held | &gained, batch);
                break;
            };
            Writer {
                batch,
                stored,
                lsn,
                replaced,
            }
            .apply(change.bucket(), &[change])?;
            // Only the rows that shorten the backlog count.
            if self.queued.len() >= self.backlog {
                replaced.clear();
            }
        }
        self.backlog = self.queued.len();
        Ok(())
    }

    fn hold(&mut self, held: Buckets, batch: &mut Layer) {
        batch.set(
            Keyspace::Control,
            buckets::HELD_KEY,
            Some(buckets::encode(&held)),
        );
        self.held = Arc::new(held);
    }
}

/// Writes the rows of buckets for one record.
struct Writer<'a> {
    batch: &'a mut Layer,
    stored: &'a dyn Read,
    lsn: u64,
    replaced: &'a mut Vec<Replaced>,
}

impl Writer<'_> {
    fn read(&self) -> Layered<'_> {
        Layered {
            over: self.batch,
            under: self.stored,
        }
    }

    /// Also keeps the checksum of the bucket (FOLD-H6).
    fn apply(&mut self, bucket: u8, changes: &[BucketChange]) -> Result<(), ViewError> {
        let key = buckets::checksum_key(bucket);
        let before = self.read().get(Keyspace::Blocks, &key)?;
        let mut sum = before.as_deref().map_or(0, buckets::checksum_in);
        for change in changes {
            sum = sum.wrapping_add(self.apply_one(change)?);
        }
        self.write(&key, before, Some(sum.to_be_bytes().to_vec().into()));
        Ok(())
    }

    /// Returns the difference of the checksum.
    fn apply_one(&mut self, change: &BucketChange) -> Result<u64, ViewError> {
        match change {
            BucketChange::Hold {
                key,
                change,
                is_forgotten,
            } => {
                let before = self.read().get(Keyspace::Blocks, key)?;
                let hold = before.clone().map(value_of).transpose()?;
                let Some(mut hold) = change.after(hold, self.lsn) else {
                    return Ok(0);
                };
                if change.has_released(&hold) {
                    hold.is_forgotten = *is_forgotten;
                }
                Ok(self.write(key, before, Some(hold.encode_to_vec().into())))
            }
            BucketChange::Reap {
                run,
                kept,
                with_snapshots,
            } => {
                let garbage = garbage_in(&self.read(), kept, run, *with_snapshots)?;
                let mut holds = garbage.iter().flat_map(|extent| &extent.holds);
                holds.try_fold(0u64, |sum, key| {
                    let before = self.read().get(Keyspace::Blocks, key)?;
                    Ok(sum.wrapping_add(self.write(key, before, None)))
                })
            }
        }
    }

    fn write(&mut self, key: &[u8], before: Option<Bytes>, after: Option<Bytes>) -> u64 {
        let difference =
            row_sum::difference(Keyspace::Blocks, key, before.as_deref(), after.as_deref());
        self.batch.set(Keyspace::Blocks, key, after);
        // A row of the store may keep a whole block of it in memory.
        let row = before.as_deref().map(Bytes::copy_from_slice);
        let (lsn, key) = (self.lsn, Bytes::copy_from_slice(key));
        self.replaced.push(Replaced { lsn, key, row });
        difference
    }
}
