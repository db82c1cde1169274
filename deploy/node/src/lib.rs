//! Runs roles in one process from one configuration. The embedded default has all of them.
//!
//! - [`config`]: the configuration of a process
//! - [`directory`]: the lock and the identity of a process
//! - [`entries`]: names and removes the files of a process
//! - `access_file`: the table of users that a process starts with
//! - `certificate`: gives the process its certificate before its port serves
//! - `encryption`: checks and rotates the master key of a process
//! - [`roles`]: starts the roles of a process and registers them, over TCP or simulated
//! - [`metrics`], `http`: report the state of a process on a separate port
//! - [`traces`]: sends spans of sampled requests to a collector
//! - [`offline`]: prepares the log to continue when all sequencers are lost, or salvages what is left of it
//! - [`restore`]: restores a cluster of one process into a directory
//! - [`streams`]: runs the streams to other clusters while the process has the primary
//! - [`port`]: opens the ports of the process
//! - [`process`]: runs a whole process with its port, from the start to an orderly stop
//!
//! Invariants: N1 a directory is used by one process at a time. N2 a missing role directory is never replaced on
//! another disk than the one it was on. N3 a node id belongs to the directory of a process permanently.
mod access_file;
mod certificate;
pub mod config;
pub mod directory;
mod encryption;
pub mod entries;
mod followed;
mod http;
pub mod metrics;
pub mod offline;
pub mod port;
pub mod process;
pub mod restore;
pub mod roles;
pub mod streams;
pub mod traces;

pub use access_file::is_security_off;
