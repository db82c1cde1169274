//! Prints the command that creates a deleted stream again, because its settings are lost with its pin.
use super::super::peer_files;
use super::{address_in, peer, peer_address};
use dfs_cli::address::escape;
use dfs_cli::call::Call;
use dfs_cli::quote::for_shell;
use dfs_fs::{Fs, Stream, StreamSide};
use dfs_wire::v1::{self, PinPolicy};
use std::time::Duration;

/// A stream is often deleted because its target is gone, so the question for lost records must not wait long.
const ASK_WITHIN: Duration = Duration::from_secs(10);

/// A stream whose source is the cluster in use, with the pin and the settings there.
pub(super) struct Again<'a> {
    pin: &'a v1::NamedPin,
    settings: &'a v1::StreamSettings,
    /// Commands name it, because another cluster may be in use later. Its files would then overwrite those of the target.
    profile: String,
    /// The cluster that is known to have lost records.
    stale: Option<StreamSide>,
}

impl<'a> Again<'a> {
    /// Call it before the deletion: only both pins together show that a cluster has lost records.
    pub(super) async fn of(
        call: &Call,
        fs: &Fs,
        pin: &'a v1::NamedPin,
        settings: &'a v1::StreamSettings,
    ) -> Again<'a> {
        let asking = Box::pin(async {
            let peer = Box::pin(peer(call, &settings.peer_profile)).await.ok()?;
            let stale = Box::pin(Stream::stale_side(fs, &pin.name, &peer)).await;
            stale.ok().flatten()
        });
        let stale = call.env.timeout(ASK_WITHIN, asking).await.ok().flatten();
        let profile = call.connections.own_profile().ok().and_then(|it| it.0);
        Again {
            pin,
            settings,
            profile: profile.unwrap_or_else(|| "PROFILE_OF_THE_SOURCE".to_owned()),
            stale,
        }
    }

    /// Returns the command for scripts. `None`: it would overwrite the files that the source has lost.
    pub(super) fn for_scripts(&self) -> Option<String> {
        (self.stale != Some(StreamSide::Source)).then(|| self.forward())
    }

    pub(super) fn note(&self, call: &Call) {
        let source = for_shell(&address_in(&self.profile, &self.pin.path));
        let target = for_shell(&peer_address(self.settings));
        let compare = format!("compare both directories: dfsctl diff {source} {target}");
        let (stale, other, command) = match self.stale {
            Some(StreamSide::Source) => (&source, &target, self.backward(&source, &target)),
            Some(StreamSide::Target) => (&target, &source, self.forward()),
            None => {
                call.messages.note(&format!(
                    "note: a new stream replaces files of the target that differ, even newer ones, and needs the new path of a \
                     directory that was moved\n  do: {compare}\n  do: if the target has no newer files, create it again: {}",
                    self.forward()
                ));
                return;
            }
        };
        call.messages.warning(&format!(
            "warning: the cluster of {stale} has lost records, or their times, so {other} may have newer files\n  \
             do: {compare}\n  \
             do: keep the files that a new stream would replace: dfsctl snapshot create {stale} before-stream-{}\n  \
             do: create a stream that leads from {other} to {stale}: {command}",
            self.pin.created_lsn
        ));
    }

    fn forward(&self) -> String {
        let (profile, name) = (&self.profile, &self.pin.name);
        let source = for_shell(&escape(&self.pin.path));
        let target = for_shell(&peer_address(self.settings));
        let mut flags = self.flags();
        flags.extend(self.running_peer().map(peer_files::flags_of));
        format!("dfsctl --profile {profile} repl create stream {name} {source} {target}{flags}")
    }

    /// The stored credentials are those for the target, so this has none. `create` asks for them if they are needed.
    fn backward(&self, source: &str, target: &str) -> String {
        let (name, flags) = (&self.pin.name, self.flags());
        format!("dfsctl repl create stream {name} {target} {source}{flags}")
    }

    /// A paused stream gets its credentials when it is resumed.
    fn running_peer(&self) -> Option<&v1::PeerCluster> {
        let peer = self.settings.peer.as_ref();
        peer.filter(|_| self.settings.runner != 0)
    }

    /// Each flag follows a space.
    fn flags(&self) -> String {
        let (pin, mut flags) = (self.pin, String::new());
        if self.settings.is_two_way {
            flags += " --two-way";
        }
        if pin.budget_bytes > 0 {
            flags += &format!(" --budget {}", pin.budget_bytes);
        }
        if pin.policy() != PinPolicy::Drop {
            flags += &format!(" --policy {}", pin.policy().word());
        }
        if self.running_peer().is_none() {
            flags += " --paused";
        }
        flags
    }
}
