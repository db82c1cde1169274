//! Uses gateways for S3 over HTTP: that of `dfsctl dev up`, and those of `dfsctl gateway s3`.
mod controls;
mod downloads;
mod forms;
mod lifecycle;
mod locks;
mod messages;
mod mirrors;
mod policies;
mod races;
mod signatures;
mod streams;
mod uploads;
pub(crate) mod wire;

use self::wire::{Client, UNSIGNED_CHUNKS, gateway, send};
use crate::system::until;
use futures::TryStreamExt;
use object_store::aws::{AmazonS3Builder, Checksum};
use object_store::{ClientOptions, ObjectStore, ObjectStoreExt, PutMode, path::Path};
use serde_json::Value;

const MD5_OF_HELLO: &str = "\"5d41402abc4b2a76b9719d911017c592\"";
const VERSIONS_ON: &str =
    "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>";

#[test]
fn objects_and_files_are_one_tree() {
    let (system, s3) = Client::up();
    assert_eq!(s3.ok("GET /", "").all("Name"), ["my-bucket"]);
    assert_eq!(s3.ask("GET /my-bucket/a/b").error(), "404 NoSuchKey");
    assert_eq!(system.ok(["ls", "/", "-o", "name"]), "");

    let said = [
        ("content-type", "text/plain"),
        ("x-amz-meta-by", "me"),
        ("x-amz-tagging", "a=1"),
    ];
    let put = s3.with("PUT /my-bucket/a/b", &said, "hello");
    assert_eq!((put.status, put.header("etag")), (200, MD5_OF_HELLO));
    assert_eq!(system.ok(["cat", "/my-bucket/a/b"]), "hello");
    let part = s3.with("GET /my-bucket/a/b", &[("range", "bytes=1-2")], "");
    assert_eq!((part.status, part.text().as_str()), (206, "el"));
    assert_eq!(
        [part.header("content-type"), part.header("x-amz-meta-by")],
        ["text/plain", "me"]
    );
    assert_eq!(s3.ok("GET /my-bucket/a/b?tagging=", "").all("Value"), ["1"]);
    assert_eq!(
        s3.with("GET /my-bucket/a/b", &[("if-none-match", MD5_OF_HELLO)], "")
            .status,
        304
    );
    let wanted = [("x-amz-object-attributes", "ETag")];
    let attributes = s3.with("GET /my-bucket/a/b?attributes=", &wanted, "");
    assert_eq!(attributes.all("ETag"), [MD5_OF_HELLO.trim_matches('"')]);
    let missing = s3.ask("HEAD /my-bucket/other");
    assert_eq!(missing.header("x-amz-delete-marker"), "false");
    let taken = s3.with("PUT /my-bucket/a/b", &[("if-none-match", "*")], "other");
    assert_eq!(taken.error(), "412 PreconditionFailed");
    assert_eq!(taken.all("RequestId"), [taken.header("x-amz-request-id")]);

    system.write("file", "changed");
    system.ok(["put", "file", "/my-bucket/a/b"]);
    let changed = s3.ok("HEAD /my-bucket/a/b", "");
    assert!(changed.header("etag").ends_with("-1\""), "{changed:?}");
    assert_eq!(
        [
            changed.header("content-length"),
            changed.header("x-amz-meta-by")
        ],
        ["7", ""]
    );
    let then = [("x-dfs-at", put.header("x-dfs-lsn"))];
    assert_eq!(s3.with("GET /my-bucket/a/b", &then, "").text(), "hello");
}

