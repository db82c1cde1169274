//! Locks objects through a gateway, tries to change them with commands, and fills the quota of a bucket.
use super::wire::Client;
use crate::system::{System, lsn, until};

pub(super) const RULE: &str = "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled>\
    <Rule><DefaultRetention><Mode>GOVERNANCE</Mode><Days>1</Days></DefaultRetention></Rule></ObjectLockConfiguration>";
const BYPASS: [(&str, &str); 1] = [("x-amz-bypass-governance-retention", "true")];
const FAR: &str = "2999-01-01T00:00:00.000Z";
const LOCKED: [(&str, &str); 3] = [
    ("x-amz-object-lock-mode", "COMPLIANCE"),
    ("x-amz-object-lock-retain-until-date", FAR),
    ("x-amz-object-lock-legal-hold", "ON"),
];

/// Starts a system whose bucket `vault` retains new objects for a day, in governance mode.
fn with_vault() -> (System, Client) {
    let (system, s3) = Client::up();
    let enabled = [("x-amz-bucket-object-lock-enabled", "true")];
    assert_eq!(s3.with("PUT /vault", &enabled, "").status, 200);
    s3.ok("PUT /vault?object-lock=", RULE);
    (system, s3)
}

/// Returns the values that an object has for the headers of [`LOCKED`].
fn lock_of(s3: &Client, object: &str) -> [String; 3] {
    let head = s3.ok(&format!("HEAD {object}"), "");
    LOCKED.map(|header| head.header(header.0).to_owned())
}

fn assert_lock_survives_disconnect(s3: &Client) {
    let enabled = [("x-amz-bucket-object-lock-enabled", "true")];
    let succeeds = |line: &str| s3.ask(line).status == 200;
    let connection = s3.begin("PUT /left", &enabled, "");
    // The lock follows within milliseconds, so a pause would miss the moment.
    until("made the bucket", || {
        (0..100).find(|_| succeeds("HEAD /left"))
    });
    drop(connection);
    until("enabled the lock", || {
        succeeds("GET /left?object-lock=").then_some(())
    });
}

fn hold(status: &str) -> String {
    format!("<LegalHold><Status>{status}</Status></LegalHold>")
}

#[test]
fn a_locked_version_stays_for_every_interface() {
    let (system, s3) = with_vault();
    assert_lock_survives_disconnect(&s3);
    let without = s3.with("PUT /my-bucket?object-lock=", &[], RULE);
    assert_eq!(without.error(), "409 InvalidBucketState");
    assert_eq!(s3.ok("GET /vault?object-lock=", "").all("Days"), ["1"]);

    let put = s3.ok("PUT /vault/d/k", "kept");
    let delete = format!(
        "DELETE /vault/d/k?versionId={}",
        put.header("x-amz-version-id")
    );
    let head = s3.ok("HEAD /vault/d/k", "");
    assert_eq!(head.header("x-amz-object-lock-mode"), "GOVERNANCE");
    assert_eq!(s3.ask(&delete).error(), "403 AccessDenied");
    for command in ["rm /vault/d/k", "rm -r -y /vault", "mv /vault/d /elsewhere"] {
        let said = system.refused(5, command.split(' '));
        assert!(
            said.contains("retained") || said.contains("retention"),
            "{said}"
        );
    }
    let undone = system.run(["undo", put.header("x-dfs-lsn"), "-y"]);
    assert!(undone.stderr.contains("is locked"), "{}", undone.stderr);
    s3.ok("PUT /vault/d/k?legal-hold=", &hold("ON"));
    assert_eq!(s3.with(&delete, &BYPASS, "").error(), "403 AccessDenied");
    s3.ok("PUT /vault/d/k?legal-hold=", &hold("OFF"));
    assert_eq!(s3.with(&delete, &BYPASS, "").status, 204);

    let compliance = [
        ("x-amz-object-lock-mode", "COMPLIANCE"),
        ("x-amz-object-lock-retain-until-date", FAR),
    ];
    let refused = s3.with("PUT /my-bucket/k", &compliance, "");
    assert_eq!(refused.error(), "400 InvalidRequest");
    assert_eq!(s3.with("PUT /vault/c", &compliance, "").status, 200);
    let shorter = "<Retention><Mode>COMPLIANCE</Mode><RetainUntilDate>2998-01-01T00:00:00Z</RetainUntilDate></Retention>";
    let refused = s3.with("PUT /vault/c?retention=", &BYPASS, shorter);
    assert_eq!(refused.error(), "403 AccessDenied");
    assert_eq!(
        s3.ok("GET /vault/c?retention=", "").all("RetainUntilDate"),
        [FAR]
    );

    system.ok("quota set /vault --bytes 4".split(' '));
    s3.ok("PUT /vault/fits", "four");
    assert_eq!(
        s3.with("PUT /vault/more", &[], "x").error(),
        "403 QuotaExceeded"
    );
}

