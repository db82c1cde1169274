//! Explains a mount: shows which calls of programs wait, and for what.
use dfs_cli::exit::Exit;
use dfs_cli::failure::Outcome;
use dfs_cli::mounts::{self, Request};
use dfs_cli::{Call, figures, quote};
use serde_json::{Value, json};
use std::path::Path;
use std::time::Duration;

/// A mount process reports every second.
const SILENT_AFTER: Duration = Duration::from_secs(5);

pub(super) async fn why(call: &Call, directory: &Path) -> Outcome {
    let what = format!("cannot look at {}", directory.display());
    let directory = mounts::find_above(directory, &what)?;
    let mut state = mounts::ask(call, &directory, Request::State, &what).await?;
    let name = directory.as_os_str().as_encoded_bytes();
    let mut problem = problem(&state);
    if let Some(why) = text(&state["denied"]) {
        call.exit.add(Exit::Denied);
        problem = Some(format!("the cluster refuses its calls: {why}"));
        state["do"] = json!(format!(
            "put valid credentials of the same user into its profile, then run dfsctl mount --replace {}",
            quote::for_shell(name)
        ));
    } else if state["is_deleted"] == true {
        call.exit.add(Exit::NotFound);
        problem = Some("the directory or the branch that it shows was deleted".to_owned());
        state["do"] = json!(format!(
            "end it with dfsctl umount {}",
            quote::for_shell(name)
        ));
    } else if problem.is_some() {
        call.exit.add(Exit::Unavailable);
        if number(&state["waiting_for_cluster"]) > 0 && state["do"].is_null() {
            state["do"] = json!("see with dfsctl status whether the cluster can be reached");
        }
    }
    let verdict = problem.unwrap_or_else(|| match number(&state["waiting"]) {
        0 => "no call has waited for a second".to_owned(),
        count => format!("{} for locks", waiting(count)),
    });
    let verdict = format!("{}: {verdict}", quote::shown(name));
    let mut lines = vec![verdict.clone()];
    lines.extend(text(&state["do"]).map(|act| format!("  do: {act}")));
    let (process, keeper) = (&state["process"], &state["keeper"]);
    lines.push(format!(
        "  mount process {process}, keeper {keeper}, {}, {} unsaved",
        figures::count(number(&state["restarts"]), "restart", "restarts"),
        figures::bytes(number(&state["unsaved_bytes"])),
    ));
    let failure = text(&state["failure"]);
    lines.extend(failure.map(|why| format!("  an earlier start has failed: {why}")));
    lines.extend(state["calls"].as_array().into_iter().flatten().map(line_of));
    if let Some(fields) = state.as_object_mut() {
        fields.insert("verdict".into(), json!(verdict));
    }
    call.output.data("Why", 0, state, name, &lines.join("\n"))
}

fn number(value: &Value) -> u64 {
    value.as_u64().unwrap_or(0)
}

fn text(value: &Value) -> Option<String> {
    value.as_str().map(quote::one_line)
}

fn waiting(count: u64) -> String {
    figures::count(count, "call waits", "calls wait")
}

/// A wait for a lock is no problem of the mount.
fn problem(state: &Value) -> Option<String> {
    let silent = Duration::from_micros(number(&state["silent_us"]));
    if state["is_serving"] != true {
        return Some("all calls wait, because its process is starting".to_owned());
    }
    if silent >= SILENT_AFTER {
        let span = figures::span(silent);
        return Some(format!("its process has not reported for {span}"));
    }
    let count = number(&state["waiting_for_cluster"]);
    let why = text(&state["why"]).map_or_else(String::new, |why| format!(": {why}"));
    (count > 0).then(|| format!("{} for the cluster{why}", waiting(count)))
}

fn line_of(call: &Value) -> String {
    let [name, path, awaited] =
        ["call", "path", "waits_for"].map(|field| text(&call[field]).unwrap_or_default());
    let span = figures::span(Duration::from_micros(number(&call["waited_us"])));
    let pid = &call["pid"];
    format!("  {name} {path}  thread {pid}  has waited {span} for {awaited}")
}
