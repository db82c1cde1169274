//! `dfsctl mount --replace`: makes the keeper of a mount start a new mount process.

use std::path::Path;
use std::time::Duration;

use dfs_cli::mounts::{self, Request};
use dfs_cli::{Call, Exit, Failure, Outcome};
use serde_json::{Value, json};

/// The old process has 10 s for its unsaved bytes, and the new one needs a few round trips.
const REPLACED_WITHIN: Duration = Duration::from_secs(30);
const LOOK_EVERY: Duration = Duration::from_millis(50);

pub(super) async fn run(call: &Call, directory: &Path) -> Outcome {
    let what = format!("cannot replace the process of {}", directory.display());
    let directory = mounts::find(directory, &what)?;
    let shown = directory.display().to_string();
    let request = match call.options.dry_run {
        true => Request::State,
        false => Request::Replace,
    };
    let before = mounts::ask(call, &directory, request, &what).await?;
    if before["can_restart"] != true {
        let advice = format!("Run dfsctl umount {shown}, and mount it again");
        let why = "this needs Linux 6.9 or newer";
        return Err(Failure::new(Exit::State, what, why, advice));
    }
    let mut pid = Value::Null;
    let mut line = format!("would replace the process of {shown}");
    if !call.options.dry_run {
        let advice = format!("See its state with dfsctl why --mount {shown}");
        let replaced = until_replaced(call, &directory, &before, &what);
        let Ok(state) = call.env.timeout(REPLACED_WITHIN, replaced).await else {
            let why =
                "the old process cannot store its unsaved bytes, or the new one does not serve yet";
            return Err(Failure::new(Exit::TimedOut, what, why, advice));
        };
        let state = state?;
        if let Some(failure) = state["failure"].as_str() {
            let why = format!(
                "the installed program does not start ({failure}), so the build of the keeper serves"
            );
            let advice = "Install a build that works, and run the command again";
            return Err(Failure::new(Exit::Other, what, why, advice));
        }
        pid = state["process"].clone();
        line = format!("replaced the process of {shown}  mount process {pid}");
    }
    let fields = json!({ "directory": shown, "process": pid });
    call.output
        .result("Replaced", 0, fields, shown.as_bytes(), &line)
}

async fn until_replaced(
    call: &Call,
    directory: &Path,
    before: &Value,
    what: &str,
) -> Outcome<Value> {
    loop {
        call.env.sleep(LOOK_EVERY).await;
        let state = mounts::ask(call, directory, Request::State, what).await?;
        if state["is_serving"] == true && state["restarts"] != before["restarts"] {
            return Ok(state);
        }
    }
}
