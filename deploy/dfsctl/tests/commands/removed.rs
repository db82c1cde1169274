//! Tests a removed unit whose process is started again, for example by a reboot.
use crate::nodes::{Serving, first, free_address};
use crate::serving::{logged, said};
use crate::system::{System, pause};
use serde_json::Value;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::process::Stdio;
use std::time::{Duration, Instant};

fn start(system: &System) -> (Serving, impl Iterator<Item = Value>) {
    let mut command = system.command(["serve", "--config", "unit.toml"]);
    command.stdout(Stdio::null()).stderr(Stdio::piped());
    let mut serving = Serving(command.spawn().expect("it runs"));
    let lines = logged(serving.0.stderr.take().expect("piped"));
    (serving, lines)
}

fn readyz(address: &str) -> String {
    let mut stream = TcpStream::connect(address).expect("it listens");
    let ask = format!("GET /readyz HTTP/1.1\r\nhost: {address}\r\nconnection: close\r\n\r\n");
    stream.write_all(ask.as_bytes()).expect("asked");
    let mut answer = String::new();
    stream.read_to_string(&mut answer).expect("answered");
    answer
}

/// Retries, because a new unit has not reported its data yet.
fn until_done(system: &System, words: [&str; 3]) {
    let begun = Instant::now();
    loop {
        let ended = system.run(words);
        if ended.code == 0 {
            return;
        }
        assert!(begun.elapsed().as_secs() < 90, "{words:?}: {ended:?}");
        pause(begun);
    }
}

#[test]
fn a_removed_unit_that_starts_again_says_so_once() {
    let system = System::up();
    let (known, metrics) = (first(&system), free_address());
    let (dir, listen) = (system.path("unit"), free_address());
    let text = format!(
        "dir = {dir:?}\nlisten = {listen:?}\nmetrics = {metrics:?}\nroles = [\"unit\"]\nsequencers = [{known:?}]\n"
    );
    system.write("unit.toml", text);
    let (serving, lines) = start(&system);
    system.ok(["node", "wait", "unit/2", "--for", "live"]);
    until_done(&system, ["node", "drain", "unit/2"]);
    until_done(&system, ["node", "remove", "unit/2"]);
    drop((serving, lines));
    let (serving, mut lines) = start(&system);
    let output = said(&mut lines, "the sequencer refuses this unit");
    assert_eq!(output["level"], "WARN", "{output}");
    let advice = "with the profile of that cluster";
    assert!(output.to_string().contains(advice), "{output}");
    let ready = readyz(&metrics);
    assert!(ready.contains("it was removed"), "{ready}");
    // The unit keeps retrying, at first a dozen times a second.
    let begun = Instant::now();
    while begun.elapsed() < Duration::from_secs(2) {
        pause(begun);
        readyz(&metrics);
    }
    drop(serving);
    let more: Vec<Value> = lines.collect();
    assert!(more.len() < 5, "{more:?}");
}
