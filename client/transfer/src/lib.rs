//! Transfers whole trees between the local file system and the cluster, in parallel and with bounded memory: put and
//! get, and sync, which uses them to transfer the differences that a comparison finds.
//!
//! # Map
//! - [`Transfers`] (`transfers.rs`): transfers as methods of a client of the file system.
//! - `put_tree.rs`, `get_tree.rs`: put and get a tree. `put_file.rs`, `put_large.rs`, `get_file.rs`, `get_large.rs`: a
//!   file. `put.rs`, `get.rs`: the state that these share. `get_target.rs`: the local file that a get writes.
//! - [`sync()`] (`sync.rs`): makes one tree like another. [`compare`]: two trees side by side, local or remote.
//! - `schedule.rs`: the order and parallelism of a put and a get. `tally.rs`, `progress.rs`: counts and failures.
//! - `local.rs`, `listing.rs`, `contents.rs`, `one_version.rs`: read local files and directories.
//! - `durable.rs`, `opened.rs`, `removing.rs`: sync, open and remove them.
//! - `attributes.rs`, `times.rs`, `extended.rs`, `posix_acl.rs`, `special.rs`: owners, modes, times, extended attributes,
//!   ACLs, and devices.
//! - `unfinished.rs`: continues and removes unfinished transfers. `alone.rs`: changes one of several names of a file.
//!
//! # Invariants
//! - T1 A transfer keeps the contents of an entry when its attributes cannot be set, and every other entry when one
//!   fails.
//! - T2 A local file gets its name after its contents are durable, and a get reports success after the names are.

mod alone;
mod attributes;
pub mod compare;
mod contents;
mod durable;
mod extended;
mod get;
mod get_file;
mod get_large;
mod get_target;
mod get_tree;
mod listing;
mod local;
mod lost;
mod one_version;
mod opened;
mod posix_acl;
mod progress;
mod put;
mod put_file;
mod put_large;
mod put_tree;
mod removing;
mod same_bytes;
mod schedule;
mod special;
mod sync;
mod tally;
mod times;
mod transfers;
mod unfinished;

pub use alone::Original;
pub use attributes::Attribute;
pub use contents::contents_of;
pub use durable::{Syncing, make_directories, make_durable};
pub use one_version::one_version;
pub use progress::{Counts, Failure, NotKept, Progress, Summary};
pub use same_bytes::are_equal;
pub use special::{Special, Specials};
pub use sync::{Obstacle, Obstacles, SyncOptions, sync};
pub use transfers::Transfers;
pub use unfinished::unfinished;

use std::time::Duration;

/// The options of a transfer.
#[derive(Clone, Debug)]
pub struct TransferOptions {
    /// The largest number of files in flight. A small file costs one round trip of the log, so many are needed.
    pub jobs: usize,
    /// Equal files that exist at the target are skipped.
    pub skip: Skip,
    /// A put or a get replaces no file, not even one that appears while it runs. Such a file fails with `Exists`.
    pub create_only: bool,
    /// New entries get the mode, the times and the owner of their source. Otherwise they get default attributes. That
    /// is for transfers that skip nothing, because such files cannot be recognised as equal later.
    pub keep_attr: bool,
    /// A get sets the stored owner and group. Only root can do this.
    pub keep_owner: bool,
    /// Files and directories are transferred with their extended attributes and ACLs. This costs a request for each
    /// entry, even for equal ones.
    pub xattrs: bool,
    /// A larger file is put in pieces of this size. Each piece is durable when it is finished, and a get also keeps
    /// the part that it has written. The same transfer continues there after an interruption. Every piece costs one
    /// more record.
    pub piece_bytes: u64,
    /// Unfinished files that have been idle for this time are deleted from directories of the target.
    pub unfinished_stays: Duration,
}

/// Defines when an existing file counts as equal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Skip {
    /// Never: everything is transferred.
    Nothing,
    /// Same size and same mtime, with the precision that the local file system keeps. If this is so coarse that it
    /// can hide a change, the checksum decides.
    SameSizeAndTime,
    /// Same size and same checksum. Local files are read for this. If the times differ, the bytes are compared too.
    SameChecksum,
}

impl Default for TransferOptions {
    fn default() -> Self {
        TransferOptions {
            create_only: false,
            jobs: 128,
            skip: Skip::SameSizeAndTime,
            keep_attr: true,
            keep_owner: rustix::process::geteuid().is_root(),
            xattrs: false,
            piece_bytes: dfs_fs::UNFINISHED_PIECE_BYTES,
            unfinished_stays: unfinished::STAYS,
        }
    }
}
