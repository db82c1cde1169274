//! Uploads objects as browsers and slow clients do.
use super::wire::{Client, send};
use std::io::{Read, Write};
use std::net::TcpStream;

#[test]
fn uploads_go_on_while_others_of_their_key_stall() {
    let (system, s3) = Client::up();
    s3.ok("PUT /my-bucket/first", "");
    let link = system.ok(["share", "/my-bucket/slow", "--put"]);
    let host = &s3.endpoint["http://".len()..];
    let target = &link.trim()[s3.endpoint.len()..];
    let bytes = "0123456789abcdef".repeat(1 << 19).into_bytes();
    let (sent, rest) = bytes.split_at(270_000);
    let head = format!(
        "PUT {target} HTTP/1.1\r\nhost: {host}\r\nexpect: 100-continue\r\ncontent-length: {}\r\n\r\n",
        bytes.len()
    );
    let stall = |_| {
        let (mut stream, mut answer) = (TcpStream::connect(host).unwrap(), [0; 25]);
        stream.write_all(head.as_bytes()).unwrap();
        stream.read_exact(&mut answer).unwrap();
        assert_eq!(&answer, b"HTTP/1.1 100 Continue\r\n\r\n");
        stream.write_all(sent).unwrap();
        stream
    };
    let mut stalled: Vec<TcpStream> = (0..34).map(stall).collect();
    s3.ok("PUT /my-bucket/other", &"other".repeat(300_000));

    // The oldest upload was not ended for this, and has lost no byte.
    let mut status = [0; 12];
    stalled[0].write_all(rest).unwrap();
    stalled[0].read_exact(&mut status).unwrap();
    assert_eq!(&status, b"HTTP/1.1 200");
    assert!(s3.ok("GET /my-bucket/slow", "").body == bytes);
}

#[test]
fn a_link_ignores_an_expiry_that_is_no_date() {
    let (system, s3) = Client::up();
    let link = system.ok(["share", "/my-bucket/k", "--put"]);
    let put = send("PUT", link.trim(), &[("expires", "0")], b"sent");
    assert_eq!(put.status, 200, "{}", put.text());
    assert_eq!(s3.ok("GET /my-bucket/k", "").header("expires"), "");
}

#[test]
fn uploads_end_only_with_their_bucket() {
    let (system, s3) = Client::up();
    s3.ok("POST /my-bucket/pending?uploads=", "");
    system.steps("ln -s nowhere /my-bucket/link");
    assert_eq!(s3.ask("DELETE /my-bucket").error(), "409 BucketNotEmpty");
    system.steps("rm /my-bucket/link");
    system.steps("ln -s nowhere /my-bucket/.s3/link");
    assert_eq!(s3.ask("DELETE /my-bucket").error(), "409 BucketNotEmpty");
    assert!(
        s3.ok("GET /my-bucket?uploads=", "")
            .text()
            .contains("pending")
    );
    system.steps("rm /my-bucket/.s3/link");
    s3.ok("DELETE /my-bucket", "");
}
