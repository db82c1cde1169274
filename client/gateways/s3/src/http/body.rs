//! Passes the body of a request to `s3s`, and ends it before `s3s` waits for ever or keeps too much of it.
use super::chunks::Chunks;
use super::listener::SILENCE_MAX;
use super::screen;
use crate::errors::error;
use crate::sessions::TOKEN;
use crate::visit::Visit;
use bytes::{Bytes, BytesMut};
use futures::stream::{self, TryStreamExt};
use http_body_util::{BodyExt, StreamBody};
use hyper::body::{Body as _, Frame, Incoming};
use hyper::http::request::Parts;
use s3s::{Body, S3ErrorCode, S3Result};
use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// The fields before the file of a form must fit. No more is read without a right signature.
const FORM_HEAD_BYTES: usize = 128 << 10;
/// `s3s` reads the whole body of any other operation before it calls it.
const STREAMED: [&str; 2] = ["PutObject", "UploadPart"];
/// The XML of these operations is checked as it was sent. `s3s` limits its size.
const WITH_XML: [&str; 16] = [
    "CompleteMultipartUpload",
    "CreateBucket",
    "DeleteObjects",
    "PutBucketAcl",
    "PutBucketCors",
    "PutBucketLifecycleConfiguration",
    "PutBucketNotificationConfiguration",
    "PutBucketOwnershipControls",
    "PutBucketTagging",
    "PutBucketVersioning",
    "PutObjectAcl",
    "PutObjectLegalHold",
    "PutObjectLockConfiguration",
    "PutObjectRetention",
    "PutObjectTagging",
    "PutPublicAccessBlock",
];

pub(super) struct Guarded {
    visit: Arc<Visit>,
    incoming: Incoming,
    ready: VecDeque<Bytes>,
    chunks: Option<Chunks>,
    is_form: bool,
    received_bytes: u64,
}

impl Guarded {
    pub(super) fn new(visit: Arc<Visit>, incoming: Incoming) -> Guarded {
        visit
            .is_body_read
            .store(incoming.is_end_stream(), Ordering::Relaxed);
        Guarded {
            visit,
            incoming,
            ready: VecDeque::new(),
            chunks: None,
            is_form: false,
            received_bytes: 0,
        }
    }

    pub(super) fn of_request(mut self, head: &Parts) -> Body {
        if self.incoming.is_end_stream() {
            return Body::empty();
        }
        let payload = head.headers.get("x-amz-content-sha256");
        self.chunks = payload.and_then(|payload| Chunks::of(payload.as_bytes()));
        self.into_body()
    }

    /// Reads the beginning of the form first. `s3s` would parse it again for each piece that arrives.
    pub(super) async fn of_form(mut self) -> S3Result<Body> {
        let mut head = BytesMut::new();
        while head.len() < FORM_HEAD_BYTES {
            let Some(bytes) = self.receive().await? else {
                break;
            };
            head.extend_from_slice(&bytes);
        }
        if let Some(name) = file_name(&String::from_utf8_lossy(&head)) {
            let _ = self.visit.file_name.set(name.to_owned());
        }
        if let Some(token) = token_in(&String::from_utf8_lossy(&head)) {
            let _ = self.visit.token.set(token.to_owned());
        }
        if let Some(tags) = tags_in(&String::from_utf8_lossy(&head))? {
            let _ = self.visit.form_tags.set(tags.to_owned());
        }
        self.ready.push_back(head.freeze());
        self.is_form = true;
        Ok(self.into_body())
    }

    fn into_body(self) -> Body {
        let pieces = stream::try_unfold(self, |mut body| async move {
            match body.next().await {
                Ok(piece) => Ok(piece.map(|piece| (piece, body))),
                Err(error) => {
                    *body.visit.body_error.lock() = Some(error);
                    Err(io::Error::other("the body was refused"))
                }
            }
        });
        Body::http_body_unsync(StreamBody::new(pieces.map_ok(Frame::data)))
    }

    async fn next(&mut self) -> S3Result<Option<Bytes>> {
        while self.ready.is_empty() {
            // Only a few forms are served at once, so one without a key must not wait for its client.
            if self.is_form
                && !self.visit.has_key.load(Ordering::Relaxed)
                && !self.visit.is_body_read.load(Ordering::Relaxed)
            {
                let message =
                    format!("The first {FORM_HEAD_BYTES} bytes of the form have no signature.");
                return Err(error(S3ErrorCode::AccessDenied, message));
            }
            let Some(bytes) = self.receive().await? else {
                return Ok(None);
            };
            let operation = self.visit.operation.get().map_or("", String::as_str);
            if WITH_XML.contains(&operation) {
                self.visit.xml.lock().extend_from_slice(&bytes);
            }
            self.received_bytes += bytes.len() as u64;
            match &mut self.chunks {
                Some(chunks) => chunks.take(bytes, &mut self.ready)?,
                None => self.ready.push_back(bytes),
            }
            // Forms have a limit of their own.
            let kept = match self.is_form || STREAMED.contains(&operation) {
                true => self.chunks.as_ref().map_or(0, Chunks::kept_bytes),
                false => self.received_bytes,
            };
            let all = &self.visit.gateway.kept_bodies;
            all.grow(&mut self.visit.kept_body.lock(), kept)?;
        }
        Ok(self.ready.pop_front())
    }

