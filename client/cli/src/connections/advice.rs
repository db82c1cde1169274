//! Names the cluster to which the advice of a failure belongs. Otherwise a pasted command would change the current one.
use super::{Connections, locked};
use crate::failure::Failure;
use dfs_env::given::text_variable;
use std::sync::atomic::Ordering;

impl Connections {
    /// Adds no cluster to the advice of this command, because it may be meant for the peer.
    pub fn expect_peer(&self) {
        self.has_peer.store(true, Ordering::Relaxed);
    }

    /// Adds the cluster to advice that has a command. Advice is plain text, because servers also write it.
    pub(crate) fn with_cluster(&self, mut failure: Failure) -> Failure {
        let mut commands = failure.advice.split("dfsctl ").skip(1);
        if commands.any(|it| !it.starts_with("--profile "))
            && !failure.is_of_peer
            && !self.has_peer.load(Ordering::Relaxed)
            && let Some(cluster) = self.which_cluster()
        {
            failure.advice = format!("{} ({cluster})", failure.advice);
        }
        failure
    }

    /// Returns `None` if every `dfsctl` without options reaches the only cluster of this command.
    fn which_cluster(&self) -> Option<String> {
        let used = locked(&self.used).clone();
        let flag = match Vec::from_iter(&used)[..] {
            [] => return None,
            [None] if self.options.sequencers.is_empty() => return None,
            [None] => format!("--sequencers {}", self.options.sequencers.join(",")),
            [Some(name)] if self.is_plain(name) => return None,
            [Some(name)] => format!("--profile {name}"),
            // A failure does not say which of them has refused.
            _ => {
                let names = Vec::from_iter(used.iter().flatten().map(String::as_str));
                let names = names.join(" and ");
                return Some(format!(
                    "this command used the profiles {names}; first check which cluster has failed"
                ));
            }
        };
        Some(format!("for this cluster, use {flag}"))
    }

    /// The variable may be set only for this command, or for the whole shell.
    fn is_plain(&self, profile: &str) -> bool {
        let current = self.named(None).ok().flatten();
        current.as_deref() == Some(profile)
            && text_variable("DFSCTL_PROFILE").is_none_or(|it| it == profile)
    }
}
