//! Checks what the device holds, and not a copy in memory: all written bytes of a segment, or single entries.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use dfs_env::{Disk, DiskFile, OpenMode};
use zerocopy::FromBytes;

use crate::cipher::Decrypter;
use crate::file::Live;
use crate::layout::{
    BATCH_HEADER_BYTES, BATCH_MAGIC, BatchHeader, DATA_AT, ENTRY_HEADER_BYTES, EntryHeader,
    MARK_AT, MARK_OFFSET, SEGMENT_HEADER_AT, SegmentHeader, crc32c,
};
use crate::reader::{ReadError, Reader, entry_if_intact};
use crate::walk::{Step, Walk, Window};
use crate::{Damage, Entry, Position};

/// The check of a segment ends after this many flaws.
const FLAWS_MAX: usize = 1024;
/// The size of a header of a segment or a batch, and of the pieces in which the front pages are checked.
const PIECE_BYTES: u64 = BATCH_HEADER_BYTES as u64;

/// Bytes of a file that differ from what was written.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Flaw {
    /// Empty if there is no file.
    pub offsets: Range<u64>,
    /// The part of the stream whose entries cannot be read any more.
    pub lost: Option<Damage>,
    pub why: &'static str,
}

impl Flaw {
    fn at(offsets: Range<u64>, why: &'static str) -> Flaw {
        let lost = None;
        Flaw { offsets, lost, why }
    }
}

/// The result for one segment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Verified {
    /// The name on the disk; empty if the segment was missing when the stream was opened.
    pub file: String,
    pub positions: Range<Position>,
    pub flaws: Vec<Flaw>,
    /// The stream ended in this segment when the check began.
    pub is_last: bool,
}

impl Reader {
    /// Checks the whole segment that contains a position, up to the durable end of the stream. A position that is released
    /// means the first segment. Returns `None` beyond the end.
    pub async fn verify(&self, disk: &dyn Disk, at: Position) -> io::Result<Option<Verified>> {
        let (located, end, missing) = {
            let stream = self.stream.read();
            let at = at.0.max(stream.kept_from);
            if at >= stream.end {
                return Ok(None);
            }
            let first = stream.segments.first();
            let first = first.map_or(stream.end, |live| live.header.base.get());
            let missing = Position(stream.kept_from)..Position(first);
            (stream.locate(at), stream.end, missing)
        };
        let (file, positions, mut flaws) = match located {
            Some((live, limit)) => {
                let positions = Position(live.header.base.get())..Position(limit);
                let flaws = check_file(disk, &live, limit, end).await?;
                (live.name.clone(), positions, flaws)
            }
            None => {
                let flaw = Flaw {
                    lost: Some(missing.clone()),
                    ..Flaw::at(0..0, "the oldest files are missing")
                };
                (String::new(), missing, vec![flaw])
            }
        };
        if self.start() >= positions.end {
            flaws.clear(); // the segment was released during the check, and its file may be in use again
        }
        Ok(Some(Verified {
            file,
            is_last: positions.end.0 >= end,
            positions,
            flaws,
        }))
    }

    /// Returns the name of the file that has a position, and the offset in it.
    pub fn place(&self, at: Position) -> Result<(String, u64), ReadError> {
        let (live, _) = self.locate(at)?;
        Ok((live.name.clone(), live.header.file_offset(at.0)))
    }

    /// Returns a reader for entries that are durable now. It reads ahead, so ask for them in ascending order.
    pub fn on_device(&self) -> DeviceReader {
        DeviceReader {
            decrypter: Decrypter::new(self.stream.read().keys.clone()),
            reader: self.clone(),
            window: None,
        }
    }
}

/// The file is opened again, because somebody may have removed or replaced the one that the stream has open.
async fn check_file(disk: &dyn Disk, live: &Live, limit: u64, end: u64) -> io::Result<Vec<Flaw>> {
    let file = match disk.open(&live.name, OpenMode::Existing).await {
        Err(e) if e.kind() == io::ErrorKind::NotFound => {
            return Ok(vec![Flaw::at(0..0, "the file is missing")]);
        }
        opened => opened?,
    };
    let mut flaws = check_front(&live.header, &file).await?;
    if !flaws.is_empty() {
        // The writer overwrites the mark and the headers, and a read at that moment may see half of it.
        let again = check_front(&live.header, &file).await?;
        flaws.retain(|flaw| again.contains(flaw));
    }
    let reopened = Live {
        trusted: live.trusted,
        ..Live::new(live.name.clone(), live.header, file, live.len)
    };
    let mut walk = Walk::closed(&reopened, limit).on_device();
    check_batches(&live.header, &mut walk, limit, &mut flaws).await?;
    if limit < end {
        flaws.extend(check_footer(&live.header, walk.window(), limit).await?);
    }
    Ok(flaws)
}

