//! Answers requests for the change feed: waits for news, and reads the records of a page from the log (FOLD-R6).
use std::sync::Arc;
use std::time::Duration;

use dfs_log::{Event, Follow};
use dfs_rpc::caller::Caller;
use dfs_wire::{Code, Refusal, v1};
use prost::Message;

use super::gathered::Read;
use super::hub::RoleHub;
use super::streams::Body;
use crate::permit::Who;
use crate::read::{FeedQuery, FeedRange, LIST_AGAIN, Logged};
use crate::view::Snapshot;

/// The longest wait for news. It is short, so that a client soon notices a replica that has failed.
const WAIT_MAX: Duration = Duration::from_secs(1);
/// No further frame is read for a page after this many bytes of records, because all of them are in memory.
const RECORD_BYTES_MAX: usize = 4 << 20;

/// `snapshot` has everything that was acknowledged before the request.
pub(super) async fn answer(
    hub: Arc<RoleHub>,
    snapshot: Arc<Snapshot>,
    request: v1::FeedRequest,
    read: Read,
) {
    let stamp = snapshot.stamp;
    let left = read.deadline.saturating_duration_since(hub.env.now());
    let wait = Duration::from_micros(request.wait_us);
    let wait = wait.min(WAIT_MAX).min(left / 2);
    let user = read.reply.user.as_deref().cloned();
    let made = page(&hub, snapshot, request, user, wait);
    let made = hub.env.timeout(left, Box::pin(made)).await;
    let late = || {
        let why = "the log units did not send its records by the deadline";
        Refusal::new(Code::Unavailable, "the change feed", why)
    };
    match made.unwrap_or_else(|_| Err(late())) {
        Ok(page) => {
            let body = Body::Feed(page);
            read.reply.answer(stamp.lsn, stamp.log_time_us, body);
        }
        // Every refusal has an LSN. So clients can distinguish it from that of a build without a feed.
        Err(refusal) if refusal.get().lsn == 0 => read.reply.refuse(refusal.at(stamp.lsn)),
        Err(refusal) => read.reply.refuse(refusal),
    }
}

async fn page(
    hub: &RoleHub,
    mut snapshot: Arc<Snapshot>,
    request: v1::FeedRequest,
    user: Option<Caller>,
    wait: Duration,
) -> Result<v1::FeedPage, Refusal> {
    let from_lsn = request.from.unwrap_or_default().lsn;
    let wants_more = request.until_lsn.is_none_or(|last| last >= from_lsn);
    if wants_more && from_lsn == snapshot.stamp.lsn + 1 {
        let news = hub.published.at_least(from_lsn);
        if let Ok(newer) = hub.env.timeout(wait, news).await {
            snapshot = newer?;
        }
    }
    let (own, caller) = (snapshot.clone(), user.clone());
    let checked = hub.on_store(move || {
        let who = caller.as_ref().and_then(Who::of);
        let query = FeedQuery::new(&own, &request, who.as_ref())?;
        let range = query.range(&own)?;
        Ok::<_, Refusal>((query, range))
    });
    let (query, range) = checked.await??;
    let (records, end_lsn) = records(hub, from_lsn, &range).await.map_err(advised)?;
    let made = hub.on_store(move || {
        let who = user.as_ref().and_then(Who::of);
        query.page(&snapshot, &records, end_lsn, who.as_ref())
    });
    made.await?
}

/// Returns the records that took effect, and the first LSN that was not read.
async fn records(
    hub: &RoleHub,
    from_lsn: u64,
    range: &FeedRange,
) -> Result<(Vec<Logged>, u64), Refusal> {
    let (mut found, mut next, mut bytes) = (Vec::new(), from_lsn, 0);
    if from_lsn == range.end_lsn {
        return Ok((found, next));
    }
    let mut follower = hub.log.follow(from_lsn, Follow::default()).await?;
    loop {
        for event in follower.next().await?.events {
            let Event::Frame(at) = event else { continue };
            if at.first_lsn > next {
                return Err(damaged(next, "the log units left it out"));
            }
            let end = range.end_lsn.min(at.last_lsn() + 1);
            // FOLD-G1: the body of a void frame is never decoded.
            if !range.voids.iter().any(|it| it.first_lsn == at.first_lsn) {
                let bodies = at.frame.records().map_err(|e| damaged(next, e))?;
                for (lsn, body) in (at.first_lsn..end).zip(bodies) {
                    if lsn >= next {
                        bytes += body.len();
                        let record = v1::Record::decode(body).map_err(|e| damaged(lsn, e))?;
                        found.push(Logged { lsn, record });
                    }
                }
            }
            next = next.max(end);
            if next == range.end_lsn || bytes >= RECORD_BYTES_MAX {
                return Ok((found, next));
            }
        }
    }
}

/// The log may be trimmed above the floor. The usual advice, to use a later moment, would lose events.
fn advised(refusal: Refusal) -> Refusal {
    match refusal.code() {
        Code::Trimmed => refusal.advice(LIST_AGAIN),
        _ => refusal,
    }
}

fn damaged(lsn: u64, why: impl std::fmt::Display) -> Refusal {
    let what = format!("the record at LSN {lsn}");
    Refusal::new(Code::Corrupt, what, why.to_string())
}
