//! Folds and serves the buckets of a divided block map (FOLD-H rules). This does no I/O of its own.
//!
//! - `change.rs`: the changes of holds, which the fold computes without reading any hold
//! - `stored.rs`: applies them to the buckets that a store has, and gains or loses buckets
//! - `past.rs`: takes back recent changes, because holds have no versions
//! - `page.rs`: answers a request from one store, and joins the answers of several
//!
//! Reads and plans get these pages in the same way as those of [`crate::slices`].
mod change;
mod page;
mod past;
mod stored;

#[cfg(test)]
mod tests;

pub(crate) use change::{BucketChange, HoldChange};
pub(crate) use page::{join, page};
pub(crate) use past::{Past, Replaced};
pub(crate) use stored::{BucketMove, StoredBuckets};
