//! `dfsctl dev down`: stops a development system in order.
use super::directory::DevDirectory;
use super::keys;
use super::name::Name;
use super::process::{Server, server_of};
use dfs_cli::options::local_path;
use dfs_cli::profile::{self, Profiles};
use dfs_cli::quote;
use dfs_cli::{Answering, Call, Exit, Failure, Outcome, answering, ask};
use rustix::io::Errno;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::json;
use std::path::PathBuf;
use std::time::Duration;

/// The time for a stop. An orderly stop takes at most 5 s, and a busy machine may need some more.
const STOPPED_WITHIN: Duration = Duration::from_secs(8);
const KNOWN_WITHIN: Duration = Duration::from_secs(1);
const LOOK_EVERY: Duration = Duration::from_millis(10);

#[derive(clap::Args, Debug)]
#[command(
    after_help = "The data is kept: dfsctl dev up continues with it. If no system runs, there is \
        nothing to do. Without --dir, the command fails with exit code 11 if the profile refers to a system \
        in another directory.

If an encrypted system has lost its master key or its key files, a stop may lose all its data. The command then \
        warns and asks first; without a terminal it needs -y.

Examples:
  dfsctl dev down
  dfsctl dev down --dir /data/dfs"
)]
pub(crate) struct Args {
    /// Data directory; default: $DFSCTL_DEV_DIR, or ~/.local/share/dfsctl/dev
    #[arg(long, value_name = "DIR", value_parser = local_path())]
    dir: Option<PathBuf>,
}

pub(crate) async fn run(call: &Call, args: Args) -> Outcome {
    let is_named = args.dir.is_some();
    let directory = DevDirectory::new(args.dir)?;
    let server = match is_named {
        true => server(call, &directory).await?,
        false => meant_server(call, &directory).await?,
    };
    if server == Server::Nobody {
        return tell(call, &directory, "does not run", None);
    }
    let Server::Process(process) = server else {
        return Err(unknown(&directory));
    };
    let shown_pid = u32::try_from(process.as_raw_nonzero().get()).ok();
    let begun = call.env.now();
    let has_lost_keys = keys::warn_if_lost(call, &directory, shown_pid).await;
    // A process that hangs does not make the command wait twice.
    let left = (begun + STOPPED_WITHIN).saturating_duration_since(call.env.now());
    if call.options.dry_run {
        return tell(call, &directory, "would be stopped", shown_pid);
    }
    if has_lost_keys {
        let question = "stop the system? Without a copy of its keys, all its data is lost";
        ask::confirm(question, call.options.yes)?;
    }
    stop(call, &directory, process, left).await?;
    tell(call, &directory, "is stopped", shown_pid)
}

async fn stop(call: &Call, directory: &DevDirectory, process: Pid, within: Duration) -> Outcome {
    let (server, pid) = (Server::Process(process), process.as_raw_nonzero());
    // During a question, the process may have ended, and its id may belong to another program now.
    if server_of(directory)? != server {
        return Ok(());
    }
    match kill_process(process, Signal::TERM) {
        // The process has already ended.
        Ok(()) | Err(Errno::SRCH) => {}
        Err(error) => return Err(Failure::local("stop", directory.path(), &error.into())),
    }
    let gone = call.env.timeout(within, async {
        while server_of(directory)? == server {
            call.env.sleep(LOOK_EVERY).await;
        }
        Ok(())
    });
    match gone.await {
        Ok(gone) => gone,
        Err(_) => {
            let what = format!("the system in {} still runs", directory.path().display());
            let why = format!("process {pid} does not end");
            let advice = format!("kill -9 {pid}; this never damages data");
            Err(Failure::new(Exit::TimedOut, what, why, advice))
        }
    }
}

/// Finds the process of the default directory. Fails if the profile refers to a system in another one.
async fn meant_server(call: &Call, directory: &DevDirectory) -> Outcome<Server> {
    let mut found = server(call, directory).await?;
    if found == Server::Nobody {
        let what = format!("no system runs in {}", directory.path().display());
        let checked = refuse_another(call, &what).await;
        // The answer may have come from this system, if it has just started.
        found = server(call, directory).await?;
        if found == Server::Nobody {
            return checked.map(|()| found);
        }
    }
    if let Err(other) = Name::of(call).check_meant(directory, "down") {
        // If another system answers, its directory is known.
        refuse_another(call, &other.what).await?;
        return Err(other);
    }
    Ok(found)
}

/// Finds the process to stop. If it is starting or ending at this moment, it is unknown for a short time.
async fn server(call: &Call, directory: &DevDirectory) -> Outcome<Server> {
    let known = call.env.timeout(KNOWN_WITHIN, async {
        loop {
            match server_of(directory)? {
                Server::Unknown => call.env.sleep(LOOK_EVERY).await,
                known => return Ok(known),
            }
        }
    });
    known.await.unwrap_or(Ok(Server::Unknown))
}

fn unknown(directory: &DevDirectory) -> Failure {
    let what = format!("cannot stop {}", directory.path().display());
    let why = "a process uses it, but it is not certain which one: no process was stopped";
    let lock = directory.lock_path();
    let advice = format!(
        "Stop the dfsctl process that has {0} open: lsof {0} shows it",
        quote::path_for_shell(&lock)
    );
    Failure::new(Exit::State, what, why, advice)
}

/// Refuses with `what` if the system that commands reach has another directory.
async fn refuse_another(call: &Call, what: &str) -> Outcome {
    let name = Name::of(call).profile;
    let profiles = Profiles::load(&profile::path()?)?;
    let Some(profile) = profiles.profiles.get(&name) else {
        return Ok(());
    };
    let Answering::Cluster {
        address,
        directory: place,
    } = answering(&call.env, profile).await
    else {
        return Ok(());
    };
    let (why, advice) = match place.as_str() {
        "" => (
            format!(
                "the profile \"{name}\" refers to a system at {address}, which runs in another directory"
            ),
            "Name its directory: dfsctl dev down --dir DIR".into(),
        ),
        _ => (
            format!(
                "the profile \"{name}\" refers to a system at {address}, which runs in {place}"
            ),
            format!(
                "To stop that system: dfsctl dev down --dir {}",
                quote::for_shell(place.as_bytes())
            ),
        ),
    };
    Err(Failure::new(Exit::State, what, why, advice))
}

fn tell(call: &Call, directory: &DevDirectory, how: &str, pid: Option<u32>) -> Outcome {
    let path = directory.path().display().to_string();
    let line = format!("system {how}  data {path}");
    let fields = json!({ "dir": path, "pid": pid, "state": how });
    call.output
        .result("DevSystem", 0, fields, path.as_bytes(), &line)
}
