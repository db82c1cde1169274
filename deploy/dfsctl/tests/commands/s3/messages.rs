//! Checks that answers name the right keys, and that refusals say what is wrong.
use super::VERSIONS_ON;
use super::wire::{Client, send};
use crate::system::until;

#[test]
fn a_carriage_return_in_a_key_survives_the_xml() {
    let (_system, s3) = Client::up();
    s3.ok("PUT /my-bucket/Icon%0D", "");
    assert_eq!(s3.ok("GET /my-bucket", "").all("Key"), ["Icon&#13;"]);
    let delete = "<Delete><Object><Key>Icon&#13;</Key></Object></Delete>";
    assert_eq!(
        s3.ok("POST /my-bucket?delete=", delete).all("Key"),
        ["Icon&#13;"]
    );
    assert!(s3.ok("GET /my-bucket", "").all("Key").is_empty());
}

#[test]
fn the_log_names_the_code_of_a_refused_head() {
    let (system, s3) = Client::up();
    let (mut unknown, mut wrong) = (s3.clone(), s3);
    (unknown.key, wrong.secret) = ("A".repeat(20), "wrong".to_owned());
    for (client, code) in [
        (unknown, "InvalidAccessKeyId"),
        (wrong, "SignatureDoesNotMatch"),
    ] {
        until("logged the code", || {
            let refused = client.ask("HEAD /my-bucket/k");
            assert_eq!((refused.status, refused.body.len()), (403, 0));
            let log = std::fs::read_to_string(system.path("dev/dev.log")).expect("read");
            log.contains(code).then_some(())
        });
    }
}

#[test]
fn refusals_of_a_gateway_give_their_reason() {
    let (system, s3) = Client::up();
    let wrong = Client {
        secret: "wrong".to_owned(),
        ..s3.clone()
    };
    let huge = [("content-length", "1125899906842624")];
    s3.ok("PUT /my-bucket?versioning=", VERSIONS_ON);
    s3.ok("PUT /my-bucket/k", "k");
    system.ok(["quota", "set", "/my-bucket", "--entries", "1"]);
    for (answer, code, reason) in [
        (wrong.ask("GET /"), "403 SignatureDoesNotMatch", "secret"),
        (
            s3.ask("PUT /Large"),
            "400 InvalidBucketName",
            "small letters",
        ),
        (
            s3.with("POST /my-bucket?delete=", &[], "<Delete>"),
            "400 MalformedXML",
            "well-formed",
        ),
        (
            s3.with("PUT /my-bucket/k", &huge, ""),
            "400 EntityTooLarge",
            "at most",
        ),
        (
            s3.ask("GET /my-bucket?analytics="),
            "501 NotImplemented",
            "not supported",
        ),
        (
            s3.ask("DELETE /my-bucket/k"),
            "403 QuotaExceeded",
            "names a version",
        ),
    ] {
        assert_eq!(answer.error(), code);
        assert!(
            answer.all("Message").concat().contains(reason),
            "{}",
            answer.text()
        );
    }
    for absent in ["encryption", "replication", "website"] {
        assert_eq!(s3.ask(&format!("DELETE /my-bucket?{absent}=")).status, 204);
    }
    assert_eq!(s3.ok("GET /my-bucket/k", "").text(), "k");
}

#[test]
fn share_and_gateway_say_what_is_wrong_with_a_path() {
    let (system, s3) = Client::up();
    let link = system.ok(["share", "/my-bucket/d/first", "--put"]);
    assert_eq!(send("PUT", link.trim(), &[], b"sent").status, 200);
    assert_eq!(s3.ok("GET /my-bucket/d/first", "").text(), "sent");

    system.ok(["ln", "-s", "d/first", "/my-bucket/link"]);
    for (line, reason) in [
        ("share /my-bucket/d", "it is a directory"),
        ("share /my-bucket/d --put", "it is a directory"),
        ("share /my-bucket/link", "symlink"),
        ("share /other/k --put", "the bucket /other does not exist"),
        (
            "gateway s3 --listen 127.0.0.1:0 --root /other",
            "no such directory",
        ),
    ] {
        let refused = system.refused(3, line.split(' '));
        assert!(refused.contains(reason), "{refused}");
    }
}

#[test]
fn a_refusal_of_the_gateway_is_in_its_log_and_why_explains_it() {
    let (system, s3) = Client::up();
    let wrong = Client {
        secret: "wrong".to_owned(),
        ..s3
    };
    let refused = wrong.ask("GET /");
    let id = refused.header("x-amz-request-id");
    let log = std::fs::read_to_string(system.path("dev/dev.log")).unwrap();
    let is_it = |line: &str| line.contains(id) && line.contains("SignatureDoesNotMatch");
    assert!(log.lines().any(is_it), "{log}");
    until("why names the error", || {
        let why = String::from_utf8(system.run(["why", id]).stdout).unwrap();
        why.contains("SignatureDoesNotMatch").then_some(())
    });
    let unknown = system.refused(3, ["why", "0af7651916cd43dd8448eb211c80319c"]);
    assert!(unknown.contains("the log of its gateway"), "{unknown}");
}
