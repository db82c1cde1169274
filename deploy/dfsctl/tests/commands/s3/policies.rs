//! Shares buckets by policies, and begins sessions, with the gateway of `dev up` and a second one.
use super::until_the_key_is_unknown;
use super::wire::{Client, gateway, send};
use crate::system::{System, until};
use serde_json::{Value, json};

const DENIED: &str = "403 AccessDenied";
const FORM: (&str, &str) = ("content-type", "application/x-www-form-urlencoded");

fn statement(effect: &str, who: &str, action: &str, path: &str) -> Value {
    let resource = format!("arn:aws:s3:::{path}");
    let mut statement = json!({ "Effect": effect, "Action": action, "Resource": resource });
    if !who.is_empty() {
        statement["Principal"] = json!({ "AWS": who });
    }
    statement
}

fn policy(statements: &[Value]) -> String {
    json!({ "Version": "2012-10-17", "Statement": statements }).to_string()
}

fn unsigned(s3: &Client, method: &str, target: &str) -> String {
    let answer = send(method, &format!("{}{target}", s3.endpoint), &[], b"");
    match answer.status {
        200 => answer.text(),
        _ => answer.error(),
    }
}

/// Returns a system with security, and the clients of alice and bob for the gateway of `dev up`.
fn with_users() -> (System, Client, Client) {
    let (system, local) = Client::up();
    let steps = "security on, security require, user add alice, user add bob, chmod 1777 /";
    for step in steps.split(", ") {
        system.ok(step.split(' '));
    }
    let printed = json!({ "endpoint": local.endpoint });
    let [alice, bob] = ["alice", "bob"]
        .map(|name| Client::of(&printed, &system.json(&format!("key create {name}"))));
    alice.ok("PUT /hers", "");
    (system, alice, bob)
}

#[test]
fn only_a_policy_makes_objects_public() {
    let (_system, s3) = Client::up();
    s3.ok("PUT /my-bucket/open/k", "for all");
    let by_acl = s3.with("PUT /my-bucket/k", &[("x-amz-acl", "public-read")], "");
    assert_eq!(by_acl.error(), "400 AccessControlListNotSupported");
    assert_eq!(unsigned(&s3, "GET", "/my-bucket/open/k"), DENIED);
    let wrong = s3.with("PUT /my-bucket?policy=", &[], "{}");
    assert_eq!(wrong.error(), "400 MalformedPolicy");

    let mut tagged = statement("Allow", "*", "s3:GetObject", "my-bucket/*");
    tagged["Condition"] = json!({
        "StringEquals": { "s3:ExistingObjectTag/for": "all" },
        "IpAddress": { "aws:SourceIp": "127.0.0.0/8" },
    });
    let public = policy(&[
        statement("Allow", "*", "s3:GetObject", "my-bucket/open/*"),
        tagged,
    ]);
    s3.ok("PUT /my-bucket?policy=", &public);
    assert_eq!(s3.ok("GET /my-bucket?policy=", "").text(), public);
    assert_eq!(
        s3.ok("GET /my-bucket?policyStatus=", "").all("IsPublic"),
        ["true"]
    );
    assert_eq!(unsigned(&s3, "GET", "/my-bucket/open/k"), "for all");
    assert_eq!(unsigned(&s3, "DELETE", "/my-bucket/open/k"), DENIED);
    assert_eq!(unsigned(&s3, "GET", "/my-bucket"), DENIED);
    let url = format!("{}/my-bucket/open/k", s3.endpoint);
    assert_eq!(
        send("GET", &url, &[("x-dfs-at", "-1s")], b"").error(),
        DENIED
    );
    s3.ok("PUT /my-bucket/k", "private");
    assert_eq!(unsigned(&s3, "GET", "/my-bucket/k"), DENIED);
    s3.with(
        "PUT /my-bucket/k",
        &[("x-amz-tagging", "for=all")],
        "tagged",
    );
    assert_eq!(unsigned(&s3, "GET", "/my-bucket/k"), "tagged");

    let block = "<PublicAccessBlockConfiguration><BlockPublicPolicy>true</BlockPublicPolicy>\
        <RestrictPublicBuckets>true</RestrictPublicBuckets></PublicAccessBlockConfiguration>";
    s3.ok("PUT /my-bucket?publicAccessBlock=", block);
    assert_eq!(unsigned(&s3, "GET", "/my-bucket/open/k"), DENIED);
    assert_eq!(
        s3.with("PUT /my-bucket?policy=", &[], &public).error(),
        DENIED
    );
}

