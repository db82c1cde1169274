//! Checks if the cluster of a profile answers now, and where its process keeps its data.
use super::profile::Profile;
use super::remote;
use dfs_env::Env;
use dfs_rpc::roles::Connector;
use dfs_wire::v1;
use std::time::Duration;
use tokio::net::TcpStream;

/// The kernel accepts a connection sooner than this, even for a busy process.
const CONNECTS_WITHIN: Duration = Duration::from_millis(500);
/// A busy system must not count as stopped, because another one could then take its profile.
const ANSWERS_WITHIN: Duration = Duration::from_secs(5);

/// A cluster that commands can reach with its profile.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Answering {
    /// `host:port`
    pub address: String,
    /// The data directory of that process; empty if an older build does not report it.
    pub directory: String,
}

/// Looks for the cluster of a profile. Returns `None` if no process answers, or only one of another cluster.
pub async fn answering(env: &Env, profile: &Profile) -> Option<Answering> {
    for address in &profile.sequencers {
        // If no process listens there, this fails at once.
        let connected = env.timeout(CONNECTS_WITHIN, TcpStream::connect(address.as_str()));
        if !matches!(connected.await, Ok(Ok(_))) {
            continue;
        }
        let only = Profile {
            sequencers: vec![address.clone()],
            ..profile.clone()
        };
        let asked = async {
            let connector = remote::reach(env, &only, ANSWERS_WITHIN).await.ok()?;
            connector.sequencer().await.ok()?.status().await.ok()
        };
        if let Ok(Some(status)) = env.timeout(ANSWERS_WITHIN, asked).await {
            let members = status.members.unwrap_or_default();
            return Some(Answering {
                directory: directory_at(&members, address),
                address: address.clone(),
            });
        }
    }
    None
}

/// Returns the data directory of the process that answers at an address.
pub fn directory_at(members: &v1::Members, address: &str) -> String {
    let mut members = members.members.iter();
    let found = members.find(|member| member.address == address && !member.removed);
    found
        .map(|member| member.directory.clone())
        .unwrap_or_default()
}
