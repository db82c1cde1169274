//! Tests several systems on one machine: a command reaches only the system in its profile.
use crate::system::{Ended, System, copy_directory};
use serde_json::Value;
use std::time::{Duration, Instant};

/// Stops a second system at the end of the test, even if the test fails.
struct Second<'a>(&'a System, &'static str);

impl Drop for Second<'_> {
    fn drop(&mut self) {
        let _ = self.0.command(["dev", "down", "--dir", self.1]).output();
    }
}

fn json(text: &str) -> Value {
    serde_json::from_str(text).expect("JSON")
}

fn port(system: &System, words: &[&str]) -> String {
    let printed = json(&system.ok([&["dev", "up", "-o", "json"][..], words].concat()));
    let address = printed["address"].as_str().expect("text");
    address.rsplit_once(':').expect("host:port").1.to_owned()
}

#[test]
fn a_second_system_needs_a_profile_of_its_own() {
    let system = System::up();
    let _second = Second(&system, "other");
    let said = system.refused(4, ["dev", "up", "--dir", "other", "--port", "0"]);
    assert!(
        said.contains("it belongs to another system, which runs at 127.0.0.1:"),
        "{said}"
    );
    assert!(said.contains("--profile dev-2"), "{said}");
    assert!(
        !system.path("other").exists(),
        "the command made no directory"
    );

    let up = [
        "--profile",
        "dev-2",
        "dev",
        "up",
        "--dir",
        "other",
        "--port",
        "0",
    ];
    let printed = system.ok(up);
    assert!(printed.contains("use it with --profile dev-2"), "{printed}");
    system.ok(["mkdir", "/first"]);
    system.ok(["--profile", "dev-2", "mkdir", "/second"]);
    assert_eq!(system.ok(["ls", "/"]), "first/\n");
    assert_eq!(system.ok(["ls", "dev-2:/"]), "second/\n");
    // The profile of the system is found, although it is not given.
    let printed = json(&system.ok(["dev", "up", "--dir", "other", "-o", "json"]));
    assert_eq!(printed["profile"], "dev-2");
    assert_eq!(system.ok(["ls", "/"]), "first/\n");

    // Without --dir, the command uses the system that other commands reach.
    system.ok(["dev", "down"]);
    system.ok(["profile", "use", "dev-2"]);
    let said = system.refused(11, ["--profile", "dev-2", "dev", "down"]);
    let other = system.path("other").display().to_string();
    assert!(
        said.contains(&format!("dfsctl dev down --dir {other}")),
        "{said}"
    );
    assert!(system.ok(["dev", "down"]).contains("does not run"));
    system.ok(["dev", "down", "--dir", "other"]);
    assert!(
        system
            .ok(["--profile", "dev-2", "dev", "down"])
            .contains("does not run")
    );

    // The next start keeps the profile, too, and leaves the other one unchanged.
    system.ok(["profile", "use", "dev"]);
    let again = "dev up --dir other --port 0 -o json";
    assert_eq!(json(&system.ok(again.split(' ')))["profile"], "dev-2");
    assert_eq!(system.ok(["ls", "dev-2:/"]), "second/\n");
    system.ok(["dev", "up", "--port", "0"]);
    assert_eq!(system.ok(["ls", "/"]), "first/\n");
}

/// `DFSCTL_DEV_DIR` sets the directory of a system, and `--profile` selects the system.
#[test]
fn a_profile_that_is_named_is_the_one_that_is_stopped_and_reset() {
    let system = System::up();
    let _second = Second(&system, "other");
    let up = "--profile dev-2 dev up --dir other --port 0";
    system.ok(up.split(' '));
    let other = system.path("other").display().to_string();
    let down = ["--profile", "dev-2", "dev", "down"];
    let said = system.refused(11, down);
    assert!(
        said.contains(&format!("dfsctl dev down --dir {other}")),
        "{said}"
    );
    system.ok(["ls", "/"]);
    system.ok(["dev", "down", "--dir", "other"]);
    let said = system.refused(11, down);
    assert!(said.contains("has the data of another system"), "{said}");
    system.ok(["dev", "down"]);
    let said = system.refused(11, ["--profile", "dev-2", "dev", "reset", "-y"]);
    assert!(said.contains("has the data of another system"), "{said}");
    system.ok(["--profile", "dev", "dev", "reset", "-y"]);
}

