//! The mount makes the tree a local directory, through FUSE. SEMANTICS.md has its promises.
//!
//! # Map
//! - `commands/`: `dfsctl mount` and `dfsctl umount`. A mount has three processes: `keep.rs` runs the keeper, `serve.rs` the
//!   mount process, and `guard.rs` the guard.
//! - `keeper.rs`: holds the connection to the kernel and the notes of the mount process, and starts that process again
//! - `noting.rs`: writes these notes, and continues from them; `report.rs`: notes which calls wait
//! - `fuse.rs`: translates the requests of the kernel. In its directory, `calls.rs` runs each as a task, and `answers.rs`
//!   sends the results.
//! - `mount.rs`: the state that all calls share; `ops/`: the calls; `running.rs`: the calls that run, and their signals
//! - `rules/`: the table of inodes, unsaved bytes, and other rules without I/O
//! - `background.rs`: receives notices, invalidates the caches of the kernel, and stores old writes
//! - `accounts.rs`: pairs the users of a trusted machine with those of the cluster; `grants.rs`: renews the grants of directories
//! - `errno.rs`, `metrics.rs`: the errors for programs, and the figures for operators
//!
//! # Invariants
//! - M1 The kernel may cache a name, attributes or bytes only while a watch covers them.
//! - M2 A written byte is in the unsaved bytes of its file, or in the version that the table asks for. One lock covers both.
//! - M3 The threads that invalidate hold no lock and serve no call. The kernel blocks them while a call holds a directory
//!   or a page, so a call never waits for them while the kernel holds such a lock for it.
//! - M4 A call runs to its end, even if a signal has ended it for its process. So no change is left half done. Only a write
//!   that has not been taken yet is dropped, and so is a step that could remove or empty a later file. Later writes wait
//!   for a call that changes the bytes of their file.
//! - M5 Before the kernel gets an answer, the keeper has the inodes, handles, holds and locks that it depends on, and knows
//!   which files have unsaved bytes.
//! - M6 One mount process runs at a time. A process counts as ended when only its threads that invalidate are left, because
//!   these may wait for a call that only the next process can answer.
//! - M7 A request that the kernel sends again gets the outcomes of the changes that an earlier process has made for it (FS-F8).
//!   A change is sent as a new request only if it was not made, and can no longer be made. Holds and locks may be repeated.

mod accounts;
mod background;
mod commands;
mod errno;
mod fuse;
mod grants;
mod keeper;
mod metrics;
mod mount;
mod noting;
mod ops;
mod report;
mod rules;
mod running;

pub use commands::{Command, run};
