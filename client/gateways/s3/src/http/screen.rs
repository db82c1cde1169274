//! Refuses requests that `s3s` would accept although they are unsafe, or carry out as something else than they ask for.
use crate::checksums::Algorithm;
use crate::details::stored_expiry;
use crate::errors::{error, invalid, lacking};
use crate::presign::{LIFETIME_MAX, REGION};
use crate::visit::Reading;
use dfs_cli::moment::Moment;
use dfs_fs::Consistency;
use hyper::header::{HeaderName, HeaderValue};
use hyper::http::request::Parts;
use hyper::{HeaderMap, Method};
use s3s::dto::{Range, Timestamp, TimestampFormat};
use s3s::region::Region;
use s3s::{S3Error, S3ErrorCode, S3Result};

/// The names and values of all headers. S3 allows half of this.
const HEADER_BYTES_MAX: usize = 16 << 10;
/// The number of headers. Ordinary requests have about ten.
pub(super) const HEADERS_MAX: usize = 256;
const AT: &str = "x-dfs-at";
const AT_LEAST: &str = "x-dfs-at-least";
const SIGNED_HEADERS: &str = "SignedHeaders=";
/// An error with this header tells the client to sign again for that region.
pub(super) const RIGHT_REGION: &str = "x-amz-bucket-region";
/// The parameters that a signature in a URL consists of, after `x-amz-`.
const OF_SIGNATURE: [&str; 7] = [
    "algorithm",
    "content-sha256",
    "credential",
    "date",
    "expires",
    "signature",
    "signedheaders",
];
/// The beginnings of headers that ask for a feature which this gateway lacks.
const LACKING: [(&str, &str); 6] = [
    (
        "x-amz-server-side-encryption",
        "encryption that a request chooses",
    ),
    (
        "x-amz-copy-source-server-side-encryption",
        "encryption that a request chooses",
    ),
    ("x-amz-write-offset-bytes", "appending to an object"),
    ("x-amz-rename-source", "renaming an object"),
    (
        "x-amz-if-match-initiated-time",
        "conditions for the end of an upload",
    ),
    ("x-amz-mfa", "deletion with a second factor"),
];
const OF_LISTINGS: [&str; 9] = [
    "continuation-token",
    "delimiter",
    "encoding-type",
    "fetch-owner",
    "list-type",
    "marker",
    "max-keys",
    "prefix",
    "start-after",
];

type Query = Vec<(String, String)>;

fn parse(query: &str) -> Query {
    form_urlencoded::parse(query.as_bytes())
        .into_owned()
        .collect()
}

fn parameter<'q>(query: &'q Query, name: &str) -> Option<&'q str> {
    query.iter().find(|it| it.0 == name).map(|it| it.1.as_str())
}

pub(crate) fn is_form(head: &Parts) -> bool {
    let mut kinds = head.headers.get_all("content-type").iter();
    let is_of_form = |kind: &HeaderValue| {
        kind.as_bytes()
            .to_ascii_lowercase()
            .starts_with(b"multipart/form-data")
    };
    head.method == Method::POST && kinds.any(is_of_form)
}

/// The facts that the check of a head has found.
#[derive(Debug)]
pub(crate) struct Screened {
    pub(crate) reading: Reading,
    /// The names of the headers that were made from the parameters of a link.
    pub(crate) moved: Vec<String>,
}

/// Checks the head of a request, and prepares it for `s3s`.
pub(crate) fn request(head: &mut Parts) -> S3Result<Screened> {
    let bytes = head
        .headers
        .iter()
        .map(|(name, value)| name.as_str().len() + value.len());
    if bytes.sum::<usize>() > HEADER_BYTES_MAX {
        let message = format!("The headers have more than {HEADER_BYTES_MAX} bytes.");
        return Err(error(S3ErrorCode::RequestHeaderSectionTooLarge, message));
    }
    if head.headers.len() > HEADERS_MAX {
        let message = format!("The request has more than {HEADERS_MAX} headers.");
        return Err(error(S3ErrorCode::RequestHeaderSectionTooLarge, message));
    }
    let query = parse(head.uri.query().unwrap_or_default());
    check_signature(&head.headers, &query)?;
    check_region(&head.headers)?;
    sort_signed_headers(&mut head.headers);
    let is_link = parameter(&query, "X-Amz-Signature").is_some();
    if is_form(head) && (is_link || head.headers.contains_key("authorization")) {
        return Err(invalid("The signature of a form must be in its fields."));
    }
    let moved = match is_link {
        true => move_to_headers(&query, &mut head.headers)?,
        false => Vec::new(),
    };
    for (name, value) in &head.headers {
        if name.as_str().starts_with("x-amz-") && !is_acl(name.as_str()) {
            feature(name.as_str(), &String::from_utf8_lossy(value.as_bytes()))?;
        }
    }
    drop_unusable(&mut head.headers, &query);
    let reading = reading(head)?;
    Ok(Screened { reading, moved })
}

