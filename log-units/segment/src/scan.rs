//! Reads everything that is kept in order, and reports damaged parts.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::RwLock;

use crate::cipher::Decrypter;
use crate::layout::{BatchHeader, entry_bytes, is_appended};
use crate::reader::Stream;
use crate::walk::{Step, Walk, entries};
use crate::{Damage, Entry, Position};

/// A result of a scan.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Scanned {
    Entry(Position, Entry),
    /// The data in this range is damaged. The range has everything between two intact batches.
    Corrupt(Damage),
}

/// A running scan. Entries share the memory of the data that was read ahead (256 KiB), so copy those that you keep.
pub struct Scan {
    stream: Arc<RwLock<Stream>>,
    /// The lowest position that the caller wants.
    from: u64,
    /// The position that the scan has reached.
    at: u64,
    walk: Option<(Walk, u64)>,
    ready: VecDeque<Scanned>,
    decrypter: Decrypter,
}

impl Scan {
    pub(crate) fn new(stream: Arc<RwLock<Stream>>, from: Position) -> Scan {
        let from = from.0.max(stream.read().kept_from);
        let decrypter = Decrypter::new(stream.read().keys.clone());
        Scan {
            stream,
            from,
            at: from,
            walk: None,
            ready: VecDeque::new(),
            decrypter,
        }
    }

    /// Returns the next entry or damage. At the end it returns `None`; a later call may find more.
    pub async fn next(&mut self) -> io::Result<Option<Scanned>> {
        loop {
            if let Some(ready) = self.ready.pop_front() {
                return Ok(Some(ready));
            }
            if self.walk.is_none() && !self.enter_segment() {
                return Ok(self.ready.pop_front());
            }
            let Some((walk, limit)) = &mut self.walk else {
                continue;
            };
            match walk.next().await? {
                Step::Batch(header, body) => {
                    self.at = header.offset.get() + header.batch_bytes();
                    self.take(&header, &body)?;
                }
                Step::Bad(bad, _) => {
                    self.at = bad.end;
                    let from = bad.start.max(self.from);
                    if from < bad.end {
                        let damage = Position(from)..Position(bad.end);
                        self.ready.push_back(Scanned::Corrupt(damage));
                    }
                }
                Step::End { .. } => {
                    self.at = self.at.max(*limit);
                    self.walk = None;
                }
            }
        }
    }

    /// Makes the wanted entries of an intact batch ready.
    fn take(&mut self, header: &BatchHeader, body: &Bytes) -> io::Result<()> {
        for (at, kind, bytes) in entries(header, body) {
            if at < self.from || !is_appended(kind) {
                continue;
            }
            let end = at + entry_bytes(bytes.len()) as u64;
            let scanned = match self.decrypter.decrypt(at, Entry { kind, bytes })? {
                Some(entry) => Scanned::Entry(Position(at), entry),
                None => Scanned::Corrupt(Position(at)..Position(end)),
            };
            self.ready.push_back(scanned);
        }
        Ok(())
    }

    /// Begins to read the segment that contains `at`. Returns false at the end of the stream.
    fn enter_segment(&mut self) -> bool {
        let stream = self.stream.read();
        self.at = self.at.max(stream.kept_from);
        if self.at >= stream.end {
            return false;
        }
        if let Some((live, limit)) = stream.locate(self.at) {
            let walk = Walk::closed(&live, limit);
            // Inside a segment, only the end of a batch is a valid place to continue. `at` is such a place, unless
            // the caller has chosen it.
            let walk = if self.at > self.from {
                walk.from(self.at)
            } else {
                walk
            };
            self.walk = Some((walk, limit));
            return true;
        }
        let next = stream
            .segments
            .first()
            .map_or(stream.end, |live| live.header.base.get());
        self.ready
            .push_back(Scanned::Corrupt(Position(self.at)..Position(next)));
        self.at = next;
        true
    }
}
