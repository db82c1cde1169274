//! Sends changes that name extents, and stores these again if their group was frozen (FOLD-B1).
use std::fmt::Display;

use dfs_wire::v1::mutate::Op;
use dfs_wire::{Refusal, v1};

use crate::entry::Committed;
use crate::fs::Fs;

/// The number of attempts. A group is frozen no sooner than 20 s after it was closed, so this many are hardly ever needed.
const TRIES_MAX: u32 = 8;

impl Fs {
    pub(super) async fn mutate_stored(
        &self,
        what: &(dyn Display + Sync),
        mut mutate: v1::Mutate,
    ) -> Result<Committed, Refusal> {
        let (session, only) = (&self.shared.session, self.only_session);
        for _ in 1..TRIES_MAX {
            if extents_of(&mut mutate).is_none() {
                break;
            }
            let refusal = match session.mutate(what, mutate.clone(), only).await {
                Err(refusal) if !refusal.get().frozen_groups.is_empty() => refusal,
                answered => return answered,
            };
            if let Some(extents) = extents_of(&mut mutate) {
                let frozen = &refusal.get().frozen_groups;
                let stored = Box::pin(self.storing().store_again(extents, frozen)).await;
                *extents = stored.map_err(|it| lost_upload(what, it))?;
            }
        }
        session.mutate(what, mutate, only).await
    }
}

/// No file has these extents yet, so no repair has copied them.
fn lost_upload(what: &dyn Display, refusal: Refusal) -> Refusal {
    if !refusal.is_data_loss() {
        return refusal;
    }
    let why = format!("some of its bytes were lost during the upload: {refusal}");
    Refusal::new(refusal.code(), what.to_string(), why)
        .advice("Store it again; nothing was changed")
}

/// Returns the extents that a change adds; `None`: it adds none.
fn extents_of(mutate: &mut v1::Mutate) -> Option<&mut Vec<v1::ExtentRef>> {
    let content = match mutate.op.as_mut()? {
        Op::Commit(commit) => &mut commit.content,
        Op::Append(append) => &mut append.content,
        Op::Splice(splice) => &mut splice.content,
        Op::WriteRanges(write) => &mut write.content,
        Op::ChangeObject(object) => &mut object.content,
        _ => return None,
    };
    let extents = &mut content.as_mut()?.extents;
    (!extents.is_empty()).then_some(extents)
}
