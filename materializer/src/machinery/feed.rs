//! Answers requests for the change feed: waits for news, and reads the records of a page from the log (FOLD-R6).
use std::sync::Arc;
use std::time::Duration;

use dfs_rpc::caller::Caller;
use dfs_wire::{Code, Refusal, v1};

use super::hub::RoleHub;
use super::lineage;
use super::records::records_in;
use crate::permit::Who;
use crate::read::{FeedQuery, LIST_AGAIN, add_lineage, check_lineage};
use crate::view::Snapshot;

/// The longest wait for news. It is short, so that a client soon notices a replica that has failed.
const WAIT_MAX: Duration = Duration::from_secs(1);

/// `snapshot` has everything that was acknowledged before the request, whose deadline is `left` from now.
pub(super) async fn answer(
    hub: &RoleHub,
    mut snapshot: Arc<Snapshot>,
    user: Option<&Caller>,
    request: &v1::FeedRequest,
    left: Duration,
) -> Result<v1::FeedPage, Refusal> {
    let from_lsn = request.from.as_ref().map_or(0, |from| from.lsn);
    let wants_more = request.until_lsn.is_none_or(|last| last >= from_lsn);
    if wants_more && from_lsn == snapshot.stamp.lsn + 1 {
        let wait = Duration::from_micros(request.wait_us);
        let wait = wait.min(WAIT_MAX).min(left / 2);
        let news = hub.published.at_least(from_lsn);
        if let Ok(newer) = hub.env.timeout(wait, news).await {
            snapshot = newer?;
        }
    }
    page(hub, snapshot, user, request).await
}

/// Makes the next page from the records that `snapshot` has folded.
pub(super) async fn page(
    hub: &RoleHub,
    snapshot: Arc<Snapshot>,
    user: Option<&Caller>,
    request: &v1::FeedRequest,
) -> Result<v1::FeedPage, Refusal> {
    let from_lsn = request.from.as_ref().map_or(0, |from| from.lsn);
    let lineage = lineage::of(hub, &snapshot).await?;
    check_lineage(&lineage, request.from.unwrap_or_default())?;
    let (own, caller, request) = (snapshot.clone(), user.cloned(), request.clone());
    let checked = hub.read_entries(move || {
        let who = caller.as_ref().and_then(Who::of);
        let query = FeedQuery::new(&own, &request, who.as_ref())?;
        let range = query.range(&own)?;
        Ok::<_, Refusal>((query, range))
    });
    let (query, range) = checked.await??;
    let fetched = records_in(hub, from_lsn..range.end_lsn, &range.voids).await;
    let (fetched, caller) = (fetched.map_err(advised)?, user.cloned());
    let made = hub.read_entries(move || {
        let who = caller.as_ref().and_then(Who::of);
        query.page(&snapshot, &fetched.records, fetched.end_lsn, who.as_ref())
    });
    Ok(add_lineage(&lineage, made.await??))
}

/// The log may be trimmed above the floor. The usual advice, to use a later moment, would lose events.
fn advised(refusal: Refusal) -> Refusal {
    match refusal.code() {
        Code::Trimmed => refusal.advice(LIST_AGAIN),
        _ => refusal,
    }
}
