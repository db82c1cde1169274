//! Pauses, follows and cancels jobs.
use crate::encoded::noise;
use crate::host::{Host, live_units};
use crate::system::{Ended, System, pause};
use serde_json::Value;
use std::io::{BufRead, BufReader, Read};
use std::process::{Child, Stdio};
use std::time::{Duration, Instant};

const WITHIN: Duration = Duration::from_secs(60);

/// Repeats a command until it succeeds and prints this text.
fn until(system: &System, command: &[&str], text: &str) {
    let begun = Instant::now();
    loop {
        let ended = system.run(command.iter().copied());
        let printed = String::from_utf8_lossy(&ended.stdout).into_owned();
        if ended.code == 0 && printed.contains(text) {
            return;
        }
        assert!(begun.elapsed() < WITHIN, "{command:?}: {ended:?}");
        pause(begun);
    }
}

/// Starts `job watch`. Its first report shows that it has found the job.
fn watch(system: &System, job: &str) -> Child {
    start_waiting(system, ["job", "watch", job])
}

fn start_waiting(system: &System, words: [&str; 3]) -> Child {
    let mut command = system.command(words);
    command.stdout(Stdio::null()).stderr(Stdio::piped());
    let mut watching = command.spawn().expect("it runs");
    let reports = watching.stderr.as_mut().expect("piped");
    reports.read_exact(&mut [0]).expect("it reports");
    watching
}

#[test]
fn a_drain_is_paused_cancelled_and_followed() {
    let system = System::new();
    system.ok(["dev", "up", "--port", "0", "--units", "4"]);
    let file = system.write("file", noise(300_000)).display().to_string();
    system.ok(["put", &file, "/file"]);
    let located = system.ok(["block", "locate", "/file", "-o", "json"]);
    let located: Value = serde_json::from_str(&located).expect("JSON");
    let id = &located["items"][0]["unit"];
    let (unit, job) = (&*format!("unit/{id}"), format!("job/drain-unit-{id}"));
    let missing = system.refused(3, ["job", "pause", &job]);
    assert!(missing.contains(&format!("no {job}")), "{missing}");

    system.ok(["node", "drain", unit, "--no-wait"]);
    let paused = system.ok(["job", "pause", &job]);
    assert!(paused.contains("all drains are paused"), "{paused}");
    let advice = format!("dfsctl job resume {job}");
    until(&system, &["node", "drain", unit, "--no-wait"], &advice);
    let listed = system.ok(["job", "get", &job, "-o", "json"]);
    let listed: Value = serde_json::from_str(&listed).expect("JSON");
    assert_eq!(listed["state"], "paused", "{listed}");

    let cancelled = system.ok(["job", "cancel", &job]);
    let active = format!("{unit} gets new data again");
    assert!(cancelled.contains(&active), "{cancelled}");
    let listed = system.json("job list");
    let mut items = listed["items"].as_array().expect("a list").iter();
    assert!(
        items.all(|it| it["name"] != job || it["total_bytes"] == 0),
        "{listed}"
    );
    system.ok(["job", "resume", &job]);
    system.ok(["node", "drain", unit, "--no-wait"]);
    let ended = system.ok(["job", "watch", &job]);
    let drained = format!("{unit} is drained; it can be removed");
    assert!(ended.contains(&drained), "{ended}");
    system.ok(["node", "remove", unit]);
    until(&system, &["ec", "list"], "no: 3 of 3 log units");
    // Its process still runs.
    system.ok(["node", "restore", unit]);
    system.ok(["node", "wait", unit, "--for", "live", "--deadline", "30s"]);
    until(&system, &["ec", "list"], "no: 4 of 4 log units");
}

#[test]
fn a_command_that_waits_does_not_begin_a_cancelled_drain_again() {
    let system = System::new();
    system.ok(["dev", "up", "--port", "0", "--units", "4"]);
    let file = system.write("file", noise(300_000)).display().to_string();
    system.ok(["put", &file, "/file"]);
    let located = system.ok(["block", "locate", "/file", "-o", "json"]);
    let located: Value = serde_json::from_str(&located).expect("JSON");
    let id = &located["items"][0]["unit"];
    let (unit, job) = (&*format!("unit/{id}"), format!("job/drain-unit-{id}"));
    // The pause outlasts the first drain, so the second one cannot end.
    system.ok(["node", "drain", unit, "--no-wait"]);
    system.ok(["job", "pause", &job]);
    system.ok(["job", "cancel", &job]);
    let mut waiting = system.command(["node", "drain", unit]);
    waiting.stdout(Stdio::piped()).stderr(Stdio::piped());
    let waiting = waiting.spawn().expect("it runs");
    until(&system, &["node", "get", unit], "draining");
    let all_drains = ["job", "watch", "job/drain-unit", "--deadline", "100ms"];
    assert_eq!(system.run(all_drains).code, 7);
    let mut watching = watch(&system, &job);
    system.ok(["job", "cancel", &job]);
    assert_eq!(watching.wait().expect("it ends").code(), Some(4));
    let ended = Ended::of(waiting.wait_with_output().expect("it ends"));
    assert_eq!(ended.code, 4, "{ended:?}");
    let what = format!("the drain of {unit} was cancelled");
    assert!(ended.stderr.contains(&what), "{ended:?}");
    let shown = system.ok(["node", "get", unit]);
    assert!(shown.contains("active"), "{shown}");
    until(&system, &all_drains, "has no work left");
}

