//! Puts a control character into each text that a client chooses, and uses the operations that return this text.
use super::VERSIONS_ON;
use super::wire::{Answer, Client, send};

/// XML forbids the second and the third character.
const TEXT: &str = "a\u{1}\u{ffff}A";
const ENCODED: &str = "a%01%EF%BF%BFA";

/// Sends a request in which `#` stands for the text.
fn ask(s3: &Client, line: &str, body: &str) -> Answer {
    s3.with(&line.replace('#', ENCODED), &[], body.replace('#', TEXT))
}

/// Sends such a request, which must succeed. Each of these elements must have the text in the answer.
fn shows(s3: &Client, line: &str, body: &str, elements: &str) -> Answer {
    let answer = ask(s3, line, body);
    assert_eq!(answer.status / 100, 2, "{line}: {}", answer.text());
    for name in elements.split_whitespace() {
        let has_text = answer.all(name).iter().any(|it| it.contains(TEXT));
        assert!(has_text, "{line}: {name} in {}", answer.text());
        assert_eq!(answer.header("content-type"), "application/xml", "{line}");
    }
    answer
}

#[test]
fn listings_show_control_characters() {
    let (_system, s3) = Client::up();
    s3.ok("PUT /my-bucket?versioning=", VERSIONS_ON);
    for key in ["#1", "#2", "#3#/k"] {
        shows(&s3, &format!("PUT /my-bucket/{key}"), "", "");
    }
    shows(&s3, "DELETE /my-bucket/#1", "", "");
    for (query, elements) in [
        ("", "Key"),
        ("delimiter=%2F", "Key CommonPrefixes"),
        (
            "delimiter=#&marker=#&max-keys=1&prefix=#",
            "Delimiter Marker Prefix Key NextMarker",
        ),
        (
            "delimiter=#&fetch-owner=true&list-type=2&prefix=#&start-after=#",
            "Delimiter Prefix StartAfter Key CommonPrefixes",
        ),
        (
            "delimiter=#&key-marker=#&prefix=#&versions=",
            "Delimiter KeyMarker Prefix Version DeleteMarker CommonPrefixes",
        ),
        ("max-keys=1&versions=", "DeleteMarker NextKeyMarker"),
        ("encoding-type=url&prefix=#", "Prefix"),
    ] {
        shows(&s3, &format!("GET /my-bucket?{query}"), "", elements);
    }
    let encoded = ask(&s3, "GET /my-bucket?encoding-type=url&max-keys=1", "");
    assert_eq!(encoded.all("Key"), [format!("{ENCODED}2")]);
    shows(&s3, "GET /?continuation-token=#&prefix=#", "", "Prefix");
    let objects =
        "<Object><Key>#2</Key></Object><Object><Key>#</Key><VersionId>#</VersionId></Object>";
    let delete = format!("<Delete>{objects}</Delete>");
    shows(
        &s3,
        "POST /my-bucket?delete=",
        &delete,
        "Deleted Error VersionId",
    );
}

#[test]
fn uploads_show_control_characters() {
    let (_system, s3) = Client::up();
    s3.ok("PUT /my-bucket?versioning=", VERSIONS_ON);
    let id = shows(&s3, "POST /my-bucket/#1?uploads=", "", "Key")
        .all("UploadId")
        .concat();
    let crc = [("x-amz-checksum-algorithm", "CRC32")];
    let other = s3.with(
        &format!("POST /my-bucket/{ENCODED}2{ENCODED}?uploads="),
        &crc,
        "",
    );
    assert_eq!(other.header(crc[0].0), "CRC32", "{other:?}");
    for (query, elements) in [
        (
            "delimiter=#&key-marker=#&prefix=#&uploads=",
            "Delimiter KeyMarker Prefix Key CommonPrefixes",
        ),
        ("max-uploads=1&uploads=", "Key NextKeyMarker"),
        ("key-marker=#&upload-id-marker=#&uploads=", "UploadIdMarker"),
    ] {
        shows(&s3, &format!("GET /my-bucket?{query}"), "", elements);
    }
    let part = shows(
        &s3,
        &format!("PUT /my-bucket/#1?partNumber=1&uploadId={id}"),
        "part",
        "",
    );
    let upload = format!("/my-bucket/#1?uploadId={id}");
    shows(&s3, &format!("GET {upload}"), "", "Key");
    let part = format!(
        "<Part><PartNumber>1</PartNumber><ETag>{}</ETag></Part>",
        part.header("etag")
    );
    let parts = format!("<CompleteMultipartUpload>{part}</CompleteMultipartUpload>");
    let done = shows(&s3, &format!("POST {upload}"), &parts, "Key");
    assert_eq!(done.header("x-amz-version-id").len(), 16, "{done:?}");
}

