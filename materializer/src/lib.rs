//! Folds the log into the state that clients use: the namespace, CONTROL and the block map (FOLD.md).
//!
//! - [`view`]: the key-value store that contains all state, in memory or on disk
//! - [`state`]: the rows, with their keys and encodings
//! - [`fold`]: turns frames into rows; it is deterministic and accepts every known frame
//! - [`plan`]: turns a request into mutations or a refusal, based on the folded state and the plans in flight
//! - [`read`]: what a request can see at one LSN
//! - `objects`: the keys of buckets as entries, for plans and reads
//! - `permit`: decides what a verified user may do, for plans and reads
//! - `slices`: shows the entries of several stores as one state, for plans and reads
//! - `buckets`: folds and serves the parts of a divided block map
//! - `snapshot`: converts a complete state to bytes and back (SNAPSHOT.md)
//! - `shard`: the rules for a replica and for the primary of a shard, which turn an input into actions
//! - `control`: the decisions for the whole cluster, which the shard that contains CONTROL makes
//! - `access`: the rules for changes of users, groups and keys
//! - [`replay`]: folds frames without a cluster, and reads the result; [`restore`]: founds a cluster from such a state
//! - `machinery`: waits for events, calls the rules, and carries out their actions
//!
//! The code cites these invariants where it keeps them:
//! - I1 A batch contains complete frames and is atomic across keyspaces. Its stamp is stored in each of them.
//! - I2 The state depends only on the folded frames, their LSNs and their log times.
//! - I3 A key has one version per record. Every version at or above the floor can be read.
//! - I4 A plan over the overlay equals the plan that is made after everything in the overlay is folded.
//! - I5 Whatever this build does not know halts the fold. It is never skipped.
mod access;
#[cfg(test)]
mod alone;
mod buckets;
mod control;
mod failure;
pub mod fold;
mod machinery;
mod objects;
mod permit;
pub mod plan;
pub mod read;
pub mod replay;
pub mod restore;
mod shard;
mod slices;
mod snapshot;
pub mod state;
pub mod view;

pub use machinery::{METRICS, MaterializerConfig, MaterializerRole, Progress, Store};
pub use shard::{SnapshotPolicy, Suspect};

#[cfg(test)]
mod against_model;
#[cfg(test)]
mod golden;
#[cfg(test)]
mod mutants;
