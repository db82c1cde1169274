//! Finds segment files on the disk, and reads and writes their headers.

use std::io;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use dfs_env::{Disk, DiskFile, OpenMode};
use zerocopy::IntoBytes;

use crate::layout::{
    BATCH_HEADER_BYTES, BatchHeader, DATA_AT, MARK_AT, MARK_OFFSET, SEGMENT_HEADER_AT,
    SEGMENT_HEADER_BYTES, SegmentHeader, UnknownVersion,
};
use crate::walk::read_salvaging;

/// A file that begins with this many zeros counts as never used.
const BLANK_BYTES: usize = 64 << 10;
/// A comparison with this is much faster than a loop over the bytes.
static BLANK: [u8; BLANK_BYTES] = [0; BLANK_BYTES];
pub(crate) const SUFFIX: &str = ".segment";

/// A file with a header, which is part of the stream.
pub(crate) struct Live {
    pub(crate) name: String,
    pub(crate) header: SegmentHeader,
    pub(crate) file: Arc<dyn DiskFile>,
    /// Less than `header.file_bytes` after its unused end was cut off.
    pub(crate) len: u64,
    /// If the next segment is missing, only positions below this one are known to belong to the stream.
    pub(crate) trusted: u64,
}

impl Live {
    pub(crate) fn new(
        name: String,
        header: SegmentHeader,
        file: Arc<dyn DiskFile>,
        len: u64,
    ) -> Live {
        let trusted = u64::MAX;
        Live {
            name,
            header,
            file,
            len,
            trusted,
        }
    }
}

/// A file that is reserved for the next segment.
#[derive(Clone)]
pub(crate) struct Spare {
    pub(crate) name: String,
    pub(crate) file: Arc<dyn DiskFile>,
    pub(crate) len: u64,
    /// Zeros were written up to here. This is less than `len` if the program ended early, or the file was needed sooner.
    pub(crate) written: u64,
}

impl Spare {
    pub(crate) fn is_finished(&self) -> bool {
        self.written >= self.len
    }
}

/// The files in the directory of a stream.
#[derive(Default)]
pub(crate) struct Found {
    pub(crate) live: Vec<Live>,
    pub(crate) blank: Vec<Spare>,
    /// Files without a header that are not blank.
    pub(crate) unknown: Vec<String>,
    pub(crate) next_id: u64,
}

/// Returns the name of the file with this id.
pub(crate) fn name_of(dir: &str, id: u64) -> String {
    format!("{dir}/{id:08}{SUFFIX}")
}

fn id_of(dir: &str, name: &str) -> Option<u64> {
    let id = name
        .strip_prefix(dir)?
        .strip_prefix('/')?
        .strip_suffix(SUFFIX)?;
    id.parse().ok()
}

/// The reason why the directory could not be read.
pub(crate) enum FindError {
    Io(io::Error),
    Version(String, UnknownVersion),
}

impl From<io::Error> for FindError {
    fn from(e: io::Error) -> FindError {
        FindError::Io(e)
    }
}

/// Opens every segment file of a stream.
pub(crate) async fn find(disk: &dyn Disk, dir: &str) -> Result<Found, FindError> {
    let mut found = Found {
        next_id: 1,
        ..Found::default()
    };
    for info in disk.list().await? {
        let Some(id) = id_of(dir, &info.name) else {
            continue;
        };
        found.next_id = found.next_id.max(id + 1);
        let file = disk.open(&info.name, OpenMode::Existing).await?;
        let (name, len) = (info.name, info.len);
        let front = read_salvaging(&*file, 0, BLANK_BYTES).await?;
        match newest_copy(&front).map_err(|version| FindError::Version(name.clone(), version))? {
            Some(header) => found.live.push(Live::new(name, header, file, len)),
            None if front[..] == BLANK[..front.len()] => {
                let written = file.zeros_written().await?;
                found.blank.push(Spare {
                    name,
                    file,
                    len,
                    written,
                });
            }
            None => found.unknown.push(name),
        }
    }
    found
        .live
        .sort_by_key(|live| std::cmp::Reverse(live.header.number.get()));
    Ok(found)
}

/// Returns the copy of the header that was written last. If both have the same number, it is the one with the higher
/// `kept_from`, which only grows. An older use of the file has a lower number.
pub(crate) fn newest_copy(front: &[u8]) -> Result<Option<SegmentHeader>, UnknownVersion> {
    let mut newest: Option<SegmentHeader> = None;
    for at in SEGMENT_HEADER_AT {
        let Some(copy) = front.get(at as usize..at as usize + SEGMENT_HEADER_BYTES) else {
            continue;
        };
        let age = |header: &SegmentHeader| (header.number.get(), header.kept_from.get());
        if let Some(header) = SegmentHeader::decode(copy)?
            && newest.is_none_or(|newest| age(&newest) < age(&header))
        {
            newest = Some(header);
        }
    }
    Ok(newest)
}

/// Returns the two pages at the front of a segment.
pub(crate) fn front_pages(header: &SegmentHeader) -> Bytes {
    let mut pages = BytesMut::zeroed(DATA_AT as usize);
    for at in SEGMENT_HEADER_AT {
        pages[at as usize..at as usize + SEGMENT_HEADER_BYTES].copy_from_slice(header.as_bytes());
    }
    pages.freeze()
}

/// Writes the mark to its own place, without a sync. Everything below `synced_through` must already be synced (SEGMENT-S2).
pub(crate) async fn write_mark(
    file: &dyn DiskFile,
    segment: &SegmentHeader,
    synced_through: u64,
) -> io::Result<()> {
    let mark = BatchHeader::new(segment, MARK_OFFSET, synced_through).sealed();
    let mark = vec![Bytes::copy_from_slice(mark.as_bytes())];
    file.write_at(MARK_AT, mark).await
}

/// Reads the mark from its own place. Returns `None` if it is damaged, belongs to an earlier use of the file, or was
/// never written.
pub(crate) async fn read_mark(
    file: &dyn DiskFile,
    segment: &SegmentHeader,
) -> io::Result<Option<u64>> {
    let place = read_salvaging(file, MARK_AT, BATCH_HEADER_BYTES).await?;
    let mark = BatchHeader::decode(&place, segment, MARK_OFFSET);
    Ok(mark.map(|mark| mark.synced_through.get()))
}
