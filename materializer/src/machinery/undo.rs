//! Reads the log and the past for undo, restore and merges of branches, so that the loop only plans (FOLD-U2, FOLD-P5).
use std::ops::Range;
use std::sync::Arc;

use dfs_rpc::caller::Caller;
use dfs_wire::limits::UNDO_STEPS_MAX;
use dfs_wire::v1::view::View as Wanted;
use dfs_wire::{Code, Refusal, v1};
use tokio::time::Instant;

use super::hub::RoleHub;
use super::open::view_failed;
use super::permitted;
use super::records::records_in;
use crate::permit::Who;
use crate::plan::Earlier;
use crate::read::{self, Lister, UNDO_RECORDS_MAX, UndoQuery, Window};
use crate::view::Snapshot;

/// `snapshot` has everything that was acknowledged before the request.
pub(super) async fn page(
    hub: &RoleHub,
    snapshot: Arc<Snapshot>,
    user: Option<&Caller>,
    request: &v1::UndoListRequest,
) -> Result<v1::UndoPage, Refusal> {
    let (query, from_lsn) = (UndoQuery::new(&snapshot, request)?, request.from_lsn);
    let lsns = query.lsns();
    let read = async {
        // An undo must not begin if it cannot reach the oldest change.
        if request.records == 0 && from_lsn < lsns.start {
            newest(hub, &snapshot, from_lsn..from_lsn + 1).await?;
        }
        newest(hub, &snapshot, lsns.clone()).await
    };
    let (window, caller) = (read.await, user.cloned());
    let made = hub.read_entries(move || {
        let window = match window {
            Err(it) if it.code() == Code::Trimmed => return Err(query.trimmed(&snapshot)?),
            window => window?,
        };
        let lister = caller.as_ref().and_then(|caller| {
            let (sight, name) = (Who::of(caller)?, caller.name());
            Some(Lister { sight, name })
        });
        query.page(&snapshot, &window, lister.as_ref())
    });
    made.await?
}

/// Reads the last records of a range, as many as fit into memory.
async fn newest(
    hub: &RoleHub,
    snapshot: &Arc<Snapshot>,
    mut lsns: Range<u64>,
) -> Result<Window, Refusal> {
    let asked = v1::VoidsRequest {
        from_lsn: lsns.start,
        until_lsn: lsns.end,
    };
    let snapshot = snapshot.clone();
    let voids = hub.on_store(move || read::voids(&snapshot, &asked)).await?;
    let voids = voids.map_err(view_failed)?;
    loop {
        let fetched = records_in(hub, lsns.clone(), &voids.frames).await?;
        if fetched.end_lsn == lsns.end {
            return Ok(Window {
                first_lsn: lsns.start,
                records: fetched.records,
                known: voids.known_from_lsn..voids.known_until_lsn,
            });
        }
        lsns.start = lsns.end - (fetched.end_lsn - lsns.start).div_ceil(2);
    }
}

pub(super) async fn steps(
    hub: &RoleHub,
    op: v1::Undo,
    caller: &Caller,
) -> Result<Earlier, Refusal> {
    let invalid = |why: String| Refusal::new(Code::Invalid, "cannot undo changes", why);
    let place = |id: &v1::UndoStepId| (id.lsn, id.index);
    let is_ordered = op.steps.is_sorted_by(|a, b| place(a) > place(b));
    let (first, last) = match (op.steps.first(), op.steps.last()) {
        (Some(first), Some(last))
            if is_ordered && last.lsn > 0 && op.steps.len() <= UNDO_STEPS_MAX =>
        {
            (first.lsn, last.lsn)
        }
        _ => {
            let why = format!("a request needs 1 to {UNDO_STEPS_MAX} steps, the newest first");
            return Err(invalid(why));
        }
    };
    let snapshot = hub.published.at_least(first).await?;
    let lsns = last.max((first + 1).saturating_sub(UNDO_RECORDS_MAX))..first + 1;
    let (window, caller) = (newest(hub, &snapshot, lsns).await?, caller.clone());
    let read = hub.read_entries(move || Earlier::of_undo(&snapshot, &window, &op, &caller));
    read.await?
}

pub(super) async fn restored(
    hub: &RoleHub,
    op: v1::RestoreEntry,
    caller: &Caller,
    deadline: Instant,
) -> Result<Earlier, Refusal> {
    let view = Some(Wanted::AtLsn(op.lsn));
    let seen = hub.seen(&v1::View { view }, deadline).await?;
    if caller.restricted().is_some() {
        Box::pin(permitted::check_source(hub, &seen, caller, &op.source())).await?;
    }
    let caller = caller.clone();
    let read = hub.read_entries(move || Earlier::of_restore(seen.at()?, &op, &caller));
    read.await?
}

pub(super) async fn merged(
    hub: &RoleHub,
    op: Box<v1::MergeEntry>,
    caller: &Caller,
    deadline: Instant,
) -> Result<Earlier, Refusal> {
    let view = Some(Wanted::AtLsn(op.lsn));
    let seen = hub.seen(&v1::View { view }, deadline).await?;
    let caller = caller.clone();
    let read = hub.read_entries(move || Earlier::of_merge(seen.at()?, &op, &caller));
    read.await?
}
