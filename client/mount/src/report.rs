//! Tells the keeper which calls wait, and why. `dfsctl why --mount` shows this.

use std::cell::RefCell;
use std::convert::Infallible;
use std::path::Path;
use std::time::Duration;

use dfs_cli::{Call, Stop, quote};
use dfs_wire::{Code, Refusal};
use serde_json::{Value, json};

use crate::keeper::records::{Newest, Report};
use crate::mount::Mount;
use crate::rules::table::ROOT;
use crate::running::Begun;

const REPORT_EVERY: Duration = Duration::from_secs(1);
/// Younger calls are not listed.
const WAITS_AFTER_US: u64 = 1_000_000;
const LISTED_MAX: usize = 64;
/// Each search for the cause costs a call to every member.
const DIAGNOSE_EVERY: Duration = Duration::from_secs(10);

/// The first report tells the keeper that this process serves.
pub(crate) async fn run(call: &Call, mount: &Mount, directory: &Path) -> Infallible {
    let cause = RefCell::new(None);
    tokio::select! {
        never = report(mount, directory, &cause) => never,
        never = diagnose(call, mount, directory, &cause) => never,
        never = check_usable(mount) => never,
    }
}

async fn report(mount: &Mount, directory: &Path, cause: &RefCell<Option<Stop>>) -> Infallible {
    loop {
        let report = Report {
            wall_us: mount.env.wall_us(),
            fields: fields(mount, directory, cause.borrow().as_ref()).to_string(),
        };
        mount.noting.put(0, &report);
        let seen = mount.fs.newest_record();
        let (lsn, log_time_us) = (seen.lsn, seen.log_time_us);
        mount.noting.put(0, &Newest { lsn, log_time_us });
        mount.noting.flush();
        mount.env.sleep(REPORT_EVERY).await;
    }
}

async fn diagnose(
    call: &Call,
    mount: &Mount,
    directory: &Path,
    cause: &RefCell<Option<Stop>>,
) -> Infallible {
    loop {
        let is_stuck = waiting(mount).iter().any(|it| !it.awaits_lock);
        let (found, pause) = match is_stuck {
            true => (
                Box::pin(cause_of(call, mount, directory)).await,
                DIAGNOSE_EVERY,
            ),
            false => (None, REPORT_EVERY),
        };
        *cause.borrow_mut() = found;
        mount.env.sleep(pause).await;
    }
}

async fn cause_of(call: &Call, mount: &Mount, directory: &Path) -> Option<Stop> {
    if let Some(stop) = call.connections.stop().await {
        return Some(stop);
    }
    // The cluster may be healthy, but older than the mount remembers it.
    let before = mount.fs.older_answers();
    mount.env.sleep(REPORT_EVERY).await;
    let directory = quote::path_for_shell(directory);
    (mount.fs.older_answers() > before).then(|| Stop {
        what: "it answers with an older state than this mount has seen".into(),
        act: format!(
            "if the cluster was rewound, or restored from an older copy, end the programs that use the mount, run dfsctl umount {directory}, and mount it again"
        ),
        is_partial: false,
    })
}

/// Finds out whether calls fail because of the whole mount. It asks only after a failure, and while the fault lasts.
async fn check_usable(mount: &Mount) -> Infallible {
    loop {
        mount.env.sleep(REPORT_EVERY).await;
        let is_due = mount.with(|it| std::mem::take(&mut it.is_suspect) || it.unusable.is_some());
        if is_due {
            let fault = Box::pin(fault_of(mount)).await;
            mount.with(|state| state.unusable = fault);
        }
    }
}

async fn fault_of(mount: &Mount) -> Option<Refusal> {
    let root = mount.place(ROOT).ok()?;
    let refusal = Box::pin(root.fs.stat(&root.at, root.when())).await.err()?;
    match refusal.code() {
        Code::NotFound => Some(refusal),
        // The user may only lack a permission. Every caller who is admitted can read the users.
        Code::Denied => {
            let refusal = Box::pin(mount.fs.access()).await.err()?;
            (refusal.code() == Code::Denied).then_some(refusal)
        }
        _ => None,
    }
}

/// Returns the calls that wait for the cluster first, and then the oldest.
fn waiting(mount: &Mount) -> Vec<Begun> {
    let now_us = mount.env.elapsed_us();
    let mut calls: Vec<Begun> = mount.calls.lock().values().map(|it| it.begun).collect();
    calls.retain(|it| now_us >= it.at_us + WAITS_AFTER_US);
    calls.sort_by_key(|it| (it.awaits_lock, it.at_us));
    calls
}

fn fields(mount: &Mount, directory: &Path, cause: Option<&Stop>) -> Value {
    let calls = waiting(mount);
    let describe = |call: &Begun| {
        let path = mount.with(|state| state.table.path_of(call.ino));
        let path = directory.join(&*String::from_utf8_lossy(&path));
        let awaited = match call.awaits_lock {
            true => "a lock",
            false => "the cluster",
        };
        json!({
            "call": call.kind.name(), "path": path.display().to_string(), "pid": call.pid,
            "waited_us": mount.env.elapsed_us() - call.at_us, "waits_for": awaited,
        })
    };
    let listed: Vec<Value> = calls.iter().take(LISTED_MAX).map(describe).collect();
    let stuck = calls.iter().filter(|it| !it.awaits_lock).count();
    let cause = cause.filter(|_| stuck > 0);
    let refused = || mount.fs.held_up().map(|refusal| refusal.to_string());
    let why = cause.map(|it| it.what.clone()).or_else(refused);
    let act = cause.map(|it| &it.act).filter(|it| !it.is_empty());
    let unsaved = mount.with(|it| it.unsaved_bytes);
    let (denied, unusable) = mount.with(|state| (state.denied.clone(), state.unusable.clone()));
    let is_deleted = unusable
        .as_ref()
        .is_some_and(|it| it.code() == Code::NotFound);
    let denied = denied.or(unusable.filter(|_| !is_deleted).map(|it| it.to_string()));
    json!({
        "calls": listed, "waiting": calls.len(), "waiting_for_cluster": stuck,
        "why": why, "do": act, "unsaved_bytes": unsaved, "denied": denied,
        "is_read_only": mount.options.is_read_only, "is_deleted": is_deleted,
    })
}
