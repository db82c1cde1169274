//! Tests a unit that starts with an older copy of its directory: no file is written that only this copy has, because the
//! copy will be replaced.
use crate::host::{Host, live_units, problem};
use crate::system::{System, copy_directory, pause};
use serde_json::Value;
use std::path::PathBuf;
use std::time::{Duration, Instant};

/// This is too large for a record.
const BYTES: usize = 300_000;

struct Story {
    system: System,
    unit: PathBuf,
}

impl Story {
    /// Both copies have `/first`. Only the newer one has `/second`, and it is moved aside.
    fn begin() -> Story {
        let system = System::new();
        system.ok(["dev", "up", "--port", "0"]);
        let status = status(&system);
        let unit = status["units"][0]["slot"].as_u64().expect("a slot");
        let unit = system.path("dev").join(format!("unit-{unit}"));
        let story = Story { system, unit };
        story.put("/first").expect("it is written");
        story.down();
        copy_directory(&story.unit, &story.system.path("older"));
        story.up();
        story.put("/second").expect("it is written");
        story.exchange("newer", "older");
        story
    }

    fn up(&self) {
        self.system.ok(["dev", "up", "--port", "0"]);
    }

    fn down(&self) {
        self.system.ok(["dev", "down"]);
    }

    /// Moves the directory of the unit aside, and puts another one in its place.
    fn exchange(&self, aside: &str, other: &str) {
        self.down();
        std::fs::rename(&self.unit, self.system.path(aside)).expect("moved aside");
        std::fs::rename(self.system.path(other), &self.unit).expect("put there");
        self.up();
    }

    fn put(&self, path: &str) -> Result<(), String> {
        let bytes = path.as_bytes().repeat(BYTES / path.len());
        let file = self.system.write("file", bytes);
        let file = file.to_str().expect("text");
        let ended = self
            .system
            .run(["put", "-q", file, path, "--timeout", "10s"]);
        match ended.code {
            0 => Ok(()),
            _ => Err(ended.stderr),
        }
    }

    fn reads(&self, path: &str) -> bool {
        let ended = self.system.run(["cat", path, "--timeout", "10s"]);
        ended.code == 0 && ended.stdout == path.as_bytes().repeat(BYTES / path.len())
    }

    fn until(&self, what: &str, f: impl Fn(&Value) -> bool) -> Value {
        let begun = Instant::now();
        loop {
            let printed = status(&self.system);
            if f(&printed) {
                return printed;
            }
            assert!(
                begun.elapsed() < Duration::from_secs(60),
                "{what}: {printed}"
            );
            pause(begun);
        }
    }

    /// Types a line into a shell. Returns what it says about failures.
    fn typed(&self, line: &str) -> String {
        let line = line.replace("dfsctl", env!("CARGO_BIN_EXE_dfsctl"));
        let mut shell = std::process::Command::new("/bin/sh");
        shell.env_clear().env("PATH", "/usr/bin:/bin");
        shell.args(["-c", &line]);
        self.system.settle(&mut shell);
        let ended = shell.output().expect("it runs");
        String::from_utf8_lossy(&[ended.stdout, ended.stderr].concat()).into_owned()
    }

    fn advice(&self, what: &str) -> String {
        let printed = self.until(what, |printed| problem(printed, what).is_some());
        let problem = problem(&printed, what).expect("it is there");
        problem["do"].as_str().expect("text").to_owned()
    }
}

fn status(system: &System) -> Value {
    let printed = system.run(["status", "-o", "json"]).stdout;
    serde_json::from_slice(&printed).unwrap_or_default()
}

fn takes_files(status: &Value) -> bool {
    let unit = &status["units"][0];
    unit["live"] == true && unit["full"] == false && unit["status"]["refused"] == ""
}

const OUTDATED: &str = "is an older copy";

#[test]
fn an_older_copy_takes_no_files_and_the_newer_one_brings_all_back() {
    let story = Story::begin();
    let refused = story.put("/colleague").expect_err("nothing new");
    assert!(refused.contains("dfsctl status"), "{refused}");
    // The unit does not accept small files either, which are stored in records.
    let refused = story
        .system
        .refused(10, ["mkdir", "/d", "--timeout", "10s"]);
    assert!(refused.contains("dfsctl status"), "{refused}");
    assert!(story.reads("/first") && !story.reads("/second"));
    let advice = story.advice(OUTDATED);
    let unit = story.unit.to_str().expect("text");
    assert!(advice.contains(&format!("move {unit} aside")), "{advice}");
    let lost = story.advice("of the log are lost");
    assert!(lost.starts_with("do not delete the directory"), "{lost}");
    let doctor = story.system.run(["doctor"]).stdout;
    let doctor = String::from_utf8(doctor).expect("text");
    assert!(!doctor.contains("repairs this automatically"), "{doctor}");

    story.exchange("older", "newer");
    let printed = story.until("it takes files again", takes_files);
    assert!(problem(&printed, OUTDATED).is_none(), "{printed}");
    story.put("/colleague").expect("it is written");
    for path in ["/first", "/second", "/colleague"] {
        assert!(story.reads(path), "{path}");
    }
    // Records that were written to the older copy, to serve reads, are now on no unit. The advice saves the tree.
    if problem(&status(&story.system), "of the log are lost").is_some() {
        let advice = story.advice("of the log are lost");
        assert!(advice.contains("dfsctl log snapshot"), "{advice}");
        story.system.ok(["log", "snapshot"]);
        story.until("the snapshot has it", |printed| {
            problem(printed, "of the log are lost").is_none_or(|it| it["do"] == "")
        });
    }
}

