//! Writes the command that creates a deleted stream again, because its settings are lost with its pin.
use dfs_cli::address::escape;
use dfs_cli::quote::for_shell;
use dfs_wire::v1::{self, PinPolicy};

/// `pin` and `settings` are those of the source, and `profile` is that of the target.
pub(super) fn command(pin: &v1::NamedPin, settings: &v1::StreamSettings, profile: &str) -> String {
    let source = for_shell(&escape(&pin.path));
    let there = escape(settings.peer_path.trim_start_matches('/').as_bytes());
    let target = for_shell(&[profile.as_bytes(), b":", &there].concat());
    let mut words = vec![
        format!("dfsctl repl create stream {}", pin.name),
        source,
        target,
    ];
    if settings.is_two_way {
        words.push("--two-way".to_owned());
    }
    if pin.budget_bytes > 0 {
        words.push(format!("--budget {}", pin.budget_bytes));
    }
    if pin.policy() != PinPolicy::Drop {
        words.push(format!("--policy {}", pin.policy().word()));
    }
    // The primary has never run a stream without a way to its target.
    let Some(peer) = &settings.peer else {
        return words.join(" ") + " --paused";
    };
    let credentials = [
        ("--peer-ca", &peer.ca_file),
        ("--peer-access-key", &peer.access_key),
        ("--peer-secret-key-file", &peer.secret_key_file),
        ("--peer-certificate", &peer.certificate_file),
    ];
    for (flag, value) in credentials.into_iter().filter(|it| !it.1.is_empty()) {
        words.push(format!("{flag} {}", for_shell(value.as_bytes())));
    }
    words.join(" ")
}
