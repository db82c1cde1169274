//! Prints the command that creates a deleted stream again, because its settings are lost with its pin.
use super::super::peer_files;
use super::peer_address;
use dfs_cli::address::escape;
use dfs_cli::call::Call;
use dfs_cli::quote::for_shell;
use dfs_wire::v1::{self, PinPolicy};

/// `pin` and `settings` are those of the source, which is the cluster in use.
pub(super) fn command(call: &Call, pin: &v1::NamedPin, settings: &v1::StreamSettings) -> String {
    // Another cluster may be in use later. Its files would then overwrite those of the target.
    let profile = call.connections.own_profile().ok().and_then(|it| it.0);
    let profile = profile.as_deref().unwrap_or("PROFILE_OF_THE_SOURCE");
    let source = for_shell(&escape(&pin.path));
    let target = for_shell(&peer_address(settings));
    let (name, flags) = (&pin.name, flags(pin, settings));
    format!("dfsctl --profile {profile} repl create stream {name} {source} {target}{flags}")
}

pub(super) fn note(call: &Call, command: &str) {
    call.messages.note(&format!(
        "note: a new stream overwrites files of the target that differ, and needs the new path of a directory that was \
         moved\n  do: if you want it again: {command}"
    ));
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
    flags + &peer_files::flags_of(peer)
}
