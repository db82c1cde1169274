//! Names the actions that policies must allow for each operation.
//!
//! An operation `X` needs the action `s3:X`. If S3 has another name for it, add a row to [`RENAMED`]. If a header needs a
//! further action, add a row to [`OF_FACTS`].
use dfs_policy::Facts;

pub(crate) const GET_OBJECT: &str = "GetObject";
pub(crate) const PUT_OBJECT: &str = "PutObject";
pub(crate) const DELETE_OBJECT: &str = "DeleteObject";
pub(crate) const GET_TAGS: &str = "GetObjectTagging";
pub(crate) const PUT_TAGS: &str = "PutObjectTagging";

/// Operations with their actions.
#[rustfmt::skip]
const RENAMED: &[(&str, &str)] = &[
    ("HeadObject", GET_OBJECT),
    ("GetObjectAttributes", GET_OBJECT),
    ("CopyObject", PUT_OBJECT),
    ("CreateMultipartUpload", PUT_OBJECT),
    ("UploadPart", PUT_OBJECT),
    ("UploadPartCopy", PUT_OBJECT),
    ("CompleteMultipartUpload", PUT_OBJECT),
    ("ListBuckets", "ListAllMyBuckets"),
    ("HeadBucket", "ListBucket"),
    ("ListObjects", "ListBucket"),
    ("ListObjectsV2", "ListBucket"),
    ("ListObjectVersions", "ListBucketVersions"),
    ("ListMultipartUploads", "ListBucketMultipartUploads"),
    ("ListParts", "ListMultipartUploadParts"),
    ("DeleteBucketCors", "PutBucketCORS"),
    ("DeleteBucketTagging", "PutBucketTagging"),
    ("DeleteBucketOwnershipControls", "PutBucketOwnershipControls"),
    ("GetPublicAccessBlock", "GetBucketPublicAccessBlock"),
    ("PutPublicAccessBlock", "PutBucketPublicAccessBlock"),
    ("DeletePublicAccessBlock", "PutBucketPublicAccessBlock"),
    ("GetBucketLifecycleConfiguration", "GetLifecycleConfiguration"),
    ("PutBucketLifecycleConfiguration", "PutLifecycleConfiguration"),
    ("DeleteBucketLifecycle", "PutLifecycleConfiguration"),
    ("GetBucketNotificationConfiguration", "GetBucketNotification"),
    ("PutBucketNotificationConfiguration", "PutBucketNotification"),
    ("GetObjectLockConfiguration", "GetBucketObjectLockConfiguration"),
    ("PutObjectLockConfiguration", "PutBucketObjectLockConfiguration"),
    ("GetBucketEncryption", "GetEncryptionConfiguration"),
    ("DeleteBucketEncryption", "PutEncryptionConfiguration"),
    ("DeleteBucketReplication", "PutReplicationConfiguration"),
    ("GetBucketReplication", "GetReplicationConfiguration"),
    ("GetBucketAccelerateConfiguration", "GetAccelerateConfiguration"),
];

/// Actions with their forms for a request that names a version, or reads the past.
const OF_VERSIONS: &[(&str, &str)] = &[
    (GET_OBJECT, "GetObjectVersion"),
    (DELETE_OBJECT, "DeleteObjectVersion"),
    (GET_TAGS, "GetObjectVersionTagging"),
    (PUT_TAGS, "PutObjectVersionTagging"),
    ("DeleteObjectTagging", "DeleteObjectVersionTagging"),
    ("GetObjectAcl", "GetObjectVersionAcl"),
    ("PutObjectAcl", "PutObjectVersionAcl"),
    ("ListBucket", "ListBucketVersions"),
];

/// An action, a fact of the request, and the action that both together need as well.
#[rustfmt::skip]
const OF_FACTS: &[[&str; 3]] = &[
    [PUT_OBJECT, "s3:requestobjecttagkeys", PUT_TAGS],
    [PUT_OBJECT, "s3:x-amz-object-lock-mode", "PutObjectRetention"],
    [PUT_OBJECT, "s3:x-amz-object-lock-legal-hold", "PutObjectLegalHold"],
    [DELETE_OBJECT, BYPASS, "BypassGovernanceRetention"],
    ["PutObjectRetention", BYPASS, "BypassGovernanceRetention"],
    ["CreateBucket", "s3:x-amz-bucket-object-lock-enabled", "PutBucketObjectLockConfiguration"],
    ["CreateBucket", "s3:x-amz-bucket-object-lock-enabled", "PutBucketVersioning"],
];
const BYPASS: &str = "s3:x-amz-bypass-governance-retention";

/// The keys or the tags of these operations are in their bodies, so their handlers ask for the decision.
const DECIDED_LATER: [&str; 3] = ["PostObject", "DeleteObjects", PUT_TAGS];

fn looked_up<'a>(table: &[(&str, &'a str)], name: &'a str) -> &'a str {
    table.iter().find(|it| it.0 == name).map_or(name, |it| it.1)
}

pub(super) fn of(operation: &str) -> &str {
    looked_up(RENAMED, operation)
}

pub(super) fn for_version(action: &str) -> &str {
    looked_up(OF_VERSIONS, action)
}

/// Returns the further actions of a request.
pub(super) fn beside(action: &str, facts: &Facts) -> Vec<&'static str> {
    // The names of tags can be anything, but a header can also turn its feature off.
    let is_asked = |key: &str| {
        let mut values = facts.values(key);
        values.any(|it| !key.starts_with("s3:x-amz-") || !it.eq_ignore_ascii_case("false"))
    };
    let rows = OF_FACTS.iter();
    let rows = rows.filter(|row| row[0] == action && is_asked(row[1]));
    rows.map(|row| row[2]).collect()
}

pub(super) fn is_decided_later(operation: &str) -> bool {
    DECIDED_LATER.contains(&operation)
}

pub(super) fn is_copy(operation: &str) -> bool {
    matches!(operation, "CopyObject" | "UploadPartCopy")
}

/// Returns true if conditions see the tags that the object has. As in S3, those of a put or a deletion do not.
pub(super) fn sees_tags(action: &str) -> bool {
    action.starts_with(GET_OBJECT)
        || matches!(
            action,
            PUT_TAGS
                | "DeleteObjectTagging"
                | "PutObjectAcl"
                | "PutObjectRetention"
                | "PutObjectLegalHold"
        )
}
