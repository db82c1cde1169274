//! Searches the models of the protocol, also with rules left out.

mod judge;
mod log;
mod shards;
mod terms;
mod went_back;
