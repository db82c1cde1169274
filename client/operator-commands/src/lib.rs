//! The commands of dfsctl for operators, such as `status`, `doctor`, `node` and `log`.
//!
//! # Map
//! - `commands/VERB.rs`: one file for each command
//! - `status/`: the state of a cluster, and its problems
//! - `following.rs`: follows long work until it ends
//! - `tellers.rs`, `rates.rs`, `doctor/`: read the figures of all processes, and judge them
//! - `bucket_traces.rs`: recognizes directories that are buckets
//! - `record.rs`: formats records of the log for people
//! - `proof_check.rs`: checks the proof of a record without a cluster
//! - `retention.rs`: reads the retention of a cluster, for `dfsctl dev`
//! - `screen.rs`: draws a screen repeatedly, for `status --watch` and `top`
mod bucket_traces;
mod commands;
mod doctor;
mod dry_runs;
mod following;
mod proof_check;
mod rates;
mod record;
mod retention;
mod roles;
mod screen;
mod status;
mod tellers;

pub use commands::config::{Config, Elsewhere, run as run_config};
pub use commands::{Command, run};
pub use proof_check::{ProofCheckArgs, check_proof};
pub use retention::retention_seconds;
pub use status::{diagnose, lost_keys};
