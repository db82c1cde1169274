//! A system for one test, with its own directory, port and profile. It is removed at the end of the test.
use crate::nodes::free_address;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use std::ffi::OsStr;
use std::fs::File;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use tempfile::TempDir;

/// How long a test waits for something that must happen.
pub(crate) const PATIENCE: Duration = Duration::from_secs(60);

pub(crate) struct System {
    scratch: TempDir,
}

/// The result of a command.
#[derive(Debug)]
pub(crate) struct Ended {
    pub(crate) code: i32,
    pub(crate) stdout: Vec<u8>,
    pub(crate) stderr: String,
}

impl System {
    /// Creates the directory. No process runs yet.
    pub(crate) fn new() -> System {
        let scratch = tempfile::tempdir().expect("a directory");
        System { scratch }
    }

    /// Runs `dev up` on a free port.
    pub(crate) fn up() -> System {
        let system = System::new();
        system.start("");
        system
    }

    /// Runs `dev up` on a port that stays free while the system is down, so that peers find it again.
    pub(crate) fn start(&self, flags: &str) -> Value {
        let address = free_address();
        let (_, port) = address.split_once(':').expect("a port");
        self.json(format!("dev up --port {port} {flags}").trim_end())
    }

    /// Returns a local path in the directory of this test.
    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.scratch.path().join(name)
    }

    pub(crate) fn write(&self, name: &str, bytes: impl AsRef<[u8]>) -> PathBuf {
        let path = self.path(name);
        std::fs::create_dir_all(path.parent().expect("it has one")).expect("made");
        std::fs::write(&path, bytes).expect("written");
        path
    }

    pub(crate) fn command<I>(&self, words: I) -> Command
    where
        I: IntoIterator<Item: AsRef<OsStr>>,
    {
        let mut command = Command::new(env!("CARGO_BIN_EXE_dfsctl"));
        command.args(words).env_clear();
        self.settle(&mut command);
        command.stdin(Stdio::null());
        command
    }

    /// Sets the directory and the profile of this test for a command.
    pub(crate) fn settle(&self, command: &mut Command) {
        command.current_dir(self.scratch.path());
        command.env("USER", "tester");
        command.env("DFSCTL_CONFIG", self.path("config.toml"));
        command.env("DFSCTL_DEV_DIR", self.path("dev"));
        // Thousands of short processes would each make the kernel clear huge pages.
        command.env("MIMALLOC_ALLOW_THP", "0");
        keep_coverage(command);
    }

    pub(crate) fn run<I>(&self, words: I) -> Ended
    where
        I: IntoIterator<Item: AsRef<OsStr>>,
    {
        Ended::of(self.command(words).output().expect("it runs"))
    }

    /// Runs a command that must succeed. Returns its output.
    pub(crate) fn ok<I>(&self, words: I) -> String
    where
        I: IntoIterator<Item: AsRef<OsStr>>,
    {
        let ended = self.run(words);
        assert_eq!(ended.code, 0, "{}", ended.stderr);
        String::from_utf8(ended.stdout).expect("text")
    }

    /// Runs commands that are separated by `; `, without questions, and returns the output of the last one.
    pub(crate) fn steps(&self, lines: &str) -> String {
        let run = |_, line: &str| self.ok(line.split(' ').chain(["-y"]));
        lines.split("; ").fold(String::new(), run)
    }

    /// Runs a command line that must succeed, with `-o json`.
    pub(crate) fn json(&self, line: &str) -> Value {
        serde_json::from_str(&self.ok(line.split(' ').chain(["-o", "json"]))).expect("JSON")
    }

    /// Does the same for a command whose exit code may report a problem, such as `status`.
    pub(crate) fn json_with_any_code(&self, line: &str) -> Value {
        let ended = self.run(line.split(' ').chain(["-o", "json"]));
        serde_json::from_slice(&ended.stdout).expect(&ended.stderr)
    }

    /// Runs a command that must be refused with this code, one error of three lines, and the line with its request
    /// id. Before that, a slow command may print what it waits for.
    pub(crate) fn refused<I>(&self, code: i32, words: I) -> String
    where
        I: IntoIterator<Item: AsRef<OsStr>>,
    {
        let ended = self.run(words);
        assert_eq!(ended.code, code, "{}", ended.stderr);
        let starts = ["error: ", "  why: ", "  do:  ", "  request_id "];
        let lines = ended.stderr.lines();
        let lines: Vec<&str> = lines
            .filter(|line| !line.starts_with("waiting: "))
            .collect();
        assert_eq!(lines.len(), starts.len(), "{}", ended.stderr);
        for (line, start) in lines.iter().zip(starts) {
            assert!(line.starts_with(start), "{line}");
            assert!(line.len() > start.len(), "`{line}` says nothing");
        }
        assert!(ended.stdout.is_empty(), "{:?}", ended.stdout);
        ended.stderr
    }

    /// Does the same for a command with a short `--timeout`. That also limits the search for the cluster, so the
    /// command is repeated until it has found it.
    pub(crate) fn refused_by_cluster(&self, code: i32, words: &[&str]) -> String {
        let begun = Instant::now();
        loop {
            let said = self.refused(code, words);
            if !said.contains("no cluster answers at") {
                return said;
            }
            assert!(begun.elapsed() < Duration::from_secs(60), "{said}");
        }
    }

    /// Connects to a process that has just been started. By default, a command looks for it for only five seconds.
    pub(crate) fn connect(&self, address: &str) {
        self.ok(["connect", address, "--timeout", "30s"]);
    }

    /// Restarts the system with the other copy of its directory. The first call only makes that copy.
    pub(crate) fn exchange_disks(&self) {
        self.ok(["dev", "down"]);
        let [dev, copy, aside] = ["dev", "other-disks", "aside"].map(|name| self.path(name));
        if !copy.exists() {
            copy_directory(&dev, &copy);
        }
        for (from, to) in [(&dev, &aside), (&copy, &dev), (&aside, &copy)] {
            std::fs::rename(from, to).expect("renamed");
        }
        self.ok(["dev", "up"]);
    }

    /// Suspends the process of `dev up` until the result is dropped.
    pub(crate) fn paused(&self) -> Paused {
        Paused::new(self.json("dev up")["pid"].as_u64().expect("a pid") as u32)
    }
}

