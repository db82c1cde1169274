//! The tasks of a materializer that stores only some slices of the entries (FOLD-D rules).
//!
//! - `serve.rs`: answers other materializers; `ask.rs`: finds one that has the rows; `reading.rs`: lets reads wait for it
//! - `keeping.rs`: gives the store its share, by `filling.rs` and `deleting.rs`; `own_store.rs`: how these change it
//! - `from_log.rs`: computes the slices that nobody has, and checks the own ones
//! - `arranging.rs`: measures the slices on the primary, and changes the map
//!
//! `hub/slices.rs` has what they share, and `peers.rs` their streams.
pub(super) mod arranging;
pub(super) mod ask;
mod deleting;
mod filling;
mod from_log;
pub(super) mod keeping;
mod own_store;
pub(super) mod reading;
pub(super) mod serve;