#[test]
fn uploads_and_copies_get_the_lock_that_their_request_names() {
    let (_system, s3) = with_vault();
    let begin = || {
        let begun = s3.with("POST /vault/big?uploads=", &LOCKED, "");
        assert_eq!(begun.status, 200, "{}", begun.text());
        begun.all("UploadId").concat()
    };
    let (aborted, id) = (begin(), begin());
    // The lock does not protect the upload itself.
    s3.ok(&format!("DELETE /vault/big?uploadId={aborted}"), "");
    let part = s3.ok(
        &format!("PUT /vault/big?partNumber=1&uploadId={id}"),
        "kept",
    );
    let parts = format!(
        "<CompleteMultipartUpload><Part><ETag>{}</ETag><PartNumber>1</PartNumber></Part></CompleteMultipartUpload>",
        part.header("etag")
    );
    s3.ok(&format!("POST /vault/big?uploadId={id}"), &parts);
    assert_eq!(lock_of(&s3, "/vault/big"), ["COMPLIANCE", FAR, "ON"]);

    let source = [("x-amz-copy-source", "/vault/big")];
    assert_eq!(s3.with("PUT /vault/default", &source, "").status, 200);
    let [mode, until, legal_hold] = lock_of(&s3, "/vault/default");
    assert_eq!([mode, legal_hold], ["GOVERNANCE", "OFF"]);
    assert_ne!(until, FAR);
    assert_eq!(s3.with("PUT /my-bucket/free", &source, "").status, 200);
    assert_eq!(lock_of(&s3, "/my-bucket/free"), ["", "", ""]);

    let mut locking = LOCKED.to_vec();
    locking.push(("x-amz-copy-source", "/my-bucket/free"));
    assert_eq!(s3.with("PUT /vault/named", &locking, "").status, 200);
    assert_eq!(lock_of(&s3, "/vault/named"), ["COMPLIANCE", FAR, "ON"]);
    let refused = s3.with("PUT /my-bucket/other", &locking, "");
    assert_eq!(refused.error(), "400 InvalidRequest");
    let refused = s3.with("POST /my-bucket/other?uploads=", &LOCKED, "");
    assert_eq!(refused.error(), "400 InvalidRequest");
    for key in ["big", "named"] {
        let found = s3.ok(&format!("GET /vault/{key}"), "");
        assert_eq!(found.text(), "kept");
        let version = found.header("x-amz-version-id");
        let delete = format!("DELETE /vault/{key}?versionId={version}");
        assert_eq!(s3.with(&delete, &BYPASS, "").error(), "403 AccessDenied");
    }
}

