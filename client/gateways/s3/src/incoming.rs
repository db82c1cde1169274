//! Stores the bytes of an object or a part while they arrive, and checks them before anything is committed.
use crate::checksums::{self, Algorithm, Fields};
use crate::errors::{error, named, refused};
use crate::visit::Visit;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use dfs_env::{Env, hex};
use dfs_fs::{ObjectAddress, Part};
use dfs_wire::limits::FILE_BYTES_MAX;
use dfs_wire::{Code, Refusal, v1};
use futures::stream::{self, BoxStream, StreamExt, TryStreamExt};
use hyper::{HeaderMap, StatusCode};
use md5::{Digest, Md5};
use parking_lot::Mutex;
use s3s::checksum::ChecksumHasher;
use s3s::dto::StreamingBlob;
use s3s::{S3Error, S3ErrorCode, S3Result, TrailingHeaders};
use std::sync::Arc;

/// Bytes are hashed in batches of about this size, or of this many pieces.
const BATCH_BYTES: usize = 256 << 10;
const BATCH_PIECES: usize = 256;
/// For a batch up to this size, another thread would cost more than it saves.
const HASHED_HERE_BYTES: usize = 32 << 10;
const MD5_BYTES: usize = 16;

/// Bytes, and what the client has said about them.
pub(crate) struct Incoming {
    bytes: BoxStream<'static, S3Result<Bytes>>,
    length: Option<u64>,
    md5: Option<Vec<u8>>,
    pub(crate) algorithm: Option<Algorithm>,
    checksum: Option<v1::ObjectChecksum>,
    /// Present if the checksum follows the bytes.
    trailers: Option<TrailingHeaders>,
}

pub(crate) struct Stored {
    pub(crate) content: v1::Content,
    pub(crate) etag: String,
    pub(crate) checksum: Option<v1::ObjectChecksum>,
}

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Purpose {
    Object,
    Part,
}

/// The types of these errors are private to `s3s`, so only their texts tell them apart.
fn body_error(cause: s3s::StdError) -> S3Error {
    let text = cause.to_string();
    if text.contains("Sha256Mismatch") {
        let message = "The body does not match the header x-amz-content-sha256.";
        named(
            StatusCode::BAD_REQUEST,
            "XAmzContentSHA256Mismatch",
            message,
        )
    } else if text.contains("SignatureMismatch") {
        error(
            S3ErrorCode::SignatureDoesNotMatch,
            "A chunk has a wrong signature.",
        )
    } else {
        incomplete()
    }
}

fn incomplete() -> S3Error {
    let message = "The body is not what the headers of the request announce.";
    error(S3ErrorCode::IncompleteBody, message)
}

impl Incoming {
    /// Takes the bytes of another object.
    pub(crate) fn copied(
        bytes: BoxStream<'static, Result<Bytes, Refusal>>,
        length: u64,
    ) -> Incoming {
        Incoming {
            bytes: bytes.map_err(refused).boxed(),
            length: Some(length),
            md5: None,
            algorithm: None,
            checksum: None,
            trailers: None,
        }
    }

    /// Takes the body of a request. `fields` has its checksum, unless that follows the body.
    pub(crate) fn sent(
        body: Option<StreamingBlob>,
        headers: &HeaderMap,
        trailers: Option<TrailingHeaders>,
        md5: Option<&str>,
        fields: Fields,
    ) -> S3Result<Incoming> {
        let text = |name: &str| headers.get(name).and_then(|value| value.to_str().ok());
        let length = match trailers {
            Some(_) => text("x-amz-decoded-content-length"),
            None => text("content-length"),
        };
        let length = length.and_then(|text| text.parse::<u64>().ok());
        if length.is_some_and(|length| length > FILE_BYTES_MAX) {
            let message = format!("An object has at most {FILE_BYTES_MAX} bytes.");
            return Err(error(S3ErrorCode::EntityTooLarge, message));
        }
        // `s3s` leaves out a header that is empty.
        let md5 = md5.or(text("content-md5"));
        let md5 = md5.map(|text| STANDARD.decode(text).unwrap_or_default());
        if md5.as_ref().is_some_and(|md5| md5.len() != MD5_BYTES) {
            return Err(error(
                S3ErrorCode::InvalidDigest,
                "The Content-MD5 is not valid.",
            ));
        }
        let checksum = checksums::of_fields(fields)?;
        let announced = text("x-amz-trailer").unwrap_or_default().trim();
        let trailing = Algorithm::ALL
            .into_iter()
            .find(|it| it.header().eq_ignore_ascii_case(announced));
        if !announced.is_empty() && (trailing.is_none() || trailers.is_none() || checksum.is_some())
        {
            let message = "The trailer must be the only checksum of a body in chunks.";
            return Err(error(S3ErrorCode::InvalidRequest, message));
        }
        // A piece keeps the whole buffer that the connection has read it into, which is often twice as large. The
        // budget for writes counts only the piece.
        let pieces = stream::iter(body).flatten();
        let pieces = pieces.map_ok(|piece| Bytes::copy_from_slice(&piece));
        Ok(Incoming {
            bytes: pieces.map_err(body_error).boxed(),
            length,
            md5,
            algorithm: trailing.or(Algorithm::of(checksum.as_ref())),
            checksum,
            trailers: trailers.filter(|_| trailing.is_some()),
        })
    }