/// Lets the process continue even if the test fails, so that it can be stopped.
pub(crate) struct Paused(Pid);

impl Paused {
    pub(crate) fn new(pid: u32) -> Paused {
        let pid = Pid::from_raw(pid as i32).expect("a pid");
        kill_process(pid, Signal::STOP).expect("it runs");
        Paused(pid)
    }
}

impl Drop for Paused {
    fn drop(&mut self) {
        let _ = kill_process(self.0, Signal::CONT);
    }
}

impl Ended {
    pub(crate) fn with_code(code: i32) -> Ended {
        Ended {
            code,
            stdout: Vec::new(),
            stderr: String::new(),
        }
    }

    pub(crate) fn of(output: Output) -> Ended {
        Ended {
            code: output.status.code().unwrap_or(-1),
            stdout: output.stdout,
            stderr: String::from_utf8_lossy(&output.stderr).into_owned(),
        }
    }
}

impl Drop for System {
    fn drop(&mut self) {
        // Even a test that has failed must leave no process running.
        if self.path("dev").exists() {
            let _ = self.command(["dev", "down", "-y"]).output();
        }
    }
}

/// Runs a command while a file is changed all the time. The command gets the number of changes so far.
pub(crate) fn meanwhile<T>(
    file: &Path,
    does: impl Fn(&File, u64) -> std::io::Result<()> + Sync,
    command: impl FnOnce() -> T,
) -> T {
    let file = File::options().write(true).open(file);
    let (file, is_over) = (file.expect("opened"), AtomicBool::new(false));
    std::thread::scope(|scope| {
        scope.spawn(|| {
            for times in 0.. {
                does(&file, times).expect("done");
                if is_over.load(Ordering::Relaxed) {
                    return;
                }
            }
        });
        let came = command();
        is_over.store(true, Ordering::Relaxed);
        came
    })
}

