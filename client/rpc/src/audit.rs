//! The audit stream of a process: refused requests, changes of the cluster that have no record and, if the cluster
//! asks for it, reads (deploy/docs/audit.md).
//!
//! - `actor.rs`: says in a record how its user was verified
//! - `event.rs`: makes events, and converts them to lines of JSON and back
//! - `queue.rs`: the bounded queue between requests and the disk; `sink.rs`: moves its events to the files
//! - `files.rs`: the rotating files; `page.rs`: reads a part of them
mod actor;
mod event;
mod files;
mod page;
mod queue;
mod sink;
#[cfg(test)]
mod tests;

pub use actor::{CLAIMED, address_of, proof_name, verified_actor};
pub use files::is_own_file;
pub(crate) use sink::{Sink, read_page};
pub use sink::{flush, start};

use crate::access::Gate;
use crate::caller::Caller;
use dfs_wire::{Code, Refusal, v1};

/// A read that was answered.
#[derive(Clone, Copy, Debug)]
pub struct Read<'a> {
    pub action: &'a str,
    pub path: &'a v1::Path,
    /// The LSN of the state that was read.
    pub lsn: u64,
}

/// Adds a refusal to the stream, unless security is off. It never waits for the disk.
pub fn refused(gate: &Gate, caller: &Caller, action: &str, refusal: &Refusal) {
    if gate.access().security() != v1::Security::Off {
        let event = event::of_refusal(caller, action, refusal.get());
        gate.audit()
            .add(v1::AuditKind::Refused, event, gate.now_us());
    }
}

/// Does the same if a role has denied something to a verified user. Roles limit no other callers.
pub fn note_denial(caller: &Caller, action: &str, refusal: &Refusal) {
    if refusal.code() == Code::Denied
        && let Some(verified) = caller.verified()
    {
        refused(&verified.gate, caller, action, refusal);
    }
}

/// Adds a change of members, an issued proof or a rotation to the stream, unless security is off. `object` must have no secret.
pub fn done(gate: &Gate, caller: &Caller, action: &str, object: &str) {
    if gate.access().security() != v1::Security::Off {
        let event = event::of_done(caller, action, object);
        gate.audit()
            .add(v1::AuditKind::Cluster, event, gate.now_us());
    }
}

/// Returns true if reads belong in the stream.
pub fn wants_reads(gate: &Gate) -> bool {
    let access = gate.access();
    access.table().audits_reads && access.security() != v1::Security::Off
}

/// Adds a read to the stream, if [`wants_reads`] says so. It never waits for the disk.
pub fn read(gate: &Gate, caller: &Caller, read: Read<'_>) {
    if wants_reads(gate) {
        let event = event::of_read(caller, read);
        gate.audit().add(v1::AuditKind::Read, event, gate.now_us());
    }
}