    async fn receive(&mut self) -> S3Result<Option<Bytes>> {
        let visit = &self.visit;
        while !visit.is_body_read.load(Ordering::Relaxed) {
            let frame = visit
                .gateway
                .env
                .timeout(SILENCE_MAX, self.incoming.frame())
                .await;
            let silent = |_| {
                error(
                    S3ErrorCode::RequestTimeout,
                    "The client has stopped sending the body.",
                )
            };
            let broken = |_| {
                error(
                    S3ErrorCode::IncompleteBody,
                    "The connection has ended within the body.",
                )
            };
            let frame = frame.map_err(silent)?.transpose().map_err(broken)?;
            let is_last = frame.is_none() || self.incoming.is_end_stream();
            visit.is_body_read.store(is_last, Ordering::Relaxed);
            if let Some(bytes) = frame.and_then(|frame| frame.into_data().ok()) {
                visit.gateway.metrics.received_bytes.add(bytes.len() as u64);
                return Ok(Some(bytes));
            }
        }
        Ok(None)
    }
}

/// Returns the name of the file in a form, without the directories that some browsers send.
fn file_name(form: &str) -> Option<&str> {
    let (_, rest) = form.split_once("name=\"file\"; filename=\"")?;
    rest.split_once('"')?.0.rsplit(['/', '\\']).next()
}

/// Returns the session token in the fields before the file. `s3s` asks for the secret without it.
fn token_in(form: &str) -> Option<&str> {
    let fields = form.split("name=\"file\"").next()?;
    let at = fields
        .to_ascii_lowercase()
        .find(&format!("name=\"{TOKEN}\""))?;
    let (_, value) = fields[at..].split_once("\r\n\r\n")?;
    value.lines().next()
}

/// Returns the field `tagging`, which `s3s` compares with the policy of the form and then drops. Only its plain form is
/// accepted, so that no other field, which the policy may not bind, can be taken for it.
fn tags_in(form: &str) -> S3Result<Option<&str>> {
    let lower = form.to_ascii_lowercase();
    let before_file = lower.split("name=\"file\"").next().unwrap_or_default();
    let name = "; name=\"tagging\"";
    if !before_file.contains(name) {
        return Ok(None);
    }
    let boundary = form.trim_start().lines().next().unwrap_or_default();
    let (all, separator) = (&form[..before_file.len()], format!("\r\n{boundary}\r\n"));
    let fields = all.trim_start().split(separator.as_str());
    let mut values = fields.filter_map(|field| {
        let (head, value) = field.split_once("\r\n\r\n")?;
        let head = head.strip_prefix(&separator[2..]).unwrap_or(head);
        let head = head.to_ascii_lowercase();
        let rest = head.strip_prefix("content-disposition: form-data")?;
        (rest.starts_with(name) && !rest.contains('\n')).then_some(value)
    });
    // A boundary with a colon could also be a header of a field.
    let is_plain = !boundary.contains(':') && before_file.matches(name).count() == 1;
    let Some(tags) = values.next().filter(|_| is_plain) else {
        let message = "A form can have one field tagging, with no header but Content-Disposition.";
        return Err(error(S3ErrorCode::MalformedPOSTRequest, message));
    };
    screen::xml(tags.as_bytes())?;
    Ok(Some(tags))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn field(name: &str, value: &str) -> String {
        format!("--B\r\nContent-Disposition: form-data; name=\"{name}\"\r\n\r\n{value}\r\n")
    }

    #[test]
    fn only_a_real_field_gives_tags() {
        let (key, tags) = (field("key", "k"), field("tagging", "<Tagging/>"));
        let file = field("file", "bytes");
        for form in [format!("{key}{tags}{file}"), format!("{tags}{key}{file}")] {
            assert_eq!(tags_in(&form).unwrap(), Some("<Tagging/>"));
        }
        assert_eq!(tags_in(&format!("{key}{file}{tags}")).unwrap(), None);
        let hidden = field("x-ignore-this", &tags.replace("--B", "--C"));
        for wrong in [hidden, tags.repeat(2)] {
            assert!(tags_in(&format!("{key}{wrong}{file}")).is_err());
        }
    }
}
