//! `dfsctl mount --replace`: makes the keeper of a mount start a new mount process.

use std::io::{self, Read};
use std::path::Path;
use std::time::Duration;

use dfs_cli::mounts::{self, Request};
use dfs_cli::{Call, Exit, Failure, Outcome};
use dfs_wire::Code;
use prost::Message;
use serde_json::{Value, json};

use super::mount::Args;
use super::prepare::prepare;
use crate::keeper::records::Origin;

/// The keeper has 10 s to sign in, the old process has 10 s for its unsaved bytes, and the new one needs a few round trips.
const REPLACED_WITHIN: Duration = Duration::from_secs(30);
const LOOK_EVERY: Duration = Duration::from_millis(50);

pub(super) async fn run(call: &Call, directory: &Path) -> Outcome {
    let what = format!("cannot replace the process of {}", directory.display());
    let directory = mounts::find(directory, &what)?;
    let (shown, word) = (
        directory.display().to_string(),
        dfs_cli::quote::path_for_shell(&directory),
    );
    let request = match call.options.dry_run {
        true => Request::State,
        false => Request::Replace,
    };
    let before = mounts::ask(call, &directory, request, &what).await?;
    if before["can_restart"] != true {
        let advice = format!("Run dfsctl umount {word}, and mount it again");
        let why = "this needs Linux 6.9 or newer";
        return Err(Failure::new(Exit::State, what, why, advice));
    }
    let mut pid = Value::Null;
    let mut line = format!("would replace the process of {shown}");
    if !call.options.dry_run {
        let advice = format!("See its state with dfsctl why --mount {word}");
        let replaced = until_replaced(call, &directory, &before, &what);
        let Ok(state) = call.env.timeout(REPLACED_WITHIN, replaced).await else {
            let state = mounts::ask(call, &directory, Request::State, &what).await?;
            let why = match state["failure"].as_str().filter(|_| state["is_serving"] != true) {
                Some(failure) => format!("no mount process can start ({failure})"),
                None => "the old process cannot store its unsaved bytes, or the new one does not serve yet".into(),
            };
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
        // It is the program with which the directory was mounted, and need not be this one.
        if let Ok(program) = std::fs::read_link(format!("/proc/{pid}/exe")) {
            line = format!("{line}  {}", program.display());
        }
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
        if state["refusals"] != before["refusals"] {
            return Err(refused(what, &state["obstacle"]));
        }
        if state["is_serving"] == true && state["restarts"] != before["restarts"] {
            return Ok(state);
        }
    }
}

fn refused(what: &str, obstacle: &Value) -> Failure {
    let why = obstacle["why"].as_str().unwrap_or_default();
    let why = format!("a new process could not start ({why}), so the old one stays");
    let (exit, check) = match obstacle["is_denied"].as_bool() {
        Some(true) => (Exit::Denied, "the profile of the mount with dfsctl whoami"),
        _ => (
            Exit::State,
            "the cluster and the profile of the mount with dfsctl status",
        ),
    };
    let advice = format!("Check {check}, and run the command again");
    Failure::new(exit, what, why, advice)
}

/// Signs in as a new mount process would. It reads the note of the keeper, and prints one line of JSON if it fails.
pub(super) async fn rehearse(call: &Call, args: &Args) -> Outcome {
    let Err(failure) = Box::pin(sign_in(call, args)).await else {
        return Ok(());
    };
    let why = format!("{}: {}", failure.what, failure.why);
    let line = json!({ "why": why, "is_denied": failure.exit == Exit::Denied });
    call.output.raw(format!("{line}\n").as_bytes())?;
    call.output.flush()
}

async fn sign_in(call: &Call, args: &Args) -> Outcome {
    let read = call.env.blocking(read_origin).await;
    let origin = read.map_err(|error| Failure::local("serve", &args.directory, &error))?;
    let prepared = Box::pin(prepare(call, args, Some(&origin))).await?;
    // A caller without credentials may get this far.
    match Box::pin(prepared.cluster.fs.access()).await {
        Err(refusal) if refusal.code() == Code::Denied => Err(refusal.into()),
        _ => Ok(()),
    }
}

fn read_origin() -> io::Result<Origin> {
    let mut note = Vec::new();
    io::stdin().read_to_end(&mut note)?;
    Origin::decode(&note[..]).map_err(io::Error::other)
}
