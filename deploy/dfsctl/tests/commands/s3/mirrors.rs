//! Makes a bucket equal to another tree, and checks that its versions stay.
use super::VERSIONS_ON;
use super::wire::Client;

#[test]
fn a_sync_removes_versions_only_with_their_bucket() {
    let (system, s3) = Client::up();
    s3.ok("PUT /my-bucket?versioning=", VERSIONS_ON);
    let first = s3.ok("PUT /my-bucket/k", "first");
    s3.ok("PUT /my-bucket/k", "second");
    let version = first.header("x-amz-version-id");
    let get_first = format!("GET /my-bucket/k?versionId={version}");
    system.write("tree/new", "new");
    let planned = system.ok("sync --delete --dry-run tree /my-bucket".split(' '));
    assert!(
        planned.contains("new") && !planned.contains(".s3"),
        "{planned}"
    );
    system.ok("sync --delete tree /my-bucket".split(' '));
    assert_eq!(s3.ok(&get_first, "").text(), "first");
    system.refused(3, ["stat", "/my-bucket/k"]);

    system.write("tree/.s3/versions/other", "other");
    system.ok("sync --delete tree /my-bucket".split(' '));
    system.ok(["rm", "/my-bucket/.s3/versions/other"]);
    assert_eq!(s3.ok(&get_first, "").text(), "first");

    system.ok(["mkdir", "/all"]);
    system.ok(["mv", "/my-bucket", "/all/bucket"]);
    system.write("without/file", "file");
    system.ok("sync --delete --exclude other without /all".split(' '));
    system.refused(3, ["stat", "/all/bucket"]);
}
