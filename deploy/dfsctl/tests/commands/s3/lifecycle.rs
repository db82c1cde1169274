//! Lets gateways apply lifecycle rules, and a bridge send the events of a bucket to a receiver on loopback.
use super::VERSIONS_ON;
use super::wire::{Client, gateway};
use crate::nodes::Serving;
use crate::system::{PATIENCE, System, until};
use serde_json::Value;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpListener;
use std::process::Stdio;

const AFTER_A_DAY: &str = "<Expiration><Days>1</Days></Expiration>";
const ALL_OF_A_KEY: &str = "<Expiration><Days>1</Days></Expiration>\
    <NoncurrentVersionExpiration><NoncurrentDays>1</NoncurrentDays></NoncurrentVersionExpiration>\
    <AbortIncompleteMultipartUpload><DaysAfterInitiation>1</DaysAfterInitiation></AbortIncompleteMultipartUpload>";

fn rules(filters_and_actions: &[[&str; 2]]) -> String {
    let rule = |[filter, action]: &[&str; 2]| {
        format!("<Rule><Filter>{filter}</Filter><Status>Enabled</Status>{action}</Rule>")
    };
    let all: String = filters_and_actions.iter().map(rule).collect();
    format!("<LifecycleConfiguration>{all}</LifecycleConfiguration>")
}

#[test]
fn two_gateways_end_what_the_rules_select() {
    let (system, s3) = Client::up();
    s3.ok("PUT /my-bucket?versioning=", VERSIONS_ON);
    let none = s3.ask("GET /my-bucket?lifecycle=");
    assert_eq!(none.error(), "404 NoSuchLifecycleConfiguration");
    let never = rules(&[["", "<Expiration><Days>0</Days></Expiration>"]]);
    let refused = s3.with("PUT /my-bucket?lifecycle=", &[], never);
    assert_eq!(refused.error(), "400 InvalidArgument");
    let tag = "<Tag><Key>a</Key><Value>1</Value></Tag>";
    let given = rules(&[["<Prefix>old/</Prefix>", ALL_OF_A_KEY], [tag, AFTER_A_DAY]]);
    s3.ok("PUT /my-bucket?lifecycle=", &given);
    let ids = s3.ok("GET /my-bucket?lifecycle=", "").all("ID");

    for key in ["old/k", "old/k", "stays"] {
        let put = s3.ok(&format!("PUT /my-bucket/{key}"), key);
        assert_eq!(put.header("x-amz-expiration").is_empty(), key == "stays");
        s3.ok(&format!("POST /my-bucket/{key}?uploads="), "");
    }
    s3.with("PUT /my-bucket/tagged", &[("x-amz-tagging", "a=1")], "");
    let head = s3.ok("HEAD /my-bucket/tagged", "");
    let ending = format!("00:00:00 GMT\", rule-id=\"{}\"", ids[1]);
    assert!(
        head.header("x-amz-expiration").ends_with(&ending),
        "{head:?}"
    );

    let _serving = [(); 2].map(|()| gateway(&system, &["--test-day-ms", "400"], &[]));
    until("expired", || {
        let mut versions = s3.ok("GET /my-bucket?versions=", "").all("Key");
        versions.sort();
        let uploads = s3.ok("GET /my-bucket?uploads=", "").all("Key");
        (versions == ["stays", "tagged", "tagged"] && uploads == ["stays"]).then_some(())
    });
    assert_eq!(s3.ok("GET /my-bucket", "").all("Key"), ["stays"]);
    let now = crate::system::lsn(&system.ok(["touch", "/marker"]));
    system.ok(format!("restore /my-bucket --at {now} --to /rescued").split(' '));
    assert_eq!(
        s3.ask("GET /rescued?lifecycle=").error(),
        "404 NoSuchLifecycleConfiguration"
    );
    assert_eq!(s3.ask("DELETE /my-bucket?lifecycle=").status, 204);
    assert_eq!(s3.ask("GET /my-bucket?lifecycle=").status, 404);
}

#[test]
fn a_value_that_the_parser_would_skip_deletes_nothing() {
    let (_system, s3) = Client::up();
    s3.ok("PUT /my-bucket/k", "stays");
    for filter in [
        "<Prefix><![CDATA[old/]]></Prefix>",
        "old/",
        "<And> old/ </And>",
    ] {
        let refused = s3.with(
            "PUT /my-bucket?lifecycle=",
            &[],
            rules(&[[filter, AFTER_A_DAY]]),
        );
        assert_eq!(refused.error(), "400 MalformedXML", "{filter}");
    }
    let indented = rules(&[["\n  <Prefix>old/</Prefix>\n", AFTER_A_DAY]]);
    s3.ok("PUT /my-bucket?lifecycle=", &indented);
    let delete = |key: &str| {
        let body = format!("<Delete><Object><Key>{key}</Key></Object></Delete>");
        s3.with("POST /my-bucket?delete=", &[("x-dfs-at", "head")], body)
    };
    assert_eq!(delete("k<![CDATA[&]]>").error(), "400 MalformedXML");
    assert_eq!(s3.ok("GET /my-bucket/k", "").text(), "stays");
    let tags =
        "<Tagging><TagSet><Tag><Key>a</Key><Value><![CDATA[b]]></Value></Tag></TagSet></Tagging>";
    let cors = "<CORSConfiguration><CORSRule><AllowedMethod>GET</AllowedMethod>\
        <AllowedOrigin>*<![CDATA[.example.com]]></AllowedOrigin></CORSRule></CORSConfiguration>";
    for (request, body) in [
        ("PUT /my-bucket/k?tagging=", tags),
        ("PUT /my-bucket?tagging=", tags),
        ("PUT /my-bucket?cors=", cors),
    ] {
        let refused = s3.with(request, &[], body);
        assert_eq!(refused.error(), "400 MalformedXML", "{request}");
    }
    s3.ok("PUT /my-bucket/xml", tags);
    assert_eq!(delete("k").all("Deleted").len(), 1);
}

