//! The output of `-o json`. It has `apiVersion`, numbers without formatting, `lsn` and `request_id`.
use dfs_env::hex;
use dfs_fs::{Entry, Kind, v1};
use serde_json::{Map, Value, json};

pub const API_VERSION: &str = "dfs/v1";

/// Returns the object of an answer: its kind and LSN, and its fields beside them.
pub(crate) fn envelope(kind: &str, lsn: u64, request_id: &str, fields: Value) -> Value {
    let mut object = Map::new();
    object.insert("apiVersion".into(), API_VERSION.into());
    object.insert("kind".into(), kind.into());
    object.insert("lsn".into(), lsn.into());
    object.insert("request_id".into(), request_id.into());
    if let Value::Object(fields) = fields {
        object.extend(fields);
    }
    Value::Object(object)
}

/// Adds `key` as text. If the bytes are not valid text, it also adds `key_hex`, which is exact.
pub fn put_bytes(object: &mut Value, key: &str, bytes: &[u8]) {
    object[key] = String::from_utf8_lossy(bytes).into();
    if std::str::from_utf8(bytes).is_err() {
        object[format!("{key}_hex")] = hex::encode(bytes).into();
    }
}

/// Returns an object with `path` (and `path_hex`).
pub fn at_path(path: &[u8]) -> Value {
    let mut object = json!({});
    put_bytes(&mut object, "path", &[b"/", path].concat());
    object
}

/// Returns the fields that every description of an entry has.
pub fn of_entry(entry: &Entry, path: &[u8]) -> Value {
    let mut object = at_path(path);
    object["type"] = entry.kind_name().into();
    object["inode"] = entry.inode.into();
    object["mode"] = entry.mode.into();
    object["uid"] = entry.uid.into();
    object["gid"] = entry.gid.into();
    object["mtime_ns"] = entry.mtime_ns.into();
    if entry.kind == Kind::Symlink {
        put_bytes(&mut object, "target", &entry.link_target);
    }
    object
}

pub fn of_xattr(xattr: &v1::Xattr) -> Value {
    let mut object = json!({ "bytes": xattr.value.len() });
    put_bytes(&mut object, "name", &xattr.name);
    put_bytes(&mut object, "value", &xattr.value);
    object
}
