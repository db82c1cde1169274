//! History and ChangeHistory: report how far back the log goes, and change what prevents a trim.
use super::SequencerRole;
use crate::order::Outcome;
use crate::order::command::Kind;
use dfs_rpc::caller::Caller;
use dfs_wire::v1::history_change::Change;
use dfs_wire::{Code, Refusal, v1};

/// The limit for names, which people read, and which are part of Raft's state.
const NAME_BYTES_MAX: usize = 255;
/// The limit for the location of a snapshot's list of extents. The list itself is stored elsewhere.
const LOCATION_BYTES_MAX: usize = 16_384;

impl SequencerRole {
    pub(super) fn tell_history(&self) -> Result<v1::HistoryAnswer, Refusal> {
        self.leading("history", |seen| Ok(seen.order.history_answer()))
    }

    pub(super) async fn change_the_history(
        &self,
        caller: &Caller,
        change: v1::HistoryChange,
    ) -> Result<v1::HistoryAnswer, Refusal> {
        let mut kind = kind_of(change)?;
        self.leading("history", |seen| match &mut kind {
            Kind::RestoreBegun(origin) => super::restoring::admit(seen, caller, origin),
            Kind::RestoreFinished(finished) => {
                finished.log_time_us = self.board.clock_us(seen);
                super::restoring::admit_end(seen, caller, finished)
            }
            _ => Ok(()),
        })?;
        match self.propose("history", kind).await? {
            Outcome::Stands => {}
            other => unreachable!("a change of history was answered by {other:?}"),
        }
        self.board.advanced.notify_one(); // a trim may now be possible
        Ok(self.board.with(|seen| seen.order.history_answer()))
    }
}

fn kind_of(change: v1::HistoryChange) -> Result<Kind, Refusal> {
    let invalid = |why: &str| Refusal::new(Code::Invalid, "history", why);
    let (name, kind) = match change.change {
        Some(Change::Pin(pin)) => (pin.name.clone(), Kind::Pin(pin)),
        Some(Change::Unpin(unpin)) => (unpin.name.clone(), Kind::Unpin(unpin)),
        Some(Change::AdvancePin(advance)) => (advance.name.clone(), Kind::AdvancePin(advance)),
        Some(Change::SnapshotDone(done)) if done.location.len() > LOCATION_BYTES_MAX => {
            return Err(invalid("the location of a snapshot is too long"));
        }
        Some(Change::SnapshotDone(done)) => return Ok(Kind::SnapshotDone(done)),
        Some(Change::RestoreBegun(origin)) => return Ok(Kind::RestoreBegun(origin)),
        Some(Change::RestoreFinished(end)) if end.snapshot_location.len() > LOCATION_BYTES_MAX => {
            return Err(invalid("the location of a snapshot is too long"));
        }
        Some(Change::RestoreFinished(end)) => return Ok(Kind::RestoreFinished(end)),
        None => return Err(invalid("the request has no change")),
    };
    if name.is_empty() || name.len() > NAME_BYTES_MAX {
        return Err(invalid("a pin's name has 1 to 255 bytes"));
    }
    Ok(kind)
}