/// Answers the next request with a status, and returns its only record.
fn record(listener: &TcpListener, status: u16) -> Value {
    let (connection, _) = until("called", || listener.accept().ok());
    connection.set_nonblocking(false).expect("set");
    connection.set_read_timeout(Some(PATIENCE)).expect("set");
    let mut reader = BufReader::new(connection);
    let lines = reader.by_ref().lines().map(|line| line.expect("a line"));
    let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
    assert!(
        head.iter()
            .any(|line| line == "content-type: application/json")
    );
    let length = head
        .iter()
        .find_map(|it| it.strip_prefix("content-length: "));
    let mut body = vec![
        0;
        length
            .expect("a length")
            .parse::<usize>()
            .expect("a number")
    ];
    reader.read_exact(&mut body).expect("a body");
    let answer =
        format!("HTTP/1.1 {status} Answer\r\nContent-Length: 0\r\nConnection: close\r\n\r\n");
    reader
        .get_mut()
        .write_all(answer.as_bytes())
        .expect("written");
    serde_json::from_slice::<Value>(&body).expect("JSON")["Records"][0].take()
}

fn notifications(target: &str) -> String {
    let events =
        ["Created", "Removed", "Tagging"].map(|it| format!("<Event>s3:Object{it}:*</Event>"));
    format!(
        "<NotificationConfiguration><QueueConfiguration><Id>n</Id><Queue>arn:dfs:sqs:::{target}</Queue>{}\
         <Filter><S3Key><FilterRule><Name>prefix</Name><Value>d/</Value></FilterRule></S3Key></Filter>\
         </QueueConfiguration></NotificationConfiguration>",
        events.concat()
    )
}

/// Changes the bucket, and returns the events that this must give.
fn changes(system: &System, s3: &Client) -> Vec<&'static str> {
    for key in ["d/a%20b", "other", "d/a%20b", "d//odd"] {
        s3.ok(&format!("PUT /my-bucket/{key}"), "hello");
    }
    s3.with(
        "PUT /my-bucket/d/e/copy",
        &[("x-amz-copy-source", "/my-bucket/other")],
        "",
    );
    let tags = "<Tagging><TagSet><Tag><Key>a</Key><Value>1</Value></Tag></TagSet></Tagging>";
    s3.ok("PUT /my-bucket/d/e/copy?tagging=", tags);
    s3.ok("DELETE /my-bucket/d/e/copy", "");
    s3.ok("PUT /my-bucket?versioning=", VERSIONS_ON);
    let marker = s3.ok("DELETE /my-bucket/d//odd", "");
    let id = marker.header("x-amz-version-id");
    s3.ok(&format!("DELETE /my-bucket/d//odd?versionId={id}"), "");
    system.ok(["mv", "/my-bucket/other", "/my-bucket/d/moved"]);
    system.ok(["rm", "-r", "-y", "/my-bucket/d"]);
    // A path that is too long for an address is no key, and must not stop the bridge.
    let chain = vec!["n".repeat(250); 9].join("/");
    let keys = format!("/my-bucket/.s3/keys/{chain}");
    system.steps(&format!(
        "mkdir -p {keys} /e/{chain}; touch /e/{chain}/f; mv /e {keys}/e"
    ));
    let removed = crate::system::lsn(&system.ok(["rm", "-r", "-y", "/my-bucket/.s3"]));
    system.ok(["undo", &removed.to_string()]);
    vec![
        "ObjectCreated:Put d/a+b",
        "ObjectCreated:Put d//odd",
        "ObjectCreated:Copy d/e/copy",
        "ObjectTagging:Put d/e/copy",
        "ObjectRemoved:Delete d/e/copy",
        "ObjectRemoved:DeleteMarkerCreated d//odd",
        "ObjectRemoved:Delete d//odd",
        "ObjectCreated:Put d/moved",
        "ObjectRemoved:Delete d/a+b",
        "ObjectRemoved:Delete d/moved",
        "ObjectRemoved:Delete d//odd",
        "ObjectCreated:Put d//odd",
    ]
}

