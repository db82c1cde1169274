//! Tests that the log can continue from its units when all sequencers are lost.
use crate::host::{Host, live_units};
use crate::system::{System, copy_directory, lsn, pause};
use rustix::process::{Pid, Signal, kill_process};
use std::path::Path;
use std::time::{Duration, Instant};

/// Returns the last LSN that a promotion has kept. The end of a session may have followed the last change of a test.
fn kept_lsn(output: &str) -> u64 {
    let (_, rest) = output.split_once("continues after LSN ").expect(output);
    let digits: String = rest.chars().take_while(char::is_ascii_digit).collect();
    digits.parse().expect(output)
}

fn assert_nothing_is_lost(output: &str, last: u64) {
    let is_whole = kept_lsn(output) >= last && output.contains("; nothing is lost");
    assert!(is_whole, "{output}");
}

/// A system of `dev up`, whose process is killed.
struct Story {
    system: System,
    flags: &'static [&'static str],
    process: i32,
    files: Vec<String>,
}

impl Story {
    fn begin() -> Story {
        Story::begin_with(&[])
    }

    fn begin_with(flags: &'static [&str]) -> Story {
        let mut story = Story {
            system: System::new(),
            flags,
            process: 0,
            files: Vec::new(),
        };
        story.up();
        story
    }

    fn up(&mut self) {
        let output = self
            .system
            .ok(["dev", "up", "--port", "0"].iter().chain(self.flags));
        let (_, behind) = output.split_once("process ").expect("it says its process");
        let process = behind.split_whitespace().next().expect("a number");
        self.process = process.parse().expect("a number");
    }

    fn kill(&self) {
        let process = Pid::from_raw(self.process).expect("a process");
        kill_process(process, Signal::KILL).expect("killed");
        let begun = Instant::now();
        let status = format!("/proc/{process}/status", process = self.process);
        let runs = || std::fs::read_to_string(&status).is_ok_and(|it| !it.contains("zombie"));
        while runs() {
            assert!(begun.elapsed() < Duration::from_secs(20), "it runs on");
            pause(begun);
        }
    }

    /// Stores a file and returns its LSN.
    fn put(&mut self, name: &str) -> u64 {
        let bytes = name.repeat(30_000 / name.len());
        let file = self.system.write("file", bytes);
        let output = self.system.ok(["put", file.to_str().expect("text"), name]);
        self.files.push(name.to_owned());
        lsn(&output)
    }

    fn reads_all(&self) {
        for name in &self.files {
            let text = self.system.ok(["cat", name]);
            assert_eq!(text, name.repeat(30_000 / name.len()), "{name}");
        }
        // The state must match the log, including records whose time has changed.
        self.system.ok(["verify", "digest", "--refold"]);
    }

    fn promote(&self, more: &[&str]) -> String {
        let words = [
            "offline",
            "log",
            "promote",
            "dev",
            "--to",
            "dev/sequencer-1",
        ];
        self.system.ok(words.iter().chain(more))
    }

    fn move_sequencer(&self, to: &str) {
        let from = self.system.path("dev/sequencer-1");
        std::fs::rename(from, self.system.path(to)).expect("moved");
    }
}

/// Returns the names, times and bytes of all files below a directory.
fn contents(dir: &Path) -> Vec<(std::path::PathBuf, i64, Vec<u8>)> {
    let tree = crate::system::local_tree(dir).into_iter();
    tree.map(|(path, _, time, _, bytes)| (path, time, bytes))
        .collect()
}

