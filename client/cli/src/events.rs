//! Writes events and cursors of the change feed as text, in the same way for commands and for bridges.
use crate::json::{envelope, put_bytes};
use dfs_env::hex;
use dfs_fs::Consumer;
use dfs_fs::v1::{self, FeedAction};
use serde_json::{Value, json};

/// Parses the result of [`cursor_text`]. The time is required, because it shows whether the log is still the same.
pub fn parse_cursor(text: &str) -> Result<v1::FeedCursor, String> {
    let parse = || {
        let (lsn, rest) = text.split_once('.')?;
        let (index, rest) = rest.split_once('.')?;
        // Cursors of earlier releases end after the time.
        let (log_time_us, lineage) = rest.split_once('.').unwrap_or((rest, "0"));
        Some(v1::FeedCursor {
            lsn: lsn.parse().ok()?,
            index: index.parse().ok()?,
            log_time_us: log_time_us.parse().ok()?,
            lineage: u64::from_str_radix(lineage, 16).ok()?,
        })
    };
    let cursor = parse().filter(|cursor| cursor.lsn > 0 && cursor.log_time_us > 0);
    cursor.ok_or_else(|| "it is no cursor; use the field `cursor` of an event, not its id".into())
}

pub fn cursor_text(cursor: v1::FeedCursor) -> String {
    let place = format!("{}.{}.{}", cursor.lsn, cursor.index, cursor.log_time_us);
    match cursor.lineage {
        0 => place,
        lineage => format!("{place}.{lineage:016x}"),
    }
}

/// Parses the result of [`position_text`].
pub fn parse_position(text: &str) -> Result<v1::ConsumerPosition, String> {
    let (cursor, after) = text.split_once('+').unwrap_or((text, ""));
    let after = hex::decode(after).ok_or("it is no cursor: the part after + is damaged")?;
    Ok(v1::ConsumerPosition {
        next: Some(parse_cursor(cursor)?),
        is_in_snapshot: text.contains('+'),
        after: after.into(),
        holder: 0,
    })
}

/// Returns the cursor of a named consumer. Within a snapshot, it ends with `+` and a path in hex.
pub fn position_text(position: &v1::ConsumerPosition) -> String {
    let cursor = cursor_text(position.next.unwrap_or_default());
    match position.is_in_snapshot {
        true => format!("{cursor}+{}", hex::encode(&position.after[..])),
        false => cursor,
    }
}

/// Returns the LSN and the index of an event. An entry of a snapshot has a hash of its path instead of the index, because
/// its number would depend on the consumer's path and permissions.
pub fn id(event: &v1::FeedEvent) -> String {
    if event.action() != FeedAction::Existing {
        return format!("{}.{}", event.lsn, event.index);
    }
    let hash = blake3::hash(&event.path_after);
    format!("{}.e{}", event.lsn, hex::encode(&hash.as_bytes()[..12]))
}

pub fn action_word(action: FeedAction) -> &'static str {
    match action {
        FeedAction::Create => "create",
        FeedAction::Write => "write",
        FeedAction::Attributes => "attributes",
        FeedAction::Rename => "rename",
        FeedAction::Exchange => "exchange",
        FeedAction::Link => "link",
        FeedAction::Remove => "remove",
        FeedAction::Restore => "restore",
        FeedAction::Existing => "existing",
        FeedAction::Unspecified => "unknown",
    }
}

/// Returns the size of the version that an event describes, if it has bytes.
pub fn size(event: &v1::FeedEvent) -> Option<u64> {
    let has_bytes = event.kind() != v1::Kind::Directory && event.action() != FeedAction::Remove;
    has_bytes.then_some(event.size)
}

pub fn to_json(event: &v1::FeedEvent) -> Value {
    let crc32c = (event.crc32c != 0).then(|| format!("{:08x}", event.crc32c));
    let mut json = json!({
        "id": id(event),
        "cursor": position_text(&Consumer::position_after(event)),
        "record_lsn": event.lsn,
        "index": (event.action() != FeedAction::Existing).then_some(event.index),
        "log_time_us": event.log_time_us,
        "lineage": (event.lineage != 0).then(|| format!("{:016x}", event.lineage)),
        "action": action_word(event.action()),
        "inode": event.inode,
        "type": event.kind().word(),
        "by": event.user,
        "verified": event.is_verified,
        "operation": event.operation.map(|id| id.to_string()),
        "size": size(event),
        "crc32c": crc32c,
    });
    if let Some(origin) = &event.origin {
        let via: Vec<String> = origin.via.iter().map(|id| format!("{id:016x}")).collect();
        json["origin"] = json!({
            "stream": origin.stream, "record_lsn": origin.lsn, "index": origin.index,
            "via": via, "complete": origin.is_complete,
        });
    }
    for (key, path) in [
        ("path_before", &event.path_before),
        ("path_after", &event.path_after),
    ] {
        if !path.is_empty() {
            put_bytes(&mut json, key, path);
        }
    }
    json
}

/// Returns an event as `-o jsonl` prints it, without the line break.
pub fn line(event: &v1::FeedEvent, request_id: &str) -> String {
    envelope("Event", event.lsn, request_id, to_json(event)).to_string()
}
