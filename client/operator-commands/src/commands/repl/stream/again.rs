//! Prints the command that creates a deleted stream again, because its settings are lost with its pin.
use super::peer_address;
use dfs_cli::address::escape;
use dfs_cli::call::Call;
use dfs_cli::failure::Outcome;
use dfs_cli::quote::for_shell;
use dfs_wire::v1::{self, PinPolicy};

/// `pin` and `settings` are those of the source, which is the cluster in use.
pub(super) fn note(call: &Call, pin: &v1::NamedPin, settings: &v1::StreamSettings) -> Outcome {
    // Another cluster may be in use later. Its files would then overwrite those of the target.
    let (profile, _) = call.connections.own_profile()?;
    let profile = profile.as_deref().unwrap_or("SOURCE");
    let source = for_shell(&escape(&pin.path));
    let target = for_shell(&peer_address(settings));
    let (name, flags) = (&pin.name, flags(pin, settings));
    call.messages.note(&format!(
        "note: this creates it again, with the paths and limits of this end: \
         dfsctl --profile {profile} repl create stream {name} {source} {target}{flags}"
    ));
    Ok(())
}

/// Each flag follows a space.
fn flags(pin: &v1::NamedPin, settings: &v1::StreamSettings) -> String {
    let mut flags = String::new();
    if settings.is_two_way {
        flags += " --two-way";
    }
    if pin.budget_bytes > 0 {
        flags += &format!(" --budget {}", pin.budget_bytes);
    }
    if pin.policy() != PinPolicy::Drop {
        flags += &format!(" --policy {}", pin.policy().word());
    }
    // A paused stream gets its credentials when it is resumed.
    let Some(peer) = settings.peer.as_ref().filter(|_| settings.runner != 0) else {
        return flags + " --paused";
    };
    let credentials = [
        ("--peer-ca", &peer.ca_file),
        ("--peer-access-key", &peer.access_key),
        ("--peer-secret-key-file", &peer.secret_key_file),
        ("--peer-certificate", &peer.certificate_file),
    ];
    for (flag, value) in credentials.into_iter().filter(|it| !it.1.is_empty()) {
        flags += &format!(" {flag} {}", for_shell(value.as_bytes()));
    }
    flags
}
