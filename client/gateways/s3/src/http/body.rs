//! Passes the body of a request to `s3s`, and ends it before `s3s` waits for ever or keeps too much of it.
use super::chunks::Chunks;
use super::form::{self, File, Head};
use super::listener::SILENCE_MAX;
use crate::errors::error;
use crate::visit::{Visit, set_header};
use bytes::{Bytes, BytesMut};
use futures::stream::{self, TryStreamExt};
use http_body_util::{BodyExt, StreamBody};
use hyper::HeaderMap;
use hyper::body::{Body as _, Frame, Incoming};
use hyper::http::request::Parts;
use s3s::{Body, S3Error, S3ErrorCode, S3Result};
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
    /// The file of a form.
    file: Option<File>,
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
            file: None,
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

    /// Reads the fields of the form first, and changes the headers so that they describe the form that `s3s` gets.
    pub(super) async fn of_form(mut self, headers: &mut HeaderMap) -> S3Result<Body> {
        let boundary = form::boundary_in(headers)?;
        let mut head = BytesMut::new();
        while head.len() < FORM_HEAD_BYTES {
            let Some(bytes) = self.receive().await? else {
                break;
            };
            head.extend_from_slice(&bytes);
        }
        let Some((head, rest)) = Head::parse(&head, boundary)? else {
            return Err(match self.visit.is_body_read.load(Ordering::Relaxed) {
                true => form::malformed("The form has no file."),
                false => unsigned_form(),
            });
        };
        head.check()?;
        let _ = self.visit.file_name.set(head.file_name.clone());
        let _ = self.visit.form_status.set(head.status());
        if let Some(token) = head.token() {
            let _ = self.visit.token.set(token.to_owned());
        }
        if let Some(tags) = head.tags()? {
            let _ = self.visit.form_tags.set(tags.to_owned());
        }
        let env = &self.visit.gateway.env;
        let own = format!("{:016x}{:016x}", env.random_u64(), env.random_u64());
        self.ready.push_back(head.written(&own)?);
        let kind = format!("multipart/form-data; boundary={own}");
        let file = self.file.insert(File::new(boundary, own));
        file.take(rest, &mut self.ready);
        set_header(headers, "content-type", &kind);
        headers.remove("content-length");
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
            if self.file.as_ref().is_some_and(|it| it.has_ended) {
                return Ok(None);
            }
            // Only a few forms are served at once, so one without a key must not wait for its client.
            if self.file.is_some()
                && !self.visit.has_key.load(Ordering::Relaxed)
                && !self.visit.is_body_read.load(Ordering::Relaxed)
            {
                return Err(unsigned_form());
            }
            let Some(bytes) = self.receive().await? else {
                return Ok(None);
            };
            // Forms have a limit of their own.
            if let Some(file) = &mut self.file {
                file.take(&bytes, &mut self.ready);
                continue;
            }
            let operation = self.visit.operation.get().map_or("", String::as_str);
            if WITH_XML.contains(&operation) {
                self.visit.xml.lock().extend_from_slice(&bytes);
            }
            self.received_bytes += bytes.len() as u64;
            match &mut self.chunks {
                Some(chunks) => chunks.take(bytes, &mut self.ready)?,
                None => self.ready.push_back(bytes),
            }
            let kept = match STREAMED.contains(&operation) {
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

fn unsigned_form() -> S3Error {
    let message = format!("The first {FORM_HEAD_BYTES} bytes of the form have no signature.");
    error(S3ErrorCode::AccessDenied, message)
}
