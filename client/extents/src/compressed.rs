//! Stores extents compressed, and reads ranges of such extents. Everything below this file sees only stored bytes.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use dfs_wire::crc32c::crc32c;
use dfs_wire::v1::Codec;
use dfs_wire::{Code, Refusal, limits, v1};

use crate::compression::{INDEX_BYTES_MAX, Index, compress, decodes_to};
use crate::extents::Shared;
use crate::load::Piece;
use crate::load_any::{load_stored, write_again};
use crate::store::store;
use crate::store_on::Cut;

/// The first bytes of an extent, which have its index. A unit sends at least this many.
const FIRST_BYTES: u32 = limits::BLOCK_BYTES as u32;
const _: () = assert!(FIRST_BYTES >= INDEX_BYTES_MAX);
/// Up to this length, an extent is read whole instead of its index first.
const WHOLE_BYTES: u32 = 2 * FIRST_BYTES;

/// Stores an extent, compressed if that makes it smaller.
pub(crate) async fn store_with(
    shared: Arc<Shared>,
    cut: Cut,
    redundancy: Option<v1::Redundancy>,
    codec: Codec,
) -> Result<v1::ExtentRef, Refusal> {
    if codec == Codec::None {
        return store(shared, cut, redundancy).await;
    }
    let whole = Cut {
        parts: cut.parts.clone(),
        ..cut
    };
    let compressing = shared.env.blocking(move || compressed(codec, &whole));
    let Some(compressed) = compressing.await else {
        return store(shared, cut, redundancy).await;
    };
    let (length, whole_crc32c) = (cut.length, cut.crc32c);
    drop(cut); // it would take memory until all units have answered
    Ok(v1::ExtentRef {
        length,
        codec: codec as i32,
        whole_length: length,
        whole_crc32c,
        ..store(shared, compressed, redundancy).await?
    })
}

/// Returns the stored form of an extent. `None`: it is to be stored without compression, because this would not save
/// enough, or because the result cannot be decoded. The units would keep such bytes without noticing it.
fn compressed(codec: Codec, whole: &Cut) -> Option<Cut> {
    let stored = compress(codec, &whole.parts)?;
    if !decodes_to(&stored, whole.length, whole.crc32c) {
        let (codec, bytes) = (codec.name(), whole.length);
        tracing::warn!(
            codec,
            bytes,
            "an extent was compressed wrongly, and is stored uncompressed"
        );
        return None;
    }
    Some(Cut {
        length: stored.len() as u32,
        crc32c: crc32c(&stored),
        parts: vec![stored],
    })
}

/// Returns exactly the bytes of `piece`, which counts them before they were compressed.
pub(crate) async fn load(
    shared: Arc<Shared>,
    piece: Piece,
    file: Option<Arc<str>>,
) -> Result<Vec<Bytes>, Refusal> {
    let wanted = piece.offset..piece.offset + piece.length;
    let reading = Reading {
        extent: piece.extent,
        capability: piece.capability.clone(),
        shared,
        file,
    };
    if Codec::try_from(piece.extent.codec).is_err() {
        return Err(reading.of_newer_build());
    }
    if wanted.end > piece.extent.whole_length {
        return Err(reading.corrupt("the file's record refers to bytes beyond its end"));
    }
    let stored_length = piece.extent.stored_length;
    let is_most = u64::from(piece.length) * 4 >= u64::from(piece.extent.whole_length) * 3;
    let (index, begins, stored) = match stored_length <= WHOLE_BYTES || is_most {
        true => {
            let stored = reading.stored(0..stored_length).await?;
            (reading.index_in(&stored)?, 0, stored)
        }
        false => reading.around(&wanted).await?,
    };
    let decoding = reading.shared.env.blocking(move || {
        let (blocks, before) = index.blocks_of(&wanted);
        let from = index.stored(&blocks).start - begins;
        let decoded = index.decode(blocks, &stored[from as usize..]);
        let before = before as usize;
        decoded.map(|decoded| decoded.slice(before..before + wanted.len()))
    });
    let decoded = decoding.await.map_err(|why| reading.corrupt(why))?;
    Ok(vec![decoded])
}

