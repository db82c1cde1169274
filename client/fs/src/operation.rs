//! Gives all records of one command the same id, so that they can be found and undone together (FOLD-U1).

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use dfs_wire::v1;

use crate::entry::Committed;
use crate::fs::Fs;

/// Changes that belong together. Clones are the same operation.
#[derive(Clone, Debug)]
pub struct Operation(Arc<Noted>);

#[derive(Debug, Default)]
struct Noted {
    id: v1::OperationId,
    has_records: AtomicBool,
    has_changes: AtomicBool,
}

impl Operation {
    pub fn id(&self) -> v1::OperationId {
        self.0.id
    }

    /// Returns whether a record with this id was acknowledged. Below data format 12, no record gets the id.
    pub fn has_records(&self) -> bool {
        self.0.has_records.load(Ordering::Relaxed)
    }

    /// Returns whether one of these records has something to undo. Those of pins and of skipped steps have not.
    pub fn has_changes(&self) -> bool {
        self.0.has_changes.load(Ordering::Relaxed)
    }

    pub(crate) fn note(&self, committed: &Committed, is_of_pin: bool) {
        use v1::UndoOutcome::{Undone, Unspecified};
        if committed.has_operation {
            self.0.has_records.store(true, Ordering::Relaxed);
            if !is_of_pin && matches!(committed.undo_outcome, Unspecified | Undone) {
                self.0.has_changes.store(true, Ordering::Relaxed);
            }
        }
    }
}

impl Fs {
    /// Makes the id for a new operation, without a request. An undo reads the log from the newest LSN that this client
    /// has heard of, so a client that was idle for long should read something first.
    pub fn new_operation(&self) -> Operation {
        let id = v1::OperationId {
            after_lsn: self.shared.dialog.last_lsn(),
            nonce: self.env().random_u64() as u32,
        };
        Operation(Arc::new(Noted {
            id,
            ..Noted::default()
        }))
    }

    /// Returns the same client, whose changes belong to this operation, or to none.
    pub fn with_operation(&self, operation: Option<&Operation>) -> Fs {
        Fs {
            operation: operation.cloned(),
            ..self.clone()
        }
    }
}
