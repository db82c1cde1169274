//! Stores the newest table of users in the directory of the process, so that a restart never opens the cluster
//! (FOLD-A4).
use anyhow::Context;
use bytes::Bytes;
use dfs_env::{Disk, Env};
use dfs_rpc::access::Gate;
use dfs_rpc::serve::SharedRoles;
use dfs_wire::crc32c::crc32c;
use dfs_wire::{Code, Refusal, v1};
use std::sync::Arc;
use std::time::Duration;

/// The file has an encoded `v1::Access`, and then its CRC32C, little-endian. Only clusters with a table have it.
const NAME: &str = "ACCESS";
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

fn damaged() -> Refusal {
    let why = "it is damaged, so this process does not know who may call it; nothing was changed";
    let advice = "Copy this file from another process of the cluster. If there is none, remove the file, and keep \
                  clients away until the process serves: the log has the users, too";
    Refusal::new(Code::Corrupt, format!("the file {NAME}"), why).advice(advice)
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
