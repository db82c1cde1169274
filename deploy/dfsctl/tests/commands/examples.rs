//! Checks that every example in a `--help` text is in a transcript in the same form, so that it was run.
use crate::past;
use crate::system::System;
use std::collections::BTreeSet;
use std::path::Path;

/// The examples that no transcript can run, and the test that covers each.
const ELSEWHERE: [(&str, &str); 105] = [
    // These never end, or print a link that differs each time.
    ("dfsctl gateway s3", "s3"),
    (
        "dfsctl gateway s3 --listen 0.0.0.0:9000 --certificate s3.pem --root /buckets",
        "s3",
    ),
    ("dfsctl share /my-bucket/report.pdf", "s3"),
    (
        "dfsctl share /my-bucket/upload.zip --put --expires 2d",
        "s3",
    ),
    // These need a file with several versions.
    ("dfsctl history /demo/a.txt", "history"),
    ("dfsctl history /demo/a.txt --limit 3 -o jsonl", "history"),
    // These need the directories of stopped processes.
    (
        "dfsctl offline log inspect ~/.local/share/dfsctl/dev",
        "promoted",
    ),
    (
        "dfsctl offline log inspect /data/unit-a /data/unit-b /data/unit-c -o json",
        "promoted",
    ),
    (
        "dfsctl offline log promote data --to data/sequencer-1",
        "promoted",
    ),
    (
        "dfsctl offline log promote /data/a /data/b /data/c --to /data/d/sequencer-1",
        "promoted",
    ),
    ("dfsctl offline log salvage data --to salvaged", "salvaged"),
    (
        "dfsctl offline log salvage /data/a /data/b /data/c --into-cluster --sequencers 10.0.1.1:9010",
        "salvaged",
    ),
    // This needs a consumer.
    (
        "dfsctl pin set consumer/indexer --budget 50GiB --policy restart",
        "pins",
    ),
    // These need a cursor or a receiver.
    ("dfsctl feed consumer ack indexer \"$cursor\"", "consumers"),
    (
        "dfsctl feed bridge webhook https://example.org/dfs --consumer hook --secret-file hook.secret",
        "bridges",
    ),
    (
        "dfsctl feed bridge nats nats://127.0.0.1:4222 --subject dfs.demo --consumer hook",
        "bridges",
    ),
    // These need a second cluster.
    (
        "dfsctl repl create mirror west --peer 10.0.1.1:9010 --bandwidth 50MiB",
        "mirrors",
    ),
    ("dfsctl repl list", "mirrors"),
    ("dfsctl repl get west", "mirrors"),
    ("dfsctl repl verify west", "mirrors"),
    ("dfsctl repl promote west -y", "mirrors"),
    ("dfsctl repl demote east --peer 10.0.2.1:9010 -y", "mirrors"),
    (
        "dfsctl repl rewind east --peer 10.0.2.1:9010 --export ./diverged -y",
        "mirrors",
    ),
    // These need an archive.
    ("dfsctl backup create ./archive", "backups"),
    (
        "dfsctl backup schedule ./archive --every 1day --keep 7",
        "backups",
    ),
    ("dfsctl backup schedule --off -y", "backups"),
    ("dfsctl backup list ./archive", "backups"),
    ("dfsctl backup verify ./archive", "backups"),
    ("dfsctl backup prune ./archive --keep 1 -y", "backups"),
    (
        "dfsctl backup restore ./archive --to-dir ./restored",
        "backups",
    ),
    (
        "dfsctl backup restore ./archive --path /demo --to /demo-before",
        "backups",
    ),
    ("dfsctl backup restore ./archive --branch before", "backups"),
    ("dfsctl replay ./archive", "backups"),
    ("dfsctl replay ./archive /demo -o jsonl", "backups"),
    (
        "dfsctl backup restore s3://backups/prod --into-cluster --sequencers 10.0.1.1:9010",
        "disaster.py",
    ),
    // These need two systems.
    (
        "dfsctl repl create stream demo /demo other:/demo",
        "replicated",
    ),
    (
        "dfsctl repl create stream demo /demo other:/demo --two-way",
        "replicated",
    ),
    ("dfsctl repl pause demo", "replicated"),
    ("dfsctl repl resume demo", "replicated"),
    ("dfsctl repl run demo", "replicated"),
    ("dfsctl repl run demo --until-idle", "replicated"),
    ("dfsctl repl delete demo -y", "replicated"),
    // These need /dev/fuse.
    ("dfsctl mount /mnt/dfs", "mounted"),
    ("dfsctl mount /demo@-1h /mnt/earlier", "mounted"),
    ("dfsctl umount /mnt/dfs", "mounted"),
    // These never end.
    ("dfsctl tail -f /demo/log.txt", "first_hour"),
    ("dfsctl log tail -f -o jsonl", "formats"),
    ("dfsctl status --watch", "seeing"),
    ("dfsctl status --watch 10 -o jsonl", "seeing"),
    ("dfsctl top", "seeing"),
    ("dfsctl top --sort p99 --every 5", "seeing"),
    ("dfsctl top -n 10 -o jsonl", "seeing"),
    // These need requests, records and files from another test.
    ("dfsctl why 0af7651916cd43dd8448eb211c80319c", "traces"),
    ("dfsctl why 1219", "traces"),
    ("dfsctl why /demo/a.txt -o json", "traces"),
    // These need units that another test removes.
    ("dfsctl node remove unit/3 --lost --dry-run", "last_copy"),
    ("dfsctl node restore unit/3", "last_copy"),
    (
        "dfsctl node restore unit/3 && dfsctl node wait unit/3 --for live",
        "last_copy",
    ),
    // These need programs that not every machine has, a terminal, or a home directory.
    ("dfsctl get /demo/a.txt - | less", "verbs: get -"),
    ("dfsctl man put | man -l -", "man"),
    ("dfsctl man --dir ~/.local/share/man/man1", "man"),
    (
        "dfsctl completions bash > ~/.local/share/bash-completion/completions/dfsctl",
        "completions",
    ),
    ("perf record -g dfsctl bench quick --only creates", "bench"),
    // These start a new system.
    ("dfsctl dev up", "every test"),
    (
        "dfsctl dev up --units 3 --sequencers 3 --materializers 3",
        "nodes",
    ),
    (
        "dfsctl dev up --units 6 --dir /data/dfs --port 9020",
        "first_hour",
    ),
    (
        "dfsctl dev up --profile test --dir /tmp/test --port 0; dfsctl --profile test ls /",
        "profiles",
    ),
    ("dfsctl dev up --foreground", "first_hour"),
    ("dfsctl dev down --dir /data/dfs", "profiles"),
    ("dfsctl dev reset --name dev --dir /data/dfs", "first_hour"),
    ("dfsctl dev demo", "demo"),
    ("dfsctl dev demo --exit --port 0 --dir ./demo-data", "demo"),
    ("dfsctl serve --config node.toml", "one_host"),
    (
        "dfsctl serve sequencer --config node.toml --set listen=127.0.0.1:9101",
        "one_host",
    ),
    (
        "dfsctl serve unit materializer --config node.toml",
        "one_host",
    ),
    ("dfsctl serve sequencer --config joins.toml &", "nodes"),
    // These are measurements.
    ("dfsctl bench quick", "bench"),
    (
        "dfsctl bench quick --units 3 --dir /data --out quick.json",
        "bench",
    ),
    ("dfsctl bench files", "bench"),
    (
        "dfsctl bench files --dir /data --redundancy rs-6-3 --large 1GiB --out files.json",
        "bench",
    ),
    ("dfsctl bench fsyncs", "bench"),
    ("dfsctl bench telemetry", "bench"),
    (
        "dfsctl bench telemetry --trace-ratio 0.1 --rounds 100 --out telemetry.json",
        "bench",
    ),
    (
        "dfsctl bench fsyncs --dir /data --rounds 5 --out fsyncs.json",
        "bench",
    ),
    // These need other hosts.
    ("dfsctl connect 10.0.0.1:9010 --name prod", "first_hour"),
    (
        "dfsctl profile add nn1 10.0.0.1:9010 && dfsctl hdfs dfs -ls hdfs://nn1:8020/demo",
        "profiles",
    ),
    ("dfsctl node add 10.0.0.4:9010", "nodes"),
    ("dfsctl node add 10.0.0.4:9010 --learner", "nodes"),
    (
        "dfsctl sync --delete dev:/demo other:/demo",
        "sync: two profiles",
    ),
    // These need files of the source tree.
    (
        "dfsctl config validate deploy/config/one-host/*.toml",
        "config",
    ),
    (
        "dfsctl config diff deploy/config/one-host/unit-1.toml deploy/config/one-host/unit-2.toml",
        "config",
    ),
    // The exit codes of these depend on the state of this machine.
    ("dfsctl status", "seeing"),
    ("dfsctl status -o wide", "seeing"),
    ("dfsctl doctor", "seeing"),
    ("dfsctl doctor -o wide", "seeing"),
    ("dfsctl doctor -o json", "seeing"),
    ("dfsctl doctor --local /var/lib/dfs", "seeing"),
    // These need user names, which depend on the machine.
    ("dfsctl chown alice /demo/a.txt", "verbs: numbers"),
    ("dfsctl chown -R :staff /demo/photos", "verbs: numbers"),
    // These wait for something that happens only in larger systems.
    ("dfsctl node wait sequencer/4 --for caught-up", "nodes"),
    (
        "dfsctl node wait sequencer/2 --for leader --deadline 10s",
        "nodes",
    ),
    ("dfsctl node wait unit/3 --for live", "nodes"),
    (
        "dfsctl node wait materializer/7 --for caught-up && echo it has folded everything",
        "nodes",
    ),
    ("dfsctl dev down", "every test"),
    ("dfsctl dev down; dfsctl dev reset", "first_hour"),
];

