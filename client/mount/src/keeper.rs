//! The keeper holds the connection to the kernel and the notes of the mount process, and starts that process again when it
//! ends. It serves no call itself.

pub(crate) mod control;
mod process;
pub(crate) mod records;
mod rehearsal;

use std::fs::File;
use std::io::{self, Write};
use std::os::fd::AsFd;
use std::path::PathBuf;
use std::process::Child;
use std::sync::Arc;
use std::time::Duration;

use dfs_cli::{Exit, Failure, Outcome};
use dfs_env::Env;
use fuser::InitFlags;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use parking_lot::Mutex;
use prost::Message;
use serde_json::Value;

use crate::rules::notes::Notes;
use process::Process;
use records::{End, Origin, Record, Report};

/// The keeper cannot wait for the end of a process in the usual way (MOUNT-M6), so it looks this often.
const LOOK_EVERY: Duration = Duration::from_millis(100);
const LOOK_AT_START_EVERY: Duration = Duration::from_millis(20);
/// The pause after a process that did not get as far as serving, or that ended by itself within this time.
const START_AGAIN_AFTER: Duration = Duration::from_secs(1);
/// The keeper has just reached the cluster. So a first process that needs longer waits for a file below its own mount.
const FIRST_SERVES_WITHIN: Duration = Duration::from_secs(60);
/// The build of the keeper, even if its file was replaced.
pub(crate) const OWN_BUILD: &str = "/proc/self/exe";
const NOTIFY_RESEND: i32 = 7;

/// Returns a message to the kernel without a body: the error of a request, or a notification if `id` is 0.
pub(crate) fn header(code: i32, id: u64) -> Vec<u8> {
    let mut header = 16u32.to_ne_bytes().to_vec();
    header.extend(code.to_ne_bytes());
    header.extend(id.to_ne_bytes());
    header
}

/// Makes the kernel send all requests again that were read and not answered.
pub(crate) fn resend(mut device: &File) -> io::Result<()> {
    device.write_all(&header(NOTIFY_RESEND, 0))
}

/// The local files from which mount processes are started.
pub(crate) struct Launch {
    pub(crate) program: PathBuf,
    /// Relative paths in options and profiles begin here.
    pub(crate) working_directory: PathBuf,
    pub(crate) mounted: PathBuf,
}

pub(crate) struct Keeper {
    env: Env,
    device: File,
    launch: Launch,
    notes: Arc<Mutex<Notes>>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    origin: Origin,
    pid: u32,
    /// The installed program did not start, so the build of the keeper is used.
    uses_own_build: bool,
    /// The reason of the last start that has failed, until a process that has served ends.
    failure: Option<String>,
    is_replacing: bool,
    /// The number of requests to replace the process that were refused, and the reason of the last one.
    refusals: u64,
    obstacle: Value,
    is_ending: bool,
    /// Processes that have ended, and have a thread that still waits in the kernel.
    unreaped: Vec<Child>,
}

impl Keeper {
    pub(crate) fn new(env: Env, device: File, origin: Origin, launch: Launch) -> Keeper {
        Keeper {
            env,
            device,
            launch,
            notes: Arc::default(),
            state: Mutex::new(State {
                origin,
                ..State::default()
            }),
        }
    }

    /// Returns false after the mount has ended, or was aborted.
    pub(crate) fn is_connected(&self) -> bool {
        let mut device = [PollFd::new(self.device.as_fd(), PollFlags::empty())];
        poll(&mut device, PollTimeout::ZERO) != Ok(1)
    }

    /// Makes the mount process store its unsaved bytes and end. No other is started.
    pub(crate) fn end(&self) {
        self.state.lock().is_ending = true;
    }

    /// Linux can do this from 6.9 on.
    fn can_resend(&self) -> bool {
        self.state.lock().origin.greeting.offered & InitFlags::FUSE_HAS_RESEND.bits() != 0
    }

    fn is_serving(&self) -> bool {
        self.notes.lock().get(Report::key(0)).is_some()
    }

    /// Runs one process after the other until the mount ends. Calls `ready` when the first one serves. Run it on the main
    /// thread, because the processes are killed when the thread that has started them ends.
    pub(crate) async fn run(&self, ready: impl FnOnce()) -> Outcome {
        let mut ready = Some(ready);
        loop {
            let began = self.env.now();
            let watched = self.watch_one(&mut ready).await;
            let (has_served, noted) = (self.is_serving(), End::only(&self.notes.lock()));
            let is_final = has_served && noted.as_ref().is_some_and(|end| !end.is_replaced);
            let end = noted.unwrap_or_else(|| self.sudden_end(watched.err(), ready.is_none()));
            let is_over = self.state.lock().is_ending || !self.is_connected();
            if is_final || is_over || ready.is_some() || !self.can_resend() {
                return match end.why.is_empty() {
                    true => Ok(()),
                    false => Err(Failure::new(Exit::Other, end.what, end.why, end.advice)),
                };
            }
            if !end.is_replaced {
                tracing::warn!(why = %end.why, "the mount process is started again");
            }
            // The kernel sends a request again that has made the process crash.
            let was_brief = !end.is_replaced && self.env.now() < began + START_AGAIN_AFTER;
            self.prepare_next(has_served, end);
            if !has_served || was_brief {
                self.env.sleep(START_AGAIN_AFTER).await;
            }
        }
    }

