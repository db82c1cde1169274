//! Checks if the cluster of a profile answers now, and where its process keeps its data.
use super::profile::Profile;
use super::remote;
use dfs_env::Env;
use dfs_rpc::roles::Connector;
use dfs_wire::v1;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

/// The kernel accepts a connection sooner than this, even for a busy process.
const CONNECTS_WITHIN: Duration = Duration::from_millis(500);
/// A busy system must not count as stopped, because another one could then take its profile.
const ANSWERS_WITHIN: Duration = Duration::from_secs(5);
/// The first bytes of HTTP/2. A server that runs answers them, or closes the connection.
const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

/// The process that was found at the addresses of a profile.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answering {
    Cluster {
        /// `host:port`
        address: String,
        /// The data directory of that process; empty if it does not report it.
        directory: String,
    },
    /// A process listens, but sends nothing. It may belong to the cluster, and be paused.
    Silent { address: String },
    /// No process listens, or only one that does not belong to the cluster.
    Nobody,
}

/// Looks for the cluster of a profile.
pub async fn answering(env: &Env, profile: &Profile) -> Answering {
    let mut found = Answering::Nobody;
    for address in profile.sequencers.iter().cloned() {
        // If no process listens there, this fails at once.
        let connected = env.timeout(CONNECTS_WITHIN, TcpStream::connect(address.as_str()));
        let Ok(Ok(socket)) = connected.await else {
            continue;
        };
        if env.timeout(ANSWERS_WITHIN, reaction(socket)).await.is_err() {
            found = Answering::Silent { address };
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
            let directory = directory_at(&status.members.unwrap_or_default(), &address);
            return Answering::Cluster { address, directory };
        }
    }
    found
}

/// Waits until the other side sends anything, or ends the connection.
async fn reaction(mut socket: TcpStream) {
    if socket.write_all(PREFACE).await.is_ok() {
        let _ = socket.read_u8().await;
    }
}

/// Returns the data directory of the process that answers at an address.
pub fn directory_at(members: &v1::Members, address: &str) -> String {
    // A replaced process keeps its row and its address.
    let newest_first = members.members.iter().rev();
    newest_first
        .filter(|member| member.address == address && !member.removed)
        .min_by_key(|member| member.gone)
        .map(|member| member.directory.clone())
        .unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_directory_is_not_that_of_a_replaced_process() {
        let process = |directory: &str, gone| v1::Member {
            address: "h:1".into(),
            directory: directory.into(),
            gone,
            ..v1::Member::default()
        };
        for (old_is_gone, new_is_gone, shown) in [
            (true, false, "new"),
            (true, true, "new"),
            (false, true, "old"),
        ] {
            let all = v1::Members {
                members: vec![process("old", old_is_gone), process("new", new_is_gone)],
                ..v1::Members::default()
            };
            assert_eq!(directory_at(&all, "h:1"), shown);
        }
    }
}