#[test]
fn a_merge_skips_locked_objects_and_stops_at_a_quota() {
    let (system, s3) = with_vault();
    let keys = ["written", "removed", "d/moved"];
    for key in keys {
        s3.ok(&format!("PUT /vault/{key}"), "kept");
    }
    system.write("file", "branch");
    // The objects have 12 bytes, and the new file has 6.
    let steps = "quota set /vault --bytes 17, branch create trial, put file trial:/vault/written, \
        rm trial:/vault/removed, mv trial:/vault/d trial:/vault/e, put file trial:/vault/new";
    for step in steps.split(", ") {
        system.ok(step.split(' '));
    }
    let stopped = system.run(["branch", "merge", "trial"]);
    assert_eq!(stopped.code, 10, "{}", stopped.stderr);
    for text in ["cannot merge /vault/new", "17 bytes"] {
        assert!(stopped.stderr.contains(text), "{}", stopped.stderr);
    }
    system.refused(3, ["stat", "/vault/new"]);

    system.ok("quota set /vault --bytes 18".split(' '));
    let merged = system.run(["branch", "merge", "trial"]);
    assert_eq!(merged.code, 4, "{}", merged.stderr);
    let listed = String::from_utf8_lossy(&merged.stdout);
    assert_eq!(listed.matches("an object lock").count(), 3, "{listed}");
    assert_eq!(system.ok(["cat", "/vault/new"]), "branch");
    for key in keys {
        let found = s3.ok(&format!("GET /vault/{key}"), "");
        assert_eq!(found.text(), "kept");
        assert_eq!(found.header("x-amz-object-lock-mode"), "GOVERNANCE");
    }
}

#[test]
fn the_retries_of_a_stream_send_no_bytes_to_a_locked_object() {
    let ((target, s3), source) = (with_vault(), System::up());
    let first = s3.ok("PUT /vault/k", "kept");
    let address = target.ok("dev up -o name".split(' '));
    source.ok(["profile", "add", "other", address.trim()]);
    source.write("local", "short");
    source.steps("put local /k; repl create stream demo / other:/vault --paused");
    source.steps("repl run demo --until-idle");
    // The first copy has made the locked object an earlier version.
    let earlier = format!("/vault/k?versionId={}", first.header("x-amz-version-id"));
    assert_eq!(s3.ok(&format!("GET {earlier}"), "").text(), "kept");
    assert_eq!(
        s3.ask(&format!("DELETE {earlier}")).error(),
        "403 AccessDenied"
    );
    assert_eq!(s3.ok("GET /vault/k", "").text(), "short");

    s3.ok("PUT /vault/k?legal-hold=", &hold("ON"));
    source.write("local", "0123456789".repeat(10_000));
    source.ok(["put", "local", "/k"]);
    let extents = [(); 2].map(|()| {
        source.refused(5, "repl run demo --until-idle -q".split(' '));
        let status = target.json_with_any_code("status");
        status["units"][0]["status"]["extents"]
            .as_u64()
            .expect("counted")
    });
    assert_eq!(extents[0], extents[1]);
}

#[test]
fn an_undo_does_not_claim_to_bring_a_hold_back() {
    let (system, s3) = Client::up();
    s3.with(
        "PUT /vault",
        &[("x-amz-bucket-object-lock-enabled", "true")],
        "",
    );
    assert_eq!(s3.with("PUT /vault/k", &LOCKED[2..], "").status, 200);
    let first = lsn(&system.steps("mkdir /first"));
    s3.ok("PUT /vault/k?legal-hold=", &hold("OFF"));
    let last = lsn(&system.steps("mkdir /last"));
    assert_eq!(system.run(["undo", &format!("{first}..{last}")]).code, 5);
}

#[test]
fn the_quota_of_a_prefix_outlives_its_keys() {
    let (system, s3) = Client::up();
    s3.ok("PUT /my-bucket/d/k", "1");
    system.steps("quota set /my-bucket/d --bytes 5");
    s3.ok("DELETE /my-bucket/d/", "");
    s3.ok("DELETE /my-bucket/d/k", "");
    assert_eq!(
        s3.with("PUT /my-bucket/d/k", &[], "too long").error(),
        "403 QuotaExceeded"
    );
}

#[test]
fn no_quota_refuses_the_deletion_of_an_implied_marker() {
    let (system, s3) = Client::up();
    s3.with(
        "PUT /vault",
        &[("x-amz-bucket-object-lock-enabled", "true")],
        "",
    );
    for bytes in ["1", "2", "3"] {
        s3.ok("PUT /vault/d/k", bytes);
    }
    system.steps("rm -r /vault/d; quota set /vault --entries 1");
    let listed = s3.ok("GET /vault?versions=", "");
    s3.ok(
        &format!("DELETE /vault/d/k?versionId={}", listed.all("VersionId")[0]),
        "",
    );
    assert_eq!(system.steps("cat /vault/d/k"), "2");
}
