//! Finds keys that contradict each other, although each value is allowed by itself.
use crate::config::encryption::{KEY_COMMAND, KEY_FILE, KEY_VARIABLE};
use crate::config::{NodeConfig, RoleName};
use dfs_keys::MasterKeys;
use std::net::SocketAddr;

/// Keys that contradict each other.
pub(crate) struct Contradiction {
    /// The first key is the one to change. A message shows the place of the first key that was given.
    pub(crate) keys: &'static [&'static str],
    pub(crate) found: String,
    pub(crate) allowed: String,
}

impl Contradiction {
    pub(crate) fn key(&self) -> &'static str {
        self.keys.first().copied().unwrap_or_default()
    }
}

pub(crate) fn contradictions(config: &NodeConfig) -> Vec<Contradiction> {
    let mut found = Vec::new();
    roles(config, &mut found);
    voters(config, &mut found);
    own_address(config, &mut found);
    metrics(config, &mut found);
    external_ca(config, &mut found);
    copies(config, &mut found);
    master_key(config, &mut found);
    found
}

fn say(
    found: &mut Vec<Contradiction>,
    keys: &'static [&'static str],
    value: impl std::fmt::Display,
    allowed: impl Into<String>,
) {
    found.push(Contradiction {
        keys,
        found: format!(" = {value}"),
        allowed: allowed.into(),
    });
}

fn roles(config: &NodeConfig, found: &mut Vec<Contradiction>) {
    if config.roles.is_empty() {
        let allowed = format!("name at least one of {}", super::keys::role_names());
        say(found, &["roles"], "[]", allowed);
    } else if config.sequencers.is_empty() && !config.runs(RoleName::Sequencer) {
        let allowed = "name the address of each sequencer: none runs here";
        say(found, &["sequencers", "roles"], "[]", allowed);
    }
}

fn voters(config: &NodeConfig, found: &mut Vec<Contradiction>) {
    let listed = config.sequencers.len();
    if config.voters > 1 && listed > 1 {
        let allowed = format!(
            "allowed is 1, as `sequencers` lists {listed}: each runs in a process of its own"
        );
        say(found, &["voters", "sequencers"], config.voters, allowed);
    }
    if !config.join {
        return;
    }
    if !config.runs(RoleName::Sequencer) {
        let allowed = "allowed is false, as no sequencer runs here: other roles need no join";
        say(found, &["join", "roles"], "true", allowed);
    } else if listed == 0 {
        let allowed = "name at least one sequencer of the cluster in `sequencers`, or omit join";
        say(found, &["join", "sequencers"], "true", allowed);
    } else if config.voters > 1 {
        let allowed = "allowed is 1, as join = true: one sequencer joins at a time";
        say(found, &["voters", "join"], config.voters, allowed);
    }
}

fn own_address(config: &NodeConfig, found: &mut Vec<Contradiction>) {
    let Ok(listen) = config.listen.parse::<SocketAddr>() else {
        return; // the check of its kind reports this
    };
    let shown = format!("\"{}\"", config.listen);
    if !listen.ip().is_loopback() && !config.insecure && !config.tls.enabled {
        let allowed = "allowed is only loopback, unless tls.enabled = true or insecure = true";
        let keys = &["listen", "insecure", "tls.enabled"];
        say(found, keys, &shown, allowed);
    }
    if listen.ip().is_unspecified() && config.advertise.is_none() {
        let allowed = "set `advertise` to the address at which others reach this process, which cannot be this one";
        say(found, &["listen", "advertise"], &shown, allowed);
    }
    if let Some(advertised) = &config.advertise
        && advertised
            .parse::<SocketAddr>()
            .is_ok_and(|at| at.ip().is_unspecified())
    {
        let allowed = "write the host name or address at which others reach this process, which cannot be this one";
        say(found, &["advertise"], format!("\"{advertised}\""), allowed);
    }
    let founds = config.runs(RoleName::Sequencer) && !config.join && !config.is_founded();
    let own = config.advertise.as_ref().unwrap_or(&config.listen);
    let is_known = config.advertise.is_some() || listen.port() != 0;
    let listed = &config.sequencers;
    if founds && is_known && !listed.is_empty() && !listed.contains(own) {
        let keys = &["sequencers", "advertise", "listen", "roles"];
        let allowed = format!(
            "it must hold {own}, where the sequencer of this process answers; if none should run here, remove it from `roles`"
        );
        say(found, keys, list(listed), allowed);
    }
}

/// Checks the HTTP port for metrics, because anyone who can reach it can read from it.
fn metrics(config: &NodeConfig, found: &mut Vec<Contradiction>) {
    let Some(Ok(address)) = config.metrics.as_ref().map(|at| at.parse::<SocketAddr>()) else {
        return;
    };
    let shown = format!("\"{address}\"");
    if !address.ip().is_loopback() && !config.insecure {
        let allowed = "allowed is only loopback, unless insecure = true: this port has no TLS";
        say(found, &["metrics", "insecure"], &shown, allowed);
    }
    if address.port() != 0 && config.listen == address.to_string() {
        let allowed = "allowed is another port than that of `listen`";
        say(found, &["metrics", "listen"], &shown, allowed);
    }
}

fn external_ca(config: &NodeConfig, found: &mut Vec<Contradiction>) {
    let tls = &config.tls;
    let (keys, file): (&'static [&'static str], _) = match (&tls.ca_file, &tls.certificate_file) {
        (Some(_), Some(_)) => return,
        (Some(_), None) => (&["tls.ca_file", "tls.certificate_file"], &tls.ca_file),
        (None, Some(_)) => (
            &["tls.certificate_file", "tls.ca_file"],
            &tls.certificate_file,
        ),
        (None, None) => (&["tls.key_file", "tls.ca_file"], &tls.key_file),
    };
    if let Some(file) = file {
        let allowed = "an external CA needs both tls.ca_file and tls.certificate_file";
        say(found, keys, format!("\"{}\"", file.display()), allowed);
    }
}

/// The values are not shown, because somebody may have written the key itself there.
fn master_key(config: &NodeConfig, found: &mut Vec<Contradiction>) {
    for (at, (name, value)) in config.encryption.sources().into_iter().enumerate() {
        let keys: &'static [&'static str] = match name {
            KEY_FILE => &[KEY_FILE],
            KEY_VARIABLE => &[KEY_VARIABLE],
            _ => &[KEY_COMMAND],
        };
        if MasterKeys::parse(&value).is_ok() {
            let allowed = "name the place of the master key, and do not write the key itself here";
            say(found, keys, "(hidden)", allowed);
        } else if at > 0 {
            let allowed = "set only one of key_file, key_variable and key_command";
            say(found, keys, "(hidden)", allowed);
        }
    }
}

fn list(elements: &[String]) -> toml::Value {
    elements
        .iter()
        .cloned()
        .map(toml::Value::from)
        .collect::<Vec<_>>()
        .into()
}

fn copies(config: &NodeConfig, found: &mut Vec<Contradiction>) {
    let (r, w) = (config.log_replicas(), config.log_write_quorum());
    if w > r {
        let keys = &["cluster.log_write_quorum", "cluster.log_replicas"];
        let allowed = format!("allowed is at most {r}, which is cluster.log_replicas");
        say(found, keys, w, allowed);
    }
}
