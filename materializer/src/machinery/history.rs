//! Answers a page of the history of a path. The rules read the store, and this file fetches the records that they name.
use std::time::Duration;

use dfs_rpc::caller::Caller;
use dfs_wire::{Code, Refusal, v1};

use super::hub::RoleHub;
use super::records::record_at;
use super::views::Seen;
use crate::permit::Who;
use crate::read::History;

/// A page ends after this time. If the log is slow, a client would otherwise give up on every attempt for the same page.
const PAGE_TIME_MAX: Duration = Duration::from_millis(500);

pub(super) async fn page(
    hub: &RoleHub,
    seen: &Seen,
    user: Option<&Caller>,
    request: &v1::PathHistoryRequest,
) -> Result<v1::PathHistory, Refusal> {
    let ends = hub.env.now() + PAGE_TIME_MAX;
    let (state, caller, request) = (seen.clone(), user.cloned(), request.clone());
    let begun = hub.read_entries(move || {
        let who = caller.as_ref().and_then(Who::of);
        let mut history = History::begin(state.at()?, &who, &request)?;
        let changed = history.step(&state.snapshot, &who)?;
        Ok::<_, Refusal>((history, changed))
    });
    let mut reached = begun.await??;
    loop {
        let (mut history, changed) = reached;
        let Some(changed) = changed else {
            return Ok(history.into_page());
        };
        let record = match changed.record_lsn() {
            Some(lsn) => kept_record(hub, lsn).await?,
            None => None,
        };
        let is_late = hub.env.now() >= ends;
        let (snapshot, caller) = (seen.snapshot.clone(), user.cloned());
        let stepped = hub.read_entries(move || {
            let who = caller.as_ref().and_then(Who::of);
            history.describe(&snapshot, &who, &changed, record.as_ref())?;
            let changed = match is_late {
                true => None,
                false => history.step(&snapshot, &who)?,
            };
            Ok::<_, Refusal>((history, changed))
        });
        reached = stepped.await??;
    }
}

/// Returns `None` if the record was trimmed.
async fn kept_record(hub: &RoleHub, lsn: u64) -> Result<Option<v1::Record>, Refusal> {
    match record_at(hub, lsn).await {
        Err(refusal) if refusal.code() == Code::Trimmed => Ok(None),
        record => record.map(Some),
    }
}
