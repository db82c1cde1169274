//! Leaves out the policies of archived directories that would do harm in the restored tree.
use std::collections::BTreeSet;

use dfs_fs::Fs;
use dfs_materializer::restore;
use dfs_wire::{Code, Refusal, objects, redundancy, v1};
use parking_lot::Mutex;
use serde_json::Value;

const WITHOUT_TAGS: &str = "the tags of objects are not restored, so a bucket policy that depends on tags has kept only \
    its denials; set the tags, and then the policy";

/// Returns the attributes to set, and adds a note for each kind that was changed.
pub(super) async fn fitted(
    fs: &Fs,
    xattrs: Vec<v1::Xattr>,
    notes: &Mutex<BTreeSet<String>>,
) -> Result<Vec<v1::Xattr>, Refusal> {
    let mut kept = Vec::new();
    for xattr in xattrs {
        if xattr.name == objects::POLICY
            && let Some(policy) = depending_on_tags(&xattr.value)
        {
            notes.lock().insert(WITHOUT_TAGS.to_owned());
            let value = denials(policy).map(|it| it.to_string().into());
            kept.extend(value.map(|value| v1::Xattr { value, ..xattr }));
        } else if xattr.name == redundancy::ATTRIBUTE && lacks_units(fs, &xattr.value).await? {
            let name = String::from_utf8_lossy(&xattr.value);
            notes.lock().insert(format!(
                "the cluster has too few log units for {name}, so such directories have the policy of the one above them"
            ));
        } else {
            kept.push(xattr);
        }
    }
    Ok(kept)
}

/// Units that are only away count. If the user may not see the members, the policy stays.
async fn lacks_units(fs: &Fs, name: &[u8]) -> Result<bool, Refusal> {
    let had = v1::Redundancy::by_name(&String::from_utf8_lossy(name))?;
    let members = match fs.sequencer_status().await {
        Err(refusal) if refusal.code() == Code::Denied => return Ok(false),
        status => status?.members.unwrap_or_default(),
    };
    let active = members
        .units
        .iter()
        .filter(|it| it.state() == v1::UnitState::Active);
    Ok(restore::fitted(had, active.count() as u32) != had)
}

fn depending_on_tags(text: &[u8]) -> Option<Value> {
    let policy: Value = serde_json::from_slice(text).ok()?;
    let depends = policy
        .to_string()
        .to_lowercase()
        .contains("s3:existingobjecttag/");
    depends.then_some(policy)
}

/// Without the tags, an `Allow` could open objects that were closed.
fn denials(mut policy: Value) -> Option<Value> {
    let mut statements = match policy.get_mut("Statement")?.take() {
        Value::Array(all) => all,
        one => vec![one],
    };
    statements.retain(|it| it["Effect"] == "Deny");
    statements.first()?;
    policy["Statement"] = statements.into();
    Some(policy)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_policy_that_depends_on_tags_allows_nothing() {
        let allow = json!({ "Effect": "Allow" });
        let deny = json!({ "Effect": "Deny", "Condition": { "StringEquals": { "s3:ExistingObjectTag/class": "secret" } } });
        let read =
            |all: Value| depending_on_tags(json!({ "Statement": all }).to_string().as_bytes());
        assert_eq!(read(json!([allow])), None);
        let policy = read(json!([allow, deny])).unwrap();
        assert_eq!(denials(policy), Some(json!({ "Statement": [deny] })));
        assert_eq!(denials(json!({ "Statement": allow })), None);
    }
}