/// HTTP lets a server ignore these headers, and S3 does so if it cannot use them, as with several ranges. `s3s` refuses
/// the request. A signed header must stay for the check of the signature.
fn drop_unusable(headers: &mut HeaderMap, query: &Query) {
    for name in ["range", "if-modified-since", "expires"] {
        let text = |name: &str| Some(headers.get(name)?.to_str().unwrap_or_default());
        let is_usable = text(name).is_none_or(|value| match name {
            "range" => Range::parse(value).is_ok(),
            "expires" => stored_expiry(value).is_ok(),
            _ => Timestamp::parse(TimestampFormat::HttpDate, value).is_ok(),
        });
        if is_usable {
            continue;
        }
        let signed = text("authorization").or(parameter(query, "X-Amz-SignedHeaders"));
        if !signed.is_some_and(|it| it.contains(name)) {
            headers.remove(name);
        }
    }
}

pub(super) fn old_signature() -> S3Error {
    let message = "The authorization mechanism you have provided is not supported. Please use AWS4-HMAC-SHA256.";
    error(S3ErrorCode::InvalidRequest, message)
}

/// `s3s` verifies the headers that a signature names. Anybody who has a link could add others, such as the source of a
/// copy or `x-dfs-at`. `s3s` refuses only those that begin with `x-amz-` and are not made from a parameter.
fn check_signature(headers: &HeaderMap, query: &Query) -> S3Result {
    let authorization = headers
        .get("authorization")
        .map(|it| it.to_str().unwrap_or_default());
    if parameter(query, "Signature").is_some()
        || authorization.is_some_and(|it| it.starts_with("AWS "))
    {
        return Err(old_signature());
    }
    let signed = match (authorization, parameter(query, "X-Amz-Signature")) {
        (None, None) => return Ok(()),
        (Some(_), Some(_)) => return Err(invalid("A request can have only one signature.")),
        (Some(header), None) => {
            // With a second list, `s3s` could verify another one than this function has read.
            let mut lists = header.split(SIGNED_HEADERS).skip(1);
            let rest = lists.next().filter(|_| lists.next().is_none());
            rest.filter(|_| header.starts_with("AWS4-HMAC-SHA256 "))
                .and_then(|rest| rest.split(',').next())
        }
        (None, Some(_)) => {
            let seconds = parameter(query, "X-Amz-Expires").and_then(|it| it.parse::<u64>().ok());
            if seconds.is_none_or(|seconds| seconds > LIFETIME_MAX.as_secs()) {
                let message = "X-Amz-Expires must be a number of seconds, and at most a week.";
                return Err(error(
                    S3ErrorCode::AuthorizationQueryParametersError,
                    message,
                ));
            }
            parameter(query, "X-Amz-SignedHeaders")
        }
    };
    let is_signed = |name: &str| signed.is_some_and(|all| all.split(';').any(|it| it == name));
    if !is_signed("host") {
        let message = "The signature must be of version 4, and include the header host.";
        return Err(error(S3ErrorCode::AuthorizationHeaderMalformed, message));
    }
    for (name, value) in headers {
        let name = name.as_str();
        // A signature in a header includes these two in any case.
        let is_exempt = matches!(name, "x-amz-content-sha256" | "x-amz-date");
        let matters = name == AT || (name.starts_with("x-amz-") && !is_exempt);
        if matters && !is_signed(name) {
            return Err(error(
                S3ErrorCode::AccessDenied,
                format!("The header {name} is not signed."),
            ));
        }
        if matters && std::str::from_utf8(value.as_bytes()).is_err() {
            return Err(invalid(format!("The header {name} is not in UTF-8.")));
        }
    }
    Ok(())
}