#[test]
fn a_policy_lends_the_permissions_of_the_owner_and_no_more() {
    let (system, alice, bob) = with_users();
    let large = "x".repeat(100_000);
    for key in ["in/k", "in/secret", "in/closed", "out"] {
        alice.ok(&format!("PUT /hers/{key}"), key);
    }
    system.ok(["chmod", "600", "/hers/in/closed"]);
    system.ok(["chown", "4242", "/hers/in/closed"]);
    let shared = policy(&[
        statement("Allow", "arn:aws:iam:::user/bob", "s3:*", "hers/in/*"),
        statement("Deny", "*", "s3:*", "hers/*secret"),
    ]);
    assert_eq!(bob.with("PUT /hers?policy=", &[], &shared).error(), DENIED);
    alice.ok("PUT /hers?policy=", &shared);
    bob.ok("PUT /hers/in/new", &large);
    assert!(bob.ok("GET /hers/in/new", "").text() == large);
    assert!(system.ok(["stat", "/hers/in/new"]).contains("alice"));
    assert!(system.ok(["audit", "--json"]).contains("s3:bob"));
    for key in ["out", "in/secret", "in/closed"] {
        assert_eq!(
            bob.ask(&format!("GET /hers/{key}")).error(),
            DENIED,
            "{key}"
        );
    }
    assert_eq!(alice.ask("GET /hers/in/secret").error(), DENIED);

    bob.ok("PUT /his", "");
    let copy = |from: &str| bob.with("PUT /his/copy", &[("x-amz-copy-source", from)], "");
    assert_eq!(copy("hers/in/%73ecret").error(), DENIED);
    assert_eq!(copy("hers/in/k").status, 200);
    assert_eq!(bob.ok("GET /his/copy", "").text(), "in/k");
    let keys = ["in/new", "in/secret", "out"].map(|it| format!("<Object><Key>{it}</Key></Object>"));
    let deleted = bob.ok(
        "POST /hers?delete=",
        &format!("<Delete>{}</Delete>", keys.concat()),
    );
    assert_eq!(deleted.all("Code"), ["AccessDenied", "AccessDenied"]);
    assert_eq!(alice.ask("GET /hers/in/new").error(), "404 NoSuchKey");

    let can = |question: &str| system.json_with_any_code(&format!("policy can {question}"));
    let yes = can("bob s3:PutObject /hers/in/a/b");
    assert_eq!(yes["allowed"], true, "{yes}");
    assert!(yes["why"].to_string().contains("owner alice"), "{yes}");
    for path in ["out", "in/secret", "in/closed"] {
        let no = can(&format!("bob s3:GetObject /hers/{path}"));
        assert_eq!(no["allowed"], false, "{no}");
    }
    assert_eq!(can("anonymous s3:GetObject /hers/in/k")["allowed"], false);

    system.ok(["role", "set", "alice", "administer"]);
    assert_eq!(bob.ask("GET /hers/in/closed").error(), DENIED);
    system.ok(["role", "set", "bob", "administer"]);
    until("saw the new role", || {
        (bob.ask("GET /hers/in/closed").status == 200).then_some(())
    });
}

