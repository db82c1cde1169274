//! Lets calls to the disk fail, below all libraries, while a system works. Its roles must open again, and nothing may
//! be lost. `dfs-chaos disk-errors` does the same with each role of a cluster, hundreds of times.
use crate::host::{Host, live_units, problem};
use crate::nodes::{Serving, free_address};
use crate::system::{System, pause, skipped};
use rustix::process::{Pid, Signal, kill_process};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

/// The calls that fail, with the number of the call within a thread, and the error. Only files get such calls, so no
/// socket fails.
const POINTS: [(&str, u32, &str); 5] = [
    ("fdatasync", 3, "EIO"),
    ("pwritev", 2, "ENOSPC"),
    ("fsync", 1, "EIO"),
    ("pwritev", 5, "EDQUOT"),
    ("fdatasync", 1, "ENOSPC"),
];
/// The time for a call to be made. Each kind is made several times a second, but the machine may be busy.
const MADE_WITHIN: Duration = Duration::from_secs(90);

fn can_trace() -> bool {
    let mut strace = Command::new("strace");
    strace.args(["-o", "/dev/null", "-e", "trace=none", "true"]);
    let traces = strace.output().is_ok_and(|tried| tried.status.success());
    if !traces {
        skipped("there is no strace, or it may not trace");
    }
    traces
}

/// Lets one call of the process fail. Returns the line of strace that shows it.
fn fail_once(
    process: u32,
    (call, nth, error): (&str, u32, &str),
    seen: &Path,
    work: impl Fn(),
) -> String {
    let mut strace = Command::new("strace");
    strace
        .args(["-f", "-y", "-qq", "-e", "signal=none", "-o"])
        .arg(seen);
    strace.arg(format!("--trace={call}"));
    strace.arg(format!("--inject={call}:error={error}:when={nth}"));
    strace
        .args(["-p", &process.to_string()])
        .stderr(Stdio::null());
    let mut strace = Serving(strace.spawn().expect("it runs"));
    let begun = Instant::now();
    loop {
        let printed = std::fs::read_to_string(seen).unwrap_or_default();
        if let Some(failed) = printed.lines().find(|line| line.ends_with("(INJECTED)")) {
            let_go(process);
            strace.0.wait().expect("it ends");
            return failed.to_owned();
        }
        assert!(
            begun.elapsed() < MADE_WITHIN,
            "no {call} in time: {printed}"
        );
        work();
    }
}

/// Ends the tracer of a process, if there is one. If the process ends at the same time as strace, strace can hang,
/// and the process with it. So strace is killed if it does not end.
fn let_go(process: u32) {
    let tracer = || {
        let status = std::fs::read_to_string(format!("/proc/{process}/status")).ok()?;
        let tracer = status
            .lines()
            .find_map(|line| line.strip_prefix("TracerPid:"))?;
        Pid::from_raw(tracer.trim().parse().ok()?)
    };
    let Some(id) = tracer() else { return };
    let _ = kill_process(id, Signal::TERM); // the tracer may have ended with the process
    let begun = Instant::now();
    while tracer() == Some(id) {
        if begun.elapsed() > Duration::from_secs(2) {
            let _ = kill_process(id, Signal::KILL);
            return;
        }
        std::thread::yield_now();
    }
}

fn has_ended(serving: &mut Serving) -> bool {
    serving.0.try_wait().expect("asked").is_some()
}

/// Until a process has joined, only its own sequencer can accept it.
#[test]
fn a_start_goes_on_after_the_journal_could_not_be_written() {
    if !can_trace() {
        return;
    }
    for nth in 2..=7 {
        let system = System::new();
        let (dir, address) = (system.path("data"), free_address());
        let text = format!("dir = {dir:?}\nlisten = {address:?}\n");
        let (config, seen) = (system.write("all.toml", text), system.path("seen"));
        let mut command = Command::new("strace");
        system.settle(&mut command);
        command.args([
            "-D",
            "-I2",
            "-f",
            "-qq",
            "-e",
            "signal=none",
            "--trace=pwritev",
            "-o",
        ]);
        command
            .arg(&seen)
            .arg(format!("--inject=pwritev:error=EIO:when={nth}"));
        command
            .args([env!("CARGO_BIN_EXE_dfsctl"), "serve", "--config"])
            .arg(&config);
        command
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::null());
        let mut serving = Serving(command.spawn().expect("it runs"));
        let begun = Instant::now();
        let failed =
            || std::fs::read_to_string(&seen).is_ok_and(|printed| printed.contains("(INJECTED)"));
        while !failed() {
            assert!(begun.elapsed() < MADE_WITHIN, "pwritev {nth} is not made");
            pause(begun);
            let asked = ["status", "--sequencers", &address, "--timeout", "100ms"];
            drop(system.run(asked)); // the process need not answer yet
        }
        let_go(serving.0.id());
        let mkdir = ["mkdir", "-p", "/d", "--sequencers", &address, "--timeout"];
        let mkdir = |within| system.run(mkdir.into_iter().chain([within]));
        let made = (!has_ended(&mut serving)).then(|| mkdir("30s"));
        let made = match made {
            Some(made) if made.code == 0 || !has_ended(&mut serving) => made,
            // The process has ended with an error. A service manager restarts it.
            _ => {
                let mut again = system.command(["serve", "--config"]);
                again.arg(&config).stdin(Stdio::null());
                again.stdout(Stdio::null()).stderr(Stdio::null());
                let _again = Serving(again.spawn().expect("it runs"));
                mkdir("60s")
            }
        };
        assert_eq!(made.code, 0, "after pwritev {nth}: {}", made.stderr);
    }
}

