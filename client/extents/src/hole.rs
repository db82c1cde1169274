//! Holes are runs of zeros that are not stored. This file defines file contents that have them.

use bytes::Bytes;
use dfs_wire::{Refusal, limits};
use futures::stream::{self, BoxStream, StreamExt, TryStreamExt};

/// A run of at least this many zeros in one piece becomes a hole. Shorter holes would cost more in further extents
/// than they save.
pub const HOLE_BYTES_MIN: usize = 1 << 20;

/// Zeros for readers and writers that need them as bytes. All share this array.
pub(crate) static ZEROS: [u8; limits::BLOCK_BYTES] = [0; limits::BLOCK_BYTES];

/// The next piece of a file's contents.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Part {
    Bytes(Bytes),
    /// A run of this many zeros, which need not be read, sent or written.
    Hole(u64),
}

/// The contents in order. Nothing follows a refusal.
pub type Parts = BoxStream<'static, Result<Part, Refusal>>;

impl Part {
    /// The length in bytes, including the zeros of a hole.
    pub fn length(&self) -> u64 {
        match self {
            Part::Bytes(bytes) => bytes.len() as u64,
            Part::Hole(zeros) => *zeros,
        }
    }

    /// Removes and returns the first bytes.
    fn split_to(&mut self, length: u64) -> Part {
        match self {
            Part::Bytes(bytes) => Part::Bytes(bytes.split_to(length as usize)),
            Part::Hole(zeros) => {
                *zeros -= length;
                Part::Hole(length)
            }
        }
    }

    /// Returns whether a writer leaves it out.
    pub fn is_stored_as_hole(&self) -> bool {
        match self {
            Part::Bytes(bytes) => bytes.len() >= HOLE_BYTES_MIN && is_zeros(bytes),
            Part::Hole(zeros) => *zeros >= HOLE_BYTES_MIN as u64,
        }
    }
}

impl From<Bytes> for Part {
    fn from(bytes: Bytes) -> Part {
        Part::Bytes(bytes)
    }
}

/// Turns holes into zero bytes, for readers that need every byte.
pub fn filled(parts: Parts) -> BoxStream<'static, Result<Bytes, Refusal>> {
    let bytes = stream::try_unfold((parts, 0), |(mut parts, mut zeros)| async move {
        // A hole never waits for I/O. Without this line, the reader of a long hole would block other tasks on this
        // thread.
        tokio::task::consume_budget().await;
        while zeros == 0 {
            match parts.try_next().await? {
                Some(Part::Bytes(bytes)) => return Ok(Some((bytes, (parts, 0)))),
                Some(Part::Hole(length)) => zeros = length,
                None => return Ok(None),
            }
        }
        let next = zeros.min(ZEROS.len() as u64);
        let bytes = Bytes::from_static(&ZEROS[..next as usize]);
        Ok(Some((bytes, (parts, zeros - next))))
    });
    bytes.boxed()
}

/// Compares two contents byte by byte, however they are divided into parts.
pub async fn are_equal(one: Parts, other: Parts) -> Result<bool, Refusal> {
    let mut sides = [one, other].map(|parts| (parts, Part::Hole(0)));
    loop {
        for (parts, rest) in &mut sides {
            while rest.length() == 0
                && let Some(next) = parts.try_next().await?
            {
                *rest = next;
            }
        }
        let [(_, one), (_, other)] = &mut sides;
        let length = one.length().min(other.length());
        let is_same = match (one.split_to(length), other.split_to(length)) {
            _ if length == 0 => return Ok(one.length() == other.length()),
            (Part::Bytes(bytes), Part::Hole(_)) | (Part::Hole(_), Part::Bytes(bytes)) => {
                is_zeros(&bytes)
            }
            (one, other) => one == other,
        };
        if !is_same {
            return Ok(false);
        }
    }
}

/// Returns whether all bytes are zero, and false for no bytes. Checks that the first byte is zero and that each byte
/// equals the one before it: this is a single comparison of memory.
pub fn is_zeros(bytes: &[u8]) -> bool {
    bytes.first() == Some(&0) && bytes[1..] == bytes[..bytes.len() - 1]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn contents_are_compared_across_parts_and_holes() {
        let parts = |text: &'static str| {
            let part = |it: &'static str| {
                it.parse()
                    .map_or_else(|_| Part::Bytes(it.into()), Part::Hole)
            };
            stream::iter(text.split(' ').map(part).map(Ok)).boxed()
        };
        for (other, is_equal) in [
            ("a  b\0 1 \0c", true),
            ("ab 2 xc", false),
            ("ab 3", false),
            ("ab 3 d", false),
        ] {
            assert_eq!(
                are_equal(parts("ab 3 c"), parts(other)).await,
                Ok(is_equal),
                "{other}"
            );
        }
    }
}