#[test]
fn a_paused_system_keeps_its_profile() {
    let system = System::up();
    let _second = Second(&system, "other");
    let paused = system.paused();
    let ended = system.run(["dev", "up", "--dir", "other", "--port", "0"]);
    drop(paused);
    let said = ended.stderr;
    assert_eq!(ended.code, 4, "{said}");
    assert!(said.contains("listens but does not answer"), "{said}");

    // An answer that comes late still counts.
    let paused = system.paused();
    let said = std::thread::scope(|scope| {
        scope.spawn(|| {
            dfs_env::hold_thread(Duration::from_secs(2));
            drop(paused);
        });
        system.refused(4, ["dev", "up", "--dir", "other", "--port", "0"])
    });
    assert!(said.contains("another system, which runs at"), "{said}");
}

/// Both have the same cluster id.
#[test]
fn a_started_copy_does_not_take_the_name() {
    let system = System::up();
    let _copy = Second(&system, "copy");
    let first = port(&system, &[]);
    system.ok(["dev", "down"]);
    copy_directory(&system.path("dev"), &system.path("copy"));

    assert_eq!(port(&system, &[]), first, "it comes back where it was");
    let said = system.refused(4, ["dev", "up", "--dir", "copy", "--port", "0"]);
    assert!(said.contains("another system"), "{said}");
    system.ok(["dev", "down"]);

    // If the original does not run, the copy may use the profile, and reports that it is a copy.
    let copy = system.run(["dev", "up", "--dir", "copy", "--port", "0"]);
    assert_eq!(copy.code, 0, "{}", copy.stderr);
    let original = system.path("dev").display().to_string();
    let expected = format!("this is a copy of the system in {original}");
    assert!(copy.stderr.contains(&expected), "{}", copy.stderr);
    let said = system.refused(4, ["dev", "up"]);
    assert!(
        said.contains(&system.path("copy").display().to_string()),
        "{said}"
    );
}

#[test]
fn a_profile_of_a_cluster_elsewhere_is_kept() {
    let system = System::new();
    system.ok(["profile", "add", "prod", "127.0.0.1:1", "127.0.0.1:2"]);
    let said = system.refused(4, ["--profile", "prod", "dev", "up", "--port", "0"]);
    assert!(
        said.contains("it belongs to a cluster at 127.0.0.1:1, 127.0.0.1:2"),
        "{said}"
    );
    let removed = system.ok(["profile", "remove", "prod"]);
    let again = "dfsctl profile add prod 127.0.0.1:1 127.0.0.1:2";
    assert!(removed.contains(again), "{removed}");
    let left = json(&system.ok(["profile", "list", "-o", "json"]));
    assert_eq!(left["items"], Value::Array(Vec::new()));
    system.refused(3, ["profile", "remove", "prod"]);
}

#[test]
fn a_tilde_that_no_shell_expanded_is_the_home_directory() {
    let system = System::new();
    let dir = "--dir=~/system";
    let run = |words: &[&str]| {
        let mut command = system.command(words);
        Ended::of(
            command
                .env("HOME", system.path("home"))
                .output()
                .expect("it runs"),
        )
    };
    let up = run(&["dev", "up", "--port", "0", dir]);
    assert_eq!(up.code, 0, "{}", up.stderr);
    assert!(system.path("home/system/dev.json").exists());
    assert!(!system.path("~").exists());
    assert_eq!(run(&["dev", "down", dir]).code, 0);
    // -y answers the question for the name of the system.
    assert_eq!(run(&["dev", "reset", "-y", dir]).code, 0);
    assert!(!system.path("home/system").exists());
}

/// CI systems and compose files write `NAME=` for a variable that is not set.
#[test]
fn empty_variables_are_not_set() {
    let system = System::up();
    system.write("node.toml", "dir = \"d\"\nunits = 3\n");
    let mut names: Vec<String> = ["LOG", "LOG_FORMAT", "TRACES"]
        .map(|name| format!("DFSCTL_{name}"))
        .to_vec();
    // These are the variables in the help text, and those of server processes.
    let help = system.ok(["--help"]);
    let help = help.split_whitespace().collect::<Vec<_>>().join(" ");
    let named = help
        .split("[env: ")
        .skip(1)
        .filter_map(|rest| rest.split(['=', ']']).next());
    names.extend(named.map(str::to_owned));
    assert!(names.len() >= 8, "{names:?}");
    let keys = json(&system.ok(["config", "view", "node.toml", "-o", "json"]));
    let keys = keys["keys"].as_array().expect("a list").iter();
    names.extend(keys.filter_map(|key| Some(key["variable"].as_str()?.to_owned())));
    names.extend(["OTEL_EXPORTER_OTLP_ENDPOINT", "RUST_LOG"].map(String::from));
    for words in [&["ls", "/"][..], &["config", "view", "node.toml"]] {
        let expected = system.ok(words);
        let mut command = system.command(words);
        let ended = command.envs(names.iter().map(|name| (name, ""))).output();
        let ended = Ended::of(ended.expect("it runs"));
        assert_eq!((ended.code, ended.stderr.as_str()), (0, ""), "{words:?}");
        assert_eq!(String::from_utf8(ended.stdout).expect("text"), expected);
    }
}

