//! Sends the pages of the change feed in a stream, as fast as its client reads them (FOLD-R8).
use std::sync::Arc;
use std::time::Duration;

use dfs_rpc::audit;
use dfs_rpc::caller::Caller;
use dfs_rpc::roles::Answers;
use dfs_wire::v1::view::View as Wanted;
use dfs_wire::{Code, Refusal, v1};
use tokio::sync::mpsc;

use super::config::DEADLINE_DEFAULT;
use super::hub::RoleHub;
use super::reads::records_too_late;
use super::{feed, pushed};
use crate::failure::stopped;

/// The time between two checkpoints. A consumer stores each one, and each may need the end of the log.
const CHECKPOINT_DEFAULT_US: u64 = 5_000_000;
const CHECKPOINT_MIN_US: u64 = 100_000;
const CHECKPOINT_MAX_US: u64 = 60_000_000;
/// The most actions and the most users of a filter, because each event is compared with all of them.
const FILTER_MAX: usize = 256;

pub(super) fn open(
    hub: &Arc<RoleHub>,
    caller: &Caller,
    asked: v1::FollowFeedRequest,
) -> Result<Answers<v1::FeedPage>, Refusal> {
    let invalid = |why: String| Refusal::new(Code::Invalid, "the request is not valid", why);
    if asked.actions.len().max(asked.users.len()) > FILTER_MAX {
        let why = format!("a filter names at most {FILTER_MAX} actions and as many users");
        return Err(invalid(why));
    }
    if asked.after.is_some() && asked.feed.as_ref().is_some_and(|it| it.from.is_some()) {
        let why = "`after` and `feed.from` both say where to begin";
        return Err(invalid(why.to_owned()));
    }
    let work = |pages| run(hub.clone(), caller.clone(), asked, pages);
    pushed::start(hub, caller, "feed", work)
}

async fn run(
    hub: Arc<RoleHub>,
    mut caller: Caller,
    mut asked: v1::FollowFeedRequest,
    pages: mpsc::Sender<v1::FeedPage>,
) -> Result<(), Refusal> {
    let mut request = asked.feed.take().unwrap_or_default();
    let every_us = match request.wait_us {
        0 => CHECKPOINT_DEFAULT_US,
        wait_us => wait_us.clamp(CHECKPOINT_MIN_US, CHECKPOINT_MAX_US),
    };
    // A stream with a cursor waits too, so that a replica that lags does not take the cursor for one in the future.
    let after = asked.after.and_then(|after| after.view);
    let after = after.unwrap_or(Wanted::Linearizable(true));
    let lsn = pushed::state(&hub, after).await?.moment().lsn + 1;
    request.from.get_or_insert_with(|| v1::FeedCursor {
        lsn,
        ..v1::FeedCursor::default()
    });
    let mut due = hub.env.now();
    loop {
        // A replica that is cut off from the log must not go on sending signs of life.
        let is_due = hub.env.now() >= due;
        let wanted = match is_due {
            true => Wanted::BoundedUs(every_us),
            false => Wanted::AtLeastLsn(0),
        };
        let snapshot = pushed::state(&hub, wanted).await?.snapshot;
        let folded_lsn = snapshot.stamp.lsn;
        caller = caller.renewed()?;
        let page = Box::pin(feed::page(&hub, snapshot, Some(&caller), &request));
        let page = hub.env.timeout(DEADLINE_DEFAULT, page).await;
        let mut page = page.unwrap_or_else(|_| Err(records_too_late()))?;
        page.events.retain(|event| selects(&asked, event));
        request.from.clone_from(&page.next);
        let next_lsn = page.next.as_ref().map_or(0, |next| next.lsn);
        let is_last = request.until_lsn.is_some_and(|last| next_lsn > last);
        if is_due || is_last || !page.events.is_empty() {
            note_read(&hub, &caller, &request, folded_lsn);
            pages.send(page).await.map_err(|_| stopped())?;
        }
        if is_last {
            return Ok(());
        }
        if is_due {
            due = hub.env.now() + Duration::from_micros(every_us);
        }
        if next_lsn > folded_lsn {
            pushed::await_record(&hub, next_lsn, due).await?;
        }
    }
}

fn selects(asked: &v1::FollowFeedRequest, event: &v1::FeedEvent) -> bool {
    (asked.actions.is_empty() || asked.actions.contains(&event.action))
        && (asked.users.is_empty() || asked.users.contains(&event.user))
}

/// Adds a page to the audit stream, like one that a client has requested.
fn note_read(hub: &RoleHub, caller: &Caller, request: &v1::FeedRequest, lsn: u64) {
    let root = v1::Path::default();
    let (action, path) = ("feed", request.path.as_ref().unwrap_or(&root));
    if let Some(gate) = &hub.gate {
        audit::read(gate, caller, audit::Read { action, path, lsn });
    }
}