async fn check_front(segment: &SegmentHeader, file: &Arc<dyn DiskFile>) -> io::Result<Vec<Flaw>> {
    let mut window = Window::on_device(file.clone());
    let front = window.get(0, DATA_AT as usize).await?;
    let is_own = |copy: SegmentHeader| copy.number == segment.number && copy.salt == segment.salt;
    let mut flaws = Vec::new();
    for at in (0..DATA_AT).step_by(PIECE_BYTES as usize) {
        let piece = front.get(at as usize..(at + PIECE_BYTES) as usize);
        let piece = piece.unwrap_or_default();
        let (is_intact, why) = if SEGMENT_HEADER_AT.contains(&at) {
            let copy = SegmentHeader::decode(piece).ok().flatten();
            (copy.is_some_and(is_own), "a copy of the header is damaged")
        } else if at == MARK_AT {
            let mark = BatchHeader::decode(piece, segment, MARK_OFFSET);
            (mark.is_some() || is_zeros(piece), "the mark is damaged")
        } else {
            (is_zeros(piece), "unused bytes are not zero")
        };
        if !is_intact {
            flaws.push(Flaw::at(at..at + PIECE_BYTES, why));
        }
    }
    Ok(flaws)
}

fn is_zeros(bytes: &[u8]) -> bool {
    bytes.iter().all(|byte| *byte == 0)
}

async fn check_batches(
    segment: &SegmentHeader,
    walk: &mut Walk,
    limit: u64,
    flaws: &mut Vec<Flaw>,
) -> io::Result<()> {
    while flaws.len() < FLAWS_MAX {
        match walk.next().await? {
            Step::Batch(header, _) => {
                flaws.extend(check_padding(segment, walk.window(), &header).await?);
            }
            Step::Bad(bad, _) => flaws.push(Flaw {
                offsets: segment.file_offset(bad.start)..segment.file_offset(bad.end),
                lost: Some(Position(bad.start)..Position(bad.end)),
                why: "a checksum does not match",
            }),
            Step::End { .. } => return Ok(()),
        }
    }
    let (from, to) = (flaws[FLAWS_MAX - 1].offsets.end, segment.file_offset(limit));
    let why = "the file has too much damage, and this part was not read";
    flaws.push(Flaw::at(from..to, why));
    Ok(())
}

/// No checksum covers the zeros after a body.
async fn check_padding(
    segment: &SegmentHeader,
    window: &mut Window,
    header: &BatchHeader,
) -> io::Result<Option<Flaw>> {
    let offset = segment.file_offset(header.offset.get());
    let from = offset + PIECE_BYTES + u64::from(header.body_bytes.get());
    let to = offset + header.batch_bytes();
    let padding = window.get(from, (to - from) as usize).await?;
    Ok((!is_zeros(&padding)).then(|| Flaw::at(from..to, "unused bytes are not zero")))
}

/// A segment may have no footer, and other bytes in its place. So a header counts as a damaged one only if most of it fits.
async fn check_footer(
    segment: &SegmentHeader,
    window: &mut Window,
    position: u64,
) -> io::Result<Option<Flaw>> {
    let (offset, why) = (segment.file_offset(position), "the index is damaged");
    let head = window.get(offset, BATCH_HEADER_BYTES).await?;
    let Some(footer) = BatchHeader::decode(&head, segment, position) else {
        let Ok((found, _)) = BatchHeader::read_from_prefix(&head) else {
            return Ok(None);
        };
        let fits = [
            found.magic == BATCH_MAGIC,
            found.segment == segment.number,
            found.offset.get() == position,
            found.salt == segment.salt,
        ];
        let is_damaged = fits.iter().filter(|fits| **fits).count() >= 3;
        return Ok(is_damaged.then(|| Flaw::at(offset..offset + PIECE_BYTES, why)));
    };
    if !footer.is_footer() {
        return Ok(None);
    }
    let len = footer.body_bytes.get() as usize;
    let body = window.get(offset + PIECE_BYTES, len).await?;
    if footer.body_crc.get() != crc32c([&body[..]]) {
        return Ok(Some(Flaw::at(offset..offset + footer.batch_bytes(), why)));
    }
    check_padding(segment, window, &footer).await
}

/// Reads entries like [`Reader::read`], but from the device.
pub struct DeviceReader {
    reader: Reader,
    decrypter: Decrypter,
    /// The number of the segment that was read last, and a part of its file.
    window: Option<(u64, Window)>,
}

impl DeviceReader {
    pub async fn read(&mut self, at: Position) -> Result<Entry, ReadError> {
        let (live, limit) = self.reader.locate(at)?;
        let (number, offset) = (live.header.number.get(), live.header.file_offset(at.0));
        self.window.take_if(|window| window.0 != number);
        let open = || (number, Window::on_device(live.file.clone()));
        let (_, window) = self.window.get_or_insert_with(open);
        let head = window.get(offset, ENTRY_HEADER_BYTES).await?;
        let header = EntryHeader::read_from_bytes(&head).ok();
        let header = header.filter(|header| u64::from(header.len.get()) < limit - at.0);
        let mut entry = None;
        if let Some(header) = header {
            let offset = offset + ENTRY_HEADER_BYTES as u64;
            let bytes = window.get(offset, header.len.get() as usize).await?;
            if let Some(stored) = entry_if_intact(&header, at.0, bytes) {
                entry = self.decrypter.decrypt(at.0, stored)?;
            }
        }
        self.reader.locate(at)?; // the segment may have been released, and its file used again
        entry.ok_or(ReadError::Corrupt { at })
    }
}