/// A script that removes files must reach only the cluster that it names.
#[test]
fn an_address_of_hdfs_reaches_the_cluster_that_it_names() {
    let system = System::up();
    let _second = Second(&system, "other");
    let up = "--profile dev-2 dev up --dir other --port 0";
    system.ok(up.split(' '));
    let hdfs = |line: &str| system.run(["hdfs", "dfs"].into_iter().chain(line.split(' ')));
    for line in [
        "-mkdir /both /first",
        "-fs hdfs://dev-2 -mkdir /both hdfs:///second",
        "-D fs.defaultFS=hdfs://dev-2:8020 -mkdir /third hdfs://dev/fourth",
        "-touchz hdfs://dev-2/both/file",
        "-rm -r hdfs://dev-2:8020/both",
    ] {
        let ended = hdfs(line);
        assert_eq!(ended.code, 0, "{line}: {}", ended.stderr);
    }
    assert_eq!(system.ok(["ls", "/"]), "both/\nfirst/\nfourth/\n");
    assert_eq!(system.ok(["ls", "dev-2:/"]), "second/\nthird/\n");

    // A copy from one cluster to the other is refused. The error names the right command.
    for line in [
        "-mv /first hdfs://dev-2/moved",
        "-cp /first hdfs://dev-2/moved",
    ] {
        let ended = hdfs(line);
        assert_eq!(ended.code, 1, "{line}");
        let printed = ended.stderr.lines().next().expect("a line");
        let (_, command) = printed.split_once("use dfsctl ").expect("a command");
        system.ok(command.split(' '));
        assert_eq!(system.ok(["ls", "dev-2:/"]), "moved/\nsecond/\nthird/\n");
        system.ok(["rm", "-r", "dev-2:/moved"]);
    }
    assert_eq!(system.ok(["ls", "/"]), "both/\nfirst/\nfourth/\n");
}

#[test]
fn a_profile_says_how_fresh_reads_are_and_a_flag_wins() {
    let system = System::up();
    let address = format!("127.0.0.1:{}", port(&system, &[]));
    let future = "at-least:99999999";
    system.ok(["profile", "add", "later", &address, "--consistency", future]);
    let said = system.refused(2, ["ls", "later:/"]);
    assert!(said.contains("this LSN lies in the future"), "{said}");
    system.ok(["ls", "later:/", "--consistency", "linearizable"]);
    system.ok(["ls", "/"]);
    let listed = json(&system.ok(["profile", "list", "-o", "json"]));
    let levels = listed["items"].as_array().expect("profiles").iter();
    let levels: Vec<&Value> = levels.map(|profile| &profile["consistency"]).collect();
    assert_eq!(levels, ["linearizable", future]);
}

#[test]
fn a_replaced_profile_keeps_its_key_under_another_name() {
    let system = System::up();
    let _second = Second(&system, "other");
    for step in ["security on", "security require", "dev down"] {
        system.ok(step.split(' '));
    }
    let other = system.run("dev up --dir other --port 0".split(' '));
    assert_eq!(other.code, 0, "{other:?}");
    let kept = "that system now has the profile \"dev-2\"";
    assert!(other.stderr.contains(kept), "{other:?}");
    system.ok(["dev", "down", "--dir", "other"]);
    let first = json(&system.ok("dev up --port 0 -o json".split(' ')));
    assert_eq!(first["profile"], "dev-2");
    system.ok(["--profile", "dev-2", "whoami"]);

    // The local key for S3 is not printed while security is on, even for a profile without the CA.
    let fresh = json(&system.ok("--profile fresh dev up -o json".split(' ')));
    assert!(fresh["s3"]["endpoint"].is_string(), "{fresh}");
    assert!(fresh["s3"]["access_key"].is_null(), "{fresh}");
}

