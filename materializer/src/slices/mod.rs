//! Reads a state whose entries of files are divided among several stores (FOLD-D3, FOLD-D4). This does no I/O of its own.
//!
//! - `page.rs`: answers a request for rows from one store; `replaced.rs`: tells it which entries have just changed
//! - `joined.rs`: shows the own rows and such pages as one whole state
//! - `borrowed.rs`: keeps pages for plans, which must not wait; `free_names.rs`: saves most of their fetches for new files
//! - `recent.rs`: keeps pages for reads, and reads ahead
//! - `together.rs`: lets many small reads share their round trips; `walk_ahead.rs`: does the same for a plan that walks a tree
//! - `sizes.rs`: counts the bytes of the slices; `digest.rs`: computes their digests
//!
//! A missing page is the error `ViewError::SliceAway`. Reads and plans may swallow errors, so the lender also notes it, and
//! the caller asks there before it uses a result: [`Borrowed::take_missed`], or `machinery/store_call.rs` for reads that wait.
mod borrowed;
pub(crate) mod digest;
mod free_names;
mod joined;
mod page;
mod recent;
mod replaced;
mod sizes;
mod together;
mod walk_ahead;

#[cfg(test)]
pub(crate) mod cold_planner;
#[cfg(test)]
pub(crate) mod counted;
#[cfg(test)]
mod same_frame_tests;
#[cfg(test)]
pub(crate) mod shadow;
#[cfg(test)]
mod tests;

pub(crate) use borrowed::{Borrowed, Fetch, OnlyHolds};
pub(crate) use joined::joined;
pub(crate) use page::{agree, page, page_with};
pub(crate) use recent::RecentPages;
pub(crate) use replaced::ReplacedEntries;
pub(crate) use sizes::{Sizes, Writes};
pub(crate) use together::{read_all, read_each};
pub(crate) use walk_ahead::walk_ahead;