struct Reading {
    shared: Arc<Shared>,
    extent: v1::ExtentRef,
    capability: Bytes,
    file: Option<Arc<str>>,
}

impl Reading {
    async fn stored(&self, range: Range<u32>) -> Result<Bytes, Refusal> {
        let piece = Piece {
            extent: self.extent.as_stored(),
            offset: range.start,
            length: range.end - range.start,
            shard: 0,
            capability: self.capability.clone(),
        };
        let parts = load_stored(self.shared.clone(), piece, self.file.clone()).await?;
        Ok(match <[Bytes; 1]>::try_from(parts) {
            Ok([whole]) => whole,
            Err(parts) => parts.concat().into(),
        })
    }

    /// Returns the index, and stored bytes that have the blocks of `wanted`, with the offset at which they begin.
    async fn around(&self, wanted: &Range<u32>) -> Result<(Arc<Index>, u32, Bytes), Refusal> {
        let id = self.extent.extent.unwrap_or_default();
        let id = (id.session, id.counter);
        let known = self.shared.indexes.lock().get(id).cloned();
        let (index, first) = match known {
            Some(index) => (self.matching(index)?, Bytes::new()),
            None => {
                let first = self.stored(0..FIRST_BYTES).await?;
                let index = self.index_in(&first)?;
                self.shared.indexes.lock().learn(id, index.clone());
                (index, first)
            }
        };
        let (blocks, _) = index.blocks_of(wanted);
        let range = index.stored(&blocks);
        if range.end as usize <= first.len() {
            return Ok((index, 0, first));
        }
        Ok((index, range.start, self.stored(range).await?))
    }

    fn index_in(&self, first: &[u8]) -> Result<Arc<Index>, Refusal> {
        let index = Index::read(first, self.extent.stored_length);
        self.matching(Arc::new(index.map_err(|why| self.corrupt(why))?))
    }

    /// Compares the index with the record of this file. Another file may refer to the same extent.
    fn matching(&self, index: Arc<Index>) -> Result<Arc<Index>, Refusal> {
        let whole = (self.extent.whole_length, self.extent.whole_crc32c);
        match (index.length, index.crc32c()) == whole {
            true => Ok(index),
            false => Err(self.corrupt("its index does not match the file's record")),
        }
    }

    fn name(&self) -> String {
        let id = self.extent.extent.unwrap_or_default();
        format!("compressed extent {}/{}", id.session, id.counter)
    }

    /// A materializer names only codecs that this client has asked for, so this guards against mistakes.
    fn of_newer_build(&self) -> Refusal {
        let codec = self.extent.codec;
        let why = format!("it has codec {codec}, which this build does not know");
        Refusal::new(Code::Mismatch, self.name(), why).advice("Use a newer client")
    }

    /// The stored bytes are those that the writer has stored, so no other copy is better.
    fn corrupt(&self, why: &str) -> Refusal {
        let refusal = Refusal::new(Code::Corrupt, self.name(), why);
        match &self.file {
            Some(file) => refusal.advice(write_again(file)),
            None => refusal,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_extent_that_would_be_read_with_other_bytes_is_not_compressed() {
        let text = Bytes::from(b"compressed ".repeat(30_000));
        let cut = |crc32c| Cut {
            parts: vec![text.slice(..100_000), text.slice(100_000..)],
            length: text.len() as u32,
            crc32c,
        };
        for codec in [Codec::Zstd, Codec::Lz4] {
            let whole = compressed(codec, &cut(crc32c(&text))).expect("smaller");
            assert_eq!(whole.crc32c, crc32c(&whole.parts.concat()));
            assert!(compressed(codec, &cut(crc32c(&text) ^ 1)).is_none());
        }
    }
}