#[test]
fn clients_with_their_default_settings_can_go_on() {
    let (_system, s3) = Client::up();
    let of_aws = [("connection", "keep-alive"), ("expect", "100-continue")];
    let empty = s3.with("PUT /my-bucket/empty", &of_aws, "");
    assert_eq!((empty.status, empty.header("connection")), (200, "close"));

    let of_s3cmd = "AWS4-HMAC-SHA256 Credential=key/20260101/US/s3/aws4_request,SignedHeaders=host,Signature=0";
    let url = format!("{}/my-bucket/", s3.endpoint);
    let refused = send("PUT", &url, &[("authorization", of_s3cmd)], b"");
    assert_eq!(refused.error(), "400 AuthorizationHeaderMalformed");
    assert_eq!(refused.all("Region"), ["us-east-1"]);
    assert!(s3.ask("GET /my-bucket/other").all("Region").is_empty());
}

#[test]
fn keys_that_are_no_paths_are_listed_in_order() {
    let (_system, s3) = Client::up();
    for key in ["a/b", "a", "a-c", "a//d", ".."] {
        s3.ok(&format!("PUT /my-bucket/{key}"), key);
    }
    assert_eq!(
        s3.ok("GET /my-bucket", "").all("Key"),
        ["..", "a", "a-c", "a//d", "a/b"]
    );
    let page = s3.ok("GET /my-bucket?delimiter=%2F&list-type=2&max-keys=3", "");
    let token = page.all("NextContinuationToken").concat();
    let rest = s3.ok(
        &format!("GET /my-bucket?continuation-token={token}&delimiter=%2F&list-type=2"),
        "",
    );
    assert_eq!(
        (rest.all("Prefix").concat(), rest.all("KeyCount").concat()),
        ("a/".into(), "1".into())
    );
    let behind = s3.ok("GET /my-bucket?delimiter=%2F&marker=a%2F", "");
    assert_eq!(behind.all("Prefix").concat(), "");

    assert_eq!(s3.ask("DELETE /my-bucket").error(), "409 BucketNotEmpty");
    let keys =
        ["..", "a", "a-c", "a//d", "a/b"].map(|key| format!("<Object><Key>{key}</Key></Object>"));
    let deleted = s3.ok(
        "POST /my-bucket?delete=",
        &format!("<Delete>{}</Delete>", keys.concat()),
    );
    assert_eq!(deleted.all("Deleted").len(), 5);
    s3.ok("DELETE /my-bucket", "");
    assert_eq!(s3.ask("GET /my-bucket").error(), "404 NoSuchBucket");
}

#[test]
fn a_hidden_directory_is_mended_by_the_advice() {
    let (system, s3) = Client::up();
    let advises = |command: &str| {
        let refused = s3.with("PUT /my-bucket/a//b", &[], "hidden");
        assert!(refused.text().contains(command), "{}", refused.text());
    };
    system.write("file", "in the way");
    system.ok(["put", "file", "/my-bucket/.s3"]);
    advises("dfsctl mv");
    system.ok(["mv", "/my-bucket/.s3", "/my-bucket/moved"]);
    s3.ok("PUT /my-bucket/a//b", "first");

    system.ok(["chmod", "1777", "/my-bucket"]);
    system.ok(["chown", "43210", "/my-bucket"]);
    advises("dfsctl chown -R");
    system.ok(["chown", "-R", "43210", "/my-bucket/.s3"]);
    assert_eq!(s3.ok("GET /my-bucket/a//b", "").text(), "first");
    s3.ok("PUT /my-bucket/a//b", "second");
}

#[test]
fn versions_stay_until_they_are_deleted() {
    let (system, s3) = Client::up();
    s3.ok("PUT /my-bucket/d/k", "first");
    s3.ok("PUT /my-bucket?versioning=", VERSIONS_ON);
    let second = s3.ok("PUT /my-bucket/d/k", "second");
    let marker = s3.ok("DELETE /my-bucket/d/k", "");
    let [second, marker] = [&second, &marker].map(|it| it.header("x-amz-version-id"));
    assert_eq!(
        s3.ask("GET /my-bucket/d/k").header("x-amz-delete-marker"),
        "true"
    );
    system.refused(3, ["stat", "/my-bucket/d"]);
    let mut listed = s3.ok("GET /my-bucket?versions=", "").all("VersionId");
    listed.sort();
    assert_eq!(listed, [second, marker, "null"]);

    s3.ok(&format!("DELETE /my-bucket/d/k?versionId={marker}"), "");
    assert_eq!(system.ok(["cat", "/my-bucket/d/k"]), "second");
    let restore = [("x-amz-copy-source", "/my-bucket/d/k?versionId=null")];
    assert_eq!(s3.with("PUT /my-bucket/d/k", &restore, "").status, 200);
    assert_eq!(s3.ok("GET /my-bucket/d/k", "").text(), "first");
    assert_eq!(
        s3.ok(&format!("GET /my-bucket/d/k?versionId={second}"), "")
            .text(),
        "second"
    );
}

