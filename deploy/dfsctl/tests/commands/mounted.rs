//! Checks the promises of the mount. A script makes the system calls, so that a mount that hangs cannot hang this process.
use crate::system::{System, pause, skipped};
use rustix::process::{Pid, Signal, kill_process, kill_process_group};
use std::fs::{File, read_dir, read_to_string};
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

const SCRIPT: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/../../client/mount/tests/semantics.py"
);
/// This leaves the script time to name a few checks that hang.
const ENDS_WITHIN: Duration = Duration::from_secs(420);
const NOT_ALLOWED: i32 = 77;

/// Ends the script and its mounts, also after a panic.
struct Running<'a> {
    system: &'a System,
    script: Child,
    server: Pid,
}

impl Drop for Running<'_> {
    fn drop(&mut self) {
        if let Ok(None) = self.script.try_wait() {
            let _ = kill_process_group(Pid::from_child(&self.script), Signal::KILL);
        }
        let _ = kill_process(self.server, Signal::CONT);
        for found in read_dir(self.system.path("mounts"))
            .into_iter()
            .flatten()
            .flatten()
        {
            // Reading a directory might hang.
            let note = found.path();
            if note.extension().is_none_or(|ending| ending != "pid") {
                continue;
            }
            let pid = read_to_string(&note).ok().and_then(|it| it.parse().ok());
            if let Some(pid) = pid.and_then(Pid::from_raw) {
                let _ = kill_process(pid, Signal::KILL);
            }
            let mut umount = self.system.command(["umount", "--force"]);
            let _ = umount.arg(note.with_extension("")).output();
        }
        let _ = self.script.wait();
    }
}

#[test]
fn every_promise_of_the_mount_holds() {
    let system = System::new();
    let up = system.ok(["dev", "up", "--port", "0", "-o", "json"]);
    let up: serde_json::Value = serde_json::from_str(&up).expect("JSON");
    let server = up["pid"].as_i64().expect("a process id") as i32;
    let output = File::create(system.path("output")).expect("made");
    let mut command = Command::new("python3");
    command
        .env_clear()
        .envs(std::env::var_os("PATH").map(|path| ("PATH", path)));
    system.settle(&mut command);
    command.env("HOME", system.path("home")); // with it, paths of options are expanded
    command.args([SCRIPT, env!("CARGO_BIN_EXE_dfsctl"), &server.to_string()]);
    command.stdin(Stdio::null()).process_group(0);
    command
        .stdout(output.try_clone().expect("cloned"))
        .stderr(output);
    let Ok(script) = command.spawn() else {
        return skipped("python3 is not installed");
    };
    let mut running = Running {
        system: &system,
        script,
        server: Pid::from_raw(server).expect("not 0"),
    };
    let (begun, mut ended) = (Instant::now(), None);
    while ended.is_none() && begun.elapsed() < ENDS_WITHIN {
        pause(begun);
        ended = running.script.try_wait().expect("it is a child");
    }
    let read = |name: &str| read_to_string(system.path(name)).unwrap_or_default();
    let (output, log) = (read("output"), read("mounts.log"));
    match ended.and_then(|status| status.code()) {
        Some(0) if output.is_empty() => {}
        Some(0 | NOT_ALLOWED) => skipped(output.trim()),
        code => panic!("{code:?}\n{output}\n{log}"),
    }
}

#[test]
fn only_a_directory_is_mounted_and_only_a_mount_is_unmounted() {
    let system = System::up();
    system.write("local/file", "bytes");
    system.ok(["put", "local/file", "/file"]);
    let said = system.refused(2, ["mount", "/file", "local"]);
    assert!(said.contains("/file is a file"), "{said}");
    let said = system.refused(3, ["mount", "/missing", "local"]);
    assert!(said.contains("cannot mount /missing"), "{said}");
    system.refused(3, ["mount", "missing"]);
    system.refused(3, ["umount", "local"]);
    let said = system.ok(["mount", "local", "--dry-run"]);
    assert!(said.starts_with("would mount / at /"), "{said}");
}

#[test]
fn a_mount_that_would_hide_its_profile_or_its_ca_is_refused_at_once() {
    let system = System::new();
    system.write("local/file", "bytes");
    std::os::unix::fs::symlink("local", system.path("link")).expect("made");
    let profile = "[profiles.own]\nsequencers = ['127.0.0.1:1']\ntls.ca = 'link/ca.pem'\n";
    system.write("config.toml", profile);
    for (address, directory, hidden) in [("/", ".", "config.toml"), ("own:/", "local", "ca.pem")] {
        let said = system.refused(2, ["mount", address, directory, "--dry-run"]);
        assert!(
            said.contains("would hide") && said.contains(hidden),
            "{said}"
        );
    }
}
