//! Stores the newest table of users in the directory of the process, so that a restart never opens the cluster
//! (FOLD-A4).
use anyhow::Context;
use bytes::Bytes;
use dfs_env::{Disk, Env};
use dfs_rpc::access::Gate;
use dfs_rpc::serve::SharedRoles;
use dfs_wire::crc32c::crc32c;
use dfs_wire::{Code, Refusal, v1};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

/// The file has an encoded `v1::Access`, and then its CRC32C, little-endian. Only clusters with a table have it.
pub(crate) const NAME: &str = "ACCESS";
/// The pause after a write has failed, for example on a full disk.
const RETRY_EVERY: Duration = Duration::from_secs(1);

/// Makes the gate of the process, with the stored table. Returns the place for its roles, which has only the gate.
pub(crate) async fn open(env: &Env, disk: Arc<dyn Disk>) -> anyhow::Result<SharedRoles> {
    let gate = Gate::new(env.clone());
    let unusable = "cannot use the data directory";
    let read = disk.read_small(NAME).await;
    if let Some(bytes) = read.context(NAME).context(unusable)? {
        gate.hear(decode(&bytes).ok_or_else(damaged).context(unusable)?);
        gate.note_stored(gate.lsn());
    }
    env.spawn("access-file", keep(gate.clone(), disk));
    let shared = SharedRoles::default();
    shared.write().gate = Some(gate);
    Ok(shared)
}

/// Returns whether security is off in the table that this data directory has. Returns false if the file is unreadable.
pub fn is_security_off(dir: &Path) -> bool {
    match std::fs::read(dir.join(NAME)) {
        Ok(bytes) => decode(&bytes).is_some_and(|it| it.security == v1::Security::Off as i32),
        Err(error) => error.kind() == ErrorKind::NotFound,
    }
}

fn damaged() -> Refusal {
    let why = "it is damaged, so this process does not know who may call it; nothing was changed";
    let advice = "Copy this file from another process of the cluster. If there is none, remove the file, and keep \
                  clients away until the process serves: the log has the users, too";
    Refusal::new(Code::Corrupt, format!("the file {NAME}"), why).advice(advice)
}

/// Stores the newest table that this disk or the data directories of these stopped processes have.
///
/// # Errors
/// Also if a file is damaged and none is whole, because the process would start with security off.
pub(crate) async fn inherit(disk: &dyn Disk, members: &[PathBuf]) -> io::Result<()> {
    let mut files: Vec<Bytes> = disk.read_small(NAME).await?.into_iter().collect();
    for dir in members {
        match std::fs::read(dir.join(NAME)) {
            Err(error) if error.kind() == ErrorKind::NotFound => {}
            read => files.push(read?.into()),
        }
    }
    let tables = files.iter().filter_map(|bytes| decode(bytes));
    match tables.max_by_key(|table| table.lsn) {
        Some(table) => disk.replace_small(NAME, encode(&table)).await,
        None if files.is_empty() => Ok(()),
        None => {
            let why = format!("every file {NAME} in the data directories is damaged");
            Err(io::Error::new(ErrorKind::InvalidData, why))
        }
    }
}

/// Stores each new table.
async fn keep(gate: Gate, disk: Arc<dyn Disk>) {
    let mut changes = gate.changes();
    let mut has_failed = false;
    loop {
        let access = gate.access();
        if access.lsn() == gate.stored_lsn() {
            match changes.changed().await {
                Ok(()) => continue,
                Err(_) => return,
            }
        }
        let written = disk.replace_small(NAME, encode(access.table())).await;
        if let (Err(error), false) = (&written, has_failed) {
            tracing::warn!(%error, "cannot write the file {NAME}; trying again");
        }
        has_failed = written.is_err();
        match has_failed {
            true => gate.env().sleep(RETRY_EVERY).await,
            false => gate.note_stored(access.lsn()),
        }
    }
}

fn encode(table: &v1::Access) -> Bytes {
    let mut bytes = table.to_bytes();
    let sum = crc32c(&bytes);
    bytes.extend(sum.to_le_bytes());
    bytes.into()
}

fn decode(bytes: &[u8]) -> Option<v1::Access> {
    let (body, sum) = bytes.split_last_chunk::<4>()?;
    let is_whole = crc32c(body) == u32::from_le_bytes(*sum);
    // Four zeros are the checksum of nothing, so a table without an LSN is damage, too.
    v1::Access::from_bytes(body).filter(|table| is_whole && table.lsn > 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_newest_whole_table_is_inherited() {
        let root = tempfile::tempdir().unwrap();
        let file = |lsn| {
            encode(&v1::Access {
                lsn,
                ..v1::Access::default()
            })
        };
        let dirs = ["damaged", "new", "old", "heir"].map(|name| root.path().join(name));
        for dir in &dirs {
            std::fs::create_dir(dir).unwrap();
        }
        for (dir, bytes) in dirs.iter().zip([Bytes::new(), file(9), file(4)]) {
            std::fs::write(dir.join(NAME), bytes).unwrap();
        }
        let env = Env::real();
        let disk = env.disk(&dirs[3]).unwrap();
        assert!(inherit(&*disk, &dirs[..1]).await.is_err());
        inherit(&*disk, &dirs).await.unwrap();
        assert_eq!(disk.read_small(NAME).await.unwrap(), Some(file(9)));
    }

    #[test]
    fn no_damage_is_read_as_a_table() {
        let table = v1::Access {
            lsn: 9,
            security: v1::Security::Required.into(),
            ..v1::Access::default()
        };
        let bytes = encode(&table);
        assert_eq!(bytes[..4], [8, 9, 16, 2]);
        assert_eq!(decode(&bytes), Some(table));
        for at in 0..bytes.len() {
            let mut changed = bytes.to_vec();
            changed[at] ^= 2;
            assert_eq!(decode(&changed), None);
            assert_eq!(decode(&bytes[..at]), None);
            assert_eq!(decode(&vec![0; at]), None);
        }
    }
}