#[test]
fn a_system_goes_on_after_calls_into_its_disk_have_failed() {
    if !can_trace() {
        return;
    }
    let system = System::new();
    let (dir, address) = (system.path("data"), free_address());
    let roles = r#"["sequencer", "unit", "materializer"]"#;
    let text = format!("dir = {dir:?}\nlisten = {address:?}\nroles = {roles}\n");
    let config = system.write("all.toml", text);
    let mut command = system.command(["serve", "--config"]);
    command
        .arg(config)
        .stdout(Stdio::null())
        .stderr(Stdio::null());
    let mut serving = Serving(command.spawn().expect("it runs"));
    system.connect(&address);
    for (n, point) in POINTS.into_iter().enumerate() {
        let seen = system.path(&format!("seen-{n}"));
        // Requests may be refused while the disk fails.
        let work = || drop(system.run(["mkdir", "-p", "/busy", "--timeout", "2s"]));
        let failed = fail_once(serving.0.id(), point, &seen, work);
        let begun = Instant::now();
        loop {
            let made = system.run(["mkdir", "-p", &format!("/after-{n}"), "--timeout", "30s"]);
            if made.code == 0 {
                break;
            }
            // A full disk refuses requests immediately, and accepts them again once there is space.
            let is_full = made.code == 10 && begun.elapsed() < MADE_WITHIN;
            assert!(is_full, "after {failed}: {}", made.stderr);
        }
        assert_eq!(serving.0.try_wait().expect("asked"), None, "after {failed}");
    }
    let listed = system.ok(["ls", "-o", "name", "/"]);
    let made = listed.lines().filter(|name| name.starts_with("/after-"));
    assert_eq!(made.count(), POINTS.len(), "{listed}");
}

/// The configuration and the directory of the process are right, so the only advice is to check the disk.
#[test]
fn a_disk_that_fails_is_named_until_it_serves_again() {
    if !can_trace() {
        return;
    }
    let mut host = Host::new();
    host.units(&["one", "two", "three"]);
    let is_well =
        |status: &serde_json::Value| status["health"] == "healthy" && live_units(status) == 3;
    host.until("a primary", is_well);
    let process = host.process("two");
    let mut strace = Command::new("strace");
    strace.args(["-f", "-qq", "-e", "signal=none", "-o", "/dev/null"]);
    strace.args([
        "--trace=fdatasync,fsync",
        "--inject=fdatasync,fsync:error=EIO",
    ]);
    strace.args(["-p", &process.to_string()]);
    let mut strace = Serving(strace.stderr(Stdio::null()).spawn().expect("it runs"));
    let dir = host.system.path("two/unit-1").display().to_string();
    let said = "Input/output error";
    let status = host.until("the disk is named", |status| {
        drop(
            host.system
                .run(["mkdir", "-p", "/busy/now", "--timeout", "5s"]),
        );
        drop(host.system.run(["rm", "-r", "/busy", "--timeout", "5s"]));
        problem(status, said).is_some()
    });
    let printed = problem(&status, said).expect("it was there");
    let (what, act) = (printed["what"].to_string(), printed["do"].to_string());
    assert!(what.contains(&dir) && act.contains(&dir), "{printed}");
    let problems = status["problems"].to_string();
    assert!(
        !problems.contains("units =") && !problems.contains("--lost"),
        "{problems}"
    );
    let_go(process);
    strace.0.wait().expect("it ends");
    host.until("all is well again", is_well);
}
