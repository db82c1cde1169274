//! Chooses the profile of a development system. A profile of another running system is never replaced, because
//! commands in other shells would then change the wrong files.
use super::directory::{DevDirectory, Running, dir_flag};
use dfs_cli::profile::{self, Profile, Profiles};
use dfs_cli::{Answering, Call, Exit, Failure, Outcome, answering};

/// The default profile of a system.
pub(super) const PROFILE: &str = "dev";

pub(super) struct Name {
    pub(super) profile: String,
    /// The profile was given with `--profile`, so it does not become the default of other commands.
    pub(super) is_given: bool,
}

impl Name {
    pub(super) fn of(call: &Call) -> Name {
        let given = call.options.profile();
        Name {
            profile: given.unwrap_or(PROFILE).to_owned(),
            is_given: given.is_some(),
        }
    }

    /// Returns the profile for a system that is about to start. Without `--profile`, this is the one that referred to the
    /// system when it ran last.
    pub(super) fn of_directory(call: &Call, directory: &DevDirectory) -> Outcome<Name> {
        let name = Name::of(call);
        let made = directory.state()?.filter(|_| !name.is_given);
        // A copy has the cluster id and the address of its original.
        let Some(made) = made.filter(|_| directory.original().is_ok_and(|it| it.is_none())) else {
            return Ok(name);
        };
        let refers = |profile: &Profile| {
            profile.cluster_id == made.cluster_id && profile.sequencers.contains(&made.address)
        };
        let mut profiles = Profiles::load(&profile::path()?)?.profiles;
        if profiles.get(&name.profile).is_some_and(refers) {
            return Ok(name);
        }
        profiles.retain(|_, profile| refers(profile));
        Ok(profiles.into_keys().next().map_or(name, |profile| Name {
            profile,
            is_given: true,
        }))
    }

    /// Returns the profile of a running system. Any profile that refers to the system is accepted.
    pub(super) fn of_running(call: &Call, running: &Running) -> Outcome<Name> {
        let name = Name::of(call);
        // A profile may also have a CA and credentials.
        let own = running.profile();
        let refers = |profile: &Profile| {
            profile.cluster_id == own.cluster_id && profile.sequencers == own.sequencers
        };
        let profiles = Profiles::load(&profile::path()?)?.profiles;
        if name.is_given || profiles.get(&name.profile).is_some_and(refers) {
            return Ok(name);
        }
        let mut others = profiles.into_iter().filter(|(_, other)| refers(other));
        Ok(others.next().map_or(name, |(profile, _)| Name {
            profile,
            is_given: true,
        }))
    }

    /// Returns the profile with which a command asks the running system. The stored one has the credentials, if it needs any.
    pub(super) fn stored(&self, running: &Running) -> Outcome<Profile> {
        let mut all = Profiles::load(&profile::path()?)?.profiles;
        let own = (all.remove(&self.profile)).filter(|it| it.cluster_id == running.cluster_id);
        Ok(own.unwrap_or_else(|| running.profile()))
    }

    /// Returns the beginning of a command line for this system.
    pub(super) fn command(&self) -> String {
        match self.is_given {
            true => format!("dfsctl --profile {}", self.profile),
            false => "dfsctl".into(),
        }
    }

    /// Refuses the default directory if it holds another system than the one that `--profile` names.
    pub(super) fn check_meant(&self, directory: &DevDirectory, command: &str) -> Outcome {
        let Some(made) = directory.state()?.filter(|_| self.is_given) else {
            return Ok(());
        };
        let profiles = Profiles::load(&profile::path()?)?;
        let named = profiles.get(&self.profile)?;
        if named.cluster_id.is_empty() || named.cluster_id == made.cluster_id {
            return Ok(());
        }
        let (name, path) = (&self.profile, directory.path().display());
        let what = format!("cannot run dev {command} for the profile \"{name}\"");
        let why = format!("{path} has the data of another system");
        let advice = format!("Name the directory of the system: dfsctl dev {command} --dir DIR");
        Err(Failure::new(Exit::State, what, why, advice))
    }

    /// Refuses a profile that refers to another cluster, even if that cluster does not run now. Only the profile of a
    /// stopped development system may be replaced, and its credentials are kept under another name.
    pub(super) async fn check(&self, call: &Call, directory: &DevDirectory) -> Outcome {
        profile::check_name(&self.profile)?;
        let profiles = Profiles::load(&profile::path()?)?;
        let Some(known) = profiles.profiles.get(&self.profile) else {
            return Ok(());
        };
        let made = directory.state()?;
        let own = made.filter(|made| made.cluster_id == known.cluster_id);
        // While this system is stopped, other members of its cluster may still answer.
        let listed = own
            .as_ref()
            .filter(|made| known.sequencers.contains(&made.address));
        if listed.is_some() && directory.is_served()? {
            return Ok(());
        }
        let asked = listed.map_or_else(|| known.clone(), Running::profile);
        let why = match answering(&call.env, &asked).await {
            // Another command has started this system in the meantime.
            _ if listed.is_some() && directory.is_served()? => return Ok(()),
            Answering::Cluster { address, directory } => {
                let place = match directory.as_str() {
                    "" => String::new(),
                    directory => format!(" in {directory}"),
                };
                format!("it belongs to another system, which runs at {address}{place}")
            }
            // Another program has the port of this system. A copy has the address of its original, which may be paused.
            Answering::Silent { .. } if listed.is_some() && directory.original()?.is_none() => {
                return Ok(());
            }
            Answering::Silent { address } => {
                format!(
                    "it belongs to another system at {address}, where a process listens but does not answer"
                )
            }
            Answering::Nobody if own.is_some() => return Ok(()),
            Answering::Nobody if is_of_one_process_here(known) => {
                return self.keep(call);
            }
            Answering::Nobody => {
                format!("it belongs to a cluster at {}", known.sequencers.join(", "))
            }
        };
        let what = format!(
            "cannot use the profile \"{}\" for {}",
            self.profile,
            directory.path().display()
        );
        let free = profiles.free_name(PROFILE);
        let advice = format!(
            "Use another profile: dfsctl dev up{} --profile {free}; then dfsctl --profile {free} ls /",
            dir_flag(directory)
        );
        Err(Failure::new(Exit::Conflict, what, why, advice))
    }

    /// Keeps the credentials of the profile that is replaced. Otherwise warns, because the files would seem to be lost.
    fn keep(&self, call: &Call) -> Outcome {
        if call.options.dry_run {
            return Ok(());
        }
        let name = &self.profile;
        let kept = Profiles::change(|all| Ok(all.keep_aside(name, PROFILE)))?;
        call.messages.note(&kept.unwrap_or_else(|| {
            format!(
                "note: the profile \"{name}\" referred to another system, which is stopped or deleted\n  \
                 do: if that one still exists and you meant it, stop this one, and start the other with its --dir"
            )
        }));
        Ok(())
    }

    /// Writes the profile. Returns whether commands use it by default.
    pub(super) fn remember(&self, running: &Running) -> Outcome<bool> {
        profile::remember(&self.profile, running.profile(), !self.is_given)
    }
}

/// Returns whether `dev up` wrote this profile. Then it may be replaced if no system answers at its address.
fn is_of_one_process_here(profile: &Profile) -> bool {
    let [address] = profile.sequencers.as_slice() else {
        return false;
    };
    ["127.0.0.1:", "localhost:", "[::1]:"]
        .iter()
        .any(|here| address.starts_with(here))
}
