//! The configuration of a sequencer.
use crate::order::CUTS_HELD_MAX;
pub use crate::order::command::Redundancy;
use dfs_keys::{KeyRing, Vault};
use dfs_rpc::access::Gate;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// All voters that found a cluster have the same configuration, except for `voter`.
#[derive(Clone, Debug)]
pub struct SequencerConfig {
    /// The id of this voter.
    pub voter: u64,
    /// The ids and addresses of the voters that found the cluster. Later, only the group knows its members. Empty:
    /// this voter joins a group, and founds none.
    pub voters: BTreeMap<u64, String>,
    /// host:port of this voter; empty: it can be reached only within this process.
    pub address: String,
    /// Addresses at which to search for other voters, in any order.
    pub places: BTreeSet<String>,
    /// R and W of a new cluster. An existing cluster keeps its own values, or raises them.
    pub redundancy: Redundancy,
    /// A user has configured the redundancy, and gets a log message if the cluster has another one.
    pub redundancy_is_asked: bool,
    /// A user has configured R. If the cluster has less, it is raised once there are enough units.
    pub replicas_are_asked: bool,
    /// The number of Raft entries between two snapshots of the order. A restart replays at most this many.
    pub snapshot_every: u64,
    /// The size of the journal's smallest segment. The largest is four times as long. A snapshot is taken every few
    /// MiB of entries, so larger segments would only keep entries that are no longer needed.
    pub segment_bytes: u64,
    /// From this number of held cuts on, the runs that wait for closed stripes are set aside. At half of the limit,
    /// live units have long synced their stamps.
    pub set_aside_from: usize,
    /// The longest expected time of one fsync. Every time-out that waits for a disk depends on it. The time to
    /// replace a missing leader does not.
    pub slowest_fsync: Duration,
    /// The gate of the process. `None`: this voter passes no table of users on.
    pub gate: Option<Gate>,
    /// If it has a master key, the journal and the snapshot are encrypted.
    pub vault: Vault,
    /// The keys of the directory. The start takes them from the vault.
    pub(crate) keys: Option<KeyRing>,
}

/// A slower disk counts as one that does not work. With a larger value, votes and entries to a voter that has
/// vanished would only wait longer.
const SLOWEST_FSYNC: Duration = Duration::from_secs(2);

/// The number of entries between two snapshots: some seconds of the heaviest load.
const SNAPSHOT_EVERY: u64 = 10_000;
const SEGMENT_BYTES: u64 = 4 << 20;

impl SequencerConfig {
    /// Returns the configuration of a single voter at `address` (empty: within this process only).
    pub fn single(address: impl Into<String>, units: u32, write_quorum: u32) -> SequencerConfig {
        let address = address.into();
        SequencerConfig {
            voter: 1,
            voters: BTreeMap::from([(1, address.clone())]),
            address,
            places: BTreeSet::new(),
            redundancy: Redundancy {
                units,
                write_quorum,
            },
            redundancy_is_asked: true,
            replicas_are_asked: true,
            snapshot_every: SNAPSHOT_EVERY,
            segment_bytes: SEGMENT_BYTES,
            set_aside_from: CUTS_HELD_MAX / 2,
            slowest_fsync: SLOWEST_FSYNC,
            gate: None,
            vault: Vault::default(),
            keys: None,
        }
    }

    /// Returns the address that other voters use.
    pub(crate) fn own_address(&self) -> Option<&String> {
        let own = Some(&self.address).filter(|address| !address.is_empty());
        own.or_else(|| self.voters.get(&self.voter))
    }

    /// Configures a voter that has a seat (see `Seating`). It does nothing until the group adds it.
    pub fn joining(&mut self, voter: u64) {
        self.voter = voter;
        self.voters.clear();
    }
}
