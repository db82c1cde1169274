//! The slots of a session limit the number of mutations in flight. Each slot has its own sequence.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use dfs_wire::{Code, Refusal, limits};
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

pub(crate) struct Slots {
    free: Mutex<Vec<Free>>,
    permits: Arc<Semaphore>,
    /// The `seq` of the last lock or unlock in each slot that has ended without an answer.
    unanswered_locks: Mutex<BTreeMap<u32, u64>>,
    /// The number of the last attempt to settle one of them. One caller does this at a time.
    pub(super) settling: tokio::sync::Mutex<u32>,
}

struct Free {
    slot: u32,
    last_seq: u64,
}

/// A slot that one mutation uses for all of its attempts. Dropping it frees the slot.
pub(crate) struct Slot {
    slots: Arc<Slots>,
    pub(crate) slot: u32,
    pub(crate) seq: u64,
    /// Its mutation is a lock or an unlock that may still take effect.
    pub(super) has_unanswered_lock: bool,
    _permit: OwnedSemaphorePermit,
}

impl Slots {
    pub(crate) fn new(granted: u32) -> Arc<Slots> {
        Slots::of(0..granted.clamp(1, limits::SESSION_SLOTS), 0)
    }

    /// Returns all slots of a session in which other processes have used numbers up to `last_seq`.
    pub(crate) fn above(last_seq: u64) -> Arc<Slots> {
        Slots::of(0..limits::SESSION_SLOTS, last_seq)
    }

    pub(crate) fn of(slots: Range<u32>, last_seq: u64) -> Arc<Slots> {
        let free: Vec<Free> = slots.rev().map(|slot| Free { slot, last_seq }).collect();
        Arc::new(Slots {
            permits: Arc::new(Semaphore::new(free.len())),
            free: Mutex::new(free),
            unanswered_locks: Mutex::default(),
            settling: tokio::sync::Mutex::default(),
        })
    }

    pub(super) fn unanswered_locks(&self) -> BTreeMap<u32, u64> {
        self.unanswered_locks.lock().clone()
    }

    pub(super) fn note_settled(&self, slot: u32, seq: u64) {
        let mut unanswered = self.unanswered_locks.lock();
        if unanswered.get(&slot) == Some(&seq) {
            unanswered.remove(&slot);
        }
    }

    pub(crate) async fn take(self: &Arc<Slots>) -> Result<Slot, Refusal> {
        let stopped = || Refusal::new(Code::Unavailable, "a slot", "the session is closed");
        let permit = self
            .permits
            .clone()
            .acquire_owned()
            .await
            .map_err(|_| stopped())?;
        let Free { slot, last_seq } = self.free.lock().pop().ok_or_else(stopped)?;
        let slots = self.clone();
        Ok(Slot {
            slots,
            slot,
            seq: last_seq + 1,
            has_unanswered_lock: false,
            _permit: permit,
        })
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        if self.has_unanswered_lock {
            let mut unanswered = self.slots.unanswered_locks.lock();
            unanswered.insert(self.slot, self.seq);
        }
        // Frees the slot before the permit, so that the next owner of the permit finds a slot.
        let free = Free {
            slot: self.slot,
            last_seq: self.seq,
        };
        self.slots.free.lock().push(free);
    }
}
