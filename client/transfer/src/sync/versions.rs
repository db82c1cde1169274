//! Keeps a sync from overwriting the earlier versions of objects. Two buckets can have different ones under the same name.

use dfs_fs::{ObjectAddress, When};
use dfs_wire::objects::HIDDEN;
use dfs_wire::v1::Versioning;
use dfs_wire::v1::object_request::Wanted;
use dfs_wire::{Code, Refusal, Subject};

use crate::compare::Side;

/// Refuses if the file at this path of the target is such a version. A copy of a bucket has no versioning, and may change.
pub(super) async fn check(target: &Side, path: &[u8]) -> Result<(), Refusal> {
    let Side::Remote(fs, root, _) = target else {
        return Ok(());
    };
    let names: Vec<&[u8]> = path.split(|byte| *byte == b'/').collect();
    let Some(depth) = names
        .windows(2)
        .position(|it| it == [HIDDEN.as_bytes(), b"versions"])
    else {
        return Ok(());
    };
    let at = ObjectAddress {
        bucket: root.join(names[..depth].join(&b'/'))?,
        key: String::new(),
    };
    let settings = Box::pin(fs.objects(&at, When::Head, Wanted::Settings(true))).await;
    match settings {
        Err(refusal) if !refusal.is_final() => Err(refusal),
        Ok(page) if page.versioning() != Versioning::Off => {
            let why =
                "it is an earlier version of an object, and the source has another file there";
            let refusal = Refusal::new(Code::Conflict, root.join(path)?.to_string(), why);
            Err(refusal
                .advice("Add --exclude .s3/versions")
                .about(Subject::Entry))
        }
        _ => Ok(()),
    }
}
