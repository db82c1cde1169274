//! Records how far back the log goes, and what prevents a trim (LOG.md §8). Field numbers are never reused.
use crate::order::Order;
use dfs_wire::v1;
use prost::Message;
use std::collections::BTreeMap;

#[derive(Clone, PartialEq, Message)]
pub struct History {
    /// Records below this LSN are trimmed; 0: nothing was ever trimmed.
    #[prost(uint64, tag = "1")]
    pub trim_lsn: u64,
    /// Pins by name.
    #[prost(btree_map = "string, message", tag = "2")]
    pub pins: BTreeMap<String, v1::Pin>,
    /// Snapshots by shard.
    #[prost(btree_map = "uint64, message", tag = "3")]
    pub snapshots: BTreeMap<u64, Snapshots>,
}

/// The newest snapshots of a shard, the oldest first.
#[derive(Clone, PartialEq, Message)]
pub struct Snapshots {
    #[prost(message, repeated, tag = "1")]
    pub rows: Vec<v1::SnapshotRow>,
}

impl Order {
    pub(crate) fn history_answer(&self) -> v1::HistoryAnswer {
        let snapshots = self.history.snapshots.values();
        v1::HistoryAnswer {
            trim_lsn: self.history.trim_lsn,
            pins: self.history.pins.values().cloned().collect(),
            snapshots: snapshots.flat_map(|of| of.rows.iter().cloned()).collect(),
            next_lsn: self.next_lsn,
            renewals: self.renewals.clone(),
            restoring: self.restoring.clone(),
            mirror: self.mirror.clone().map(Box::new),
        }
    }
}
