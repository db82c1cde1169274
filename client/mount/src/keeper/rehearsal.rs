//! Finds out whether a new mount process could sign in, before the present one is asked to end. Otherwise all calls would
//! wait for a process that cannot start.

use std::io::{self, Read, Write};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use dfs_env::Env;
use serde_json::{Value, json};

use super::OWN_BUILD;
use crate::commands::words_with;

/// The keeper does not watch the mount process during this time.
const ENDS_WITHIN: Duration = Duration::from_secs(10);
const LOOK_EVERY: Duration = Duration::from_millis(10);

/// Returns the obstacle, with the fields `why` and `is_denied`. Only a new process reads the profile again.
pub(super) async fn obstacle(env: &Env, origin: &[u8], directory: &Path) -> Option<Value> {
    match rehearse(env, origin, directory).await {
        Ok(line) => serde_json::from_str(&line).ok(),
        Err(error) => Some(json!({ "why": error.to_string(), "is_denied": false })),
    }
}

async fn rehearse(env: &Env, origin: &[u8], directory: &Path) -> io::Result<String> {
    let mut child = Command::new(OWN_BUILD)
        .args(words_with("--rehearse"))
        .current_dir(directory)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .spawn()?;
    // The note and the answer both fit into a pipe.
    if let Some(mut input) = child.stdin.take() {
        let _ = input.write_all(origin); // the process reports a note that is incomplete
    }
    let until = env.now() + ENDS_WITHIN;
    while child.try_wait()?.is_none() {
        if env.now() >= until {
            child.kill()?;
            child.wait()?;
            return Err(io::Error::other("the cluster does not answer"));
        }
        env.sleep(LOOK_EVERY).await;
    }
    let mut line = String::new();
    if let Some(mut output) = child.stdout.take() {
        output.read_to_string(&mut line)?;
    }
    Ok(line)
}
