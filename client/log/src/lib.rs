//! The shared log as a library: append, scan, follow, end (LOG.md).
//!
//! # Map
//! - [`SharedLog`] (`shared_log.rs`): the contract. Callers append a [`Draft`], and followers receive [`Event`]s.
//! - [`Appender`], [`Ticket`] (`appender.rs`): the writing end of a lane; [`Follower`] (`follower.rs`): a reading
//!   end.
//! - [`ClusterLog`] (`cluster.rs`): the log of a real cluster.
//!   - `cluster/hub.rs`: the stream of cuts; `cluster/end.rs`: questions for the end of the log
//!   - `cluster/lane.rs`, `cluster/unit_stream.rs`: appending; `cluster/line.rs`: a lane and its successors, and when it
//!     moves; `cluster/finding.rs`: own records whose cuts were missed
//!   - `cluster/reader.rs`, `cluster/scan.rs`: following; `cluster/verdicts.rs`: decides if records are lost
//! - [`MemoryLog`] (`memory.rs`): the same contract without a cluster, for tests of code that uses the log.
//! - `machine.rs` (pure): the append machine, which manages frames and windows; `tail.rs`: the growing end of a lane.
//! - `testing` (feature): the conformance suite of [`SharedLog`]; a cluster in memory that fails on request.
//! - [`proof`]: signed checkpoints, and proofs that a record is in the log.
//! - `outcome.rs`: one result that many callers wait for.
//!
//! # Invariants (LOG.md §4, §5)
//! - LOG-A2, LOG-I1: a frame does not change after it was sent; a retry sends the same bytes.
//! - LOG-A3: a frame is kept until it is cut and stored on every unit, within 64 MiB.
//! - LOG-A4, LOG-I7: after MoveLane has answered, exactly the records beyond the final length are sent again.
//! - LOG-I6: a cut beyond a final length raises an alarm, and no later cuts are accepted.
//! - LOG-A6: only the cut stream answers a ticket.
//! - LOG-R1: a follower gets only records below the end that is known from Base and the cuts after it.
//! - LOG-R2: the records that units return are counted and compared with those that the stripes hold.
mod appender;
mod cluster;
mod follower;
mod machine;
mod memory;
mod outcome;
pub mod proof;
mod shared_log;
mod tail;
#[cfg(feature = "testing")]
pub mod testing;

pub use appender::{Appender, InFlight, Ticket, Trail, UnitsWithSpace};
pub use cluster::ClusterLog;
pub use follower::Follower;
pub use memory::MemoryLog;
pub use shared_log::{Batch, Committed, Draft, Event, Follow, FrameAt, Lsn, SharedLog};
