//! Archives the log and the files of a cluster in a directory or an object store, and restores any archived moment.
//! FORMAT.md describes the files and the rules.
//!
//! # Map
//! - `store.rs`: a directory, S3, GCS or Azure, whose clients `store/bucket.rs` configures
//! - `envelope.rs`: the bytes of every file; `messages.rs`: their contents
//! - `archive.rs`: opens an archive, and reads and creates its files; `catalog.rs`: finds its backups
//! - Writing: `base.rs` begins a backup, `chain.rs` continues it with the log, `packing.rs` copies extents for both
//! - Reading: `source.rs` returns extents and contents, `replaying.rs` computes the state at a moment, `tree.rs` writes
//!   a part of it into a running cluster, or all as a branch; `verify.rs` checks everything,
//!   `losses.rs` names the files that lack extents
//! - `prune.rs`: deletes backups; `lease.rs`: keeps it from those that are being read
//! - [`serve`] (`serving.rs`): runs an `archiver.rs` for each schedule while this process has the primary
//! - [`Command`] (`commands.rs`): `dfsctl backup` and `dfsctl replay`
//!
//! # Invariants
//! - A file is created once, and only after all files that it names.
//! - The pin of an archive moves only to an LSN that the archive has.
//! - A new file names only packs of its own backup, or packs that the newest backup names.
mod archive;
mod archiver;
mod base;
mod catalog;
mod chain;
mod commands;
mod envelope;
mod lease;
mod losses;
mod messages;
mod packing;
mod prune;
mod replaying;
mod serving;
mod source;
mod store;
#[cfg(test)]
mod tests;
mod tree;
mod verify;

pub use commands::after_restore::first_steps;
pub use commands::{Command, run};
pub use serving::serve;