/// Finds the commands below these words, with the examples of each.
fn verbs(system: &System, words: &[&str], found: &mut Vec<(String, Vec<String>)>) {
    let help = system.ok(words.iter().copied().chain(["--help"]));
    let lines = |heading: &str| -> Vec<&str> {
        let below = help.lines().skip_while(|line| !line.starts_with(heading));
        below
            .skip(1)
            .take_while(|line| line.starts_with("  "))
            .collect()
    };
    let commands: Vec<_> = lines("Commands:")
        .into_iter()
        .filter(|line| !line.starts_with("   ")) // this continues a long line
        .filter_map(|line| line.split_whitespace().next())
        .filter(|word| *word != "help")
        .collect();
    if commands.is_empty() {
        let examples = lines("Example").into_iter();
        let examples = examples.filter(|line| line.contains("dfsctl "));
        // Text after two spaces describes the command.
        let command = |line: &str| {
            line.trim()
                .split("  ")
                .next()
                .unwrap_or_default()
                .to_string()
        };
        found.push((words.join(" "), examples.map(command).collect()));
    }
    for command in commands {
        verbs(system, &[words, &[command]].concat(), found);
    }
}

#[test]
fn every_example_of_a_help_is_run_by_a_transcript() {
    let mut found = Vec::new();
    verbs(&System::new(), &[], &mut found);
    assert!(found.len() > 50, "{found:?}");
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/transcript");
    let mut run = BTreeSet::new();
    for file in std::fs::read_dir(dir).expect("listed") {
        let text = std::fs::read_to_string(file.expect("a file").path()).expect("text");
        run.extend(
            text.lines()
                .filter_map(|line| line.strip_prefix("$ ").or(line.strip_prefix("? ")))
                .map(String::from),
        );
    }
    run.extend(past::EXAMPLES.map(|(example, _)| example.to_owned()));
    let elsewhere = |example: &String| ELSEWHERE.iter().any(|(listed, _)| listed == example);
    let mut missing = Vec::new();
    for (verb, examples) in &found {
        if examples.is_empty() {
            missing.push(format!("{verb}: its help has no example"));
        }
        let not_run = examples
            .iter()
            .filter(|e| !run.contains(*e) && !elsewhere(e));
        missing.extend(not_run.map(|example| format!("$ {example}")));
    }
    assert!(
        missing.is_empty(),
        "in no transcript:\n{}",
        missing.join("\n")
    );
    for (listed, _) in ELSEWHERE {
        let is_one = found
            .iter()
            .any(|(_, examples)| examples.iter().any(|e| e == listed));
        assert!(is_one, "no help says any more: {listed}");
    }
}
