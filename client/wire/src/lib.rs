//! Defines everything that processes exchange or store: protobuf services and records, frames, refusals, limits.
//!
//! - `v1`: the protobuf messages (`proto/*.proto`), `bytes` fields as `bytes::Bytes`
//! - [`frame`]: the unit of append and of fsync in a lane
//! - [`format`]: data formats, which say what may be written
//! - [`refusal`]: the error type of all roles
//! - [`limits`]: fixed bounds; [`settings`]: settings of a cluster; [`tags`]: say which materializers need a frame
//! - [`redundancy`]: names of redundancy rules, and the units that they need; [`compression`]: codecs of extents
//! - [`contents`]: ranges of lists of extents, holes and patches
//! - [`jobs`]: names of the long work that a cluster does, and the settings that pause it
//! - [`lsns`]: ranges of the log; [`roles`]: roles of a process; [`modes`]: set-uid and set-gid
//! - [`access`]: bounds of the table of users; [`pins`]: names and bounds of named pins
//! - [`objects`]: names and bounds of objects; [`shards`]: the map of shards, and the paths that a change needs
//! - [`quotas`]: quotas and object lock; [`replication`]: bounds of replication streams
pub mod access;
mod archives;
pub mod branches;
pub mod compression;
pub mod contents;
pub mod crc32c;
mod drain;
mod entry_kind;
pub mod format;
pub mod frame;
pub mod jobs;
pub mod limits;
mod lineage;
pub mod lsns;
pub mod mirror;
pub mod modes;
mod newcomer;
pub mod objects;
mod operation;
pub mod pins;
pub mod quotas;
pub mod redundancy;
pub mod refusal;
pub mod replication;
mod restore_entry;
pub mod roles;
pub mod settings;
pub mod shards;
mod slices;
pub mod tags;

pub use refusal::{Code, Refusal, Subject};
pub use tags::{CONTROL_SHARD, Tag};

/// Describes all messages and services of [`v1`], for gRPC reflection: an encoded `FileDescriptorSet`.
pub const DESCRIPTORS: &[u8] = tonic::include_file_descriptor_set!("descriptors");

/// The protobuf messages and services.
#[allow(missing_docs, clippy::all, unreachable_pub)]
pub mod v1 {
    tonic::include_proto!("dfs.v1");
}
