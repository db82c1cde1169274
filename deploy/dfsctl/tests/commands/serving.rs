//! Tests `dfsctl serve` from the view of its operator: its log, and the signals that end it.
use crate::system::System;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use std::cell::Cell;
use std::io::{BufRead, BufReader};
use std::process::{Child, ChildStderr, Command, Stdio};
use std::sync::mpsc::sync_channel;
use std::time::Duration;

/// Returns the log lines of a process until it ends or logs nothing for a minute. So a test that waits for a missing
/// line fails instead of hanging.
pub(crate) fn logged(stderr: ChildStderr) -> impl Iterator<Item = Value> {
    let (line, lines) = sync_channel(64);
    std::thread::spawn(move || {
        let mut output = BufReader::new(stderr).lines().map_while(Result::ok);
        // The test has ended. The rest of the log is still read, so that the process does not block.
        while let Some(Ok(())) = output.next().map(|text| line.send(text)) {}
        output.for_each(drop);
    });
    std::iter::from_fn(move || {
        let line = lines.recv_timeout(Duration::from_secs(60)).ok()?;
        Some(serde_json::from_str(&line).unwrap_or_else(|e| panic!("{e}: {line}")))
    })
}

/// Returns the next line whose message contains `what`.
pub(crate) fn said(lines: &mut impl Iterator<Item = Value>, what: &str) -> Value {
    let is_it = |line: &Value| {
        let message = line["fields"]["message"].as_str();
        message.is_some_and(|message| message.contains(what))
    };
    lines.find(is_it).unwrap_or_else(|| panic!("no `{what}`"))
}

/// Returns whether the process ignores SIGHUP, which is the lowest bit of the kernel's mask.
fn ignores_hang_up(child: &Child) -> bool {
    let status = std::fs::read_to_string(format!("/proc/{}/status", child.id()));
    let status = status.expect("it runs");
    let ignored = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    let ignored = u64::from_str_radix(ignored.expect("a line").trim(), 16);
    ignored.expect("a number") & 1 == 1
}

/// `nohup` ignores SIGHUP before it starts the program, which must not change this.
#[test]
fn every_line_is_json_and_nohup_means_what_it_says() {
    let system = System::new();
    let toml = "dir = \"d\"\nlisten = \"127.0.0.1:0\"\nmetrics = \"127.0.0.1:0\"\n";
    system.write("node.toml", toml);
    let mut command = Command::new("/bin/sh");
    command.env_clear();
    system.settle(&mut command);
    let program = env!("CARGO_BIN_EXE_dfsctl");
    let line = format!("trap '' HUP; exec {program} serve --config node.toml");
    command.args(["-c", &line]).stderr(Stdio::piped());
    let mut serving = command.spawn().expect("it runs");
    // Another task logs this line, so it may come before or after the next two.
    let (leads, has_led) = ("this sequencer is the leader", Cell::new(false));
    let note = |line: &Value| has_led.set(has_led.get() || line["fields"]["message"] == leads);
    let mut lines = logged(serving.stderr.take().expect("piped")).inspect(note);
    let serves = said(&mut lines, "serving sequencer, unit, materializer");
    assert_eq!(serves["fields"]["node_id"], 1, "{serves}");
    said(&mut lines, "metrics on http://127.0.0.1:");
    if !has_led.get() {
        said(&mut lines, leads);
    }
    assert!(ignores_hang_up(&serving), "it caught what nohup ignores");
    kill_process(Pid::from_child(&serving), Signal::TERM).expect("it runs");
    said(&mut lines, "stopping because of SIGTERM");
    said(&mut lines, "stopped");
    let ended = serving.wait().expect("it ended");
    assert_eq!(ended.code(), Some(0));
}
