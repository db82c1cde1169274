//! The trace of a command: begins its root span, and hands its spans to the cluster when the command ends.
use crate::call::Call;
use crate::exit::Exit;
use crate::messages::say;
use dfs_rpc::trace::{Span, Who, ring};
use futures::future::join_all;
use std::time::Duration;

/// From this duration on people ask for the reason. For faster commands that succeed, no spans are sent.
const SLOW: Duration = Duration::from_millis(100);
/// The longest time for sending the spans. It allows two round trips around the world, and is hardly noticed.
const LEFT_WITHIN: Duration = Duration::from_millis(300);

/// The message after a command was interrupted.
const INTERRUPTED: &str = "interrupted: what was reported is done, and perhaps more; run the command again to do the rest";

/// Runs a command as one request. `verb` follows `cannot` in messages. If the command was slow or failed, its spans
/// are handed to the cluster, for `why`.
pub async fn request(call: &Call, verb: &'static str, command: impl Future<Output = Exit>) -> Exit {
    call.messages.set_verb(verb);
    let began = call.env.now();
    let span = Span::root(&call.env, call.trace_id, "cli.command", Who::CLI);
    let span = span.with("command", verb);
    let exit = Box::pin(span.run(command)).await;
    if exit != Exit::Done {
        span.set("exit", exit as u8);
    }
    if let Some(cause) = call.connections.cause() {
        span.set("cause", cause);
    }
    drop(span);
    let slow = call.env.now().saturating_duration_since(began) >= SLOW;
    if slow || exit != Exit::Done {
        tell(call, call.trace_id).await;
    }
    exit
}

/// Returns the command that has run longest in this process. In a batch, this is most likely the one that hangs.
pub fn running() -> Option<u128> {
    ring::oldest_open_root()
}

/// Reports that `call` was interrupted, and how to finish or undo it. Also prints the id with which to ask what the
/// `running` command was waiting for.
pub async fn interrupted(call: &Call, running: Option<u128>) {
    match call.messages.relative_moment() {
        Some((ago, lsn)) => say(&format!("{INTERRUPTED}, with {lsn} in place of {ago}")),
        None => say(INTERRUPTED),
    }
    call.tell_undo();
    if let Some(trace_id) = running {
        say(&format!("  request_id {trace_id:032x}"));
        tell(call, trace_id).await;
    }
}

async fn tell(call: &Call, trace_id: u128) {
    let spans = ring::last_spans_of(trace_id, call.env.now());
    let connectors = call.connections.connectors();
    let sent = connectors.iter().map(|connector| async {
        if let Err(refusal) = connector.leave_spans(trace_id, &spans).await {
            tracing::debug!(%refusal, "the cluster does not keep the spans of this command");
        }
    });
    let _in_time = call.env.timeout(LEFT_WITHIN, join_all(sent)).await;
}