    fn sudden_end(&self, error: Option<io::Error>, was_ready: bool) -> End {
        let advice = match was_ready {
            true => "Check the files that were open; all that was fsynced or closed is stored",
            false => "Try an empty directory, and add --foreground to see all messages",
        };
        End {
            what: format!("cannot serve {}", self.launch.mounted.display()),
            why: error.map_or("its process has ended without a message".into(), |it| {
                it.to_string()
            }),
            advice: advice.into(),
            ..End::default()
        }
    }

    fn prepare_next(&self, has_served: bool, end: End) {
        for key in [Report::key(0), End::key(0)] {
            self.notes.lock().set(key, None);
        }
        let mut state = self.state.lock();
        state.origin.generation += 1;
        state.is_replacing = false;
        state.uses_own_build = !(has_served || end.is_of_cluster || state.uses_own_build);
        state.failure = (!has_served).then(|| format!("{}: {}", end.what, end.why));
    }

    async fn watch_one(&self, ready: &mut Option<impl FnOnce()>) -> io::Result<()> {
        let mut process = self.start()?;
        let first_until = self.env.now() + FIRST_SERVES_WITHIN;
        let mut watched = Ok(());
        while !process.has_ended() {
            if self.is_serving() {
                if let Some(ready) = ready.take() {
                    ready();
                }
                self.tend(&process);
                if Box::pin(self.may_replace()).await && !process.has_ended() {
                    process.ask_to_leave();
                }
                self.env.sleep(LOOK_EVERY).await;
                continue;
            }
            if ready.is_some() && self.env.now() >= first_until {
                let why = "its process does not start; it may need a file below this directory";
                watched = Err(io::Error::other(why));
            }
            if watched.is_err() || self.state.lock().is_ending || !self.is_connected() {
                process.kill();
            }
            self.env.sleep(LOOK_AT_START_EVERY).await;
        }
        let child = process.finish().await;
        self.state.lock().unreaped.push(child);
        watched
    }

    fn tend(&self, process: &Process) {
        let mut state = self.state.lock();
        let waits = |child: &mut Child| matches!(child.try_wait(), Ok(None));
        state.unreaped.retain_mut(waits);
        // Without the connection, the process ends by itself, and also closes its session.
        if state.is_ending && self.is_connected() {
            process.ask_to_leave();
        }
    }

    /// Takes a request to replace the process, and returns whether there was one that can succeed.
    async fn may_replace(&self) -> bool {
        let is_asked = std::mem::take(&mut self.state.lock().is_replacing);
        if !is_asked {
            return false;
        }
        let origin = self.state.lock().origin.encode_to_vec();
        let directory = self.working_directory();
        let Some(obstacle) = rehearsal::obstacle(&self.env, &origin, &directory).await else {
            return true;
        };
        let mut state = self.state.lock();
        state.refusals += 1;
        state.obstacle = obstacle;
        false
    }

    /// Avoids a path below the mount, which would wait for the process that is being started.
    fn working_directory(&self) -> PathBuf {
        let directory = &self.launch.working_directory;
        match !directory.starts_with(&self.launch.mounted) && directory.exists() {
            true => directory.clone(),
            false => "/".into(),
        }
    }

    fn start(&self) -> io::Result<Process> {
        let (origin, uses_own_build) = {
            let state = self.state.lock();
            (state.origin.clone(), state.uses_own_build)
        };
        if origin.generation > 0 {
            resend(&self.device)?;
        }
        let origin = origin.encode_to_vec();
        self.notes.lock().set(Origin::key(0), Some(&origin[..]));
        // A path below the mount would wait for the process that is being started.
        let launch = &self.launch;
        let is_usable = |path: &PathBuf| !path.starts_with(&launch.mounted);
        let program = Some(launch.program.clone()).filter(|it| !uses_own_build && is_usable(it));
        let program = program.unwrap_or_else(|| OWN_BUILD.into());
        let process = Process::start(self, &program, &self.working_directory())?;
        self.state.lock().pid = process.pid();
        Ok(process)
    }
}