#[test]
fn sequencers_do_not_lead_a_named_profile_to_another_cluster() {
    let system = System::up();
    let _second = Second(&system, "other");
    let other = port(
        &system,
        &["--profile", "two", "--dir", "other", "--port", "0"],
    );
    // No profile has this spelling of the address.
    let other = format!("localhost:{other}");
    let run = |line: &str| {
        let mut command = system.command(line.split(' '));
        let ended = command.env("DFSCTL_SEQUENCERS", &other).output();
        ended.expect("it runs")
    };
    for line in ["touch two:/a", "--profile two touch /b", "touch /c"] {
        assert!(run(line).status.success(), "{line}");
    }
    for line in [
        "rm dev:/a",
        "rm dev:main:/a",
        "--profile dev rm /a",
        "--profile dev status",
    ] {
        let said = String::from_utf8(run(line).stderr).expect("text");
        assert!(said.contains("names another cluster"), "{line}: {said}");
    }
    let listed = system.ok(["--profile", "dev", "--sequencers", &other, "ls", "/"]);
    assert_eq!(listed, "a\nb\nc\n");
    assert_eq!(system.ok(["ls", "/"]), "");
    system.refused(2, ["connect", &other, "--profile", "three"]);
    assert_flags_have_priority_over_variables(&system, &other);
}

/// `other` is the address of the profile `two`.
fn assert_flags_have_priority_over_variables(system: &System, other: &str) {
    system.write("lines", "ls /\n");
    let run = |line: &str, variables: &[(&str, &str)]| {
        let mut command = system.command(line.split(' '));
        let ended = command.envs(variables.iter().copied()).output();
        let ended = ended.expect("it runs");
        (ended.status.code(), ended.stdout.starts_with(b"a\nb\nc\n"))
    };
    let (profile, sequencers) = (("DFSCTL_PROFILE", "dev"), ("DFSCTL_SEQUENCERS", other));
    for line in ["run lines --profile two", "-p two run lines"] {
        assert_eq!(run(line, &[profile]), (Some(0), true), "{line}");
    }
    let own = system.ok(["dev", "up", "-o", "name"]);
    let line = format!("run lines --sequencers {}", own.trim());
    assert_eq!(run(&line, &[sequencers]), (Some(0), false));
    for line in ["ls /", "run lines"] {
        let both = [profile, sequencers];
        assert_eq!(run(line, &both), (Some(0), true), "{line}");
        assert_eq!(
            run(&format!("{line} --profile dev"), &both),
            (Some(2), false)
        );
    }
}

#[test]
fn profiles_that_are_added_at_the_same_time_are_all_kept() {
    let system = System::up();
    let address = crate::nodes::first(&system);
    let add = |number| {
        system
            .command(["profile", "add", "-q", &format!("p{number}"), &address])
            .spawn()
            .expect("started")
    };
    for mut child in Vec::from_iter((0..16).map(add)) {
        assert!(child.wait().expect("ended").success());
    }
    assert_eq!(
        system.ok(["profile", "list", "-o", "name"]).lines().count(),
        17
    );
}

#[test]
fn connect_keeps_the_key_of_another_cluster() {
    let (one, other) = (System::up(), System::up());
    let [first, second] = [&one, &other].map(|it| format!("connect 127.0.0.1:{}", port(it, &[])));
    one.steps(&format!("{first}; security on; {second}"));
    assert!(
        one.steps("--profile default-2 whoami")
            .contains("access key")
    );
}

#[test]
fn advice_says_how_to_reach_a_cluster_that_is_not_the_current_one() {
    let system = System::up();
    let _second = Second(&system, "other");
    let port = port(
        &system,
        &["--profile", "two", "--dir", "other", "--port", "0"],
    );
    let sequencers = format!("--sequencers 127.0.0.1:{port}");
    for (line, flag) in [
        ("ls /@2001-01-01", None),
        ("--profile dev ls /@2001-01-01", None),
        ("--profile two ls /missing", None),
        ("--profile two ls /@2001-01-01", Some("--profile two")),
        ("ls two:/@2001-01-01", Some("--profile two")),
        (&format!("{sequencers} ls /@2001-01-01"), Some(&sequencers)),
    ] {
        let said = system.refused(3, line.split(' '));
        let added = said
            .split_once("(for this cluster, use ")
            .and_then(|it| it.1.split_once(')'));
        assert_eq!(added.map(|it| it.0), flag, "{line}: {said}");
    }
    for (line, flag) in [("--profile dev ls", "dev"), ("ls", "two")] {
        let mut command = system.command(line.split(' ').chain(["/@2001-01-01"]));
        let ended = Ended::of(
            command
                .env("DFSCTL_PROFILE", "two")
                .output()
                .expect("it runs"),
        );
        assert!(
            ended.stderr.contains(&format!("use --profile {flag})")),
            "{ended:?}"
        );
    }
    let said = system.refused(3, "diff two:/ /@2001-01-01".split(' '));
    assert!(
        said.contains("the profiles dev and two") && !said.contains("--profile"),
        "{said}"
    );

    let said = system.refused(11, "--profile two repl promote west".split(' '));
    assert!(
        said.contains("dfsctl ")
            && said.contains("you asked the cluster of --profile two;")
            && !said.contains("for this cluster"),
        "{said}"
    );

    assert_notes_name_the_cluster(&system, &sequencers);

    // A transfer reports its failures by itself.
    system.write("f", "too large");
    system.steps("mkdir two:/q; quota set two:/q --bytes 1");
    let said = system.refused(10, "put f two:/q/f".split(' '));
    assert!(said.contains("use --profile two)"), "{said}");

    system.steps("mkdir /changed");
    let asked = system.refused(2, "gc run --keep 0s".split(' '));
    assert!(
        asked.contains("in the cluster of the profile dev?"),
        "{asked}"
    );
}

