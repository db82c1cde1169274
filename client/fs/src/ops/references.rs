//! Follows the rows that lead from directories to extents, in all versions that can still be read (FOLD-B18).

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use dfs_wire::v1::answer::Body;
use dfs_wire::v1::lookup::Rows;
use dfs_wire::v1::request::Op;
use dfs_wire::{Code, Refusal, v1};

use crate::fs::Fs;
use crate::ops::unexpected_answer;

/// The number of lookups in one request. An answer has room for about as many.
const LOOKUPS_MAX: usize = 1024;
/// The end of something that has not ended.
pub(super) const NEVER: u64 = u64::MAX;

/// The session and the counter in the id of an extent.
pub(super) type ExtentKey = (u64, u64);

pub(super) fn key_of(extent: &v1::ExtentSize) -> ExtentKey {
    let id = extent.id.unwrap_or_default();
    (id.session, id.counter)
}

/// Returns the LSN at which a row was superseded or a hold was released, or [`NEVER`].
pub(super) fn end_of(row: &v1::Referrer) -> u64 {
    match row.until_lsn {
        0 => NEVER,
        lsn => lsn,
    }
}

/// The rows to read.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Lookup {
    Entries(u64),
    Name(u64, Bytes),
    /// The row that all names of a file share.
    Shared(u64),
    Chunks(u64),
    Holds(ExtentKey),
    RemovedDirectories,
}

impl Lookup {
    fn to_wire(&self) -> v1::Lookup {
        let rows = Some(match *self {
            Lookup::Entries(inode) => Rows::EntriesOf(inode),
            Lookup::Name(inode, _) | Lookup::Shared(inode) => Rows::NameIn(inode),
            Lookup::Chunks(content) => Rows::ChunksOf(content),
            Lookup::Holds((session, counter)) => Rows::HoldsOn(v1::ExtentId { session, counter }),
            Lookup::RemovedDirectories => Rows::RemovedDirectories(true),
        });
        let name = match self {
            Lookup::Name(_, name) => name.clone(),
            _ => Bytes::new(),
        };
        v1::Lookup { rows, name }
    }
}

/// The lookups that are still to do. Each has a value of the caller, and the LSNs at which a path led to its rows.
pub(super) struct Pending<T>(BTreeMap<(Lookup, T), Vec<Range<u64>>>);

impl<T: Ord> Pending<T> {
    pub(super) fn new() -> Pending<T> {
        Pending(BTreeMap::new())
    }

    pub(super) fn add(&mut self, lookup: Lookup, value: T, lsns: Range<u64>) {
        let known = self.0.entry((lookup, value)).or_default();
        // The versions of a row come one after the other, so most of them join the last range.
        match known.last_mut() {
            Some(last) if last.start <= lsns.end && lsns.start <= last.end => {
                *last = last.start.min(lsns.start)..last.end.max(lsns.end);
            }
            _ => known.push(lsns),
        }
    }
}

impl Fs {
    /// Calls `each` for the rows of the lookups, with the LSNs at which both the row and the path to it existed. `each`
    /// may add further lookups. Returns the floor.
    pub(super) async fn follow_rows<T: Ord>(
        &self,
        tree: u64,
        mut pending: Pending<T>,
        mut each: impl FnMut(&T, &v1::Referrer, Range<u64>, &mut Pending<T>),
    ) -> Result<u64, Refusal> {
        let mut floor = 0;
        while !pending.0.is_empty() {
            let level: Vec<_> = std::mem::take(&mut pending.0).into_iter().collect();
            let (mut done, mut cursor) = (0, Bytes::new());
            while done < level.len() {
                let asked = &level[done..level.len().min(done + LOOKUPS_MAX)];
                let lookups = asked.iter().map(|((lookup, _), _)| lookup.to_wire());
                let request = v1::ReferencesRequest {
                    tree,
                    lookups: lookups.collect(),
                    cursor,
                };
                let answer = self.references(request).await?;
                for row in &answer.found {
                    let of = asked.get(row.lookup as usize);
                    let ((_, value), ranges) = of.ok_or_else(|| unexpected_answer(WHAT))?;
                    for lsns in ranges {
                        let both = lsns.start.max(row.made_lsn)..lsns.end.min(end_of(row));
                        if !both.is_empty() {
                            each(value, row, both, &mut pending);
                        }
                    }
                }
                done += answer.done as usize;
                (cursor, floor) = (answer.cursor, answer.floor_lsn);
            }
        }
        Ok(floor)
    }

    async fn references(&self, request: v1::ReferencesRequest) -> Result<v1::References, Refusal> {
        let asked = self.ask(WHAT, Op::References(request), |body| match body {
            Body::References(references) => Some(references),
            _ => None,
        });
        match asked.await {
            Ok(answer) => Ok(answer.value),
            Err(refusal) if refusal.code() == Code::Mismatch => {
                let v1::Refusal { why, advice, .. } = refusal.into_wire();
                Err(Refusal::new(Code::State, "cannot sum up the history", why).advice(advice))
            }
            Err(refusal) => Err(refusal),
        }
    }
}

const WHAT: &str = "the use of space";
