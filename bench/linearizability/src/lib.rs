//! Checks that a history is linearizable: that its operations have one order in which the reference file system gives
//! the same answers, and in which no operation comes before one that had ended when it began.
//!
//! # Map
//! - [`Operation`], [`Call`] (`operation.rs`): a request with its answer and its times, and what it says about the tree.
//! - [`check`] (`search.rs`): searches for an order.
//! - `ranking.rs`: chooses which change is tried first.
//! - [`Violation`] (`violation.rs`): the first answer that no order explains, as a sentence and as a page of HTML.
//! - `wording.rs`: describes operations and trees.
//!
//! # Invariants
//! 1. The verdict depends only on requests, answers and the clients' clock. LSNs only choose which order is tried
//!    first, and name the source of a copy from the past.
//! 2. The state is a whole tree, so a history may rename between directories and list them.
//! 3. A search that reaches its limit does not pass.
//!
//! Versions of entries are not known here, so a history must have no hard links and no conditions on versions.
mod operation;
mod ranking;
mod search;
#[cfg(test)]
mod tests;
mod violation;
mod wording;

pub use operation::{Call, Operation, Shape, evidence, hint, path};
pub use search::check;
pub use violation::Violation;
