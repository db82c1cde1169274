//! Prints the steps that create a deleted stream again, because its settings are lost with its pin.
use super::super::peer_files;
use super::{address_in, peer, peer_address};
use dfs_cli::address::escape;
use dfs_cli::call::Call;
use dfs_cli::figures;
use dfs_cli::quote::for_shell;
use dfs_fs::{Fs, Stream, StreamSide};
use dfs_wire::v1::{self, PinPolicy};
use std::time::Duration;

/// A stream is often deleted because its target is gone, so the question for lost records must not wait long.
const ASK_WITHIN: Duration = Duration::from_secs(10);

const REPLACES: &str = "a new stream replaces the files of its target that differ, even newer ones";

/// A stream whose source is the cluster in use, with the pin and the settings there.
pub(super) struct Again<'a> {
    pin: &'a v1::NamedPin,
    settings: &'a v1::StreamSettings,
    /// Commands name it, because another cluster may be in use later. Its files would then overwrite those of the target.
    profile: String,
    /// The source has lost records. `None`: the check has failed, for example because the target is silent.
    is_stale: Option<bool>,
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
            stale.ok()
        });
        let stale = call.env.timeout(ASK_WITHIN, asking).await.ok().flatten();
        Again {
            is_stale: stale.map(|side| side == Some(StreamSide::Source)),
            ..Again::unchecked(call, pin, settings)
        }
    }

    fn unchecked(
        call: &Call,
        pin: &'a v1::NamedPin,
        settings: &'a v1::StreamSettings,
    ) -> Again<'a> {
        let profile = call.connections.own_profile().ok().and_then(|it| it.0);
        Again {
            pin,
            settings,
            profile: profile.unwrap_or_else(|| "PROFILE_OF_THE_SOURCE".to_owned()),
            is_stale: None,
        }
    }

    /// Returns the command for scripts. `None`: it would overwrite the files that the source has lost.
    pub(super) fn for_scripts(&self) -> Option<String> {
        (self.is_stale != Some(true)).then(|| self.forward())
    }

    pub(super) fn note(&self, call: &Call) {
        let source = for_shell(&address_in(&self.profile, &self.pin.path));
        let target = for_shell(&peer_address(self.settings));
        let forward = self.steps(&source, &target, &self.forward());
        if self.is_stale.is_none() {
            call.messages.note(&format!(
                "warning: could not check whether the cluster of {source} has lost records, so read the comparison before \
                 you create a new stream"
            ));
        }
        self.note_budget(call);
        if self.is_stale != Some(true) {
            call.messages.note(&format!(
                "note: {REPLACES}. If {target} has newer files, reverse these steps. Use the new path of a directory that \
                 was moved{forward}"
            ));
            return;
        }
        let (profile, name) = (&self.profile, &self.pin.name);
        // The stored credentials are those for the target, so this has none. A paused stream needs none.
        let backward = |flags: &str| {
            let command = format!("dfsctl repl create stream {name} {target} {source}{flags}");
            self.steps(&target, &source, &command)
        };
        let steps = match self.settings.is_two_way {
            true => backward(&self.flags()),
            false => format!(
                "{}\n  do: copy the files: dfsctl --profile {profile} repl run {name} --until-idle\n  \
                 do: delete that stream, to return to the old direction: dfsctl --profile {profile} repl delete {name}{forward}",
                backward(" --paused")
            ),
        };
        call.messages.warning(&format!(
            "warning: the cluster of {source} has lost records, or their times, so {target} may have newer files{steps}"
        ));
    }

    /// The command has the old budget, because only a person knows whether the disks have space for a larger one.
    fn note_budget(&self, call: &Call) {
        let Some(loss) = self.pin.loss.filter(|it| it.budget_bytes > 0) else {
            return;
        };
        call.messages.note(&format!(
            "note: the stream has ended because it kept {} with a budget of {}. If the disks have space, give the new one a \
             larger --budget",
            figures::bytes(loss.used_bytes),
            figures::bytes(loss.budget_bytes)
        ));
    }

    /// Returns the steps that end with the command `create`, and lose no file in either direction. Each follows a line break.
    fn steps(&self, from: &str, to: &str, create: &str) -> String {
        // The name of a directory that was removed would count as a pattern.
        let has_pattern = [from, to]
            .iter()
            .any(|it| dfs_cli::glob::is_pattern(it.as_bytes()));
        let literal = if has_pattern { " --literal" } else { "" };
        format!(
            "\n  do: compare both directories: dfsctl diff{literal} {from} {to}\n  \
             do: keep the files that a new stream would replace, so that you can copy newer ones back later: dfsctl snapshot create {to} before-stream-{}\n  \
             do: create a stream that leads from {from} to {to}: {create}",
            self.pin.created_lsn
        )
    }

    fn forward(&self) -> String {
        let (profile, name) = (&self.profile, &self.pin.name);
        let source = for_shell(&escape(&self.pin.path));
        let target = for_shell(&peer_address(self.settings));
        let mut flags = self.flags();
        flags.extend(self.running_peer().map(peer_files::flags_of));
        format!("dfsctl --profile {profile} repl create stream {name} {source} {target}{flags}")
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

/// For a restored cluster or a promoted mirror. It may be older or newer than the other end.
pub(super) fn note_in_copy(call: &Call, pin: &v1::NamedPin, settings: &v1::StreamSettings) {
    match settings.is_target {
        true => note_in_target(call),
        false => Again::unchecked(call, pin, settings).note(call),
    }
}

/// The target does not have the settings of the source, so this names no command that creates the stream.
pub(super) fn note_in_target(call: &Call) {
    call.messages.note(&format!(
        "note: {REPLACES}\n  do: before you create one, compare both directories with dfsctl diff, and keep the files of \
         its target with dfsctl snapshot create"
    ));
}
