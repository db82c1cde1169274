//! Reads a range of a file as a stream of bytes and holes, in order, and loads some extents ahead.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use dfs_env::Task;
use dfs_rpc::access::capability::Finder;
use dfs_rpc::trace::carried;
use dfs_wire::contents::patched;
use dfs_wire::crc32c::crc32c;
use dfs_wire::{Code, Refusal, v1};
use futures::stream::{self, BoxStream, StreamExt};
use futures::{FutureExt, TryFutureExt};
use tokio::sync::OwnedSemaphorePermit;

use crate::extents::{Extents, Shared, stopped};
use crate::fragments::Fragments;
use crate::hole::{Part, Parts, filled};
use crate::load::Piece;
use crate::plain::{load, memory_of};

/// The number of extents of one file that are loaded ahead: enough to keep one member busy.
const AHEAD_MAX: usize = 3;

/// Successive extents of a file, with everything that is needed to read them.
#[derive(Clone, Copy)]
pub struct FilePart<'a> {
    /// The offset in the file at which the first extent begins.
    pub offset: u64,
    pub extents: &'a [v1::ExtentRef],
    /// The patches of the file (FOLD-W6).
    pub patches: &'a [v1::Patch],
    pub capabilities: &'a [Bytes],
}

impl Extents {
    /// Reads the bytes `range` of the file that consists of `extents`, in file order. Ignores the part of the range
    /// that lies beyond the end of the file. Nothing follows a refusal (EXTENTS-R2).
    pub fn read(
        &self,
        extents: &[v1::ExtentRef],
        range: Range<u64>,
    ) -> BoxStream<'static, Result<Bytes, Refusal>> {
        filled(self.read_parts(extents, range, None))
    }

    /// Like [`Extents::read`], but returns holes as holes, so that long ones cost nothing. `file`: the path of the
    /// file, for the advice on how to repair it.
    pub fn read_parts(
        &self,
        extents: &[v1::ExtentRef],
        range: Range<u64>,
        file: Option<&str>,
    ) -> Parts {
        self.read_with(extents, &[], range, file)
    }

    /// Does the same with the capabilities that a materializer has sent with these extents. The stream ends with
    /// `Denied` when they have expired (EXTENTS-C1), and with `Corrupt` at a patch.
    pub fn read_with(
        &self,
        extents: &[v1::ExtentRef],
        capabilities: &[Bytes],
        range: Range<u64>,
        file: Option<&str>,
    ) -> Parts {
        let part = FilePart {
            offset: 0,
            extents,
            patches: &[],
            capabilities,
        };
        self.read_part(part, range, file)
    }

    /// Does the same for a file that may have patches. `range` counts from the beginning of the file.
    pub fn read_part(&self, part: FilePart<'_>, range: Range<u64>, file: Option<&str>) -> Parts {
        let within = range.start.saturating_sub(part.offset)..range.end.saturating_sub(part.offset);
        let is_intact = |patch: &&v1::Patch| crc32c(&patch.data) == patch.crc32c;
        let reading = Reading {
            shared: self.shared.clone(),
            file: file.map(Arc::from),
            pieces: pieces(part.extents, part.capabilities, within),
            offset: range.start.max(part.offset),
            patches: part.patches.iter().filter(is_intact).cloned().collect(),
            coming: VecDeque::new(),
            ready: VecDeque::new(),
        };
        let read = stream::try_unfold(reading, |mut reading| async move {
            Ok(reading.next().await?.map(|part| (part, reading)))
        });
        read.boxed()
    }
}

/// Returns the pieces of extents that make up `range`.
fn pieces(extents: &[v1::ExtentRef], capabilities: &[Bytes], range: Range<u64>) -> VecDeque<Piece> {
    let mut finder = Finder::new(capabilities);
    let mut pieces = VecDeque::new();
    let mut at = 0u64;
    for extent in extents {
        let length = u64::from(extent.length);
        let from = range.start.clamp(at, at + length) - at;
        let to = range.end.clamp(at, at + length) - at;
        if from < to {
            pieces.push_back(Piece {
                extent: *extent,
                offset: extent.skip + from as u32,
                length: (to - from) as u32,
                shard: 0,
                capability: extent.extent.map(|id| finder.find(id)).unwrap_or_default(),
            });
        }
        at += length;
    }
    pieces
}