#[test]
fn a_profile_does_not_change_the_meaning_of_an_address_silently() {
    let system = System::up();
    let address = format!("127.0.0.1:{}", port(&system, &[]));
    system.steps("branch create trial");
    for (name, is_hidden) in [("plain", false), ("trial", true)] {
        let said = system.run(["connect", &address, "--name", name]).stderr;
        assert_eq!(said.contains("write trial:trial:/"), is_hidden, "{said}");
    }
    system.steps("mkdir trial:trial:/new; test -d dev:trial:/new; dev down");

    let _second = Second(&system, "other");
    let said = system.run("dev up --dir other --port 0".split(' ')).stderr;
    assert!(said.contains("referred to another system"), "{said}");
    system.steps("dev down --dir other; dev up --dir dev --port 0; test -d plain:trial:/new");
}

fn assert_notes_name_the_cluster(system: &System, sequencers: &str) {
    for (flags, is_named) in [
        ("--profile dev", false),
        ("--profile two", true),
        (sequencers, true),
    ] {
        let said = system
            .run(format!("{flags} gc run --keep 1d").split(' '))
            .stderr;
        assert!(said.contains("dfsctl gc run --keep 0s"), "{said}");
        let note = format!("\nadd {flags} to the commands for this cluster\n");
        assert_eq!(said.ends_with(&note), is_named, "{said}");
    }
}

#[test]
fn an_error_names_the_branch_of_its_addresses() {
    let system = System::up();
    system.steps("branch create b");
    for (line, is_named) in [
        ("cat b:/missing", true),
        ("mv b:/missing b:/other", true),
        ("cat /missing", false),
        ("cp /missing b:/other", false),
        ("put missing b:/other", false),
    ] {
        let said = system.refused(3, line.split(' '));
        assert_eq!(
            said.contains("missing (in the branch b)"),
            is_named,
            "{said}"
        );
    }
}

#[test]
fn a_wrong_profile_is_one_error_for_all_paths() {
    let system = System::up();
    for verb in ["ls", "cat", "stat", "du", "rm", "mkdir", "chmod 600"] {
        system.refused(3, format!("--profile no {verb} /a /b* /c").split(' '));
        system.refused(3, format!("{verb} no:/a no:/b").split(' '));
        system.refused(3, format!("{verb} dev:no:/a dev:no:/b").split(' '));
    }
    let hdfs = system.run("--profile no hdfs dfs -ls /a /b".split(' '));
    assert_eq!((hdfs.code, hdfs.stderr.matches("ls: ").count()), (1, 1));
    // Paths in other clusters still count, and each has its own error.
    let said = system.run("--profile no cat /a dev:/a dev:/b /b".split(' '));
    assert_eq!(said.stderr.matches("error: ").count(), 3, "{said:?}");
}

#[test]
fn a_command_waits_once_for_a_silent_cluster() {
    let system = System::up();
    let _paused = system.paused();
    let paths = (0..60).map(|number| format!("/{number}"));
    let words = ["ls", "--timeout", "1s"].map(String::from);
    let begun = Instant::now();
    system.refused(6, words.into_iter().chain(paths));
    assert!(begun.elapsed() < Duration::from_secs(30));
}

#[test]
fn each_line_of_a_run_tries_its_profile_again() {
    let system = System::up();
    let address = system.ok(["dev", "up", "-o", "name"]);
    let add = format!("profile add late {}", address.trim());
    let lines = format!("mkdir late:main:/a\n{add}\nmkdir late:main:/b\n");
    system.write("lines", lines);
    let ended = system.run(["run", "lines"]);
    assert_eq!(system.ok(["ls", "/"]), "b/\n", "{ended:?}");
}
