//! The events that change a unit. Each kind has its own file. See the map in `unit/mod.rs`.
mod base;
mod cut;
mod frames;
mod recover;
mod repair;
mod stripe;
mod trim;

pub(crate) use recover::synced_stamp;
pub(crate) use repair::{Given, Unknown, WANTS_MAX};
#[cfg(test)]
pub(crate) use trim::RELEASES_ALL;
