//! Describes what S3 knows about an exported entry.
use crate::record::mode_word;
use dfs_cli::calendar;
use dfs_fs::Entry;
use dfs_wire::objects::{INFO, names, version_text};
use dfs_wire::v1::{self, RetentionMode};
use prost::Message;
use serde_json::{Value, json};

/// Removes the attribute with the object from an entry. Returns `None` if S3 has not written the entry.
pub(super) fn take(entry: &mut Entry) -> Option<v1::ObjectInfo> {
    let object = entry.object();
    entry.xattrs.retain(|it| it.name != INFO);
    object.filter(|it| *it != v1::ObjectInfo::default())
}

pub(super) fn to_json(object: &v1::ObjectInfo, path: &[u8]) -> Value {
    let tags = v1::ObjectTags::decode(&object.tags[..]).unwrap_or_default();
    let details = v1::ObjectDetails::decode(&object.details[..]).unwrap_or_default();
    let lock = object.lock.unwrap_or_default();
    let retention = (lock.mode() != RetentionMode::None)
        .then(|| json!({"mode": mode_word(lock.mode()), "until": calendar::format(lock.until_us)}));
    json!({
        "hidden_key": names::hidden_key(path), "etag": object.etag, "version_id": version_text(object.version), "delete_marker": object.is_delete_marker,
        "retention": retention, "legal_hold": lock.has_legal_hold,
        "tags": by_name(tags.tags), "headers": by_name(details.headers), "metadata": by_name(details.metadata),
    })
}

fn by_name(fields: Vec<v1::ObjectField>) -> Value {
    fields.into_iter().map(|it| (it.name, it.value)).collect()
}
