//! Locks objects through a gateway, tries to change them with commands, and fills the quota of a bucket.
use super::wire::Client;

const RULE: &str = "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled>\
    <Rule><DefaultRetention><Mode>GOVERNANCE</Mode><Days>1</Days></DefaultRetention></Rule></ObjectLockConfiguration>";
const BYPASS: [(&str, &str); 1] = [("x-amz-bypass-governance-retention", "true")];
const FAR: &str = "2999-01-01T00:00:00.000Z";

fn hold(status: &str) -> String {
    format!("<LegalHold><Status>{status}</Status></LegalHold>")
}

#[test]
fn a_locked_version_stays_for_every_interface() {
    let (system, s3) = Client::up();
    let without = s3.with("PUT /my-bucket?object-lock=", &[], RULE);
    assert_eq!(without.error(), "409 InvalidBucketState");
    let enabled = [("x-amz-bucket-object-lock-enabled", "true")];
    assert_eq!(s3.with("PUT /vault", &enabled, "").status, 200);
    s3.ok("PUT /vault?object-lock=", RULE);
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
