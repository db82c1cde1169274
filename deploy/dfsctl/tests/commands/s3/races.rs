//! Two requests at the same time have the result of one of their orders.
use super::wire::Client;

const ROUNDS: u32 = 20;
const PUT: &str = "PUT /my-bucket/k";
const ITSELF: (&str, &str) = ("x-amz-copy-source", "/my-bucket/k");
const REPLACE: (&str, &str) = ("x-amz-metadata-directive", "REPLACE");

fn tags(value: &str) -> String {
    format!("<Tagging><TagSet><Tag><Key>t</Key><Value>{value}</Value></Tag></TagSet></Tagging>")
}

/// Returns the result of the first one.
fn race<A: Send, B>(first: impl FnOnce() -> A + Send, second: impl FnOnce() -> B) -> A {
    std::thread::scope(|scope| {
        let first = scope.spawn(first);
        second();
        first.join().expect("it ends")
    })
}

#[test]
fn a_copy_onto_itself_brings_back_nothing_that_was_replaced() {
    let (_system, s3) = Client::up();
    let copy = |headers: &[(&str, &str)]| assert_eq!(s3.with(PUT, headers, "").status, 200);
    let of_null = [
        (ITSELF.0, "/my-bucket/k?versionId=null"),
        ("x-amz-checksum-algorithm", "SHA256"),
    ];
    s3.ok(PUT, "first");
    for headers in [[ITSELF, REPLACE], of_null] {
        for text in (0..ROUNDS).map(|it| it.to_string()) {
            race(|| copy(&headers), || s3.ok(PUT, &text));
            assert_eq!(s3.ok("GET /my-bucket/k", "").text(), text);
            race(
                || copy(&headers),
                || s3.ok("PUT /my-bucket/k?tagging=", &tags(&text)),
            );
            assert_eq!(s3.ok("GET /my-bucket/k?tagging=", "").all("Value"), [text]);
        }
    }
    s3.ok("PUT /my-bucket?versioning=", super::VERSIONS_ON);
    let if_any = [
        ("if-match", "*"),
        ITSELF,
        ("x-amz-storage-class", "STANDARD"),
    ];
    for text in (0..ROUNDS).map(|it| it.to_string()) {
        race(
            || copy(&if_any),
            || s3.with(PUT, &[("x-amz-meta-n", &text)], "same"),
        );
        assert_eq!(s3.ok("HEAD /my-bucket/k", "").header("x-amz-meta-n"), text);
    }
    let suspended = super::VERSIONS_ON.replace("Enabled", "Suspended");
    s3.ok("PUT /my-bucket?versioning=", &suspended);
    // The version `null` is an earlier one now, and this copy makes it the current one.
    copy(&of_null);
    for text in (0..ROUNDS).map(|it| it.to_string()) {
        race(|| copy(&of_null), || s3.ok(PUT, &text));
        assert_eq!(s3.ok("GET /my-bucket/k", "").text(), text);
    }
}

#[test]
fn a_race_for_a_setting_gives_no_false_error() {
    let (_system, s3) = Client::up();
    for round in 0..ROUNDS {
        let tag = || s3.with(&format!("PUT /raced{round}?tagging="), &[], tags("1"));
        let untag = || s3.ok(&format!("DELETE /raced{round}?tagging="), "").status;
        s3.ok(&format!("PUT /raced{round}"), "");
        tag();
        assert_eq!(race(untag, untag), 204);
        let deleted = race(|| s3.ask(&format!("DELETE /raced{round}")).status, tag);
        assert_eq!(deleted, 204);
    }
}

/// A client repeats a request that has not been answered yet.
#[test]
fn both_attempts_of_a_conditional_completion_succeed() {
    let (_system, s3) = Client::up();
    let begin = |key: u32| {
        let id = s3
            .ok(&format!("POST /my-bucket/{key}?uploads="), "")
            .all("UploadId")
            .remove(0);
        let part = s3.ok(
            &format!("PUT /my-bucket/{key}?partNumber=1&uploadId={id}"),
            "bytes",
        );
        let parts = format!(
            "<CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag>{}</ETag></Part></CompleteMultipartUpload>",
            part.header("etag")
        );
        (format!("POST /my-bucket/{key}?uploadId={id}"), parts)
    };
    let complete = |(line, parts): &(String, String)| {
        let answer = s3.with(line, &[("if-none-match", "*")], parts);
        answer.all("Code")
    };
    for key in 0..ROUNDS / 2 {
        let (own, other) = (begin(key), begin(key));
        let succeeds = || assert_eq!(complete(&own), [""; 0]);
        race(succeeds, succeeds);
        assert_eq!(complete(&other), ["PreconditionFailed"]);
    }
}

#[test]
fn a_source_that_is_replaced_all_the_time_is_copied() {
    let (_system, s3) = Client::up();
    s3.ok(PUT, "first");
    let copy = || {
        for _ in 0..ROUNDS {
            assert_eq!(s3.with("PUT /my-bucket/copy", &[ITSELF], "").status, 200);
        }
    };
    let replace = || (0..3 * ROUNDS).for_each(|it| drop(s3.ok(PUT, &it.to_string())));
    race(copy, || race(replace, replace));
}