#[test]
fn changes_of_a_file_leave_each_version_its_own_id() {
    let (system, s3) = Client::up();
    s3.ok("PUT /my-bucket/k", "first");
    s3.ok("PUT /my-bucket?versioning=", VERSIONS_ON);
    s3.ok("PUT /my-bucket/k", "second");
    system.write("file", "third");
    system.ok(["put", "file", "/my-bucket/k"]);
    let head = s3.ok("HEAD /my-bucket/k", "");
    let file = head.header("x-amz-version-id");
    let ids = || s3.ok("GET /my-bucket?versions=", "").all("VersionId");
    assert_eq!(ids(), [file, "null"]);
    for _ in 0..2 {
        s3.ok("DELETE /my-bucket/k?versionId=null", "");
        assert_eq!(ids(), [file]);
    }

    s3.ok("PUT /my-bucket/k", "fourth");
    system.ok(["rm", "/my-bucket/k"]);
    let first = s3.ok("GET /my-bucket?max-keys=1&versions=", "");
    assert_eq!(first.all("DeleteMarker").len(), 1);
    assert_eq!(first.all("IsLatest"), ["true"]);
    let marker = first.all("VersionId").concat();
    let rest = format!("GET /my-bucket?key-marker=k&version-id-marker={marker}&versions=");
    assert_eq!(s3.ok(&rest, "").all("VersionId"), [file]);
    s3.ok(&format!("DELETE /my-bucket/k?versionId={marker}"), "");
    assert_eq!(system.ok(["cat", "/my-bucket/k"]), "third");
}

#[test]
fn a_body_that_is_wrong_or_cut_off_stores_nothing() {
    let (_system, s3) = Client::up();
    let chunked = |checksum: &str, length: &str| {
        let headers = [
            ("x-amz-content-sha256", UNSIGNED_CHUNKS),
            ("x-amz-decoded-content-length", length),
            ("x-amz-trailer", "x-amz-checksum-crc32"),
        ];
        let body = format!("9\r\n123456789\r\n0\r\nx-amz-checksum-crc32:{checksum}\r\n\r\n");
        s3.with("PUT /my-bucket/k", &headers, body)
    };
    assert_eq!(chunked("AAAAAA==", "9").error(), "400 BadDigest");
    assert_eq!(chunked("y/Q5Jg==", "10").error(), "400 IncompleteBody");
    let empty = s3.with("PUT /my-bucket/k", &[("content-md5", "")], "other");
    assert_eq!(empty.error(), "400 InvalidDigest");
    let md5 = [("content-md5", "XUFAKrxLKna5cZ2REBfFkg==")];
    assert_eq!(
        s3.with("PUT /my-bucket/k", &md5, "other").error(),
        "400 BadDigest"
    );
    let zeros = "0".repeat(64);
    let hashed = s3.with(
        "PUT /my-bucket/k",
        &[("x-amz-content-sha256", &zeros)],
        "other",
    );
    assert_eq!(hashed.error(), "400 XAmzContentSHA256Mismatch");
    let cut = s3.with("PUT /my-bucket/k", &[("content-length", "100")], "short");
    assert_ne!(cut.status, 200);
    assert_eq!(s3.ask("GET /my-bucket/k").error(), "404 NoSuchKey");

    assert_eq!(chunked("y/Q5Jg==", "9").status, 200);
    let read = s3.with(
        "GET /my-bucket/k",
        &[("x-amz-checksum-mode", "ENABLED")],
        "",
    );
    assert_eq!(
        [read.text().as_str(), read.header("x-amz-checksum-crc32")],
        ["123456789", "y/Q5Jg=="]
    );
    assert_eq!(
        s3.with("POST /my-bucket?delete=", &[], "<Delete>").error(),
        "400 MalformedXML"
    );
    assert_eq!(
        s3.ask("DELETE /my-bucket?something=").error(),
        "501 NotImplemented"
    );
    assert_eq!(
        s3.ask("GET /my-bucket?policy=").error(),
        "404 NoSuchBucketPolicy"
    );
}

