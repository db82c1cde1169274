//! Says which flag leads an advised command to the right cluster. Without it, pasted advice would change the current one.
use super::{Connections, locked};
use dfs_env::given::text_variable;
use std::collections::BTreeSet;

/// Advice comes as text, also from servers, which do not know the profiles of their clients.
pub(crate) fn advises_command(text: &str) -> bool {
    let mut commands = text.split("dfsctl ").skip(1);
    commands.any(|it| !it.starts_with("--profile ") && !it.starts_with("--sequencers "))
}

impl Connections {
    /// Names the flags for all clusters of this command that a plain `dfsctl` does not reach.
    pub(crate) fn how_to_reach_any(&self) -> Option<String> {
        self.how_to_reach(&locked(&self.used))
    }

    /// Does the same for notes. Those of a command with two clusters name the other one themselves.
    pub(crate) fn how_to_reach_own(&self) -> Option<String> {
        let mut used = locked(&self.used).clone();
        if used.len() > 1 {
            let own = self.named(self.profile_in_use()).ok()?;
            used.retain(|it| *it == own);
        }
        self.how_to_reach(&used)
    }

    fn how_to_reach(&self, used: &BTreeSet<Option<String>>) -> Option<String> {
        let flags: Vec<String> = match self.options.sequencers_flag() {
            Some(given) => vec![format!("--sequencers {}", given.join(","))],
            None => {
                let plain = text_variable("DFSCTL_PROFILE").or_else(|| self.named(None).ok()?);
                let others = used
                    .iter()
                    .flatten()
                    .filter(|it| Some(*it) != plain.as_ref());
                others.map(|name| format!("--profile {name}")).collect()
            }
        };
        let cluster = match (flags.len(), used.len()) {
            (0, _) | (_, 0) => return None,
            (_, 1) => "this cluster",
            _ => "the cluster of that profile",
        };
        Some(format!(
            "add {} to the commands for {cluster}",
            flags.join(" or ")
        ))
    }
}
