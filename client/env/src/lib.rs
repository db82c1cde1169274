//! Provides time, random numbers, tasks and disks through one type, `Env`, which is real or simulated.
//!
//! # Map
//! - [`Env`] (`env.rs`): clocks, sleep, random numbers, spawn, groups of tasks, disks.
//! - [`Backoff`] (`backoff.rs`): pauses between attempts, which double up to a limit.
//! - [`Pace`] (`pace.rs`): a clock that follows the wall clock slowly, and ignores its jumps.
//! - [`Task`], [`Tasks`], [`current`], [`EnvRng`] (`task.rs`): tasks that can be joined; a group that ends when it is
//!   dropped; the env of the running task.
//! - [`Disk`], [`DiskFile`] (`disk.rs`): the contract of a disk: a flat set of named files.
//! - [`given`]: environment variables, and paths that begin with `~`.
//! - [`hex`]: hexadecimal digits.
//! - [`memory`]: the memory of the machine.
//! - [`text`]: reads text files that people edit, in UTF-8 or UTF-16.
//! - [`DiskFailure`] (`failure.rs`): classifies I/O errors.
//! - `thread.rs`: tasks that may block, each on a thread of its own.
//! - [`WakeTogether`] (`wakes.rs`): lets such a task wake other tasks together.
//! - `directory.rs`, `writer.rs`: the real disk, a directory with a writer thread of its own; `direct.rs`: bypasses the
//!   page cache.
//! - `sim` (feature `sim`): a simulated world with time, scheduling, disks and faults, made from a seed.
//! - `contract` (feature `testing`): a test suite that every `Disk` must pass.
//!
//! # Invariants
//! - E1 A crashed group never polls its tasks again, and starts no others.
//! - E2 One directory has one owner: while one disk writes there, a second cannot be opened.
//! - E3 Writes and syncs of one disk happen in the order in which they were requested.
//! - E4 A file handle whose sync failed once never syncs successfully again (LOG-U3). The error keeps its kind.
//! - E5 A handle made by a group that has crashed fails, and never touches the disk again.
//! - E6 In a simulated world nothing depends on real time, real randomness or threads. The same seed always gives the
//!   same run.

mod backoff;
mod direct;
mod directory;
mod disk;
mod env;
mod failure;
pub mod given;
pub mod hex;
pub mod memory;
mod pace;
mod task;
pub mod text;
mod thread;
mod waiting;
mod wakes;
mod writer;

#[cfg(feature = "testing")]
pub mod contract;
#[cfg(feature = "sim")]
pub mod sim;

pub use backoff::Backoff;
pub use direct::aligned_buffer;
pub use directory::{make_private_directory, space_of};
pub use disk::{Disk, DiskFile, FileInfo, OpenMode, PAGE_BYTES, Space, split_buffers};
pub use env::Env;
pub use failure::{DiskFailure, Lack, is_full};
pub use pace::Pace;
pub use task::{EnvRng, Task, TaskEnd, Tasks, current};
pub use thread::{drop_on_thread, give_way, hold_thread};
pub use waiting::wait_for;
pub use wakes::{WakeTogether, keep_during, wake_kept};