#[test]
fn a_link_allows_only_what_was_signed() {
    let (system, s3) = Client::up();
    let origin = "<CORSConfiguration><CORSRule><AllowedOrigin>*</AllowedOrigin><AllowedMethod>PUT</AllowedMethod>\
        </CORSRule></CORSConfiguration>";
    s3.ok("PUT /my-bucket?cors=", origin);
    let link = system.ok(["share", "/my-bucket/d/a b.zip", "--put", "--expires", "2d"]);
    let preflight = |method| {
        [
            ("origin", "http://page"),
            ("access-control-request-method", method),
        ]
    };
    let allowed = send("OPTIONS", link.trim(), &preflight("PUT"), b"");
    assert_eq!(allowed.header("access-control-allow-origin"), "*");
    assert_eq!(
        send("OPTIONS", link.trim(), &preflight("DELETE"), b"").status,
        403
    );
    assert_eq!(send("PUT", link.trim(), &[], b"sent").status, 200);
    assert_eq!(
        send("GET", link.trim(), &[], b"").error(),
        "403 SignatureDoesNotMatch"
    );
    let copy = [("x-amz-copy-source", "/my-bucket/other")];
    assert_eq!(
        send("PUT", link.trim(), &copy, b"").error(),
        "403 AccessDenied"
    );
    let link = system.ok(["share", "/my-bucket/d/a b.zip"]);
    assert_eq!(send("GET", link.trim(), &[], b"").text(), "sent");
    let (unsigned, _) = link.split_once('?').unwrap();
    assert_eq!(send("GET", unsigned, &[], b"").error(), "403 AccessDenied");
    system.refused(3, ["share", "/my-bucket/report.pdf"]);
}

#[test]
fn a_link_carries_signed_headers_in_its_query() {
    let (_system, s3) = Client::up();
    let link = s3.link(
        "PUT",
        "/my-bucket/k",
        "x-amz-meta-by=me&x-amz-tagging=a%3D1",
    );
    let added = send("PUT", &link, &[("x-amz-meta-other", "1")], b"");
    assert_eq!(added.error(), "403 AccessDenied");
    assert_eq!(send("PUT", &link, &[], b"sent").status, 200);
    assert_eq!(s3.ok("GET /my-bucket/k?tagging=", "").all("Value"), ["1"]);
    let link = s3.link("GET", "/my-bucket/k", "response-content-disposition=%C3%A9");
    let read = send("GET", &link, &[], b"");
    let headers = ["x-amz-meta-by", "content-disposition"].map(|it| read.header(it));
    assert_eq!(headers, ["me", "é"]);
}

#[test]
fn only_the_request_decides_its_operation_and_its_headers() {
    let (_system, s3) = Client::up();
    s3.ok("PUT /my-bucket/k?x-id=Other", "bytes");
    let copy = [("x-amz-copy-source", "/my-bucket/k")];
    s3.with("PUT /my-bucket/copy?x-id=PutObject", &copy, "");
    assert_eq!(s3.ok("GET /my-bucket/copy", "").text(), "bytes");
    let no_date = s3.with("PUT /my-bucket/k", &[("expires", "soon")], "");
    assert_eq!(no_date.error(), "400 InvalidArgument");
    let six_gib = s3.with("PUT /my-bucket/k", &[("content-length", "6442450944")], "");
    assert_eq!(six_gib.error(), "400 IncompleteBody");
}