#[test]
fn a_loss_that_a_person_accepts_is_not_asked_about_again() {
    let story = Story::begin();
    let advice = story.advice(OUTDATED);
    let (_, command) = advice
        .split_once("accept the loss: touch ")
        .expect("a command");
    std::fs::write(command, "").expect("made");
    story.until("it takes files again", takes_files);
    story.put("/colleague").expect("it is written");
    story.down();
    story.up();
    story.put("/later").expect("it is written");
    assert!(story.reads("/first") && story.reads("/colleague") && !story.reads("/second"));
    // Only the older copy has what was written since: the newer one may take its place once that was read.
    let advice = story.advice("of files, and no other unit has them");
    let (before, exchange) = advice.split_once("stop the process").expect("both");
    assert!(before.contains("first copy the files"), "{advice}");
    assert!(exchange.contains("aside and keep it"), "{advice}");
    // There is none: what is lost is written again, and all can be read.
    let (_, names) = advice
        .split_once("this command lists them: ")
        .expect("a command");
    let named = story.typed(names);
    assert!(
        named.contains("/second") && !named.contains("/first"),
        "{named}"
    );
    let health = |printed: &Value| printed["health"].as_str().unwrap_or_default().to_owned();
    assert_eq!(health(&status(&story.system)), "unavailable");
    story.put("/second").expect("it is written");
    let printed = story.until("nothing is stopped", |printed| {
        health(printed) == "degraded"
    });
    let past = problem(&printed, "of earlier versions of files").expect("the problem is shown");
    let advice = past["do"].as_str().expect("text");
    assert!(
        advice.ends_with("older than the retention, and no snapshot, branch or other pin has them"),
        "{advice}"
    );
    let what = past["what"].as_str().expect("text");
    let (_, find) = what
        .split_once("This command lists files that may be affected: dfsctl ")
        .expect("a command");
    let among = story.system.ok(find.split(' '));
    assert!(among.lines().any(|path| path == "/second"), "{among}");
}

/// Other units have the whole log, so nothing is asked of a person before the unit goes on. Files have one copy.
#[test]
fn the_newer_copy_of_one_of_three_units_brings_all_files_back() {
    let mut host = Host::new();
    host.units(&["one", "two", "three"]);
    let is_well = |status: &Value| status["health"] == "healthy" && live_units(status) == 3;
    host.until("three units", is_well);
    let unit = host.system.path("one").join("unit-1");
    let (older, newer) = (host.system.path("older"), host.system.path("newer"));
    host.stop(&["one"]);
    copy_directory(&unit, &older);
    host.units(&["one"]);
    host.until("it is back", is_well);
    let file = host.system.write("file", vec![b'x'; BYTES]);
    let file = file.to_str().expect("text");
    let (one, mut paths, mut has_a_file) = (host.unit("one"), Vec::new(), false);
    // Each command chooses the unit by chance.
    while paths.len() < 4 || !has_a_file {
        assert!(paths.len() < 100, "{one} gets no file");
        let path = format!("/f{}", paths.len());
        host.system.ok(["put", "-q", file, &path]);
        let located = host.system.ok(["block", "locate", &path, "-o", "json"]);
        let located: Value = serde_json::from_str(&located).expect("JSON");
        has_a_file |= format!("unit/{}", located["items"][0]["unit"]) == one;
        paths.push(path);
    }
    host.stop(&["one"]);
    std::fs::rename(&unit, &newer).expect("moved aside");
    std::fs::rename(&older, &unit).expect("put there");
    host.units(&["one"]);
    let advice = host.advice("of files, and no other unit has them");
    let asked = format!("only if the directory {} was put back", unit.display());
    assert!(advice.starts_with(&asked), "{advice}");

    host.stop(&["one"]);
    std::fs::rename(&unit, &older).expect("moved aside");
    std::fs::rename(&newer, &unit).expect("put there");
    host.units(&["one"]);
    host.until("all is there", is_well);
    for path in &paths {
        assert_eq!(host.system.ok(["cat", path]).len(), BYTES, "{path}");
    }
}