    pub(crate) async fn store(
        self,
        visit: &Visit,
        at: &ObjectAddress,
        purpose: Purpose,
    ) -> S3Result<Stored> {
        let (fs, ended) = (visit.upload()?, Arc::new(Mutex::new(None)));
        let hashing = Hashing {
            env: visit.gateway.env.clone(),
            bytes: self.bytes.fuse(),
            sums: Box::new(Sums {
                md5: Md5::new(),
                chosen: checksums::hasher(self.algorithm),
            }),
            ended: ended.clone(),
        };
        let batches = stream::try_unfold(hashing, Hashing::next);
        let parts =
            batches.map_ok(|batch| stream::iter(batch).map(Part::Bytes).map(Ok::<_, Refusal>));
        let source = parts.try_flatten().boxed();
        let stored = match purpose {
            Purpose::Object => Box::pin(fs.store_object(at, source, self.length)).await,
            Purpose::Part => Box::pin(fs.store_part(at, source, self.length)).await,
        };
        let ended = ended.lock().take().transpose()?;
        let content = stored.map_err(refused)?;
        let sums = ended.filter(|_| self.length.is_none_or(|length| length == content.size));
        let Sums { md5, chosen } = *sums.ok_or_else(incomplete)?;
        let (md5, checksum) = (md5.finalize().to_vec(), checksums::finish(chosen));
        if self.md5.is_some_and(|sent| sent != md5) {
            let message = "The Content-MD5 does not match the bytes that arrived.";
            return Err(error(S3ErrorCode::BadDigest, message));
        }
        let sent = match &self.trailers {
            Some(trailers) => Some(trailing_checksum(trailers)?),
            None => self.checksum,
        };
        checksums::compare(sent.as_ref(), checksum.as_ref())?;
        Ok(Stored {
            content,
            etag: hex::encode(&md5),
            checksum,
        })
    }
}

fn trailing_checksum(trailers: &TrailingHeaders) -> S3Result<v1::ObjectChecksum> {
    let trailers = trailers.take().unwrap_or_default();
    let text =
        |algorithm: Algorithm| Some(trailers.get(algorithm.header())?.to_str().ok()?.to_owned());
    let message = "The checksum that was announced does not follow the body.";
    let missing = || named(StatusCode::BAD_REQUEST, "MalformedTrailerError", message);
    checksums::of_fields(Algorithm::ALL.map(text))?.ok_or_else(missing)
}

struct Sums {
    md5: Md5,
    chosen: ChecksumHasher,
}

/// The stream belongs to the writer, so it leaves its result in `ended`.
struct Hashing {
    env: Env,
    bytes: stream::Fuse<BoxStream<'static, S3Result<Bytes>>>,
    sums: Box<Sums>,
    ended: Arc<Mutex<Option<S3Result<Box<Sums>>>>>,
}

impl Hashing {
    async fn next(mut self) -> Result<Option<(Vec<Bytes>, Hashing)>, Refusal> {
        let (mut batch, mut length) = (Vec::new(), 0);
        while length < BATCH_BYTES && batch.len() < BATCH_PIECES {
            match self.bytes.next().await {
                Some(Ok(bytes)) if bytes.is_empty() => {}
                Some(Ok(bytes)) => {
                    length += bytes.len();
                    batch.push(bytes);
                }
                Some(Err(error)) => {
                    *self.ended.lock() = Some(Err(error));
                    return Err(Refusal::new(
                        Code::Invalid,
                        "the body",
                        "it has ended early",
                    ));
                }
                None => break,
            }
        }
        if batch.is_empty() {
            *self.ended.lock() = Some(Ok(self.sums));
            return Ok(None);
        }
        let mut sums = self.sums;
        let hash = move || {
            for bytes in &batch {
                sums.md5.update(bytes);
                sums.chosen.update(bytes);
            }
            (batch, sums)
        };
        let (batch, sums) = match length <= HASHED_HERE_BYTES {
            true => hash(),
            false => self.env.blocking(hash).await,
        };
        self.sums = sums;
        Ok(Some((batch, self)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_piece_of_a_body_does_not_keep_the_buffer_of_its_connection() {
        let buffer = Bytes::from(vec![7_u8; 256 << 10]);
        let read = Ok::<Bytes, std::io::Error>(buffer.slice(..128 << 10));
        let body = Some(StreamingBlob::wrap(stream::iter([read])));
        let incoming = Incoming::sent(body, &HeaderMap::new(), None, None, Fields::default());
        let pieces: Vec<Bytes> = incoming.unwrap().bytes.try_collect().await.unwrap();
        assert!(buffer.is_unique());
        assert!(pieces.concat() == buffer[..128 << 10]);
    }
}
