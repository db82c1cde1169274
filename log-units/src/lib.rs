//! A log unit stores bytes: the lanes of the shared log, and the extents of files. It never sees paths.
//!
//! # Map
//! - `unit/`: the rules of lanes, cuts and stamps; pure
//! - `log/`: applies these rules. One task writes, and many read.
//! - `extents/`: stores and loads extents in separate files, reports which ones are held, and fetches missing ones
//! - `metrics.rs`: the counters and figures
//! - `service.rs`: [`UnitRole`], the role; `config.rs`: [`UnitConfig`]; `identity.rs`: [`format_or_open`], [`bind`]
//! - `order_copy.rs`: the copy of the sequencer's decisions; `survey.rs`: [`survey`] reads the directory of a stopped
//!   unit
//! - `stopped.rs`: [`StoppedLog`] and [`StoppedExtents`] return the frames and the extents in such directories
//! - `encryption.rs`: [`unlock`] opens the keys of encryption at rest
//! - `failure.rs`: reports that the role has to end
//!
//! # Invariants
//! - N1 Nothing is reported durable, and no extent is Stored, before an fdatasync that covers it has succeeded
//!   (LOG-U2, LOG-I3).
//! - N2 After a failed write or fdatasync the role ends, and nothing is retried (LOG-U3). A full disk is no failure
//!   (LOG-U8).
//! - N3 A scan returns only frames that were cut and that match the chain of the cut (LOG-U4, LOG-I8).
//! - N4 Corrupt, absent, trimmed and not yet are different answers (LOG-I15).
//! - N5 (lane, idx) never holds two byte strings that were both reported (LOG-I1).
//! - N6 A frame costs 48 bytes of memory, and its run of LSNs at most 48 more. An extent costs about 100. This does
//!   not depend on their size.
//! - N7 A frame from another unit is written only if its chain leads to what was cut. Like any other frame, it counts
//!   once it is synced (LOG-U1, LOG-U4).
#![doc = include_str!("../FORMAT.md")]

mod boundary;
mod config;
mod encryption;
mod extents;
mod failure;
mod identity;
mod log;
mod metrics;
mod order_copy;
mod service;
mod stopped;
mod survey;
#[cfg(test)]
mod tests;
mod unit;

pub use config::{EXTENT_SCRUB_BYTES_PER_S, EXTENT_SCRUB_EVERY, UnitConfig};
pub use encryption::{clear_bytes, unlock};
pub use identity::{Identity, bind, format_or_open};
pub use log::stream::RecoverError;
pub use metrics::METRICS;
pub use service::UnitRole;
pub use stopped::{StoppedExtents, StoppedLog};
pub use survey::{LaneSurvey, Survey, survey};