/// A signature covers its headers in the order of their names, but a client may list them in another one. `s3s` takes
/// the order of the list. A link cannot be changed like this, because its list is a part of the signed URL.
fn sort_signed_headers(headers: &mut HeaderMap) {
    let sorted = |header: &HeaderValue| {
        let (before, rest) = header.to_str().ok()?.split_once(SIGNED_HEADERS)?;
        let (list, after) = rest.split_once(',')?;
        if list.split(';').is_sorted() {
            return None;
        }
        let mut names = Vec::from_iter(list.split(';'));
        names.sort_unstable();
        let names = names.join(";");
        HeaderValue::try_from(format!("{before}{SIGNED_HEADERS}{names},{after}")).ok()
    };
    if let Some(header) = headers.get_mut("authorization")
        && let Some(sorted) = sorted(header)
    {
        *header = sorted;
    }
}

/// `s3s` refuses a region such as "US", which is the default of s3cmd. That client tries again if the error names a region.
fn check_region(headers: &HeaderMap) -> S3Result {
    let region = headers.get("authorization").and_then(|header| {
        let (_, rest) = header.to_str().ok()?.split_once("Credential=")?;
        rest.split(',').next()?.rsplit('/').nth(2)
    });
    if region.is_none_or(|it| it.is_empty() || Region::new(it.into()).is_ok()) {
        return Ok(());
    }
    let message = format!("A region can have only small letters, digits and dashes. Use {REGION}.");
    let mut refused = error(S3ErrorCode::AuthorizationHeaderMalformed, message);
    let mut advice = HeaderMap::new();
    advice.insert(RIGHT_REGION, HeaderValue::from_static(REGION));
    refused.set_headers(advice);
    Err(refused)
}

/// SDKs put headers such as metadata into the query of a link, where they are signed too. Their checksum is that of an empty
/// body, because they do not know the bytes yet. Returns the names of the new headers.
fn move_to_headers(query: &Query, headers: &mut HeaderMap) -> S3Result<Vec<String>> {
    let mut moved = Vec::new();
    for (name, value) in query.iter().take(HEADER_BYTES_MAX / 16) {
        let name = name.to_ascii_lowercase();
        let is_header = name.strip_prefix("x-amz-").is_some_and(|rest| {
            !OF_SIGNATURE.contains(&rest)
                && !rest.starts_with("checksum-")
                && !rest.starts_with("sdk-")
        });
        if !is_header {
            continue;
        }
        let (Ok(name), Ok(value)) = (
            HeaderName::try_from(name),
            HeaderValue::from_bytes(value.as_bytes()),
        ) else {
            return Err(invalid(
                "A parameter x-amz-… has characters that a header cannot have.",
            ));
        };
        if !headers.contains_key(&name) {
            moved.push(name.to_string());
            headers.insert(name, value);
        }
    }
    Ok(moved)
}

/// These headers are checked after the policies, whose denial comes first.
pub(crate) fn is_acl(name: &str) -> bool {
    name == "x-amz-acl" || name.starts_with("x-amz-grant-")
}

pub(crate) fn no_acls() -> S3Error {
    let message = "This gateway does not support ACLs of S3. Use a policy for the bucket.";
    error(S3ErrorCode::AccessControlListNotSupported, message)
}

/// Refuses a header, or a field of a form, that would have no effect.
pub(crate) fn feature(name: &str, value: &str) -> S3Result {
    if let Some((_, feature)) = LACKING.iter().find(|it| name.starts_with(it.0)) {
        return Err(lacking(feature));
    }
    let is_checksum = || Algorithm::ALL.iter().any(|it| it.header() == name);
    match (name, value) {
        ("x-amz-acl", "private" | "bucket-owner-full-control") => Ok(()),
        ("x-amz-acl", _) => Err(no_acls()),
        _ if name.starts_with("x-amz-grant-") => Err(no_acls()),
        ("x-amz-storage-class", "STANDARD") => Ok(()),
        ("x-amz-storage-class", _) => {
            let message = "The only storage class is STANDARD. `dfsctl ec set` chooses how a bucket is stored.";
            Err(error(S3ErrorCode::InvalidStorageClass, message))
        }
        ("x-amz-checksum-mode" | "x-amz-checksum-type" | "x-amz-checksum-algorithm", _) => Ok(()),
        _ if name.starts_with("x-amz-checksum-") && !is_checksum() => {
            Err(lacking("this checksum algorithm"))
        }
        _ => Ok(()),
    }
}

