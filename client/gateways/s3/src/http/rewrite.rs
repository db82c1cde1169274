//! Corrects the texts of answers that `s3s` has made. Check these replacements when `s3s` gets another version.
use super::screen;
use crate::presign::REGION;
use crate::sts;
use crate::visit::set_header;
use bytes::Bytes;
use hyper::{Response, StatusCode};
use s3s::{Body, S3ErrorCode};

/// The errors whose usual message does not help.
const MESSAGES: [(&str, &str); 6] = [
    (
        "SignatureDoesNotMatch",
        "The signature is wrong. Check the secret of the key. A proxy must not change the host or the path.",
    ),
    (
        "InvalidBucketName",
        "The name of a bucket has 3 to 63 small letters, digits, dots and dashes, and a letter or digit at each end.",
    ),
    ("KeyTooLongError", "A key has at most 1,024 bytes."),
    (
        "InvalidURI",
        "The URL is not valid. Its path must be UTF-8.",
    ),
    (
        "MalformedXML",
        "The XML is not well-formed, or does not have the elements of this request.",
    ),
    ("MissingRequestBodyError", "This request needs a body."),
];

/// Puts in the XML that an operation has written itself.
pub(super) fn set_xml(response: &mut Response<Body>, xml: Bytes) {
    if response.status().is_success() {
        *response.body_mut() = xml.into();
    }
}

/// Makes the answer to a form whose file is stored, unless `s3s` has redirected it. `s3s` would still refuse a URL that it
/// cannot parse, which Amazon ignores, and XML with a key that has a control character.
pub(super) fn answer_form(response: &mut Response<Body>, status: StatusCode, xml: Bytes) {
    if response.status() == StatusCode::SEE_OTHER {
        return;
    }
    *response = Response::new(Body::empty());
    *response.status_mut() = status;
    if status == StatusCode::CREATED {
        *response.body_mut() = xml.into();
        set_header(response.headers_mut(), "content-type", "application/xml");
    }
}

/// `s3s` would write all delete markers before all versions, and clients need them in one order. So it gets only versions.
pub(super) fn name_markers(response: &mut Response<Body>, are_markers: &[bool]) {
    if !are_markers.contains(&true) {
        return;
    }
    let bytes = response.body().bytes().unwrap_or_default();
    let text = String::from_utf8_lossy(&bytes);
    let mut pieces = text.split("<Version>");
    let mut named = pieces.next().unwrap_or_default().to_owned();
    for (piece, is_marker) in pieces.zip(are_markers) {
        match is_marker {
            true => named.extend([
                "<DeleteMarker>",
                &piece.replace("</Version>", "</DeleteMarker>"),
            ]),
            false => named.extend(["<Version>", piece]),
        }
    }
    *response.body_mut() = named.into();
}

/// Corrects the body of an error. `operation` is empty if the request was refused before that was known.
pub(super) fn complete_error(response: &mut Response<Body>, operation: &str, request_id: &str) {
    let text = response.body().bytes().unwrap_or_default();
    let region = match response.headers().contains_key(screen::RIGHT_REGION) {
        true => format!("<Region>{REGION}</Region>"),
        false => String::new(),
    };
    let end = format!("{region}<RequestId>{request_id}</RequestId></Error>");
    let mut text = explained(&String::from_utf8_lossy(&text)).replace("</Error>", &end);
    if operation == sts::OPERATION {
        text = text.replace("<Error>", "<ErrorResponse><Error>") + "</ErrorResponse>";
    }
    if response.status() == StatusCode::INTERNAL_SERVER_ERROR {
        tracing::warn!(request_id, answer = text, "a request for S3 has failed");
    }
    *response.body_mut() = text.into();
    set_header(response.headers_mut(), "content-type", "application/xml");
}

/// Improves the XML of an error that `s3s` has made.
fn explained(xml: &str) -> String {
    let code = xml.split_once("<Code>").and_then(|it| it.1.split_once('<'));
    let code = code.map_or("", |it| it.0);
    if let Some((_, message)) = MESSAGES.iter().find(|it| it.0 == code) {
        let usual = S3ErrorCode::from_bytes(code.as_bytes()).and_then(|it| it.default_message());
        let usual = usual
            .unwrap_or_default()
            .replace('\'', "&apos;")
            .replace('"', "&quot;");
        let element = |text: &str| format!("<Message>{text}</Message>");
        return xml.replace(&element(&usual), &element(message));
    }
    xml.replace(
        " implemented yet</Message>",
        " supported by this gateway.</Message>",
    )
}

/// `s3s` does not get the name of the file, so it redirects a form with its key as it was sent, although
/// the object has that name for `${filename}`.
pub(super) fn name_file(response: &mut Response<Body>, name: &str) {
    let location = response.headers().get("location");
    let location = location.and_then(|it| it.to_str().ok()?.rsplit_once("&key="));
    if let Some((before, key)) = location {
        let name: String = form_urlencoded::byte_serialize(name.as_bytes()).collect();
        let location = format!("{before}&key={}", key.replace("%24%7Bfilename%7D", &name));
        set_header(response.headers_mut(), "location", &location);
    }
}

/// `s3s` has one code for a policy that is malformed and for one that is not met, so only the text tells them apart.
pub(super) fn is_against_policy(response: &Response<Body>) -> bool {
    let bytes = response.body().bytes().unwrap_or_default();
    let text = String::from_utf8_lossy(&bytes);
    let mut starts = ["<Message>Policy condition ", "<Message>Bucket in form "].into_iter();
    response.status() == StatusCode::BAD_REQUEST && starts.any(|start| text.contains(start))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_usual_messages_are_replaced() {
        for (code, message) in MESSAGES {
            let error = s3s::S3Error::new(S3ErrorCode::from_bytes(code.as_bytes()).unwrap());
            let xml = error.to_http_response().unwrap().body().bytes().unwrap();
            assert!(
                explained(str::from_utf8(&xml).unwrap()).contains(message),
                "{xml:?}"
            );
        }
    }

    #[test]
    fn the_redirection_of_a_form_has_the_real_key() {
        let mut response = Response::new(Body::empty());
        let location = "/done?bucket=b&key=up%2F%24%7Bfilename%7D&etag=0";
        set_header(response.headers_mut(), "location", location);
        name_file(&mut response, "a&b");
        let location = &response.headers()["location"];
        assert_eq!(location, "/done?bucket=b&key=up%2Fa%26b&etag=0");
    }
}
