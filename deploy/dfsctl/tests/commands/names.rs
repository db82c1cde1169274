//! Tests sequencers with host names: each is found again when its name gets another address.
use crate::nodes::{Serving, free_address};
use crate::system::{Ended, System, pause, skipped};
use serde_json::Value;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

/// The time for a change. An election and some retries take seconds, and the machine may be busy.
const WITHIN: Duration = Duration::from_secs(90);
const NAMES: [&str; 3] = ["one.test", "two.test", "three.test"];
/// Runs a command with its own hosts file.
const WITH_HOSTS: &str = "mount --bind \"$HOSTS\" /etc/hosts && exec \"$@\"";

/// Processes and commands that share a hosts file, which no other program reads.
struct Town {
    system: System,
    port: String,
    /// The last number of the loopback address of each name.
    hosts: [u8; 3],
    sequencers: Vec<Option<Serving>>,
}

impl Town {
    fn new() -> Town {
        let (_, port) = free_address()
            .rsplit_once(':')
            .map(|(host, port)| (host.to_owned(), port.to_owned()))
            .expect("host:port");
        let town = Town {
            system: System::new(),
            port,
            hosts: [2, 3, 4],
            sequencers: vec![None, None, None],
        };
        town.write_hosts();
        town
    }

    /// Writes the file in place, so that processes that have mounted it see the change.
    fn write_hosts(&self) {
        let lines = NAMES.iter().zip(self.hosts);
        let lines = lines.map(|(name, host)| format!("127.0.0.{host} {name}\n"));
        self.system.write("hosts", lines.collect::<String>());
    }

    fn command(&self, words: &[&str]) -> Command {
        let mut command = Command::new("unshare");
        command
            .env_clear()
            .env("PATH", "/usr/sbin:/usr/bin:/sbin:/bin");
        command.env("HOSTS", self.system.path("hosts"));
        command.args(["--map-root-user", "--mount", "sh", "-c", WITH_HOSTS, "sh"]);
        command.arg(env!("CARGO_BIN_EXE_dfsctl")).args(words);
        self.system.settle(&mut command);
        command.stdin(Stdio::null());
        command
    }

    fn serve(&self, name: &str, config: String) -> Serving {
        let config = self.system.write(&format!("{name}.toml"), config);
        let config = config.display().to_string();
        let mut command = self.command(&["serve", "--config", &config]);
        command.stdout(Stdio::null()).stderr(Stdio::null());
        Serving(command.spawn().expect("it runs"))
    }

    fn config(&self, name: &str, host: u8, more: &str) -> String {
        let (dir, port) = (self.system.path(name), &self.port);
        let known = NAMES.map(|name| format!("{name}:{port}"));
        format!(
            "dir = {dir:?}\nlisten = \"127.0.0.{host}:{port}\"\nsequencers = {known:?}\n{more}\n\
             [cluster]\nlog_replicas = 1\nfile_copies = 1\nshard_replicas = 1\n"
        )
    }

    fn start(&mut self, at: usize) {
        let name = NAMES[at];
        let more = format!(
            "roles = [\"sequencer\"]\nadvertise = \"{name}:{}\"",
            self.port
        );
        let config = self.config(name, self.hosts[at], &more);
        self.sequencers[at] = Some(self.serve(name, config));
    }

    /// Stops a sequencer, gives its name another address, and starts it there.
    fn moves(&mut self, at: usize) {
        self.sequencers[at] = None;
        self.hosts[at] += 10;
        self.write_hosts();
        self.start(at);
    }

    fn ok(&self, words: &[&str]) -> String {
        let ended = Ended::of(self.command(words).output().expect("it runs"));
        assert_eq!(ended.code, 0, "{}", ended.stderr);
        String::from_utf8(ended.stdout).expect("text")
    }

    /// Waits until the leader hears from all three.
    fn is_whole(&self) {
        let begun = Instant::now();
        loop {
            let listed = self.command(&["node", "list", "-o", "jsonl"]).output();
            let listed = String::from_utf8_lossy(&listed.expect("it runs").stdout).into_owned();
            let rows = listed
                .lines()
                .filter_map(|row| serde_json::from_str(row).ok());
            let live = |row: &Value| {
                let is_voter = row["name"]
                    .as_str()
                    .is_some_and(|it| it.starts_with("sequencer/"));
                is_voter && row["live"] == true
            };
            if rows.filter(live).count() == NAMES.len() {
                return;
            }
            assert!(begun.elapsed() < WITHIN, "not all are there: {listed}");
            pause(begun);
        }
    }
}

#[test]
fn a_sequencer_is_found_again_when_its_name_leads_elsewhere() {
    let mut town = Town::new();
    let tried = town.command(&["version"]).output();
    if !tried.is_ok_and(|tried| tried.status.success()) {
        skipped("no mounts of its own are allowed here, so no hosts file either");
        return;
    }
    (0..NAMES.len()).for_each(|at| town.start(at));
    let config = town.config("store", 5, "roles = [\"unit\", \"materializer\"]");
    let _store = town.serve("store", config);
    let known = NAMES.map(|name| format!("{name}:{}", town.port));
    let connect = [
        "connect",
        &known[0],
        &known[1],
        &known[2],
        "--timeout",
        "60s",
    ];
    town.ok(&connect);
    for at in 0..NAMES.len() {
        town.is_whole();
        town.moves(at);
        town.ok(&["mkdir", &format!("/{at}"), "--timeout", "60s"]);
    }
    // No sequencer has the address at which the group was founded any more.
    town.is_whole();
    assert_eq!(town.ok(&["ls", "/"]), "0/\n1/\n2/\n");
}
