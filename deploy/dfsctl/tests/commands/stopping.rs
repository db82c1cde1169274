//! Tests that `dev down` ends the process that serves its directory, at any time, and no other process.
use crate::nodes::{Serving, first, serve};
use crate::system::{Ended, Paused, System, until};
use std::fs::File;
use std::net::TcpListener;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

/// Starts another program, which stands for one that has got the process id of the last run.
fn stranger() -> Serving {
    let sleep = Command::new("sleep").arg("300").spawn();
    Serving(sleep.expect("it runs"))
}

/// Writes the id of `other` into `dev.json`, as if the system had given it that id after a reboot. Returns the old text.
fn give_away(system: &System, other: &Serving) -> Vec<u8> {
    let path = system.path("dev/dev.json");
    let kept = std::fs::read(&path).expect("it is there");
    let mut state: serde_json::Value = serde_json::from_slice(&kept).expect("JSON");
    state["pid"] = other.0.id().into();
    std::fs::write(&path, state.to_string()).expect("written");
    kept
}

fn lives(other: &mut Serving) -> bool {
    other.0.try_wait().expect("a child").is_none()
}

#[test]
fn a_process_id_that_was_kept_is_not_trusted() {
    let system = System::up();
    let mut other = stranger();
    give_away(&system, &other);
    let output = system.ok(["dev", "down", "-o", "json"]);
    let output: serde_json::Value = serde_json::from_str(&output).expect("JSON");
    assert_ne!(output["pid"], other.0.id());
    assert!(lives(&mut other));
    assert!(system.ok(["dev", "down"]).contains("does not run"));
}

/// Released builds hold `LOCK` and store their process id. They have no file `PROCESS`.
#[test]
#[cfg(target_os = "linux")]
fn the_process_of_an_older_build_is_stopped_when_it_is_proved() {
    let system = System::up();
    std::fs::remove_file(system.path("dev/PROCESS")).expect("removed");
    let mut other = stranger();
    let kept = give_away(&system, &other);
    let refused = system.refused(11, ["dev", "down"]);
    assert!(refused.contains("no process was stopped"), "{refused}");
    assert!(lives(&mut other));
    system.ok(["mkdir", "/still-served"]);

    std::fs::write(system.path("dev/dev.json"), kept).expect("written");
    assert!(system.ok(["dev", "down"]).contains("is stopped"));
    assert!(system.ok(["dev", "down"]).contains("does not run"));
}

#[test]
fn a_system_that_does_not_serve_yet_is_stopped() {
    let system = System::up();
    let (second, two) = serve(&system, "two", &first(&system));
    system.ok(["node", "add", &two]);
    drop(second);
    system.ok(["dev", "down"]);
    // A single sequencer of two is no majority.
    system.refused(6, ["dev", "up", "--timeout", "2s"]);
    assert!(system.ok(["dev", "down"]).contains("is stopped"));
    assert!(system.ok(["dev", "down"]).contains("does not run"));
}

/// If `dev down` stops a system while `dev up` waits for it, `dev up` reports this.
#[test]
fn a_start_that_was_stopped_is_told() {
    let system = System::up();
    let (second, two) = serve(&system, "two", &first(&system));
    system.ok(["node", "add", &two]);
    drop(second);
    system.ok(["dev", "down"]);
    let mut up = system.command(["dev", "up", "--timeout", "60s"]);
    let up = up.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn();
    let mut up = up.expect("it runs");
    let until = Instant::now() + Duration::from_secs(30);
    // If `dev up` has failed for another reason, the assertions below show it.
    while up.try_wait().expect("it is a child").is_none()
        && !system.ok(["dev", "down"]).contains("is stopped")
    {
        assert!(Instant::now() < until, "it does not start");
    }
    let ended = up.wait_with_output().expect("it ends");
    let output = String::from_utf8_lossy(&ended.stderr).into_owned();
    assert_eq!(ended.status.code(), Some(11), "{output}");
    assert!(output.contains("stopped during its start"), "{output}");
}

/// Runs a command that finds the system stopped. The system starts while the command asks who has its address.
fn overtaken_by_a_start(words: [&str; 2]) -> Ended {
    let system = System::new();
    let started = system.start("");
    system.ok(["dev", "down"]);
    let listener = TcpListener::bind(started["address"].as_str().expect("an address"));
    let listener = listener.expect("the port is free");
    listener.set_nonblocking(true).expect("set");
    let mut command = system.command(words);
    let command = command.stdout(Stdio::piped()).stderr(Stdio::piped());
    let child = command.spawn().expect("it runs");
    let question = until("asked", || listener.accept().ok());
    let paused = Paused::new(child.id());
    drop((question, listener));
    system.ok(["dev", "up"]);
    drop(paused);
    Ended::of(child.wait_with_output().expect("it ends"))
}

#[test]
fn a_system_that_has_just_started_is_not_taken_for_another() {
    for (words, told) in [
        (["dev", "down"], "is stopped"),
        (["dev", "up"], "runs already"),
    ] {
        let ended = overtaken_by_a_start(words);
        assert_eq!(ended.code, 0, "{}", ended.stderr);
        let output = String::from_utf8_lossy(&ended.stdout);
        assert!(output.contains(told), "{output}");
    }
}

/// Each command that checks whether a system runs holds this lock for a moment.
#[test]
fn a_check_by_another_command_is_not_taken_for_a_running_system() {
    let system = System::up();
    system.ok(["dev", "down"]);
    let check = File::open(system.path("dev/LOCK")).expect("it is there");
    for (words, told) in [
        (&["dev", "reset", "--dry-run"][..], "would have deleted"),
        (&["dev", "up"], "is ready"),
    ] {
        check.lock_shared().expect("locked");
        assert!(system.ok(["dev", "down"]).contains("does not run"));
        std::thread::scope(|scope| {
            scope.spawn(|| {
                dfs_env::hold_thread(Duration::from_secs(1));
                check.unlock().expect("unlocked");
            });
            assert!(system.ok(words).contains(told));
        });
    }
}
