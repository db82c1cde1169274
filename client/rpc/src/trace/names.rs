//! Lists all names of spans, which never change, with the roles that make them and their fields.
use std::fmt::Write;

/// The name of a span.
#[derive(Clone, Copy, Debug)]
pub struct Name {
    pub name: &'static str,
    pub role: &'static str,
    pub fields: &'static str,
    pub what: &'static str,
}

const fn of(
    name: &'static str,
    role: &'static str,
    fields: &'static str,
    what: &'static str,
) -> Name {
    Name {
        name,
        role,
        fields,
        what,
    }
}

#[rustfmt::skip]
pub const NAMES: &[Name] = &[
    of("cli.command", "cli", "command, exit, cause", "A whole command: the root of its trace. If it failed, the cause is the problem that stopped the cluster."),
    of("s3.request", "client", "operation, status, cause", "A request to a gateway for S3, until its answer begins: the root of its trace. It has a cause if the gateway has refused it."),
    of("fs.operation", "client", "kind", "An operation of the library that takes several steps. It is present only if it begins the trace."),
    of("fs.write", "client", "path", "Writes a whole file: stores its contents, and then commits it."),
    of("fs.read", "client", "kind", "A read request to a materializer, with all its attempts."),
    of("fs.mutate", "client", "kind, path", "A mutation, with all its attempts."),
    of("fs.session", "client", "", "Waits for a session, or for the new primary."),
    of("fs.store", "client", "", "Sends the contents of one file to log units."),
    of("extents.store", "client", "unit, group, bytes", "Stores one extent on one unit: connects, sends, and waits for the answer."),
    of("extents.load", "client", "unit, group, bytes, late_unit", "Loads a part of an extent from one unit. late_unit is another unit that was asked before and has not answered in time."),
    of("materializer.request", "materializer", "kind", "A request, from its arrival to its answer."),
    of("materializer.view", "materializer", "reads", "Waits until the state that a read requires is available."),
    of("materializer.plan", "materializer", "shard", "Checks a change and creates its record, or refuses it. Includes the time in the queue."),
    of("materializer.append", "materializer", "shard, term, lane", "Writes the record to the log, until the sequencer has given it its LSN."),
    of("materializer.fold", "materializer", "shard, lsn", "Applies the record, and makes it visible to readers."),
    of("unit.append", "log unit", "unit, lane, stripe, first_idx, records, others", "Stores the frame with the record, until it is durable on this unit."),
    of("unit.log_fsync", "log unit", "unit, frames", "Writes and syncs the frame, together with others."),
    of("unit.store", "log unit", "unit, group, bytes", "An extent, from its header to its answer."),
    of("unit.extent_fsync", "log unit", "unit", "Waits for the sync that covers the extent."),
    of("unit.load", "log unit", "unit", "Reads a part of an extent, until its first byte is sent."),
    of("sequencer.quorum", "sequencer", "lane, stripe, end_idx, unit", "Waits from the first unit that has stored the frame until enough units have."),
    of("sequencer.cut", "sequencer", "lane, end_idx, others", "Decides the order of the record, with Raft and its fsync."),
    of("sequencer.request", "sequencer", "kind", "A request, from its arrival to its answer."),
];

pub(super) fn is_known(name: &str) -> bool {
    NAMES.iter().any(|known| known.name == name)
}

/// Returns the table of spans for deploy/TRACES.md.
pub fn table() -> String {
    let mut text = String::from("| span | role | fields | what |\n|---|---|---|---|\n");
    for name in NAMES {
        let (fields, role, what) = (name.fields, name.role, name.what);
        let _ = writeln!(text, "| `{}` | {role} | {fields} | {what} |", name.name);
    }
    text
}
