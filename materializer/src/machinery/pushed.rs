//! Runs a stream in which the materializer sends changes as they happen (FOLD-R8, FOLD-R9).
//!
//! Each stream has a task of the role, so it ends with the role even if its client reads nothing. The task holds no snapshot
//! while it waits for the client.
use std::sync::Arc;
use std::time::Duration;

use dfs_rpc::audit;
use dfs_rpc::caller::Caller;
use dfs_rpc::roles::Answers;
use dfs_wire::v1::view::View as Wanted;
use dfs_wire::{Code, Refusal, v1};
use futures::StreamExt;
use tokio::sync::mpsc;
use tokio::time::Instant;

use super::config::{DEADLINE_DEFAULT, PUSHED_STREAMS_MAX};
use super::hub::RoleHub;
use super::reads::too_late;
use super::views::Seen;
use crate::failure::stopped;

/// A stream looks at a busy log at most this often, so that it handles many records at a time.
const PAUSE: Duration = Duration::from_millis(2);

/// Starts the task of a stream. `kind` names it in the audit stream. The stream ends without a refusal only if `work` does.
pub(super) fn start<T, F>(
    hub: &RoleHub,
    caller: &Caller,
    kind: &'static str,
    work: impl FnOnce(mpsc::Sender<T>) -> F,
) -> Result<Answers<T>, Refusal>
where
    T: Send + 'static,
    F: Future<Output = Result<(), Refusal>> + Send + 'static,
{
    let Ok(place) = Arc::clone(&hub.pushed_streams).try_acquire_owned() else {
        let why = format!("this materializer already serves {PUSHED_STREAMS_MAX} of them");
        let refusal = Refusal::new(Code::Unavailable, "a stream of changes", why);
        return Err(refusal.advice("Ask another materializer"));
    };
    // The task makes the next message while the last one waits for the client.
    let (sender, receiver) = mpsc::channel(1);
    let (work, caller) = (Box::pin(work(sender.clone())), caller.clone());
    let task = hub.env.spawn(kind, async move {
        let ended = tokio::select! {
            biased;
            () = sender.closed() => Ok(()),
            ended = work => ended,
        };
        drop(place);
        ended.inspect_err(|why| audit::note_denial(&caller, kind, why))
    });
    let messages = futures::stream::unfold(Some((receiver, task)), |open| async move {
        let (mut receiver, task) = open?;
        if let Some(message) = receiver.recv().await {
            return Some((Ok(message), Some((receiver, task))));
        }
        let ended = task.await.unwrap_or_else(|_| Err(stopped()));
        ended.err().map(|why| (Err(why), None))
    });
    Ok(messages.boxed())
}

/// Waits for a state, as long as a read without a deadline does.
pub(super) async fn state(hub: &RoleHub, wanted: Wanted) -> Result<Seen, Refusal> {
    let view = v1::View { view: Some(wanted) };
    let seen = Box::pin(hub.seen(&view, hub.env.now() + DEADLINE_DEFAULT));
    let seen = hub.env.timeout(DEADLINE_DEFAULT, seen).await;
    seen.unwrap_or_else(|_| Err(too_late()))
}

/// Waits until this LSN is folded, or until `due`.
pub(super) async fn await_record(hub: &RoleHub, lsn: u64, due: Instant) -> Result<(), Refusal> {
    let folded = async {
        hub.env.sleep(PAUSE).await;
        hub.published.at_least(lsn).await.map(drop)
    };
    let left = due.saturating_duration_since(hub.env.now());
    hub.env.timeout(left, folded).await.unwrap_or(Ok(()))
}
