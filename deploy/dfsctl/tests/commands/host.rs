//! A cluster on one host, whose processes can be stopped and started again.
use crate::nodes::{Serving, free_address};
use crate::system::{System, pause};
use serde_json::Value;
use std::collections::BTreeMap;
use std::process::Stdio;
use std::time::{Duration, Instant};

/// The time for a change. Closing a stripe, electing a primary and copying data take seconds, and the machine may be
/// busy.
const WITHIN: Duration = Duration::from_secs(90);

pub(crate) struct Host {
    pub(crate) system: System,
    addresses: BTreeMap<String, String>,
    running: BTreeMap<String, Serving>,
    /// The setting `file_copies` for a new cluster.
    file_copies: u32,
}

impl Host {
    /// Starts a sequencer with a materializer. The log uses three units, two of which must have each record.
    pub(crate) fn new() -> Host {
        Host::with("\"sequencer\", \"materializer\"")
    }

    /// Does the same. The first process has these roles.
    pub(crate) fn with(roles: &str) -> Host {
        Host::with_copies(roles, 1)
    }

    /// Does the same with this number of copies of each file.
    pub(crate) fn with_copies(roles: &str, file_copies: u32) -> Host {
        let mut host = Host {
            file_copies,
            system: System::new(),
            addresses: BTreeMap::new(),
            running: BTreeMap::new(),
        };
        host.serve("main", roles);
        let at = host.addresses["main"].clone();
        host.system.connect(&at);
        host
    }

    /// Lets a process answer at another host's address, which is one of this machine. Returns it with the port.
    pub(crate) fn place(&mut self, name: &str, host: &str) -> String {
        let address = free_address().replace("127.0.0.1", host);
        self.addresses.insert(name.to_owned(), address.clone());
        address
    }

    /// Starts a process. A name keeps its address and directory.
    pub(crate) fn serve(&mut self, name: &str, roles: &str) {
        self.serve_with(name, roles, "");
    }

    /// Does the same with further lines of configuration.
    pub(crate) fn serve_with(&mut self, name: &str, roles: &str, more: &str) {
        let at = |host: &mut Host, name: &str| {
            let known = host.addresses.entry(name.to_owned());
            known.or_insert_with(free_address).clone()
        };
        let (address, main) = (at(self, name), at(self, "main"));
        let (dir, copies) = (self.system.path(name), self.file_copies);
        let text = format!(
            "dir = {dir:?}\nlisten = {address:?}\nroles = [{roles}]\nsequencers = [{main:?}]\n{more}\
             [cluster]\nlog_replicas = 3\nlog_write_quorum = 2\nfile_copies = {copies}\nshard_replicas = 1\n"
        );
        let config = self.system.write(&format!("{name}.toml"), text);
        let mut command = self.system.command(["serve", "--config"]);
        command.arg(config).stdin(Stdio::null());
        let log = std::fs::File::options()
            .create(true)
            .append(true)
            .open(self.system.path(&format!("{name}.log")));
        command.stdout(Stdio::null()).stderr(log.expect("a log"));
        let serving = Serving(command.spawn().expect("it runs"));
        self.running.insert(name.to_owned(), serving);
    }

    pub(crate) fn units(&mut self, names: &[&str]) {
        for name in names {
            self.serve(name, "\"unit\"");
        }
    }

    /// Kills processes. Their directories do not change.
    pub(crate) fn stop(&mut self, names: &[&str]) {
        for name in names {
            drop(self.running.remove(*name).expect("it runs"));
        }
    }

    pub(crate) fn process(&self, name: &str) -> u32 {
        self.running[name].0.id()
    }

    pub(crate) fn status(&self) -> Value {
        let output = self.system.run(["status", "-o", "json"]);
        serde_json::from_slice(&output.stdout).unwrap_or_default()
    }

    /// Waits until `status` satisfies the condition, and returns it.
    pub(crate) fn until(&self, what: &str, is_so: impl Fn(&Value) -> bool) -> Value {
        let begun = Instant::now();
        loop {
            let status = self.status();
            if is_so(&status) {
                return status;
            }
            let output = serde_json::to_string_pretty(&status["problems"]).unwrap_or_default();
            assert!(begun.elapsed() < WITHIN, "not in time: {what}: {output}");
            pause(begun);
        }
    }

    /// Returns the id of the unit that answers at the address of this process.
    pub(crate) fn unit(&self, name: &str) -> String {
        format!("unit/{}", self.member("units", name)["unit_id"])
    }

    pub(crate) fn materializer(&self, name: &str) -> String {
        format!(
            "materializer/{}",
            self.member("materializers", name)["node_id"]
        )
    }

    fn member(&self, list: &str, name: &str) -> Value {
        let (status, address) = (self.status(), &self.addresses[name]);
        let mut members = status[list].as_array().expect("a list").iter();
        let own = members.find(|it| it["address"] == *address.as_str());
        own.expect("it is registered").clone()
    }

    /// Returns the advice of the problem whose text contains `what`.
    pub(crate) fn advice(&self, what: &str) -> String {
        let output = self.until(what, |status| problem(status, what).is_some());
        let found = problem(&output, what).expect("it was there");
        found["do"].as_str().expect("text").to_owned()
    }

    /// Types the command at the end of the advice.
    pub(crate) fn follow(&self, what: &str) {
        let advice = self.advice(what);
        let (_, command) = advice.rsplit_once("dfsctl ").expect("a command");
        self.system.ok(command.split(' '));
    }
}

pub(crate) fn problem<'a>(status: &'a Value, what: &str) -> Option<&'a Value> {
    let mut problems = status["problems"].as_array()?.iter();
    problems.find(|it| it["what"].as_str().is_some_and(|text| text.contains(what)))
}

pub(crate) fn live_units(status: &Value) -> usize {
    let units = status["units"].as_array().into_iter().flatten();
    units.filter(|unit| unit["live"] == true).count()
}
