//! Bounds the chunks of a body in the encoding `aws-chunked`. `s3s` keeps each chunk in memory until it is complete.
//!
//! Some clients send a whole object as one chunk without a signature. Such chunks are divided. A chunk with a signature
//! cannot be, so a large one is refused.
use crate::errors::{error, named};
use bytes::Bytes;
use hyper::StatusCode;
use s3s::{S3Error, S3ErrorCode, S3Result};
use std::collections::VecDeque;

const SIGNED_BYTES_MAX: u64 = 16 << 20;
/// The line before a chunk has its size and perhaps a signature.
const LINE_BYTES_MAX: usize = 256;
const LINE_END: &[u8] = b"\r\n";

enum Expected {
    Size,
    /// This many bytes of a chunk.
    Data(u64),
    /// The end of the line of a chunk.
    End,
    /// Everything after the last chunk. `s3s` bounds it.
    Trailers,
}

pub(crate) struct Chunks {
    is_signed: bool,
    expected: Expected,
    line: Vec<u8>,
    /// The size of the newest chunk.
    size: u64,
}

fn malformed() -> S3Error {
    error(
        S3ErrorCode::IncompleteBody,
        "The chunks of the body are malformed.",
    )
}

impl Chunks {
    /// `payload` is the header `x-amz-content-sha256`. Returns `None` for a body without chunks.
    pub(crate) fn of(payload: &[u8]) -> Option<Chunks> {
        Some(Chunks {
            is_signed: !payload
                .strip_prefix(b"STREAMING-")?
                .starts_with(b"UNSIGNED-"),
            expected: Expected::Size,
            line: Vec::new(),
            size: 0,
        })
    }

    /// Returns the bytes that have arrived of a signed chunk that is not complete.
    pub(crate) fn kept_bytes(&self) -> u64 {
        match self.expected {
            Expected::Data(left) if self.is_signed => self.size - left,
            Expected::End if self.is_signed => self.size,
            _ => 0,
        }
    }

    /// Takes the next bytes of the body, and adds those that `s3s` is to see.
    pub(crate) fn take(&mut self, mut bytes: Bytes, out: &mut VecDeque<Bytes>) -> S3Result {
        if self.is_signed {
            out.push_back(bytes.clone());
        }
        while !bytes.is_empty() {
            let shown = match self.expected {
                Expected::Size | Expected::End => self.take_line(&mut bytes)?,
                Expected::Data(left) => {
                    let data = bytes.split_to(left.min(bytes.len() as u64) as usize);
                    self.expected = match left - data.len() as u64 {
                        0 => Expected::End,
                        left => Expected::Data(left),
                    };
                    vec![
                        format!("{:x}\r\n", data.len()).into(),
                        data,
                        Bytes::from_static(LINE_END),
                    ]
                }
                Expected::Trailers => vec![std::mem::take(&mut bytes)],
            };
            if !self.is_signed {
                out.extend(shown);
            }
        }
        Ok(())
    }

    fn take_line(&mut self, bytes: &mut Bytes) -> S3Result<Vec<Bytes>> {
        let end = bytes
            .iter()
            .take(LINE_BYTES_MAX)
            .position(|byte| *byte == b'\n');
        let length = end.map_or(bytes.len(), |at| at + 1);
        if self.line.len() + length > LINE_BYTES_MAX {
            return Err(malformed());
        }
        self.line.extend_from_slice(&bytes.split_to(length));
        if end.is_none() {
            return Ok(Vec::new());
        }
        let line = std::mem::take(&mut self.line);
        let text = line.strip_suffix(LINE_END).ok_or_else(malformed)?;
        if matches!(self.expected, Expected::End) {
            self.expected = Expected::Size;
            return text.is_empty().then(Vec::new).ok_or_else(malformed);
        }
        let size = text.split(|byte| *byte == b';').next().unwrap_or_default();
        let size = std::str::from_utf8(size).ok();
        match size.and_then(|size| u64::from_str_radix(size, 16).ok()) {
            None => return Err(malformed()),
            Some(0) => {
                self.expected = Expected::Trailers;
                return Ok(vec![line.into()]);
            }
            Some(size) if self.is_signed && size > SIGNED_BYTES_MAX => {
                let message = format!("A signed chunk can have {SIGNED_BYTES_MAX} bytes.");
                return Err(named(
                    StatusCode::BAD_REQUEST,
                    "InvalidChunkSizeError",
                    &message,
                ));
            }
            Some(size) => (self.size, self.expected) = (size, Expected::Data(size)),
        }
        Ok(Vec::new())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_incomplete_part_of_a_signed_chunk_is_kept() {
        let kept = |payload: &[u8]| {
            let mut chunks = Chunks::of(payload).unwrap();
            ["a;s\r\n", "0123", "456789", "\r\n2;s\r\n0"].map(|piece| {
                chunks.take(piece.into(), &mut VecDeque::new()).unwrap();
                chunks.kept_bytes()
            })
        };
        assert_eq!(kept(b"STREAMING-AWS4-HMAC-SHA256-PAYLOAD"), [0, 4, 10, 1]);
        assert_eq!(kept(b"STREAMING-UNSIGNED-PAYLOAD-TRAILER"), [0; 4]);
    }
}
