//! Names the codecs of extents, and lets clients that do not know a codec read what it has compressed.
//!
//! A reference to a compressed extent has two lengths and two checksums. `stored_length` and `crc32c` are those of the
//! stored bytes: all code that stores, compares or moves extents uses only these. `whole_length` and `whole_crc32c` are those
//! of the bytes that readers see.
//!
//! A client that does not know the codec gets a reference that looks as if the extent were not compressed. The id in it
//! is marked, so units know that they have to decode the extent before they answer.

use crate::v1::{Codec, ExtentId, ExtentRef};
use crate::{Code, Refusal};

/// The attribute of a directory that sets the codec of new files below it. Directories inherit it. `dfsctl compress` sets
/// it.
pub const ATTRIBUTE: &[u8] = b"dfs.compression";
/// The codecs that this build knows, without [`Codec::None`].
pub const CODECS: [Codec; 2] = [Codec::Zstd, Codec::Lz4];
/// The value of `StatRequest.codecs` for a client that decodes everything that this build knows.
pub const KNOWN: u32 = Codec::Lz4 as u32;

/// Marks the id of an extent whose decoded bytes are wanted. No session counts its extents up to here.
const DECODED: u64 = 1 << 63;

impl Codec {
    /// Returns the name that people use.
    pub fn name(self) -> &'static str {
        match self {
            Codec::None => "none",
            Codec::Zstd => "zstd",
            Codec::Lz4 => "lz4",
        }
    }

    /// Returns the codec with this name. Upper case is accepted.
    ///
    /// # Errors
    /// [`Code::Invalid`], with the names that are possible.
    pub fn by_name(name: &str) -> Result<Codec, Refusal> {
        let codecs = CODECS.into_iter().chain([Codec::None]);
        let mut named = codecs.filter(|codec| codec.name().eq_ignore_ascii_case(name));
        named.next().ok_or_else(|| {
            let why = "there is no such codec; use zstd, lz4 or none";
            Refusal::new(Code::Invalid, format!("codec {name}"), why)
        })
    }
}

impl ExtentId {
    /// Returns the id by which a client asks units for the decoded bytes of this extent.
    fn marked(self) -> ExtentId {
        ExtentId {
            counter: self.counter | DECODED,
            ..self
        }
    }

    /// Returns the id of the stored extent if this id asks for its decoded bytes. Files never refer to such an id.
    pub fn to_decode(self) -> Option<ExtentId> {
        (self.counter & DECODED != 0).then_some(ExtentId {
            counter: self.counter & !DECODED,
            ..self
        })
    }
}

impl ExtentRef {
    pub fn is_compressed(&self) -> bool {
        self.codec != Codec::None as i32
    }

    /// Returns the length of the extent before it was compressed. `skip` and `length` refer to these bytes.
    pub fn content_length(&self) -> u32 {
        match self.is_compressed() {
            true => self.whole_length,
            false => self.stored_length,
        }
    }

    /// Returns the checksum of the whole extent before it was compressed.
    pub fn content_crc32c(&self) -> u32 {
        match self.is_compressed() {
            true => self.whole_crc32c,
            false => self.crc32c,
        }
    }

    /// Returns how many of the stored bytes hold the part that the file uses. Without compression this is `length`.
    pub fn stored_share(&self) -> u64 {
        let share = u64::from(self.stored_length) * u64::from(self.length);
        share / u64::from(self.content_length().max(1))
    }

    /// Returns a reference to all stored bytes of the extent, which says nothing about their codec.
    pub fn as_stored(&self) -> ExtentRef {
        ExtentRef {
            codec: Codec::None as i32,
            whole_length: 0,
            whole_crc32c: 0,
            skip: 0,
            length: self.stored_length,
            ..*self
        }
    }

    /// Checks that these are all stored bytes of the extent.
    ///
    /// # Errors
    /// [`Code::Corrupt`] if their length or their checksum differs from the reference.
    pub fn check_stored(&self, bytes: &[u8]) -> Result<(), Refusal> {
        let crc32c = crate::crc32c::crc32c(bytes);
        if (bytes.len(), crc32c) == (self.stored_length as usize, self.crc32c) {
            return Ok(());
        }
        let id = self.extent.unwrap_or_default();
        let what = format!("extent {}/{}", id.session, id.counter);
        let why = format!(
            "it has {} bytes with the checksum {crc32c:08x}, and its record says {} bytes with {:08x}",
            bytes.len(),
            self.stored_length,
            self.crc32c
        );
        Err(Refusal::new(Code::Corrupt, what, why))
    }

    /// Returns the reference as a client sees it that decodes codecs up to `codecs`.
    pub fn for_client(&self, codecs: u32) -> ExtentRef {
        if u32::try_from(self.codec).is_ok_and(|codec| codec <= codecs) {
            return *self;
        }
        ExtentRef {
            extent: self.extent.map(ExtentId::marked),
            stored_length: self.whole_length,
            crc32c: self.whole_crc32c,
            codec: Codec::None as i32,
            whole_length: 0,
            whole_crc32c: 0,
            ..*self
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_read_as_they_are_written() {
        for codec in [Codec::None, Codec::Zstd, Codec::Lz4] {
            assert_eq!(Codec::by_name(codec.name()), Ok(codec));
            assert!(codec as u32 <= KNOWN);
        }
        assert_eq!(Codec::by_name("ZSTD"), Ok(Codec::Zstd));
        assert!(Codec::by_name("gzip").is_err());
    }

    #[test]
    fn a_client_without_the_codec_sees_an_extent_without_codec() {
        let id = ExtentId {
            session: 7,
            counter: 3,
        };
        let extent = ExtentRef {
            extent: Some(id),
            group: 5,
            generation: 1,
            stored_length: 100,
            crc32c: 11,
            skip: 20,
            length: 200,
            codec: Codec::Zstd as i32,
            storage_class: 0,
            whole_length: 1000,
            whole_crc32c: 12,
        };
        assert_eq!(extent.stored_share(), 20);
        assert_eq!(extent.for_client(KNOWN), extent);
        let seen = extent.for_client(0);
        assert_eq!((seen.content_length(), seen.content_crc32c()), (1000, 12));
        assert_eq!((seen.stored_length, seen.crc32c), (1000, 12));
        assert_eq!((seen.skip, seen.length, seen.group), (20, 200, 5));
        assert_eq!(seen.extent.and_then(ExtentId::to_decode), Some(id));
        assert_eq!(id.to_decode(), None);
        let plain = extent.as_stored();
        assert_eq!((plain.content_length(), plain.length), (100, 100));
        assert_eq!((plain.for_client(0), plain.stored_share()), (plain, 100));
    }
}
