//! The mount makes the tree a local directory, through FUSE. SEMANTICS.md has its promises.
//!
//! # Map
//! - `commands/`: `dfsctl mount` and `dfsctl umount`
//! - `fuse.rs`: translates the requests of the kernel. In its directory, `calls.rs` runs each as a task, and `answers.rs`
//!   sends the results.
//! - `mount.rs`: the state that all calls share; `ops/`: the calls
//! - `rules/`: the table of inodes, unsaved bytes, and other rules without I/O
//! - `background.rs`: receives notices, invalidates the caches of the kernel, and stores old writes
//! - `accounts.rs`: pairs the users of a trusted machine with those of the cluster
//! - `errno.rs`, `metrics.rs`: the errors for programs, and the figures for operators
//!
//! # Invariants
//! - M1 The kernel may cache a name, attributes or bytes only while a watch covers them.
//! - M2 A written byte is in the unsaved bytes of its file, or in the version that the table asks for. One lock covers both.
//! - M3 The threads that invalidate hold no lock and serve no call. The kernel blocks them while a call holds a directory
//!   or a page, so a call never waits for them while the kernel holds such a lock for it.
//! - M4 A call runs to its end, even if its process was killed. So no change is left half done. Only a write
//!   that has not been taken yet is dropped.

mod accounts;
mod background;
mod commands;
mod errno;
mod fuse;
mod metrics;
mod mount;
mod ops;
mod rules;

pub use commands::{Command, run};
