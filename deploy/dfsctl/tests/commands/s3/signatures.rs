//! Changes requests after they were signed, and checks which of them a gateway accepts.
use super::wire::Client;

const PUT: &str = "PUT /my-bucket/k";
const SORTED: &str = "content-type;host;x-amz-content-sha256;x-amz-date;x-amz-meta-by";
const UNSORTED: &str = "x-amz-meta-by;host;x-amz-date;x-amz-content-sha256;content-type";

/// Returns the headers of a put that is signed as the standard says, but has this list in `SignedHeaders`.
fn listing(s3: &Client, names: &str) -> Vec<(String, String)> {
    let said = [("content-type", "text/plain"), ("x-amz-meta-by", "me")];
    let mut headers = s3.signed(PUT, &said, b"sent");
    let (_, authorization) = headers.last_mut().expect("it is signed");
    assert!(authorization.contains(SORTED), "{authorization}");
    *authorization = authorization.replace(SORTED, names);
    headers
}

#[test]
fn signed_headers_can_be_listed_in_any_order() {
    let (_system, s3) = Client::up();
    let put = s3.send_signed(PUT, &listing(&s3, UNSORTED), b"sent");
    assert_eq!(put.status, 200, "{}", put.text());
    assert_eq!(s3.ok("GET /my-bucket/k", "").header("x-amz-meta-by"), "me");
}

#[test]
fn a_signature_binds_its_headers_in_any_order() {
    const WRONG: &str = "403 SignatureDoesNotMatch";
    let (_system, s3) = Client::up();
    let other = Client {
        secret: "wrong".to_owned(),
        ..s3.clone()
    };
    for names in [SORTED, UNSORTED] {
        let without = |name: &str| {
            let mut headers = listing(&s3, names);
            headers.retain(|it| it.0 != name);
            headers
        };
        let and = |mut headers: Vec<(String, String)>, name: &str, value: &str| {
            headers.push((name.to_owned(), value.to_owned()));
            headers
        };
        let host = &s3.endpoint["http://".len()..];
        for (headers, error) in [
            (listing(&other, names), WRONG),
            (without("x-amz-meta-by"), WRONG),
            (and(without("x-amz-meta-by"), "x-amz-meta-by", "you"), WRONG),
            (listing(&s3, &format!("range;{names}")), WRONG),
            (
                and(
                    listing(&s3, &format!("x-amz-meta-a;{names}")),
                    "x-amz-meta-a",
                    "1",
                ),
                WRONG,
            ),
            (
                and(listing(&s3, names), "x-amz-meta-a", "1"),
                "403 AccessDenied",
            ),
            (
                and(listing(&s3, names), "authorization", "other"),
                "403 AccessDenied",
            ),
            (and(listing(&s3, names), "host", host), "400 InvalidRequest"),
        ] {
            assert_eq!(
                s3.send_signed(PUT, &headers, b"sent").error(),
                error,
                "{headers:?}"
            );
        }
    }
    assert_eq!(s3.ask("GET /my-bucket/k").error(), "404 NoSuchKey");
}
