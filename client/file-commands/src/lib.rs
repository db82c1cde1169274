//! The commands of dfsctl on files and directories, such as `ls`, `put` and `find`.
//!
//! # Map
//! - `commands/VERB.rs`: one file for each command
//! - `links.rs`, `attributes.rs`, `mode.rs`: follow symlinks and change attributes, for chmod, chown and touch
//! - `sides.rs`, `filter.rs`: the sides that diff and sync compare, and the entries that they leave out; `comparison.rs`:
//!   the walk over both sides
//! - `stored_as.rs`: the redundancy and compression of the files that a command writes; `compressed.rs`: how much smaller
//!   files became
//! - `inherited.rs`: shows settings that directories inherit
//! - `itemized.rs`: the single entries that undo and restore print
//! - `preview.rs`: the dry run of put and get
//! - [`predicate`]: the conditions of find; `entry.rs`: formats entries
//! - `share.rs`: finds the part of a file that head and tail show
//! - `human.rs`: `-h` for commands that show sizes
//! - [`copying`]: copies of files and trees, for cp and for the shell of HDFS
//! - [`safeguard`]: the snapshot that protects files where history is off
//! - [`ended_streams`]: warns if a command takes the directory of a stream away
//! - `target.rs`, `local.rs`, `transfer.rs`, `progress.rs`: parts that several commands share
pub mod attributes;
mod commands;
mod comparison;
mod compressed;
pub mod copying;
pub mod ended_streams;
mod entry;
mod filter;
mod human;
mod inherited;
mod itemized;
mod links;
pub mod local;
pub mod mode;
pub mod predicate;
mod preview;
mod progress;
pub mod safeguard;
mod share;
mod sides;
mod stored_as;
mod target;
pub mod transfer;

pub use commands::{Command, run};