#[test]
fn neither_a_copy_nor_a_link_gets_past_a_denial() {
    let (system, s3) = Client::up();
    for key in ["k", "hidden"] {
        let line = format!("PUT /my-bucket/{key}");
        assert_eq!(
            s3.with(&line, &[("x-amz-tagging", "for=all")], key).status,
            200
        );
    }
    let link = system.ok(["share", "/my-bucket/k"]);
    assert_eq!(send("GET", link.trim(), &[], b"").text(), "k");
    let mut no_links = statement("Deny", "*", "s3:*", "my-bucket/*");
    no_links["Condition"] =
        json!({ "StringEquals": { "s3:x-amz-content-sha256": "UNSIGNED-PAYLOAD" } });
    let denials = policy(&[
        statement("Deny", "*", "s3:PutObjectTagging", "my-bucket/plain"),
        statement("Deny", "*", "s3:GetObjectTagging", "my-bucket/hidden"),
        no_links,
    ]);
    s3.ok("PUT /my-bucket?policy=", &denials);
    assert_eq!(send("GET", link.trim(), &[], b"").error(), DENIED);

    let copy = |from: &str, to: &str, tags: &str| {
        let headers = [
            ("x-amz-copy-source", from),
            ("x-amz-tagging-directive", tags),
        ];
        s3.with(&format!("PUT /my-bucket/{to}"), &headers, "")
            .status
    };
    assert_eq!(copy("my-bucket/k", "plain", "COPY"), 403);
    assert_eq!(copy("my-bucket/hidden", "copy", "COPY"), 403);
    assert_eq!(copy("my-bucket/hidden", "plain", "REPLACE"), 200);
    assert_eq!(copy("my-bucket/k", "copy", "COPY"), 200);
    assert_eq!(
        s3.ok("GET /my-bucket/copy?tagging=", "").all("Value"),
        ["all"]
    );
}

#[test]
fn the_policy_of_a_user_gives_and_takes() {
    let (system, alice, bob) = with_users();
    alice.ok("PUT /hers/k", "hers");
    bob.ok("PUT /his", "");
    system.write(
        "p.json",
        policy(&[statement("Allow", "", "s3:Get*", "hers/*")]),
    );
    system.ok(["policy", "set", "bob", "p.json"]);
    until("applied the policy", || {
        (bob.ask("GET /hers/k").status == 200).then_some(())
    });
    assert_eq!(bob.ask("PUT /his/k").error(), DENIED);
    system.ok(["policy", "remove", "bob"]);
    until("dropped the policy", || {
        (bob.ask("PUT /his/k").status == 200).then_some(())
    });
    assert_eq!(bob.ask("GET /hers/k").error(), DENIED);
}

#[test]
fn any_gateway_accepts_a_session_until_its_key_is_deleted() {
    let (system, alice, _) = with_users();
    alice.ok("PUT /hers/k", "hers");
    let reads = policy(&[statement("Allow", "", "s3:GetObject", "hers/*")]);
    let begun = alice.with(
        "POST /",
        &[FORM],
        format!("Action=AssumeRole&Policy={reads}"),
    );
    assert_eq!(begun.status, 200, "{}", begun.text());
    let foreign = "Action=AssumeRole&RoleArn=arn:aws:iam:::role/bob";
    assert_eq!(alice.with("POST /", &[FORM], foreign).error(), DENIED);

    let (_serving, printed) = gateway(&system, &[], &[]);
    let [key, secret, token] =
        ["AccessKeyId", "SecretAccessKey", "SessionToken"].map(|it| begun.all(it).concat());
    let session = Client::of(
        &printed,
        &json!({ "access_key": key, "secret_key": secret }),
    );
    let token = ("x-amz-security-token", token.as_str());
    assert_eq!(session.with("GET /hers/k", &[token], "").text(), "hers");
    assert_eq!(session.with("PUT /hers/k", &[token], "").error(), DENIED);
    assert_eq!(session.ask("GET /hers/k").error(), "403 InvalidAccessKeyId");
    assert_eq!(
        alice.with("GET /hers/k", &[token], "").error(),
        "400 InvalidToken"
    );
    let again = session.with("POST /", &[FORM, token], "Action=AssumeRole");
    assert_eq!(again.error(), DENIED);

    system.ok(["key", "delete", alice.key.as_str(), "-y"]);
    until_the_key_is_unknown(&alice);
    until("ended the session", || {
        let answer = session.with("GET /hers/k", &[token], "");
        (answer.error() == "403 InvalidAccessKeyId").then_some(())
    });
}