#[test]
fn a_cancelled_scrub_is_no_success() {
    let system = System::up();
    system.write("file", noise(300_000));
    system.ok(["put", "file", "/file"]);
    system.ok(["job", "pause", "job/scrub"]);
    // The first pass may have started before the unit has heard of the pause.
    until(&system, &["scrub"], "paused");
    system.run(["job", "cancel", "job/scrub"]);
    // The primary has not counted this pass yet.
    let cancelled = system.steps("scrub; job cancel job/scrub");
    assert!(cancelled.contains("has ended"), "{cancelled}");
    let mut waiting = system.command(["scrub", "--wait", "--deadline", "60s"]);
    let waiting = waiting
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn();
    let mut waiting = waiting.expect("it runs");
    // A cancel also succeeds before the new pass begins.
    crate::system::until("cancelled", || {
        system.run(["job", "cancel", "job/scrub"]);
        waiting.try_wait().expect("asked")
    });
    let ended = Ended::of(waiting.wait_with_output().expect("it ends"));
    assert_eq!(ended.code, 4, "{ended:?}");

    system.ok(["scrub"]);
    let mut watching = watch(&system, "job/scrub");
    system.ok(["job", "cancel", "job/scrub"]);
    assert_eq!(watching.wait().expect("it ends").code(), Some(4));
    system.ok(["job", "watch", "job/scrub"]);
}

/// Starts these units, and stores three copies of a file after the primary has counted the sizes of the groups.
fn with_a_file(names: &[&str]) -> Host {
    let mut host = Host::with_copies("\"sequencer\", \"materializer\"", 3);
    host.units(names);
    host.until("all units run", |it| {
        live_units(it) == names.len() && it["health"] == "healthy"
    });
    host.system.write("file", noise(300_000));
    host.system.steps("job list; put file /file");
    host
}

#[test]
fn a_repair_that_lacks_a_unit_has_work_left() {
    let mut host = with_a_file(&["one", "two", "three"]);
    let unit = host.unit("two");
    host.stop(&["two"]);
    until(&host.system, &["node", "remove", &unit, "--lost", "-y"], "");
    until(
        &host.system,
        &["job", "get", "job/repair"],
        "another log unit with room",
    );
    let watched = host
        .system
        .run(["job", "watch", "job/repair", "--deadline", "100ms"]);
    assert_eq!(watched.code, 7, "{watched:?}");
}

#[test]
fn drained_units_can_be_removed_one_after_the_other() {
    let system = System::new();
    system.steps("dev up --port 0 --units 5; node drain unit/4; node drain unit/5");
    system.steps("node remove unit/4; node remove unit/5");
}

#[test]
fn the_drain_of_a_unit_that_is_lost_is_no_success() {
    let names = ["one", "two", "three", "four"];
    let mut host = with_a_file(&names);
    host.system
        .steps("job pause job/drain-unit; job pause job/repair");
    let id = &host.system.json("block locate /file")["items"][0]["unit"];
    let unit = format!("unit/{id}");
    let name = names
        .into_iter()
        .find(|it| host.unit(it) == unit)
        .expect("a unit has the file");
    let draining = start_waiting(&host.system, ["node", "drain", &unit]);
    let watching = watch(&host.system, &format!("job/drain-unit-{id}"));
    host.stop(&[name]);
    until(&host.system, &["node", "remove", &unit, "--lost", "-y"], "");
    for mut waiting in [draining, watching] {
        assert_eq!(waiting.wait().expect("it ends").code(), Some(4));
    }
}

#[test]
fn a_watch_follows_the_job_that_repeats_its_own() {
    let system = System::up();
    system.steps("job pause job/merge");
    let merge = || {
        system.json("block merge /")["job"]
            .as_str()
            .expect("a name")
            .to_owned()
    };
    let mut watching = watch(&system, &merge());
    let second = merge();
    let mut later = watch(&system, &second);
    let mut reports = BufReader::new(watching.stderr.as_mut().expect("piped")).lines();
    assert!(reports.any(|line| line.expect("text").contains(&second)));
    system.ok(["job", "cancel", &second]);
    for waiting in [&mut watching, &mut later] {
        assert_eq!(waiting.wait().expect("it ends").code(), Some(4));
    }
    let late = system.run(["job", "watch", &second]);
    assert_eq!(late.code, 4, "{}", late.stderr);
}