/// Pauses a polling loop for a third of the time since its start. Each attempt starts a process, so a
/// loop without pauses would use a whole core.
pub(crate) fn pause(begun: Instant) {
    dfs_env::hold_thread((begun.elapsed() / 3).min(Duration::from_secs(1)));
}

/// Calls `found` until it returns a value. Fails after [`PATIENCE`].
pub(crate) fn until<T>(what: &str, mut found: impl FnMut() -> Option<T>) -> T {
    let begun = Instant::now();
    loop {
        if let Some(value) = found() {
            return value;
        }
        assert!(begun.elapsed() < PATIENCE, "never {what}");
        pause(begun);
    }
}

/// Reports that the current test does not run on this machine. Unlike the output of a test that passes, this is always
/// printed.
pub(crate) fn skipped(why: &str) {
    let thread = std::thread::current();
    let test = thread.name().unwrap_or("a test");
    let _ = writeln!(std::io::stderr(), "skipped {test}: {why}"); // it may be closed
}

/// Returns the number after the last `lsn` in the output of a command.
pub(crate) fn lsn(printed: &str) -> u64 {
    let (_, behind) = printed.rsplit_once("lsn ").expect("a write says its LSN");
    let digits: String = behind.chars().take_while(char::is_ascii_digit).collect();
    digits.parse().expect("a number")
}

/// Copies a directory with all its attributes, as an operator would.
pub(crate) fn copy_directory(from: &Path, to: &Path) {
    let copied = Command::new("cp").arg("-a").args([from, to]).status();
    assert!(copied.expect("cp runs").success());
}

/// Asserts that two trees are equal, including links, modes and times.
pub(crate) fn assert_equal_trees(one: &Path, other: &Path) {
    assert_eq!(local_tree(one), local_tree(other));
}

/// Path, mode, time with nanoseconds, and the content or the target.
pub(crate) type Described = (PathBuf, u32, i64, i64, Vec<u8>);

/// Describes all entries of a local tree.
pub(crate) fn local_tree(top: &Path) -> Vec<Described> {
    let mut found = Vec::new();
    let mut todo = vec![top.to_path_buf()];
    while let Some(path) = todo.pop() {
        found.push(describe(top, &path));
        if path.is_dir() && !path.is_symlink() {
            let entries = std::fs::read_dir(&path).expect("listed");
            todo.extend(entries.map(|entry| entry.expect("read").path()));
        }
    }
    found.sort();
    found
}

fn describe(top: &Path, path: &Path) -> Described {
    use std::os::unix::ffi::OsStringExt;
    use std::os::unix::fs::MetadataExt;
    let metadata = std::fs::symlink_metadata(path).expect("there");
    let bytes = match (metadata.is_symlink(), metadata.is_file()) {
        (true, _) => std::fs::read_link(path)
            .expect("a link")
            .into_os_string()
            .into_vec(),
        (_, true) => std::fs::read(path).expect("a file"),
        _ => Vec::new(),
    };
    let below = path.strip_prefix(top).expect("below").to_path_buf();
    (
        below,
        metadata.mode(),
        metadata.mtime(),
        metadata.mtime_nsec(),
        bytes,
    )
}

/// Passes on where a program that measures its coverage writes it. Otherwise it would write into the test's directory.
pub(crate) fn keep_coverage(command: &mut Command) {
    const FILE: &str = "LLVM_PROFILE_FILE";
    command.envs(std::env::var_os(FILE).map(|file| (FILE, file)));
}