#[test]
fn a_lost_sequencer_is_made_anew_from_the_log_units() {
    let mut story = Story::begin();
    story.put("/first");
    let inspect = ["offline", "log", "inspect", "dev"];
    let output = story.system.refused(11, inspect);
    assert!(output.contains("a process uses the directory"), "{output}");
    for round in 0..2 {
        story.system.ok(["mkdir", &format!("/d{round}")]);
        // The unit has no stamp for the last record yet.
        let last = story.put(&format!("/d{round}/last"));
        story.kill();
        let refused = story.system.refused(
            4,
            [
                "offline",
                "log",
                "promote",
                "dev",
                "--to",
                "dev/sequencer-1",
            ],
        );
        assert!(refused.contains("it is not empty"), "{refused}");
        story.move_sequencer(&format!("lost-{round}"));
        let unit = story.system.path("dev/unit-1");
        let before = contents(&unit);
        let output = story.system.ok(inspect);
        assert!(output.contains(&format!("LSNs 1 to {last}")), "{output}");
        let output = story.promote(&[]);
        assert!(kept_lsn(&output) >= last, "{output}");
        assert!(contents(&unit) == before, "the unit was changed");
        story.up();
        story.reads_all();
        assert!(story.put(&format!("/d{round}/next")) > last);
        let past = story
            .system
            .ok(["ls", "-o", "name", &format!("/d{round}@{last}")]);
        assert_eq!(past, format!("/d{round}/last\n"));
    }
    story.reads_all();
}

/// The stamps of an idle stripe wait for a second, while another stripe syncs those of later LSNs (LOG-U12).
#[test]
fn shards_on_several_stripes_keep_their_order() {
    let mut story = Story::begin_with(&["--units", "6", "--materializers", "2"]);
    story.system.ok(["shard", "split", "/m"]);
    for round in 0..2 {
        let names = ["a", "x", "b", "y", "c", "d"];
        let lsns = names.map(|name| story.put(&format!("/{name}{round}")));
        story.kill();
        story.move_sequencer(&format!("lost-{round}"));
        assert_nothing_is_lost(&story.promote(&[]), lsns[5]);
        story.up();
        story.reads_all();
        let at = |lsn: u64| format!("/y{round}@{lsn}");
        story.system.ok(["stat", &at(lsns[3])]);
        story.system.refused(3, ["stat", &at(lsns[3] - 1)]);
    }
}

/// Units from older builds have no list of the cluster's members.
#[test]
fn an_older_copy_of_the_sequencers_directory_helps() {
    let mut story = Story::begin();
    story.put("/first");
    story.system.ok(["dev", "down"]);
    copy_directory(
        &story.system.path("dev/sequencer-1"),
        &story.system.path("copy"),
    );
    story.up();
    let last = story.put("/second");
    story.kill();
    std::fs::remove_dir_all(story.system.path("dev/sequencer-1")).expect("lost");
    std::fs::remove_file(story.system.path("dev/unit-1/log/ORDER")).expect("removed");
    let output = story
        .system
        .refused(3, ["offline", "log", "inspect", "dev"]);
    assert!(output.contains("--old DIR"), "{output}");
    let output = story.promote(&["--old", "copy"]);
    assert_nothing_is_lost(&output, last);
    story.up();
    story.put("/third");
    story.reads_all();
}

#[test]
fn directories_that_do_not_belong_together_are_refused() {
    let mut story = Story::begin();
    story.put("/first");
    story.system.ok(["dev", "down"]);
    story.move_sequencer("lost");
    let system = &story.system;
    copy_directory(&system.path("dev/unit-1"), &system.path("unit-copy"));
    let to = ["--to", "new/sequencer-1"];
    let refused = |code, dirs: &[&str], why: &str| {
        let words = ["offline", "log", "promote"].iter().chain(dirs).chain(&to);
        let output = system.refused(code, words);
        assert!(output.contains(why), "{output}");
        assert!(!system.path("new/sequencer-1").exists());
    };
    refused(2, &["dev", "unit-copy"], "copies of it");
    refused(3, &["lost"], "no log unit");
    refused(3, &["nowhere"], "No such file");
    let other = System::up();
    other.ok(["dev", "down"]);
    let other = other.path("dev");
    refused(
        2,
        &["dev", other.to_str().expect("text")],
        "of two clusters",
    );
    refused(2, &["dev", "--at", "1"], "cannot use --at");
    let dry = system.ok("offline log promote dev --to new/sequencer-1 --dry-run".split(' '));
    assert!(dry.starts_with("would have created") && !system.path("new").exists());
    let wrong = ["offline", "log", "promote", "dev", "--to", "new"];
    assert!(system.refused(2, wrong).contains("DATA/sequencer-1"));
}

