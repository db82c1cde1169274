//! Collects the values for the conditions of policies. Tags, the source of a copy and the parameters of listings count
//! only where they have their effect.
use super::actions;
use crate::details::{tags_of, tags_of_header};
use crate::errors::invalid;
use crate::visit::Visit;
use bytes::Bytes;
use dfs_policy::{Facts, User};
use hyper::HeaderMap;
use s3s::access::S3AccessContext;
use s3s::{S3Result, dto};
use std::net::IpAddr;

const COPY_SOURCE: &str = "x-amz-copy-source";

/// The other end of a connection.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Peer {
    pub(crate) address: IpAddr,
    pub(crate) is_encrypted: bool,
    /// It adds headers that describe the connection of the real client.
    pub(crate) is_proxy: bool,
}

impl Peer {
    /// A client can send these headers too, so only the last value counts, which the proxy has added.
    fn client(self, headers: &HeaderMap) -> S3Result<Peer> {
        if !self.is_proxy {
            return Ok(self);
        }
        let last = |name: &str| {
            let line = headers.get_all(name).iter().next_back()?.to_str().ok()?;
            line.rsplit(',').next().map(str::trim)
        };
        let address = last("x-forwarded-for").and_then(|it| it.parse::<IpAddr>().ok());
        let missing = || invalid("The proxy has not sent an address in X-Forwarded-For.");
        Ok(Peer {
            address: address.ok_or_else(missing)?,
            is_encrypted: last("x-forwarded-proto") == Some("https"),
            is_proxy: false,
        })
    }
}

pub(super) fn add_existing_tags(facts: &mut Facts, stored: &Bytes) {
    for dto::Tag { key, value } in tags_of(stored) {
        let key = format!("s3:ExistingObjectTag/{}", key.unwrap_or_default());
        facts.add(&key, value.unwrap_or_default());
    }
}

pub(super) fn add_new_tags(facts: &mut Facts, stored: &Bytes) {
    for dto::Tag { key, value } in tags_of(stored) {
        let (name, value) = (key.unwrap_or_default(), value.unwrap_or_default());
        facts.add(&format!("s3:RequestObjectTag/{name}"), value);
        facts.add("s3:RequestObjectTagKeys", name);
    }
}

pub(super) fn parameter(request: &S3AccessContext<'_>, name: &str) -> Option<String> {
    let mut all = form_urlencoded::parse(request.uri().query()?.as_bytes());
    all.find(|it| it.0 == name).map(|it| it.1.into_owned())
}

pub(super) fn of(
    visit: &Visit,
    request: &S3AccessContext<'_>,
    user: Option<User<'_>>,
) -> S3Result<Facts> {
    let (headers, operation) = (request.headers(), request.s3_op().name());
    let mut facts = Facts::of(user, visit.gateway.env.wall_us() / 1_000_000);
    let peer = visit.peer.client(headers)?;
    facts.add("aws:SourceIp", peer.address.to_canonical().to_string());
    facts.add("aws:SecureTransport", peer.is_encrypted.to_string());
    for (key, name) in [("aws:Referer", "referer"), ("aws:UserAgent", "user-agent")] {
        if let Some(value) = headers.get(name) {
            facts.add(key, String::from_utf8_lossy(value.as_bytes()));
        }
    }
    let is_form = operation == "PostObject";
    let is_link = user.is_some() && !is_form && !headers.contains_key("authorization");
    if user.is_some() {
        let kind = match is_link {
            true => "REST-QUERY-STRING",
            false if is_form => "POST",
            false => "REST-HEADER",
        };
        facts.add("s3:authType", kind);
        facts.add("s3:signatureversion", "AWS4-HMAC-SHA256");
    }
    if operation.starts_with("ListObject") || operation == "ListMultipartUploads" {
        for name in ["prefix", "delimiter", "max-keys"] {
            if let Some(value) = parameter(request, name) {
                facts.add(&format!("s3:{name}"), value);
            }
        }
    }
    if !is_form {
        add_headers(&mut facts, operation, headers)?;
    }
    // The signature of a link does not cover the body, even if a header has its hash.
    if is_link {
        facts.set("s3:x-amz-content-sha256", "UNSIGNED-PAYLOAD");
    }
    Ok(facts)
}

fn add_headers(facts: &mut Facts, operation: &str, headers: &HeaderMap) -> S3Result {
    let text = |name: &str| Some(String::from_utf8_lossy(headers.get(name)?.as_bytes()));
    for (name, value) in headers {
        let name = name.as_str();
        if name.starts_with("x-amz-") && name != COPY_SOURCE {
            let value = String::from_utf8_lossy(value.as_bytes());
            facts.add(&format!("s3:{name}"), value);
        }
    }
    // The same source can be written in many ways, and a denial must match all of them.
    let source = text(COPY_SOURCE).filter(|_| actions::is_copy(operation));
    if let Some(Ok(dto::CopySource::Bucket { bucket, key, .. })) =
        source.map(|it| dto::CopySource::parse(&it))
    {
        facts.add("s3:x-amz-copy-source", format!("{bucket}/{key}"));
    }
    let sets_tags = match operation {
        "CopyObject" => text("x-amz-tagging-directive").as_deref() == Some("REPLACE"),
        _ => matches!(operation, "PutObject" | "CreateMultipartUpload"),
    };
    if let Some(tags) = text("x-amz-tagging").filter(|_| sets_tags) {
        add_new_tags(facts, &tags_of_header(Some(tags.as_ref()))?);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use hyper::header::HeaderValue;

    #[test]
    fn only_the_last_word_of_a_proxy_counts() {
        let mut headers = HeaderMap::new();
        let mut peer = Peer {
            address: [127, 0, 0, 1].into(),
            is_encrypted: false,
            is_proxy: true,
        };
        assert!(peer.client(&headers).is_err());
        for line in ["192.0.2.1", "192.0.2.2, 192.0.2.3"] {
            headers.append("x-forwarded-for", HeaderValue::from_static(line));
        }
        headers.append("x-forwarded-proto", HeaderValue::from_static("https"));
        let seen = |peer: Peer| {
            let client = peer.client(&headers).unwrap();
            format!("{} {}", client.address, client.is_encrypted)
        };
        assert_eq!(seen(peer), "192.0.2.3 true");
        peer.is_proxy = false;
        assert_eq!(seen(peer), "127.0.0.1 false");
    }
}
