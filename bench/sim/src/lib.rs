//! Runs the real roles from a seed, over a simulated network. Processes crash, and judges check the results.
//!
//! # Map
//! - [`run`], [`Options`], [`Report`], [`Failure`] (`scenario.rs`): one seed from the start to the verdict.
//! - `cluster.rs`: starts and crashes the processes; `faults.rs`: the faults that a seed causes.
//! - `network.rs`, `network/`: carry calls from one process to another.
//! - `client.rs`: random operations; `history.rs`: records operations and answers.
//! - `judge.rs`: compares the history with the reference file system; `ending.rs`: checks at the end of a run;
//!   `repairs.rs`: checks that units have all extents of their groups again.
//! - `linearizable.rs`: checks the history without its LSNs; `staged.rs`: the situations in which this check catches
//!   four unsafe builds.
//! - `leaving.rs`: drains and removes units, and empties their directories.
//! - `splitting.rs`: splits, merges and moves shards in the seeds from [`FIRST_SEED_WITH_SHARDS`] on.
//! - `stores.rs`: stores of materializers, whose disks can fail.
//! - `states.rs`: damages folded state without its materializer knowing, and compares states row by row.
//! - `rot.rs`: flips bits of stored files in every run, and checks that they are found and repaired.
//! - `blind_collector.rs`: a broken build that deletes extents which the history or a held file needs.
//! - `stuck.rs`: describes the state of all roles if a run hangs.
//! - [`soak`] (`soak.rs`): overwrites files for an hour, and checks that sizes stay constant.
//! - [`slow_parts`] (`slow_parts.rs`): measures how much a slow unit, stripe or appender delays the others.
//! - [`quiet`] (`quiet.rs`): a cluster without faults, for tests of what its clients see of one another.
//! - `trace.rs`: a hash of all messages; `alarms.rs`: panics and logged errors.
//!
//! # Invariants
//! - M1 The same seed gives the same trace in every process, even after other seeds ran in it.
//! - M2 The judged history has every operation of every client, with its answer.
//! - M3 A check counts only after it has detected a fault: [`Broken`] lists the builds that the checks must detect.
//! - M4 Nothing of a world stays in memory after its end: a role that ends leaves nothing behind.
mod alarms;
mod blind_collector;
mod client;
mod cluster;
mod draining;
mod ending;
mod faults;
mod history;
mod judge;
mod leaving;
mod linearizable;
mod network;
mod quiet;
mod repairs;
mod rot;
mod scenario;
mod slow_parts;
mod soak;
mod splitting;
mod staged;
mod states;
mod stores;
mod stuck;
mod trace;

pub use quiet::{Processes, quiet, quiet_from, quiet_with};
pub use scenario::{Broken, Failure, Options, Report, run};
pub use slow_parts::{Compared, Figure, slow_parts};
pub use soak::{Look, Soaked, soak};
pub use splitting::{
    FIRST_SEED_WITH_BUCKETS, FIRST_SEED_WITH_DRAINS, FIRST_SEED_WITH_SHARDS, FIRST_SEED_WITH_SLICES,
};
pub use states::{Patience, TICKS};
pub use trace::Trace;