#[test]
fn a_target_gets_the_events_that_a_bucket_asks_for() {
    let (system, s3) = Client::up();
    system.ok("feed consumer create / plain".split(' '));
    for target in ["plain", "hook"] {
        let refused = s3.with("PUT /my-bucket?notification=", &[], notifications(target));
        let advice = format!("dfsctl feed consumer create / {target} --s3-events");
        assert!(refused.text().contains(&advice), "{}", refused.text());
    }
    system.ok("feed consumer create / hook --s3-events".split(' '));
    s3.ok("PUT /my-bucket/d/before", "");
    s3.ok("DELETE /my-bucket/d/before", "");
    s3.ok("PUT /my-bucket?notification=", &notifications("hook"));
    let stored = s3.ok("GET /my-bucket?notification=", "");
    assert_eq!(stored.all("Queue"), ["arn:dfs:sqs:::hook"]);
    let expected = changes(&system, &s3);

    let listener = TcpListener::bind("127.0.0.1:0").expect("bound");
    listener.set_nonblocking(true).expect("set");
    let url = format!("http://{}/", listener.local_addr().expect("known"));
    let mut bridge = system.command(["feed", "bridge", "webhook", &url, "--consumer", "hook"]);
    let _bridge = Serving(bridge.stderr(Stdio::null()).spawn().expect("it runs"));
    let first = record(&listener, 500);
    assert_eq!(record(&listener, 200), first);
    let (bucket, object) = (&first["s3"]["bucket"], &first["s3"]["object"]);
    assert_eq!(bucket["name"], "my-bucket");
    assert_eq!(object["eTag"], "5d41402abc4b2a76b9719d911017c592");
    assert_eq!(object["size"], 5);
    for expected in expected {
        let record = record(&listener, 200);
        let [name, key] = [&record["eventName"], &record["s3"]["object"]["key"]];
        let [name, key] = [name, key].map(|it| it.as_str().expect("a text"));
        assert_eq!(format!("{name} {key}"), expected);
    }
}

#[test]
fn only_an_operator_defines_a_target_and_a_gateway_acts_for_the_owner() {
    let (system, _) = Client::up();
    let steps = "security on, security require, user add alice, user add s3 --role gateway, chmod 1777 /, \
        feed consumer create / hook --s3-events";
    for step in steps.split(", ") {
        system.ok(step.split(' '));
    }
    let [alice, own] = ["alice", "s3"].map(|name| system.json(&format!("key create {name}")));
    let [of_alice, of_gateway] = [&alice, &own].map(|key| {
        [
            ("DFSCTL_ACCESS_KEY", "access_key"),
            ("DFSCTL_SECRET_KEY", "secret_key"),
        ]
        .map(|(variable, name)| (variable, key[name].as_str().expect("a text")))
    });
    let mut own_target = system.command("feed consumer create / mine --s3-events".split(' '));
    let ended = own_target.envs(of_alice).output().expect("it runs");
    assert_eq!(ended.status.code(), Some(5));

    let (_serving, printed) = gateway(&system, &["--test-day-ms", "400"], &of_gateway);
    let alice = Client::of(&printed, &alice);
    alice.ok("PUT /hers", "");
    alice.ok("PUT /hers?notification=", &notifications("hook"));
    alice.ok("PUT /hers/d/k", "old");
    alice.ok("PUT /hers?lifecycle=", &rules(&[["", AFTER_A_DAY]]));
    until("expired", || {
        (alice.ask("GET /hers/d/k").status == 404).then_some(())
    });
}

#[test]
fn an_undo_keeps_an_object_whose_predecessor_is_gone() {
    let (system, s3) = Client::up();
    system.steps("retention set / --history off");
    s3.ok("PUT /my-bucket/k", &"old".repeat(100_000));
    let before = crate::system::lsn(&system.ok(["touch", "/marker"]));
    s3.ok("PUT /my-bucket/k", &"new".repeat(100_000));
    let after = crate::system::lsn(&system.ok(["touch", "/marker"]));
    system.ok(["gc", "run"]);
    assert_eq!(
        system
            .run(["undo", &format!("{}..{}", before + 1, after - 1)])
            .code,
        12
    );
    assert!(s3.ok("GET /my-bucket/k", "").text().starts_with("new"));
    assert_eq!(system.ok("snapshot list -o name".split(' ')), "");
}

#[test]
fn a_sync_overwrites_versions_in_a_copy_but_not_in_a_bucket() {
    let (system, s3) = Client::up();
    for bucket in ["one", "two"] {
        s3.ok(&format!("PUT /{bucket}"), "");
        s3.ok(&format!("PUT /{bucket}/k"), bucket);
        s3.ok(&format!("PUT /{bucket}?versioning="), VERSIONS_ON);
        s3.ok(&format!("PUT /{bucket}/k"), "new");
        system.steps(&format!("sync /{bucket} /copy"));
    }
    for sync in ["sync --dry-run /one /two", "sync /one /two"] {
        let refused = system.run(sync.split(' '));
        assert_eq!(refused.code, 9, "{refused:?}");
        assert!(refused.stderr.contains("--exclude .s3/versions"));
    }
    system.steps("sync --exclude .s3/versions /one /two");
    assert_eq!(s3.ok("GET /two/k?versionId=null", "").text(), "two");
}