#[test]
fn a_directory_that_an_earlier_promotion_has_lacked_is_refused() {
    let mut story = Story::begin();
    let [unit, early, late] = ["dev/unit-1", "early", "late"].map(|it| story.system.path(it));
    story.system.ok(["dev", "down"]);
    copy_directory(&unit, &early);
    story.up();
    story.put("/given-up");
    let inode = |system: &System, line: &str| system.json(line)["inode"].as_u64().expect(line);
    let lost = inode(&story.system, "stat /given-up");
    story.system.ok(["dev", "down"]);
    story.move_sequencer("lost");
    std::fs::rename(&unit, late).expect("moved");
    std::fs::rename(early, &unit).expect("moved");
    // The older copy does not show that a record is missing.
    for line in [
        "offline log inspect dev -q",
        "offline log promote dev --to dev/sequencer-1 --dry-run -q",
    ] {
        let said = story.system.run(line.split(' ')).stderr;
        assert!(said.contains("if a directory is an older copy"), "{said}");
    }
    story.promote(&[]);
    let again = "offline log promote late --old dev/sequencer-1 --to new/sequencer-1";
    let said = story.system.refused(2, again.split(' '));
    assert!(said.contains("promoted without it"), "{said}");
    // A client that has kept running still uses the ids of the lost records.
    story.up();
    story.system.ok(["mkdir", "/new"]);
    assert!(inode(&story.system, "stat /new") > lost + 1);
}

/// Each record is on two of three units.
#[test]
fn units_that_may_have_the_rest_are_named() {
    let mut host = Host::new();
    let units = ["one", "two", "three"];
    host.units(&units);
    host.until("a primary", |status| {
        status["health"] == "healthy" && live_units(status) == 3
    });
    host.system.ok(["mkdir", "/d"]);
    let last = lsn(&host.system.ok(["mkdir", "/d/last"]));
    let names = units.map(|name| host.unit(name));
    // Units stamp the received cuts after an idle second. This includes the unit that is missing below.
    let begun = Instant::now();
    host.until("all is stamped", |_| {
        begun.elapsed() > Duration::from_secs(3)
    });
    host.stop(&["main", "one", "two", "three"]);
    std::fs::remove_dir_all(host.system.path("main/sequencer-1")).expect("lost");
    let to = ["--to", "main/sequencer-1"];
    let promote = ["offline", "log", "promote"];
    let output = host
        .system
        .refused(11, promote.iter().chain(&["one"]).chain(&to));
    for name in &names[1..] {
        assert!(output.contains(&format!("--give-up {name}")), "{output}");
    }
    let lossy = format!("one --dry-run --give-up {}", names[1..].join(" --give-up "));
    let words = promote.into_iter().chain(lossy.split(' ')).chain(to);
    let said = host.system.run(words).stderr;
    assert!(said.contains("stop mounts, gateways"), "{said}");
    assert!(said.contains("copy all data directories"), "{said}");
    let dry = ["one", "three", "--dry-run"];
    let said = host
        .system
        .run(promote.iter().chain(&dry).chain(&to))
        .stderr;
    assert!(said.contains(&format!("return: {}", names[1])), "{said}");
    let output = host
        .system
        .ok(promote.iter().chain(&["one", "three"]).chain(&to));
    assert_nothing_is_lost(&output, last);
    host.serve("main", "\"sequencer\", \"materializer\"");
    host.units(&units);
    host.until("all are there", |status| {
        status["health"] == "healthy" && live_units(status) == 3
    });
    assert_eq!(host.system.ok(["ls", "-o", "name", "/d"]), "/d/last\n");
    host.system.ok(["mkdir", "/d/next"]);
    host.system.ok(["verify", "digest", "--refold"]);
}