fn reading(head: &Parts) -> S3Result<Reading> {
    let text = |name: &str| {
        head.headers
            .get(name)
            .map(|it| it.to_str().unwrap_or_default())
    };
    let mut reading = Reading::default();
    if let Some(moment) = text(AT) {
        let moment = moment.parse::<Moment>();
        let moment = moment.map_err(|why| invalid(format!("The header {AT} is not valid: {why}")));
        reading.moment = Some(moment?);
    }
    // The reads within a change must see the present.
    if !head.method.is_safe() {
        return match reading.moment {
            None | Some(Moment::Head) => Ok(reading),
            _ => Err(invalid(format!(
                "The past cannot be changed: {AT} is only for GET and HEAD."
            ))),
        };
    }
    if let Some(lsn) = text(AT_LEAST) {
        let lsn = lsn
            .parse()
            .map_err(|_| invalid(format!("The header {AT_LEAST} must be an LSN.")))?;
        reading.consistency = Consistency::AtLeast(lsn);
    }
    Ok(reading)
}

/// `s3s` takes a request with a sub-resource that it does not know for one of these plain operations. A `DELETE ?something`
/// would then delete the bucket.
pub(crate) fn sub_resources(operation: &str, query: &str) -> S3Result {
    let (known, is_read): (&[&str], bool) = match operation {
        "CreateBucket" | "DeleteBucket" | "PutObject" | "CopyObject" => (&[], false),
        "DeleteObject" => (&["versionId"], false),
        "GetObject" | "HeadObject" => (&["versionId", "partNumber"], true),
        "ListObjects" | "ListObjectsV2" => (&OF_LISTINGS, true),
        _ => return Ok(()),
    };
    for (name, value) in parse(query) {
        let lower = name.to_ascii_lowercase();
        // Browsers add parameters with a value to get past caches. A sub-resource has none, except one that waits for events.
        let is_cache_breaker =
            !value.is_empty() && !(name == "events" && operation.starts_with("List"));
        let is_harmless = is_read && (is_cache_breaker || lower.starts_with("response-"));
        if !(known.contains(&name.as_str())
            || is_harmless
            || name == "x-id"
            || lower.starts_with("x-amz-"))
        {
            return Err(lacking(&format!("the parameter `{name}` for this request")));
        }
    }
    Ok(())
}

/// The documents that delete or protect objects: their root, and all other elements that they can have.
#[rustfmt::skip]
const ELEMENTS: [(&str, &[&str]); 4] = [
    ("Delete", &["Quiet", "Object", "Key", "VersionId", "ETag", "LastModifiedTime", "Size"]),
    ("LifecycleConfiguration", &[
        "Rule", "ID", "Status", "Prefix", "Filter", "And", "Tag", "Key", "Value", "ObjectSizeGreaterThan", "ObjectSizeLessThan",
        "Expiration", "Date", "Days", "ExpiredObjectDeleteMarker", "Transition", "StorageClass", "NoncurrentVersionTransition",
        "NoncurrentVersionExpiration", "NoncurrentDays", "NewerNoncurrentVersions", "AbortIncompleteMultipartUpload",
        "DaysAfterInitiation",
    ]),
    ("ObjectLockConfiguration", &["ObjectLockEnabled", "Rule", "DefaultRetention", "Mode", "Days", "Years"]),
    ("Retention", &["Mode", "RetainUntilDate"]),
];

fn unknown_element(body: &[u8]) -> Option<&[u8]> {
    let ends_name = |byte: &u8| byte.is_ascii_whitespace() || b"/>?!".contains(byte);
    let pieces = body.split(|byte| *byte == b'<').skip(1);
    let names = pieces.filter_map(|piece| piece.split(ends_name).next());
    let mut names = names.filter(|name| !name.is_empty());
    let root = names.next()?;
    let (_, known) = ELEMENTS.iter().find(|it| it.0.as_bytes() == root)?;
    names.find(|name| known.iter().all(|it| it.as_bytes() != *name))
}

