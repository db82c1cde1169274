//! Keeps the table of users and the keys with which a process checks its callers.
//!
//! - [`Access`]: the table of users, groups and keys at one LSN
//! - [`capability`]: lets one user load or store certain extents
//! - [`Gate`]: the newest table that this process has heard of, and the secret of the cluster
//! - `exchange.rs`: sends and receives the table over the keep-alive stream
pub mod capability;
mod exchange;
mod gate;
mod table;

pub(crate) use exchange::Exchange;
pub use gate::{Gate, Purpose};
pub use table::Access;
