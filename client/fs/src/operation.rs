//! Gives all records of one command the same id, so that they can be found and undone together (FOLD-U1).

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use dfs_wire::{Refusal, v1};

use crate::entry::Committed;
use crate::fs::Fs;

/// Changes that belong together. Clones are the same operation.
#[derive(Clone, Debug)]
pub struct Operation(Arc<Noted>);

#[derive(Debug, Default)]
struct Noted {
    id: v1::OperationId,
    has_records: AtomicBool,
    /// The requests that have changed an entry, or whose outcome is not known.
    changes: AtomicU64,
}

impl Operation {
    pub fn id(&self) -> v1::OperationId {
        self.0.id
    }

    /// Returns whether a record with this id was acknowledged. Below data format 12, no record gets the id.
    pub fn has_records(&self) -> bool {
        self.0.has_records.load(Ordering::Relaxed)
    }

    /// Returns whether there may be something to undo. Records of pins and of skipped steps do not count.
    pub fn may_have_changes(&self) -> bool {
        self.0.changes.load(Ordering::Relaxed) > 0
    }

    /// Counts a request until its answer comes, because it may take effect without one.
    pub(crate) fn note_sent(&self) {
        self.0.changes.fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn note_answer(&self, answer: &Result<Committed, Refusal>, is_of_pin: bool) {
        use v1::UndoOutcome::{Undone, Unspecified};
        let may_have_changed = match answer {
            Ok(committed) => {
                let has_records = &self.0.has_records;
                has_records.fetch_or(committed.has_operation, Ordering::Relaxed);
                matches!(committed.undo_outcome, Unspecified | Undone)
            }
            Err(refusal) => !refusal.is_final(),
        };
        if is_of_pin || !may_have_changed {
            self.0.changes.fetch_sub(1, Ordering::Relaxed);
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

#[cfg(test)]
mod tests {
    use super::*;
    use dfs_wire::Code;

    #[test]
    fn a_request_counts_unless_it_has_certainly_changed_no_entry() {
        let counts = |answer: Result<Committed, Refusal>, is_of_pin| {
            let operation = Operation(Arc::default());
            operation.note_sent();
            assert!(operation.may_have_changes());
            operation.note_answer(&answer, is_of_pin);
            operation.may_have_changes()
        };
        let (done, refused) = (Committed::default(), |code| Err(Refusal::new(code, "", "")));
        let skipped = Committed {
            undo_outcome: v1::UndoOutcome::Changed,
            ..done
        };
        assert!(counts(Ok(done), false) && counts(refused(Code::TimedOut), false));
        assert!(!counts(Ok(done), true) && !counts(Ok(skipped), false));
        assert!(!counts(refused(Code::Denied), false));
    }
}