#[tokio::test]
async fn another_client_uploads_in_parts_over_tls() {
    let (system, plain) = Client::up();
    system.refused(2, "gateway s3 --listen 0.0.0.0:0 --dry-run".split(' '));
    let made = rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap();
    system.write(
        "s3.pem",
        made.cert.pem() + &made.signing_key.serialize_pem(),
    );
    let (_serving, printed) = gateway(&system, &["--certificate", "s3.pem"], &[]);
    let s3 = Client::of(&printed, &printed);
    plain.ok("PUT /data", "");
    let store = AmazonS3Builder::new()
        .with_endpoint(s3.endpoint.replace("localhost", "127.0.0.1"))
        .with_client_options(ClientOptions::new().with_allow_invalid_certificates(true))
        .with_region("us-east-1")
        .with_bucket_name("data")
        .with_access_key_id(s3.key)
        .with_secret_access_key(s3.secret)
        .with_checksum_algorithm(Checksum::SHA256);
    let store = store.build().unwrap();

    let (big, copy) = (Path::from("d/big"), Path::from("copy"));
    let bytes: Vec<u8> = (0..=250).collect::<Vec<u8>>().repeat(21_000);
    let mut upload = store.put_multipart(&big).await.unwrap();
    for part in bytes.chunks(5 << 20) {
        upload.put_part(part.to_vec().into()).await.unwrap();
    }
    assert!(plain.ok("GET /data", "").all("Key").is_empty());
    assert_eq!(plain.ok("GET /data?uploads=", "").all("Key"), ["d/big"]);
    let etag = upload.complete().await.unwrap().e_tag.unwrap();
    assert!(etag.ends_with("-2\""), "{etag}");
    store.copy(&big, &copy).await.unwrap();
    store.delete(&big).await.unwrap();
    assert!(store.get(&copy).await.unwrap().bytes().await.unwrap() == bytes);
    let across = store.get_range(&copy, 5_242_870..5_242_890).await.unwrap();
    assert_eq!(across, bytes[5_242_870..5_242_890]);
    let again = store
        .put_opts(&copy, "new".into(), PutMode::Create.into())
        .await;
    assert!(
        matches!(again, Err(object_store::Error::AlreadyExists { .. })),
        "{again:?}"
    );
    let listed: Vec<_> = store.list(None).try_collect().await.unwrap();
    assert_eq!((listed.len(), listed[0].size), (1, bytes.len() as u64));
    assert_eq!(system.ok(["ls", "/data", "-o", "name"]).lines().count(), 1);
}

fn until_the_key_is_unknown(s3: &Client) {
    until("refused the key", || {
        (s3.ask("GET /").error() == "403 InvalidAccessKeyId").then_some(())
    });
}

