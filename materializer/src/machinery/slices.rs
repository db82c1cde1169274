//! The tasks of a materializer that stores only some slices of the entries, or some buckets of the block map (FOLD-D, FOLD-H rules).
//!
//! - `serve.rs`: answers other materializers; `holdings.rs`: asks them what they store
//! - `ask.rs`: fetches entries; `ask_buckets.rs`: fetches holds; `reading.rs`: lets reads wait for both
//! - `keeping.rs`: gives the store its slices, by `filling.rs` and `deleting.rs`; `own_buckets.rs`: gives it its buckets;
//!   `own_store.rs`: how these change it; `compacting.rs`: frees the space afterwards
//! - `from_log.rs`: computes the rows that nobody has, and checks the own ones
//! - `arranging.rs`: measures the slices on the primary, and changes both maps; `report.rs`: describes them for the status
//! - `verifying.rs`: compares the copies of each slice; `differences.rs`: reports copies that differ
//!
//! `hub/slices.rs` has what they share, and `peers.rs` their streams.
pub(super) mod arranging;
pub(super) mod ask;
pub(super) mod ask_buckets;
mod compacting;
mod deleting;
mod differences;
mod filling;
mod from_log;
pub(super) mod holdings;
pub(super) mod keeping;
mod own_buckets;
mod own_store;
pub(super) mod reading;
pub(super) mod report;
pub(super) mod serve;
pub(super) mod verifying;
