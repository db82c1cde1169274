//! The framework of all dfsctl commands: flags, addresses, output, exit codes, and connections to clusters.
//!
//! # Map
//! - [`Call`]: an invocation, with one part for each of its jobs; `run.rs`: runs a command and returns its exit code
//! - [`options`], `consistency.rs`: the options of every command
//! - `connections.rs`: the clusters that a command uses. In the directory: [`profile`]: stores where they are;
//!   [`remote`]: connects to one; [`answering()`]: checks if one runs; [`cause`]: explains failures with its problems
//! - [`output`], `json`, `yaml`, `figures`, `quote`, `wrote`: print to standard output
//! - [`messages`], [`failure`]: notes and errors on standard error; `undo.rs`: prints how to undo a change; [`ask`]:
//!   asks for confirmation
//! - `operations.rs`: the id that the records of a command have
//! - [`exit`]: the exit code; [`events`]: events and cursors of the change feed as text
//! - [`address`], [`moment`], `calendar`: `[profile:][branch:]/path[@when]`
//! - `resolve.rs`: finds the [`place`] of an address; `expand.rs`, `glob.rs`: expand patterns in addresses; `walk.rs`:
//!   reads directories page by page
//! - `future.rs`: refuses a moment that the source of a mirror has not reached
//! - `waiting.rs`: says what a command is waiting for; `trace.rs`: hands its trace to the cluster
//! - `owner.rs`: names of users and groups; [`acl`]: ACLs as text; `disks.rs`: space on the disks of log units; [`pins`]:
//!   shows and deletes named pins; [`mounts`]: finds the mounts of this machine, and asks their keepers
//! - [`racks`]: warns if a redundancy does not survive the loss of a rack
//! - [`descriptors`]: keeps background processes from inheriting the descriptors of the caller
//!
//! # Invariants
//! - C1 Standard output has only data and results. Everything else goes to standard error.
//! - C2 One total match (`Exit::of`) gives every refusal its exit code. A batch returns the worst.
//! - C3 Every write that took effect prints its LSN. With `--dry-run` nothing is written, but errors are reported as
//!   usual.
//! - C4 Names are bytes. Every name in the system can be addressed, and printed without harm to a terminal.
//! - C5 If the reader closes our output, the command ends without a message.
//! - C6 Patterns are expanded only in arguments that name existing entries (`Call::meant`), at one LSN. If an entry
//!   has exactly the typed name, the argument means that entry.
pub mod acl;
pub mod address;
pub mod ask;
pub mod calendar;
pub mod call;
mod connections;
mod consistency;
pub mod descriptors;
pub mod disks;
pub mod events;
pub mod exit;
mod expand;
pub mod failure;
pub mod figures;
mod future;
pub mod glob;
pub mod json;
pub mod messages;
pub mod moment;
pub mod mounts;
mod operations;
pub mod options;
pub mod output;
pub mod owner;
pub mod pins;
pub mod place;
pub mod quote;
pub mod racks;
mod resolve;
mod run;
pub mod trace;
pub mod undo;
pub mod waiting;
pub mod walk;
pub mod wrote;
mod yaml;

pub use calendar::format as format_time;
pub use call::Call;
pub use connections::advice::note_of_flags;
pub use connections::answering::{Answering, answering};
pub use connections::cause::{Diagnose, Stop};
pub use connections::credentials::{CredentialFlags, Hidden};
pub use connections::{answering, cause, profile, remote, tls};
pub use exit::Exit;
pub use failure::{Failure, Outcome};
pub use figures::{bytes as format_bytes, parse_bytes};
pub use json::put_bytes as put_json_bytes;
pub use messages::say;
pub use place::ResolvedAddress;
pub use run::{Doing, run};
pub use trace::{interrupted, running};
