//! Answers `dfsctl why --mount` and `dfsctl mount --replace`.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use dfs_cli::mounts::{Connection, Request};
use serde_json::{Map, Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{UnixListener, UnixStream};

use super::Keeper;
use super::records::{Record, Report};

/// The keeper of an earlier mount with the same number may still be ending.
const TRY_AGAIN_AFTER: Duration = Duration::from_millis(100);
/// Commands are answered one after the other, so none may take long.
const TALKS_WITHIN: Duration = Duration::from_secs(1);

/// Serves until the mount ends, because the kernel then gives its number to another one.
pub(crate) async fn serve(keeper: Arc<Keeper>, connection: Connection) {
    let mut listener = None;
    while keeper.is_connected() {
        listener = listener.or_else(|| UnixListener::bind(connection.socket()).ok());
        let accepted = match &listener {
            Some(listener) => keeper.env.timeout(TALKS_WITHIN, listener.accept()).await,
            None => Ok(Err(io::ErrorKind::AddrInUse.into())),
        };
        match accepted {
            Ok(Ok((stream, _))) => {
                let talk = answer(&keeper, stream, connection.owner);
                let _ = keeper.env.timeout(TALKS_WITHIN, talk).await; // the command reports a failure
            }
            Ok(Err(_)) => keeper.env.sleep(TRY_AGAIN_AFTER).await,
            Err(_) => {}
        }
    }
}

async fn answer(keeper: &Keeper, mut stream: UnixStream, owner: u32) -> io::Result<()> {
    // An abstract socket has no permissions, and the answer has names of files.
    if ![0, owner].contains(&stream.peer_cred()?.uid()) {
        return Ok(());
    }
    let request = stream.read_u8().await?;
    let state = state_of(keeper).to_string();
    if request == Request::Replace as u8 && keeper.can_resend() {
        keeper.state.lock().is_replacing = true;
    }
    stream.write_all(state.as_bytes()).await
}

fn state_of(keeper: &Keeper) -> Value {
    let can_restart = keeper.can_resend();
    // The report is deleted before the generation is raised, so it is never that of an earlier process.
    let state = keeper.state.lock();
    let report = Report::only(&keeper.notes.lock());
    let reported = report.as_ref().map(|it| serde_json::from_str(&it.fields));
    let reported: Map<String, Value> = reported.and_then(Result::ok).unwrap_or_default();
    let failure = state.failure.as_ref();
    let failure = failure.filter(|_| state.uses_own_build || report.is_none());
    let now_us = keeper.env.wall_us();
    let mut all = json!({
        "keeper": std::process::id(), "process": state.pid, "restarts": state.origin.generation,
        "can_restart": can_restart, "is_serving": report.is_some(), "failure": failure,
        "refusals": state.refusals, "obstacle": state.obstacle,
        "silent_us": report.as_ref().map(|it| now_us.saturating_sub(it.wall_us)),
    });
    if let Some(fields) = all.as_object_mut() {
        fields.extend(reported);
    }
    all
}
