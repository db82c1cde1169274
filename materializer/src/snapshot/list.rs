//! Decodes where a registered snapshot is stored: its location, and the list of its extents.
use dfs_wire::{Code, Refusal, v1};
use prost::Message;

/// A list names at most as many extents as fit into a record, because a larger snapshot would not have been taken.
const LIST_BYTES_MAX: u64 = 8 << 20;

pub(crate) fn location_of(row: &v1::SnapshotRow) -> Result<v1::SnapshotLocation, Refusal> {
    let location = v1::SnapshotLocation::decode(row.location.clone());
    let location = location.map_err(|e| damaged(row, format!("its location: {e}")))?;
    if location.list_bytes > LIST_BYTES_MAX {
        return Err(damaged(row, "its list of extents is too long"));
    }
    Ok(location)
}

/// `bytes` are those that the location names.
pub(crate) fn list_of(row: &v1::SnapshotRow, bytes: &[u8]) -> Result<v1::SnapshotList, Refusal> {
    let list = v1::SnapshotList::decode(bytes);
    let list = list.map_err(|e| damaged(row, format!("its list: {e}")))?;
    if (list.shard, list.lsn) != (row.shard, row.lsn) {
        let why = "its list of extents belongs to another snapshot";
        return Err(damaged(row, why));
    }
    Ok(list)
}

pub(crate) fn damaged(row: &v1::SnapshotRow, why: impl Into<String>) -> Refusal {
    let what = format!("snapshot of shard {} at LSN {}", row.shard, row.lsn);
    Refusal::new(Code::Corrupt, what, why)
}
