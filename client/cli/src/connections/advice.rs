//! Names the cluster to which advice belongs. Otherwise a pasted command would change the current one.
use super::{Connections, locked};
use crate::failure::{Failure, Outcome};
use crate::options::GlobalOptions;
use crate::profile::{self, Profiles};
use dfs_env::given::text_variable;
use std::sync::atomic::Ordering;

/// The clusters that a command has asked, unless a plain `dfsctl` reaches them.
enum Asked {
    /// The flags that reach it.
    One(String),
    /// The names of their profiles.
    Several(String),
}

impl Connections {
    /// Notes that some advice of this command may be meant for another cluster than the one that it asks.
    pub fn expect_peer(&self) {
        self.has_peer.store(true, Ordering::Relaxed);
    }

    /// Returns the words that name the profile in a question, if there are several. A command is often pasted from the advice
    /// of another cluster.
    pub fn in_which_cluster(&self) -> Outcome<String> {
        let (Some(name), _) = self.own_profile()? else {
            return Ok(String::new());
        };
        Ok(match Profiles::load(&profile::path()?)?.profiles.len() {
            0 | 1 => String::new(),
            _ => format!(" in the cluster of the profile {name}"),
        })
    }

    /// Adds the cluster to the advice of a failure.
    pub(crate) fn with_cluster(&self, mut failure: Failure) -> Failure {
        let Some(asked) = has_plain_command(&failure.advice)
            .then(|| self.asked())
            .flatten()
        else {
            return failure;
        };
        let cluster = match asked {
            Asked::One(flags) if self.has_peer.load(Ordering::Relaxed) => with_peer(&flags),
            Asked::One(flags) => format!("for this cluster, use {flags}"),
            Asked::Several(names) => {
                format!(
                    "this command used the profiles {names}; first check which cluster has failed"
                )
            }
        };
        failure.advice = format!("{} ({cluster})", failure.advice);
        failure
    }

    /// Returns the note that follows all other advice. The notes of a command with several clusters name them in addresses.
    pub(crate) fn note_of_cluster(&self) -> Option<String> {
        match self.asked()? {
            Asked::One(flags) if self.has_peer.load(Ordering::Relaxed) => Some(with_peer(&flags)),
            Asked::One(flags) => Some(note_of_flags(&flags)),
            Asked::Several(_) => None,
        }
    }

    fn asked(&self) -> Option<Asked> {
        let used = locked(&self.used).clone();
        let profile = match Vec::from_iter(&used)[..] {
            [] => return None,
            [Some(name)] if self.is_plain(name) => return None,
            [profile] => profile.as_deref(),
            _ => {
                let names = Vec::from_iter(used.iter().flatten().map(String::as_str));
                return Some(Asked::Several(names.join(" and ")));
            }
        };
        let flags = flags(&self.options, profile);
        (!flags.is_empty()).then(|| Asked::One(flags.join(" ")))
    }

    /// The variable may be set only for this command, or for the whole shell.
    fn is_plain(&self, profile: &str) -> bool {
        let current = self.named(None).ok().flatten();
        current.as_deref() == Some(profile)
            && text_variable("DFSCTL_PROFILE").is_none_or(|it| it == profile)
    }
}

/// Returns the line that follows advice whose commands need these flags to reach their cluster.
pub fn note_of_flags(flags: &str) -> String {
    format!("add {flags} to the commands for this cluster")
}

fn with_peer(flags: &str) -> String {
    format!(
        "you asked the cluster of {flags}; a command for the other cluster needs the profile of that one"
    )
}

/// Returns the flags with which another command reaches the same cluster.
pub(crate) fn flags(options: &GlobalOptions, profile: Option<&str>) -> Vec<String> {
    let profile = profile.map(|name| format!("--profile {name}"));
    let sequencers = Some(options.sequencers.join(",")).filter(|it| !it.is_empty());
    let sequencers = sequencers.map(|all| format!("--sequencers {all}"));
    profile.into_iter().chain(sequencers).collect()
}

/// Returns true if the text has a command that names no cluster. Advice is plain text, because servers also write it.
pub(crate) fn has_plain_command(text: &str) -> bool {
    let names_cluster = |it: &str| it.starts_with("--profile ") || it.starts_with("--sequencers ");
    text.split("dfsctl ").skip(1).any(|it| !names_cluster(it))
}
