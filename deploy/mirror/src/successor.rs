//! Remembers in a file that the source mirrors a third cluster. A stopped source cannot say this again after a restart of
//! this process, and a promotion would then leave two clusters that accept changes.
use std::io::{self, ErrorKind};

use dfs_env::hex;
use dfs_rpc::tls::write_private;
use dfs_wire::{Code, Refusal, v1};

use crate::hub::Hub;

/// Returns the addresses of the cluster that `source` was last seen to mirror.
pub(crate) async fn load(hub: &Hub, source: &v1::PeerCluster) -> Result<Option<String>, Refusal> {
    let path = hub.successor_file.clone();
    let reading = move || std::fs::read_to_string(path);
    match hub.env.blocking(reading).await {
        Ok(text) => Ok(text
            .strip_prefix(&first_word(source))
            .map(|it| it.trim().to_owned())),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(unusable(hub, &error)),
    }
}

/// Stores the addresses that were found, unless they are the `stored` ones.
pub(crate) async fn update(
    hub: &Hub,
    source: &v1::PeerCluster,
    stored: &mut Option<String>,
    found: Option<String>,
) -> Result<(), Refusal> {
    if *stored == found {
        return Ok(());
    }
    let path = hub.successor_file.clone();
    let text = found
        .as_ref()
        .map(|it| format!("{}{it}\n", first_word(source)));
    let writing = move || match text {
        Some(text) => write_private(&path, &text),
        None => std::fs::remove_file(path),
    };
    let written = hub.env.blocking(writing).await;
    written.map_err(|error| unusable(hub, &error))?;
    *stored = found;
    Ok(())
}

/// The file may be about an earlier source.
fn first_word(source: &v1::PeerCluster) -> String {
    format!("{} ", hex::encode(&source.cluster_id))
}

fn unusable(hub: &Hub, error: &io::Error) -> Refusal {
    let what = format!("cannot use {}", hub.successor_file.display());
    Refusal::new(Code::State, what, error.to_string())
        .advice("Check the disk of this materializer, and the permissions of its data directory")
}