/// `s3s` skips CDATA, unknown elements, and text where it expects elements. A lifecycle rule would lose its prefix, and delete all objects.
pub(crate) fn xml(body: &[u8]) -> S3Result {
    let is_skipped = |piece: &[u8]| {
        let text = piece
            .strip_prefix(b"Filter>")
            .or(piece.strip_prefix(b"And>"));
        piece.starts_with(b"![CDATA[") || text.is_some_and(|it| !it.trim_ascii().is_empty())
    };
    if body.split(|byte| *byte == b'<').any(is_skipped) {
        let message = "The XML has CDATA, or text directly in a filter. Write each value as plain text in its own element.";
        return Err(error(S3ErrorCode::MalformedXML, message));
    }
    if let Some(name) = unknown_element(body) {
        let name = String::from_utf8_lossy(name);
        let message = format!("The XML has the unknown element {name:.64}.");
        return Err(error(S3ErrorCode::MalformedXML, message));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    const LINK: &str = "/b/k?X-Amz-Signature=0&X-Amz-Expires=60&X-Amz-SignedHeaders=host";
    const SIGNED: &str =
        "AWS4-HMAC-SHA256 Credential=c, SignedHeaders=host;x-amz-acl;x-dfs-at, Signature=0";

    fn head(method: &str, uri: &str, headers: &[(&str, &str)]) -> Parts {
        let mut request = hyper::Request::builder().method(method).uri(uri);
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        request.body(()).unwrap().into_parts().0
    }

    fn code(method: &str, uri: &str, headers: &[(&str, &str)]) -> String {
        let refused = request(&mut head(method, uri, headers)).unwrap_err();
        refused.code().as_str().to_owned()
    }

    #[test]
    fn what_a_signature_does_not_cover_is_refused() {
        let copy = [("x-amz-copy-source", "/b/secret")];
        assert_eq!(code("PUT", LINK, &copy), "AccessDenied");
        assert_eq!(code("GET", LINK, &[(AT, "5")]), "AccessDenied");
        assert_eq!(
            code("PUT", "/b/k", &[("authorization", SIGNED), copy[0]]),
            "AccessDenied"
        );
        assert_eq!(code("GET", "/b/k?Signature=0", &[]), "InvalidRequest");
        assert_eq!(
            code("GET", "/b/k", &[("authorization", "AWS key:0")]),
            "InvalidRequest"
        );
        let wider = "SignedHeaders=host;x-amz-copy-source,";
        for header in [
            SIGNED.replace("AWS4-HMAC-SHA256", wider),
            SIGNED.replace("Credential=c,", wider),
        ] {
            let headers = [("authorization", header.as_str()), copy[0]];
            assert_eq!(
                code("PUT", "/b/k", &headers),
                "AuthorizationHeaderMalformed"
            );
        }
        let long = LINK.replace("=60", "=604801");
        assert_eq!(code("GET", &long, &[]), "AuthorizationQueryParametersError");
    }

    #[test]
    fn a_misspelt_element_cannot_widen_a_rule() {
        let rule = |filter: &str| {
            let rule = format!("<Rule><Filter>{filter}</Filter></Rule>");
            let root = "LifecycleConfiguration";
            xml(format!("<?xml version='1.0'?><{root} xmlns='x'>{rule}</{root}>").as_bytes())
        };
        assert!(rule("<Prefix>logs/</Prefix>").is_ok() && rule("<Prefix/>").is_ok());
        assert!(rule("<Prefx>logs/</Prefx>").is_err());
        assert!(xml(b"<Retention><mode>GOVERNANCE</mode></Retention>").is_err());
    }

    #[test]
    fn what_would_have_no_effect_is_refused() {
        let signed = |header| [("authorization", SIGNED), header];
        assert!(feature("x-amz-acl", "public-read").is_err());
        assert_eq!(code("PUT", "/b/k", &signed((AT, "5"))), "InvalidArgument");
        assert_eq!(
            code("PUT", &format!("{LINK}&x-amz-write-offset-bytes=0"), &[]),
            "NotImplemented"
        );
        assert!(sub_resources("DeleteBucket", "something").is_err());
        assert!(sub_resources("PutObject", "uploadId=1").is_err());
        assert!(sub_resources("ListObjects", "something").is_err());
        assert!(sub_resources("ListObjects", "events=s3:ObjectCreated:*").is_err());
        assert!(sub_resources("GetObject", "v=2&x-id=GetObject&versionId=null").is_ok());
    }

    #[test]
    fn too_many_headers_get_an_error_of_s3() {
        let headers = vec![("a", "b"); HEADERS_MAX + 1];
        assert_eq!(
            code("GET", "/b/k", &headers),
            "RequestHeaderSectionTooLarge"
        );
        assert!(request(&mut head("GET", "/b/k", &headers[1..])).is_ok());
    }

    #[test]
    fn a_link_can_carry_metadata() {
        let mut head = head(
            "PUT",
            &format!("{LINK}&x-amz-meta-a=1&x-amz-checksum-crc32=AAAAAA%3D%3D"),
            &[],
        );
        assert_eq!(request(&mut head).unwrap().moved, ["x-amz-meta-a"]);
        let names: Vec<_> = head.headers.keys().map(HeaderName::as_str).collect();
        assert_eq!(names, ["x-amz-meta-a"]);
    }
}