#[test]
fn a_gateway_acts_for_the_user_of_each_key() {
    let (system, local) = Client::up();
    local.ok("GET /", "");
    let steps = "security on, security require, user add alice, user add bob, user add s3 --role gateway, \
        mkdir /buckets, chmod 1777 /buckets";
    for step in steps.split(", ") {
        system.ok(step.split(' '));
    }
    until_the_key_is_unknown(&local);
    let [alice, bob, own] =
        ["alice", "bob", "s3"].map(|name| system.json(&format!("key create {name}")));
    let signed_in = |key: &Value| {
        let text = |name: &str| key[name].as_str().expect("a text").to_owned();
        [
            ("DFSCTL_ACCESS_KEY", text("access_key")),
            ("DFSCTL_SECRET_KEY", text("secret_key")),
        ]
    };
    let mut ordinary = system.command(["gateway", "s3", "--dry-run"]);
    assert_eq!(
        ordinary
            .envs(signed_in(&bob))
            .output()
            .unwrap()
            .status
            .code(),
        Some(5)
    );
    let variables = signed_in(&own);
    let variables = variables
        .each_ref()
        .map(|(name, value)| (*name, value.as_str()));
    let (_serving, printed) = gateway(&system, &["--root", "/buckets"], &variables);
    let [alice, bob] = [&alice, &bob].map(|key| Client::of(&printed, key));

    let large = "x".repeat(100_000);
    alice.ok("PUT /hers", "");
    alice.ok("PUT /hers/d/k", &large);
    assert!(alice.ok("GET /hers/d/k", "").text() == large);
    assert!(system.ok(["stat", "/buckets/hers/d/k"]).contains("alice"));
    assert_eq!(bob.ask("GET /hers/d/k").error(), "403 AccessDenied");
    assert_eq!(bob.ask("PUT /hers").error(), "409 BucketAlreadyExists");
    assert!(bob.ok("GET /", "").all("Name").is_empty());
    let endpoint = local.endpoint.clone();
    let of_dev = Client {
        endpoint,
        ..bob.clone()
    };
    assert_eq!(of_dev.ok("GET /", "").all("Name"), ["buckets"]);
    system.ok(["chmod", "755", "/buckets/hers"]);
    assert_eq!(bob.ok("GET /hers", "").all("Key"), ["d/k"]);
    assert_eq!(bob.ask("DELETE /hers/d/k").error(), "403 AccessDenied");
    let wrong = Client {
        secret: alice.secret.clone(),
        ..bob.clone()
    };
    assert_eq!(wrong.ask("GET /hers").error(), "403 SignatureDoesNotMatch");

    system.ok(["key", "delete", bob.key.as_str(), "-y"]);
    until_the_key_is_unknown(&bob);
    alice.ok("DELETE /hers/d/k", "");
}

#[test]
fn a_gateway_signs_in_with_a_certificate_that_was_renewed_in_its_file() {
    let (system, _) = Client::up();
    system.steps("security on; security require; user add s3 --role gateway");
    until("the server has its CA", || {
        (system.run(["cert", "issue", "s3", "--out", "own.pem"]).code == 0).then_some(())
    });
    let (_serving, printed) = gateway(&system, &[], &[("DFSCTL_CERTIFICATE", "own.pem")]);
    let client = Client::of(&printed, &system.json("key create admin"));
    client.ok("GET /", "");
    system.steps("user revoke s3");
    until("the gateway is refused", || {
        (client.ask("GET /").status != 200).then_some(())
    });
    system.steps("cert issue s3 --out new.pem");
    std::fs::rename(system.path("new.pem"), system.path("own.pem")).expect("replaced");
    until("it has signed in again", || {
        (client.ask("GET /").status == 200).then_some(())
    });
}

#[test]
fn versions_and_markers_are_listed_in_one_order_and_once() {
    let (_system, s3) = Client::up();
    s3.ok("PUT /my-bucket/k", "1");
    s3.ok("PUT /my-bucket/z", "1");
    s3.ok("PUT /my-bucket?versioning=", VERSIONS_ON);
    s3.ok("DELETE /my-bucket/k", "");
    s3.ok("PUT /my-bucket/k", "2");
    let page = s3.ok("GET /my-bucket?max-keys=3&versions=", "");
    assert_eq!(page.all("IsLatest"), ["true", "false", "false"]);
    assert_eq!(
        ["DeleteMarker", "Version", "Size"].map(|it| page.all(it).len()),
        [1, 2, 2]
    );
    let marker = page.all("NextVersionIdMarker").concat();
    s3.ok("DELETE /my-bucket/k?versionId=null", "");
    let rest = format!("GET /my-bucket?key-marker=k&version-id-marker={marker}&versions=");
    assert_eq!(s3.ok(&rest, "").all("Key"), ["z"]);
}