#[test]
fn settings_show_control_characters() {
    let (system, s3) = Client::up();
    system.steps("feed consumer create / hook --s3-events");
    let lifecycle = "<LifecycleConfiguration><Rule><ID>#</ID><Prefix>#</Prefix><Status>Enabled</Status>\
        <Expiration><Days>1</Days></Expiration></Rule></LifecycleConfiguration>";
    let cors = "<CORSConfiguration><CORSRule><ID>#</ID><AllowedMethod>GET</AllowedMethod>\
        <AllowedOrigin>*</AllowedOrigin><AllowedOrigin>#</AllowedOrigin><AllowedHeader>#</AllowedHeader>\
        <ExposeHeader>#</ExposeHeader></CORSRule></CORSConfiguration>";
    let notification = "<NotificationConfiguration><QueueConfiguration><Id>#</Id><Queue>arn:#:hook</Queue>\
        <Event>s3:ObjectCreated:*</Event><Filter><S3Key><FilterRule><Name>prefix</Name><Value>#</Value></FilterRule>\
        </S3Key></Filter></QueueConfiguration></NotificationConfiguration>";
    let topic = notification.replace("Queue", "Topic");
    for (name, setting, elements) in [
        ("lifecycle", lifecycle, "ID Prefix"),
        ("cors", cors, "ID AllowedOrigin AllowedHeader ExposeHeader"),
        ("notification", notification, "Id Queue Value"),
        ("notification", &topic, "Id Topic Value"),
    ] {
        shows(&s3, &format!("PUT /my-bucket?{name}="), setting, "");
        shows(&s3, &format!("GET /my-bucket?{name}="), "", elements);
    }
    let put = shows(&s3, "PUT /my-bucket/#", "", "");
    assert!(put.header("x-amz-expiration").contains(ENCODED), "{put:?}");
    let read = s3.with(
        &format!("GET /my-bucket/{ENCODED}"),
        &[("origin", "page")],
        "",
    );
    assert_eq!(
        (read.status, read.header("access-control-allow-origin")),
        (200, "*")
    );
}

#[test]
fn objects_keep_control_characters() {
    let (_system, s3) = Client::up();
    let (source, bytes) = (
        format!("/my-bucket/{ENCODED}"),
        format!("<Key>{TEXT}</Key>"),
    );
    let said = [
        ("content-type", "application/xml"),
        ("x-amz-meta-a", "=?UTF-8?B?AQ==?="),
    ];
    assert_eq!(s3.with(&format!("PUT {source}"), &said, &bytes).status, 200);
    let copy = s3.with(
        &format!("PUT {source}2"),
        &[("x-amz-copy-source", &source)],
        "",
    );
    assert_eq!(copy.all("ETag").len(), 1, "{}", copy.text());
    for method in ["GET", "HEAD"] {
        let read = shows(&s3, &format!("{method} /my-bucket/#2"), "", "");
        assert_eq!(read.header(said[1].0), said[1].1);
    }
    assert_eq!(ask(&s3, "GET /my-bucket/#2", "").text(), bytes);
    for part in ["acl", "tagging"] {
        shows(&s3, &format!("GET /my-bucket/#?{part}="), "", "");
    }
    let wanted = [("x-amz-object-attributes", "ETag,ObjectParts")];
    assert_eq!(
        s3.with(&format!("GET {source}?attributes="), &wanted, "")
            .status,
        200
    );
}

#[test]
fn a_control_character_gives_no_internal_error() {
    const INVALID: &str = "400 InvalidArgument";
    let (_system, s3) = Client::up();
    s3.ok("PUT /my-bucket/k", "");
    let tags = "<Tagging><TagSet><Tag><Key>k</Key><Value>#</Value></Tag></TagSet></Tagging>";
    let (named, versioning) = (
        tags.replace(">k<", ">#<"),
        VERSIONS_ON.replace("Enabled", "#"),
    );
    let event = "<NotificationConfiguration><QueueConfiguration><Queue>q</Queue><Event>#</Event>\
        </QueueConfiguration></NotificationConfiguration>";
    let cases = [
        ("GET /#", "", "400 InvalidBucketName"),
        ("GET /my-bucket/#", "", "404 NoSuchKey"),
        ("GET /my-bucket/k?#=", "", "501 NotImplemented"),
        ("GET /my-bucket/k?versionId=#", "", INVALID),
        ("GET /my-bucket/k?partNumber=#", "", INVALID),
        ("HEAD /my-bucket/k?partNumber=#", "", "400 "),
        ("GET /my-bucket/k?response-content-type=#", "", INVALID),
        ("GET /my-bucket/k?response-expires=#", "", INVALID),
        ("GET /my-bucket/k?uploadId=#", "", "404 NoSuchUpload"),
        ("GET /my-bucket?max-keys=#", "", INVALID),
        ("GET /my-bucket?encoding-type=#", "", INVALID),
        (
            "GET /my-bucket?continuation-token=#&list-type=2",
            "",
            INVALID,
        ),
        (
            "GET /my-bucket?key-marker=k&version-id-marker=#&versions=",
            "",
            INVALID,
        ),
        ("PUT /my-bucket/k?tagging=", tags, "400 InvalidTag"),
        ("PUT /my-bucket?tagging=", &named, "400 InvalidTag"),
        (
            "PUT /my-bucket?versioning=",
            &versioning,
            "400 MalformedXML",
        ),
        ("PUT /my-bucket?notification=", event, INVALID),
        (
            "PUT /my-bucket?policy=",
            r#"{"\u0001":1}"#,
            "400 MalformedPolicy",
        ),
        (
            "POST /my-bucket?delete=",
            "<Delete><#/></Delete>",
            "400 MalformedXML",
        ),
    ];
    let answered = cases.map(|(line, body, _)| (line, ask(&s3, line, body).error()));
    assert_eq!(
        answered,
        cases.map(|(line, _, error)| (line, error.to_owned()))
    );

    let link = s3.link("PUT", "/my-bucket/k", "x-amz-tagging=a%3D%2501");
    let links = [
        link.replace("SignedHeaders=host", "SignedHeaders=host%3B%01"),
        link.replace("%2Fs3%2F", "%2F%01%2F"),
        link.replace("%2501", "%01"),
        link,
    ];
    let errors = links.map(|link| send("PUT", &link, &[], b"").error());
    assert_eq!(errors, [INVALID, INVALID, INVALID, "400 InvalidTag"]);
}
