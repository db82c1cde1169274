//! Makes the events of the audit stream, and converts them to lines of JSON and back.
use super::Read;
use super::actor::{CLAIMED, proof_name, verified_actor};
use crate::caller::{Authentication, Caller};
use dfs_wire::limits::PATH_BYTES_MAX;
use dfs_wire::v1::{self, AuditEvent};
use serde_json::{Value, json};

/// Callers choose their names, and longer ones belong to no user.
const NAME_BYTES_MAX: usize = 256;
/// Enough for a whole path and the words around it.
const TEXT_BYTES_MAX: usize = PATH_BYTES_MAX + 256;

/// The content of a line of the stream.
#[derive(Debug, PartialEq)]
pub(super) struct Line {
    pub(super) event: AuditEvent,
    /// If not 0, the line stands for so many events that could not be written, and `event` has only a time.
    pub(super) dropped: u64,
}

pub(super) fn of_refusal(caller: &Caller, action: &str, refusal: &v1::Refusal) -> AuditEvent {
    AuditEvent {
        object: cut(&refusal.what, TEXT_BYTES_MAX),
        why: cut(&refusal.why, TEXT_BYTES_MAX),
        ..of_caller(caller, action)
    }
}

pub(super) fn of_read(caller: &Caller, read: Read<'_>) -> AuditEvent {
    AuditEvent {
        object: cut(&String::from_utf8_lossy(&read.path.path), TEXT_BYTES_MAX),
        tree: read.path.tree,
        directory: read.path.base_inode,
        lsn: read.lsn,
        ..of_caller(caller, read.action)
    }
}

pub(super) fn of_done(caller: &Caller, action: &str, object: &str) -> AuditEvent {
    AuditEvent {
        object: cut(object, TEXT_BYTES_MAX),
        ..of_caller(caller, action)
    }
}

fn of_caller(caller: &Caller, action: &str) -> AuditEvent {
    let is_member = matches!(
        caller.authentication(),
        Authentication::Member | Authentication::OwnProcess
    );
    let (proof, key_id) = match verified_actor(caller) {
        Some(actor) => (proof_name(actor.proof()), actor.key_id),
        None if is_member => ("member", String::new()),
        None => (CLAIMED, String::new()),
    };
    let address = caller.address().map(|address| address.to_string());
    AuditEvent {
        user: cut(caller.name(), NAME_BYTES_MAX),
        proof: proof.to_owned(),
        key_id,
        address: address.unwrap_or_default(),
        action: cut(action, NAME_BYTES_MAX),
        ..AuditEvent::default()
    }
}

/// Shortens a text that is too long, and marks the cut.
fn cut(text: &str, bytes_max: usize) -> String {
    if text.len() <= bytes_max {
        return text.to_owned();
    }
    let end = (0..=bytes_max).rfind(|end| text.is_char_boundary(*end));
    format!("{}…", &text[..end.unwrap_or_default()])
}

/// JSON escapes quotes and line breaks, so no text of a user can add a field or a line.
pub(super) fn to_line(kind: v1::AuditKind, event: &AuditEvent) -> String {
    let mut line = json!({
        "time_us": event.time_us,
        "user": event.user,
        "proof": event.proof,
        "key_id": event.key_id,
        "address": event.address,
        "action": event.action,
        "object": event.object,
    });
    match kind {
        v1::AuditKind::Refused => line["why"] = event.why.as_str().into(),
        v1::AuditKind::Read => {
            line["directory"] = event.directory.into();
            line["lsn"] = event.lsn.into();
            if event.tree != 0 {
                line["tree"] = event.tree.into();
            }
        }
        v1::AuditKind::Cluster => {}
    }
    format!("{line}\n")
}

pub(super) fn dropped_line(time_us: u64, dropped: u64) -> String {
    format!("{}\n", json!({ "time_us": time_us, "dropped": dropped }))
}

/// Returns `None` if the line is damaged.
pub(super) fn parse(line: &[u8]) -> Option<Line> {
    let line: Value = serde_json::from_slice(line).ok()?;
    let text = |name: &str| line[name].as_str().unwrap_or_default().to_owned();
    let number = |name: &str| line[name].as_u64().unwrap_or_default();
    let event = AuditEvent {
        time_us: line["time_us"].as_u64()?,
        user: text("user"),
        proof: text("proof"),
        key_id: text("key_id"),
        address: text("address"),
        action: text("action"),
        object: text("object"),
        why: text("why"),
        directory: number("directory"),
        lsn: number("lsn"),
        tree: number("tree"),
    };
    let dropped = number("dropped");
    Some(Line { event, dropped })
}
