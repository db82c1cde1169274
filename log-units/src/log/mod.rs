//! The log of a unit. This module applies the rules in `unit/`.
//!
//! - `writer.rs`: the only task that changes the log (LOG-U2); `round.rs`: the frames and notes that one sync covers
//! - `stream.rs`: reads the stream at the start
//! - `entries.rs`: the layout of frames and notes in the stream (FORMAT.md)
//! - `append.rs`, `board.rs`: receive frames and return credits; `scan.rs`, `cache.rs`: send frames to readers
//! - `read.rs`: reads and verifies one frame; `fetch.rs`: sends frames to another unit
//! - `repair.rs`: fetches missing or damaged data from other units, in the order of `repair_turns.rs`
//! - `scrub.rs`: searches for damage
//! - `verify.rs`: searches for damage on request, and lists the hashes of frames
//! - `conversation.rs`: communicates with the sequencer
//! - `outdated.rs`: decides how a unit continues if its directory is older than the cluster remembers
//! - `ledger.rs`: the data that these tasks share; `traced.rs`: spans of sampled requests
pub(crate) mod append;
pub(crate) mod board;
pub(crate) mod cache;
pub(crate) mod conversation;
pub(crate) mod entries;
pub(crate) mod fetch;
pub(crate) mod ledger;
pub(crate) mod outdated;
pub(crate) mod read;
pub(crate) mod repair;
mod repair_turns;
pub(crate) mod round;
pub(crate) mod scan;
pub(crate) mod scrub;
pub(crate) mod stream;
pub(crate) mod traced;
pub(crate) mod verify;
pub(crate) mod writer;
