//! Downloads objects as browsers, caches and slow clients do.
use super::wire::{Client, send};
use std::io::{Read, Write};
use std::net::TcpStream;

#[test]
fn a_download_continues_only_with_the_same_version() {
    let (system, s3) = Client::up();
    let old = s3.ok("PUT /my-bucket/k", "abcdef");
    let new = s3.with(
        "PUT /my-bucket/k",
        &[("cache-control", "max-age=5")],
        "UVWXYZ",
    );
    let (old, new) = (old.header("etag"), new.header("etag"));
    let link = system.ok(["share", "/my-bucket/k"]);
    let get = |headers: &[(&str, &str)]| {
        let answer = send("GET", link.trim(), headers, b"");
        format!("{} {}", answer.status, answer.text())
    };
    let rest = |version: &str| get(&[("range", "bytes=3-"), ("if-range", version)]);
    let head = s3.ok("HEAD /my-bucket/k", "");
    assert_eq!(rest(new), "206 XYZ");
    assert_eq!(rest(head.header("last-modified")), "206 XYZ");
    assert_eq!(rest(old), "200 UVWXYZ");
    assert_eq!(rest("Sat, 01 Jan 2000 00:00:00 GMT"), "200 UVWXYZ");
    assert_eq!(
        get(&[("range", "bytes=99-"), ("if-range", old)]),
        "200 UVWXYZ"
    );

    for range in ["bytes=0-1,4-5", "bytes=5-2", "items=1-2"] {
        assert_eq!(get(&[("range", range)]), "200 UVWXYZ", "{range}");
    }
    assert_eq!(get(&[("if-modified-since", "0")]), "200 UVWXYZ");
    let both = format!("{old}, {new}");
    assert_eq!(get(&[("if-match", both.as_str())]), "200 UVWXYZ");
    let cached = send("GET", link.trim(), &[("if-none-match", both.as_str())], b"");
    assert_eq!(
        (cached.status, cached.header("cache-control")),
        (304, "max-age=5")
    );
}

#[test]
fn a_file_gets_the_content_type_of_its_name() {
    let (system, s3) = Client::up();
    s3.ok("PUT /my-bucket/object.pdf", "text");
    system.write("file", "text");
    for name in ["file.PDF", "pdf"] {
        system.ok(["put", "file", format!("/my-bucket/{name}").as_str()]);
    }
    for (name, expected) in [
        ("file.PDF", "application/pdf"),
        ("pdf", "binary/octet-stream"),
        ("object.pdf", "binary/octet-stream"),
    ] {
        let head = s3.ok(&format!("HEAD /my-bucket/{name}"), "");
        assert_eq!(head.header("content-type"), expected, "{name}");
    }
}

#[test]
fn downloads_go_on_while_stalled_ones_have_all_memory() {
    let (system, s3) = Client::up();
    let text: String = (100_000..200_000).map(|it: u32| it.to_string()).collect();
    s3.ok("PUT /my-bucket/text", &text);
    // A hole takes a share of the memory without using it.
    system.ok(["touch", "/my-bucket/hole"]);
    system.ok(["truncate", "--size", "1GiB", "/my-bucket/hole"]);
    let link = system.ok(["share", "/my-bucket/hole"]);
    let (host, target) = (
        &s3.endpoint["http://".len()..],
        &link.trim()[s3.endpoint.len()..],
    );
    let request = format!("GET {target} HTTP/1.1\r\nhost: {host}\r\n\r\n");
    let stall = |_| {
        let (mut stream, mut status) = (TcpStream::connect(host).unwrap(), [0; 12]);
        stream.write_all(request.as_bytes()).unwrap();
        stream.read_exact(&mut status).unwrap();
        assert_eq!(&status, b"HTTP/1.1 200");
        stream
    };
    let _stalled: Vec<TcpStream> = (0..65).map(stall).collect();
    assert!(s3.ok("GET /my-bucket/text", "").text() == text);
    let part = s3.with("GET /my-bucket/text", &[("range", "bytes=7-550000")], "");
    assert!(part.text() == text[7..=550_000]);
}
