//! IDENTITY: the identity of a unit's directories. It is created once, when they are formatted.

use std::io;

use bytes::Bytes;
use dfs_env::{Disk, Env, hex};
use dfs_keys::KEY_FILES;

pub(crate) const FILE: &str = "IDENTITY";
const FORMAT: &str = "1";
/// Builds that cannot decrypt refuse this format.
const ENCRYPTED_FORMAT: &str = "2";

/// The identity of the two directories of one unit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    /// 16 random bytes.
    pub nonce: Bytes,
    /// 16 bytes after the unit was bound to a cluster; empty before.
    pub cluster_id: Bytes,
    /// Both directories have keys, and may have encrypted data.
    pub is_encrypted: bool,
}

/// Reads the identity of the unit in these two directories. If both are empty, makes them a new unit.
///
/// # Errors
/// `InvalidData` if the directories do not belong together, are damaged, or have another format. If there is data but
/// no identity, no new identity is created.
pub async fn format_or_open(env: &Env, log: &dyn Disk, extents: &dyn Disk) -> io::Result<Identity> {
    match (read(log).await?, read(extents).await?) {
        (Some(log), Some(extents)) if log.nonce == extents.nonce => Ok(log),
        (Some(_), Some(_)) => Err(wrong("the log and the extents belong to different units")),
        (Some(_), None) => Err(wrong(
            "the file IDENTITY is missing in the directory for extents: is its disk mounted?",
        )),
        // A crash has interrupted the formatting, or the log was emptied.
        (None, found) => {
            let held = !is_empty(log).await? || !is_empty(extents).await?;
            if held {
                return Err(wrong(
                    "the file IDENTITY is missing in the directory of the log, but there is data",
                ));
            }
            drop(found);
            let nonce = Bytes::copy_from_slice(&env.random_u128().to_be_bytes());
            let identity = Identity {
                nonce,
                cluster_id: Bytes::new(),
                is_encrypted: false,
            };
            write(&identity, log, extents).await?;
            Ok(identity)
        }
    }
}

/// Records the cluster from `Register`.
///
/// # Errors
/// `InvalidData` if the unit belongs to another cluster.
pub async fn bind(
    identity: &Identity,
    cluster_id: &Bytes,
    log: &dyn Disk,
    extents: &dyn Disk,
) -> io::Result<Identity> {
    if identity.cluster_id == cluster_id {
        return Ok(identity.clone());
    }
    if !identity.cluster_id.is_empty() {
        return Err(wrong("the unit belongs to another cluster"));
    }
    let bound = Identity {
        cluster_id: cluster_id.clone(),
        ..identity.clone()
    };
    write(&bound, log, extents).await?;
    Ok(bound)
}

/// Writes the identity of the log last. While it is missing, the directories do not count as formatted.
pub(crate) async fn write(
    identity: &Identity,
    log: &dyn Disk,
    extents: &dyn Disk,
) -> io::Result<()> {
    let text = text(identity);
    extents
        .replace_small(FILE, Bytes::from(text.clone()))
        .await?;
    log.replace_small(FILE, Bytes::from(text)).await
}

/// Returns the content of the file.
pub(crate) fn text(identity: &Identity) -> String {
    let (nonce, cluster) = (
        hex::encode(&identity.nonce),
        hex::encode(&identity.cluster_id),
    );
    let format = match identity.is_encrypted {
        true => ENCRYPTED_FORMAT,
        false => FORMAT,
    };
    format!("format = {format}\nnonce = {nonce}\ncluster = {cluster}\n")
}

async fn is_empty(disk: &dyn Disk) -> io::Result<bool> {
    let has_no_data = |name: &str| name == FILE || KEY_FILES.contains(&name);
    let files = disk.list().await?;
    Ok(files.iter().all(|file| has_no_data(&file.name)))
}

pub(crate) async fn read(disk: &dyn Disk) -> io::Result<Option<Identity>> {
    let Some(bytes) = disk.read_small(FILE).await? else {
        return Ok(None);
    };
    let text = std::str::from_utf8(&bytes).map_err(|_| wrong("IDENTITY is damaged"))?;
    let field = |name: &str| {
        let line = text
            .lines()
            .find_map(|line| line.strip_prefix(name)?.strip_prefix(" = "));
        line.ok_or_else(|| wrong("the file IDENTITY has a missing field"))
    };
    let is_encrypted = field("format")? == ENCRYPTED_FORMAT;
    if !is_encrypted && field("format")? != FORMAT {
        return Err(wrong(
            "this build does not know the format of the directory",
        ));
    }
    let nonce = hex::decode(field("nonce")?).filter(|nonce| nonce.len() == 16);
    let cluster_id = hex::decode(
        text.lines()
            .find_map(|l| l.strip_prefix("cluster ="))
            .unwrap_or("")
            .trim(),
    );
    match (nonce, cluster_id) {
        (Some(nonce), Some(cluster_id)) => Ok(Some(Identity {
            nonce: nonce.into(),
            cluster_id: cluster_id.into(),
            is_encrypted,
        })),
        _ => Err(wrong("IDENTITY is damaged")),
    }
}

fn wrong(why: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, why)
}
