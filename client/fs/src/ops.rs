//! Each operation has its own file. This file has their shared parts: sending requests, and refusing answers of the
//! wrong kind.

mod access;
pub(crate) mod append;
mod archiving;
mod as_new;
pub(crate) mod branch;
mod can;
mod checkpoints;
pub(crate) mod checksum;
mod confirm_time;
mod convert;
pub(crate) mod copy;
pub(crate) mod copy_range;
pub(crate) mod digest;
mod exchange;
pub(crate) mod feed;
pub(crate) mod file_version;
mod gather;
pub(crate) mod history;
mod hold;
mod in_session;
pub(crate) mod kept_storage;
mod link;
pub(crate) mod list;
pub(crate) mod locate;
mod lock;
pub(crate) mod lost_groups;
mod make_directory;
mod make_special;
pub(crate) mod objects;
mod older_build;
mod pins;
pub(crate) mod policy;
pub(crate) mod read;
mod read_only;
mod references;
pub(crate) mod remove;
mod removed_files;
mod rename;
pub(crate) mod resolve;
pub(crate) mod restore_path;
mod resumed;
mod rules;
pub(crate) mod safeguard;
pub(crate) mod search;
mod set_acl;
pub(crate) mod set_attr;
mod set_times;
mod set_xattr;
mod settings;
mod shards;
pub(crate) mod space;
pub(crate) mod space_below;
pub(crate) mod stat;
mod state_snapshot;
pub(crate) mod status;
mod store_again;
mod stored_bytes;
mod symlink;
mod test;
mod truncate;
pub(crate) mod undo;
mod voids;
pub(crate) mod write;
mod write_in_pieces;
pub(crate) mod write_ranges;

use std::fmt::Display;

use dfs_wire::v1::answer::Body;
use dfs_wire::v1::mutate;
use dfs_wire::v1::request::Op;
use dfs_wire::{Code, Refusal, v1};

pub(crate) use older_build::too_old;

use crate::address::Address;
use crate::dialog::view_of;
use crate::entry::{Committed, Seen};
use crate::fs::Fs;
use crate::operation::Operation;
use crate::when::When;

impl Fs {
    pub(crate) fn view(&self, when: When) -> Option<v1::View> {
        Some(when.to_wire(self.consistency))
    }

    /// Sends a read. `pick` takes the body of the answer, or returns `None` if it is of another kind. `Mismatch`: the
    /// materializer is too old for the request.
    pub(crate) async fn ask<T>(
        &self,
        what: &str,
        op: Op,
        pick: impl FnOnce(Body) -> Option<T>,
    ) -> Result<Seen<T>, Refusal> {
        let (may_be_unknown, view) = (older_build::may_be_unknown(&op), view_of(&op));
        let answer = match self.shared.dialog.read(op).await {
            Err(refusal) if may_be_unknown => {
                return Err(Box::pin(self.explain_unknown(what, view, refusal)).await);
            }
            answered => answered.map_err(older_build::advise_upgrade)?,
        };
        let value = answer
            .body
            .and_then(pick)
            .ok_or_else(|| unexpected_answer(what))?;
        Ok(Seen {
            lsn: answer.lsn,
            log_time_us: answer.log_time_us,
            value,
        })
    }

    /// Runs an operation of several steps, so that all steps are in one trace, or none.
    pub async fn as_one<T>(
        &self,
        kind: &'static str,
        steps: impl Future<Output = Result<T, Refusal>>,
    ) -> Result<T, Refusal> {
        self.shared.dialog.operation(kind).covers(steps).await
    }

    pub(crate) async fn mutate(&self, at: &Address, op: mutate::Op) -> Result<Committed, Refusal> {
        if at.known().is_some() {
            return Box::pin(self.mutate_known(at, op)).await;
        }
        // Follows the links on the way.
        match self.mutate_there(at, op.clone()).await {
            Err(refusal) if refusal.code() == Code::WrongKind => {
                let led = || self.mutation_past_links(op.clone(), refusal.clone());
                let op = Box::pin(self.at_one_moment(When::Head, led)).await?;
                Box::pin(self.mutate_there(at, op)).await
            }
            answered => answered,
        }
    }

    /// `what` names the object in refusals made here.
    pub(crate) async fn mutate_there(
        &self,
        what: &(dyn Display + Sync),
        mut op: mutate::Op,
    ) -> Result<Committed, Refusal> {
        let has_defaults = self.makes_new && self.give_defaults(&mut op);
        let is_of_pin = matches!(op, mutate::Op::ChangePin(_));
        let mutate = v1::Mutate {
            op: Some(op),
            if_lsn: self.if_lsn,
            mode_not_chosen: has_defaults || self.mode_not_chosen,
            owner_is_copied: self.copies_owners && !has_defaults,
            operation: self.operation.as_ref().map(Operation::id),
            stream: self
                .stream_step
                .as_ref()
                .map(|it| Box::new(it.step.clone())),
        };
        if let Some(stepping) = &self.stream_step {
            Box::pin(stepping.turn.take()).await;
        }
        if !self.dry_run {
            self.operation.iter().for_each(Operation::note_sent);
            let answered = self.mutate_stored(what, mutate).await;
            self.note_upload(answered.is_ok());
            if let Some(operation) = &self.operation {
                operation.note_answer(&answered, is_of_pin);
            }
            return answered.map_err(older_build::advise_upgrade);
        }
        let planned = self.ask("a plan", Op::Plan(Box::new(mutate)), |body| match body {
            Body::Done(done) => Some(done),
            _ => None,
        });
        let done = Box::pin(planned).await?.value;
        Ok(Committed {
            entries: done.entries,
            undo_outcome: done.undo_outcome(),
            ..Committed::default()
        })
    }
}

pub(crate) fn unexpected_answer(what: &str) -> Refusal {
    let why = "the materializer sent another kind of answer: its version differs";
    Refusal::new(Code::Mismatch, what, why)
}
