//! History and ChangeHistory: report how far back the log goes, and change what prevents a trim.
use super::SequencerRole;
use crate::order::Outcome;
use crate::order::command::Kind;
use dfs_rpc::caller::{Authentication, Caller};
use dfs_wire::format::MIRRORS;
use dfs_wire::v1::history_change::Change;
use dfs_wire::{Code, Refusal, v1};
use prost::Message;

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
            Kind::RestoreBegun(origin) => {
                let next_lsn = std::mem::take(&mut origin.journal_next_lsn);
                super::restoring::check_journal(seen, next_lsn)?;
                super::restoring::admit(seen, caller, origin)
            }
            Kind::RestoreFinished(finished) => {
                finished.log_time_us = self.board.clock_us(seen);
                super::restoring::admit_end(seen, caller, finished)
            }
            Kind::SetMirror(_) => admit_mirror(seen.order.format),
            _ => Ok(()),
        })?;
        // The copier's own changes are bookkeeping.
        let audited = match &kind {
            Kind::SetMirror(set) if is_user(caller) => Some(change_of(set)),
            _ => None,
        };
        match self.propose("history", kind).await? {
            Outcome::Stands => {}
            other => unreachable!("a change of history was answered by {other:?}"),
        }
        if let Some((action, object)) = audited {
            self.audit(caller, action, &object);
        }
        self.board.advanced.notify_one(); // a trim may now be possible
        Ok(self.board.with(|seen| seen.order.history_answer()))
    }
}

fn is_user(caller: &Caller) -> bool {
    caller.node_id().is_none() && caller.authentication() != Authentication::OwnProcess
}

fn admit_mirror(format: u32) -> Result<(), Refusal> {
    if format >= MIRRORS {
        return Ok(());
    }
    let why = format!("it uses data format {format}, and a mirror needs {MIRRORS}");
    let refusal = Refusal::new(Code::State, "this cluster cannot be a mirror", why);
    Err(refusal.advice("Run this build in all its processes"))
}

/// Returns the action and the object for the audit stream.
fn change_of(set: &v1::SetMirror) -> (&'static str, String) {
    let Some(mirror) = &set.mirror else {
        return ("end mirror", String::new());
    };
    let source = mirror.source.clone().unwrap_or_default().sequencers;
    let object = format!("mirror/{} of {}", mirror.name, source.join(","));
    match mirror.is_closed {
        true => ("promote", object),
        false => ("set mirror", object),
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
        Some(Change::SetMirror(set)) if set.encoded_len() > LOCATION_BYTES_MAX => {
            return Err(invalid(
                "the addresses and paths of the mirror are too long",
            ));
        }
        Some(Change::SetMirror(set)) => return Ok(Kind::SetMirror(set)),
        None => return Err(invalid("the request has no change")),
    };
    if name.is_empty() || name.len() > NAME_BYTES_MAX {
        return Err(invalid("a pin's name has 1 to 255 bytes"));
    }
    Ok(kind)
}