struct Reading {
    shared: Arc<Shared>,
    file: Option<Arc<str>>,
    pieces: VecDeque<Piece>,
    /// The offset in the file of the first of `pieces`.
    offset: u64,
    patches: Vec<v1::Patch>,
    coming: VecDeque<Coming>,
    ready: VecDeque<Part>,
}

enum Coming {
    Loading(Loading),
    /// This many zeros, which are not stored.
    Hole(u32),
    /// These bytes of the file, which are in a patch.
    Patch(Range<u64>),
}

struct Loading {
    task: Task<Result<Vec<Part>, Refusal>>,
    /// `None` for the piece that the reader needs now (EXTENTS-R3).
    _ahead: Option<OwnedSemaphorePermit>,
}

impl Reading {
    async fn next(&mut self) -> Result<Option<Part>, Refusal> {
        loop {
            if let Some(part) = self.ready.pop_front() {
                return Ok(Some(part));
            }
            if let Some(piece) = self.take_only() {
                let load = load(self.shared.clone(), piece, self.file.clone());
                self.ready = parts(Box::pin(load).await?).into();
                continue;
            }
            self.start();
            match self.coming.front_mut() {
                None => return Ok(None),
                Some(Coming::Hole(zeros)) => {
                    let hole = Part::Hole(u64::from(*zeros));
                    self.coming.pop_front();
                    return Ok(Some(hole));
                }
                Some(Coming::Patch(range)) => {
                    let bytes = patched(&self.patches, range.clone());
                    let bytes = bytes.ok_or_else(|| lacks_patch(self.file.as_deref(), range))?;
                    self.coming.pop_front();
                    return Ok(Some(Part::Bytes(bytes)));
                }
                Some(Coming::Loading(first)) => {
                    let loaded = (&mut first.task).await;
                    self.coming.pop_front();
                    self.ready = loaded.map_err(|_| stopped())??.into();
                }
            }
        }
    }

    /// Returns the last piece if nothing is being loaded. It needs no task of its own, because the reader waits for it.
    fn take_only(&mut self) -> Option<Piece> {
        let is_only = self.coming.is_empty() && self.pieces.len() == 1;
        self.pieces
            .pop_front_if(|piece| is_only && piece.extent.extent.is_some())
    }

    fn start(&mut self) {
        while self.coming.len() <= AHEAD_MAX {
            let Some(piece) = self.pieces.front() else {
                return;
            };
            let end = self.offset + u64::from(piece.length);
            if piece.extent.extent.is_none() {
                self.coming.push_back(match piece.extent.is_patch() {
                    true => Coming::Patch(self.offset..end),
                    false => Coming::Hole(piece.length),
                });
                self.offset = end;
                self.pieces.pop_front();
                continue;
            }
            let fragments = Fragments::first_of(&self.pieces);
            let ahead = if self.coming.is_empty() {
                None
            } else {
                let memory = fragments.as_ref().map(Fragments::memory);
                match self.shared.try_ahead(memory.unwrap_or(memory_of(piece))) {
                    Some(permit) => Some(permit),
                    None => return,
                }
            };
            let (shared, file) = (self.shared.clone(), self.file.clone());
            let count = fragments.as_ref().map_or(1, Fragments::pieces);
            let load = match fragments {
                Some(fragments) => fragments.load(shared, file).boxed(),
                None => load(shared, piece.clone(), file).map_ok(parts).boxed(),
            };
            let taken = self.pieces.drain(..count);
            self.offset += taken.map(|piece| u64::from(piece.length)).sum::<u64>();
            self.coming.push_back(Coming::Loading(Loading {
                task: self.shared.env.spawn("load-extent", carried(load)),
                _ahead: ahead,
            }));
        }
    }
}

impl Drop for Reading {
    fn drop(&mut self) {
        for coming in &self.coming {
            if let Coming::Loading(loading) = coming {
                loading.task.abort();
            }
        }
    }
}

fn lacks_patch(file: Option<&str>, range: &Range<u64>) -> Refusal {
    let why = format!(
        "its bytes from {} on are stored in its entry, and did not arrive intact",
        range.start
    );
    Refusal::new(Code::Corrupt, file.unwrap_or("a file"), why).advice("Read it again")
}

fn parts(loaded: Vec<Bytes>) -> Vec<Part> {
    loaded.into_iter().map(Part::Bytes).collect()
}
