//! Lets a process continue the session of one that was killed, and learn what became of its changes (FS-F8).

use std::fmt::Write;
use std::sync::Arc;

use dfs_wire::v1::mutate;
use dfs_wire::v1::request::Op;

use crate::dialog::kind_of;
use crate::entry::{Committed, Seen};

/// Each client gets a range of this size for the numbers of its changes and extents.
const NUMBERS_OF_ONE: u64 = 1 << 40;

/// Identifies a change with all of its attempts (FOLD-S3).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Sent {
    pub session: u64,
    pub slot: u32,
    pub seq: u64,
}

/// The outcome of a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    Made(Committed),
    /// It was not made, and never will be.
    NotMade,
    Unknown,
}

/// Keeps the changes of a client in a place that outlives its process. The task that makes a change calls the methods.
///
/// A `step` distinguishes the changes that one piece of work makes, and is the same when the work runs again. It is empty for
/// holds, locks and reservations, which may be repeated.
pub trait Journal: Send + Sync {
    /// Returns the outcome that this step had in an earlier process. The change is sent only after [`Fate::NotMade`].
    fn recall(&self, step: &str) -> Fate;
    /// Notes a change before its first attempt. This note and all earlier ones must be kept when the method returns.
    fn sending(&self, sent: Sent, step: &str);
    /// Notes the outcome, before the slot is used again.
    fn answered(&self, sent: Sent, fate: Fate);
}

/// The place of a client among those that use one journal, one after the other.
#[derive(Clone)]
pub struct Succession {
    pub journal: Arc<dyn Journal>,
    /// The newest session in the journal; 0: there is none.
    pub session: u64,
    /// The number of earlier clients.
    pub generation: u64,
    /// The last result of [`crate::Fs::newest_record`] in an earlier client.
    pub newest_record: Option<Seen<()>>,
}

impl Succession {
    /// Returns a number that no earlier client has reached.
    pub(super) fn floor(&self) -> u64 {
        self.generation * NUMBERS_OF_ONE
    }
}

pub(super) fn step_of(op: &Op) -> String {
    let mut step = kind_of(op).to_owned();
    if let Op::Mutate(change) = op {
        match &change.op {
            Some(mutate::Op::Hold(_) | mutate::Op::Release(_) | mutate::Op::SetLock(_)) => {
                step.clear();
            }
            Some(mutate::Op::ChangeRules(rules)) if rules.is_reservation() => step.clear(),
            // A large write is divided into several changes.
            Some(mutate::Op::WriteRanges(write)) => {
                if let Some(first) = write.ranges.first() {
                    let _ = write!(step, " {:?} {}", first.offset, first.length); // it cannot fail
                }
            }
            _ => {}
        }
    }
    step
}
