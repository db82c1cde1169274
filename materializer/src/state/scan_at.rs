//! A range of head as it was at an LSN. For the present, this only reads head. For the past, head and history are
//! merged.
use super::keys;
use super::rows::{self, Row};
use crate::view::{Keyspace, Read, Scan, ViewError};
use bytes::Bytes;
use std::iter::Peekable;

/// After this many bytes of versions of one key, the rest is skipped. A new scan may cost a round trip to another store.
const VERSIONS_BYTES_MAX: usize = if cfg!(test) { 1 << 10 } else { 256 << 10 };
/// Reading a row costs as much as this many further bytes.
const ROW_BYTES: usize = 256;

/// Pairs of a key of head and its version, in ascending order of the keys.
pub(crate) type ScanAt<'a> = Box<dyn Iterator<Item = Result<(Bytes, Row<Bytes>), ViewError>> + 'a>;

/// Returns the current rows of [`from`, `to`).
pub(crate) fn now<'a>(read: &'a dyn Read, from: &[u8], to: &[u8]) -> ScanAt<'a> {
    Box::new(read.scan(Keyspace::Head, from, to).map(|item| {
        let (key, row) = item?;
        Ok((key, rows::split(&row)?))
    }))
}

/// Returns the rows of [`from`, `to`) as they were at `lsn`.
pub(crate) fn past<'a>(read: &'a dyn Read, from: &[u8], to: &[u8], lsn: u64) -> ScanAt<'a> {
    let head = read.scan(Keyspace::Head, from, to).peekable();
    let history = read.scan(Keyspace::History, from, to).peekable();
    Box::new(Past {
        read,
        to: to.to_vec(),
        head,
        history,
        lsn,
    })
}

/// Returns the superseded rows of [`from`, `to`) that were made up to `lsn`. It skips long runs of newer ones.
pub(crate) fn versions_until<'a>(
    read: &'a dyn Read,
    space: Keyspace,
    from: &[u8],
    to: &[u8],
    lsn: u64,
) -> Scan<'a> {
    let (mut versions, to) = (read.scan(space, from, to), to.to_vec());
    let mut next = move || {
        let (mut last, mut bytes) = (Bytes::new(), 0);
        while let Some((at, row)) = versions.next().transpose()? {
            let (key, made) = split_history(&at)?;
            if made <= lsn {
                return Ok(Some((at, row)));
            }
            if key != last {
                (last, bytes) = (at.slice_ref(key), 0);
            }
            bytes += cost_of(&row);
            if bytes > VERSIONS_BYTES_MAX {
                versions = read.scan(space, &keys::history(key, lsn), &to);
            }
        }
        Ok(None)
    };
    Box::new(std::iter::from_fn(move || next().transpose()))
}

/// Returns the work of reading a row, in bytes.
pub(crate) fn cost_of(row: &[u8]) -> usize {
    row.len() + ROW_BYTES
}

/// A key, with its version if there was one at the LSN.
type Stepped = (Bytes, Option<Row<Bytes>>);

struct Past<'a> {
    read: &'a dyn Read,
    to: Vec<u8>,
    head: Peekable<Scan<'a>>,
    history: Peekable<Scan<'a>>,
    lsn: u64,
}

impl Past<'_> {
    /// Returns the smallest key in head or history, with its version if there was one at the LSN.
    fn step(&mut self) -> Result<Option<Stepped>, ViewError> {
        let of_head = peeked(&mut self.head)?.map(|(key, _)| key.clone());
        let of_history = peeked(&mut self.history)?
            .map(|(key, _)| head_of(key))
            .transpose()?;
        let key = match (of_head, of_history) {
            (None, None) => return Ok(None),
            (Some(key), None) | (None, Some(key)) => key,
            (Some(a), Some(b)) => a.min(b),
        };
        let mut current = None;
        if peeked(&mut self.head)?.is_some_and(|(head, _)| head == &key) {
            let row = rows::split(&self.head.next().transpose()?.unwrap_or_default().1)?;
            current = (row.lsn <= self.lsn).then_some(row);
        }
        let found = self.pass_history(&key, current)?;
        Ok(Some((key, found)))
    }

    /// Passes all superseded versions of a key. The newest comes first, so the first one at or below the LSN is the
    /// right one, unless the current row is that old.
    fn pass_history(
        &mut self,
        key: &Bytes,
        current: Option<Row<Bytes>>,
    ) -> Result<Option<Row<Bytes>>, ViewError> {
        let (mut decided, mut bytes) = (current.map(Some), 0);
        while let Some((at, row)) = peeked(&mut self.history)? {
            let (head, lsn) = split_history(at)?;
            if head != &key[..] {
                break;
            }
            if decided.is_none() && lsn <= self.lsn {
                decided = Some(rows::alive_at(row, self.lsn)?);
            }
            bytes += cost_of(row);
            if bytes > VERSIONS_BYTES_MAX {
                let (from, after) = keys::history_until(key, self.lsn);
                if decided.is_none()
                    && let Some(version) = self.read.scan(Keyspace::History, &from, &after).next()
                {
                    decided = Some(rows::alive_at(&version?.1, self.lsn)?);
                }
                self.history = self
                    .read
                    .scan(Keyspace::History, &after, &self.to)
                    .peekable();
                break;
            }
            self.history.next();
        }
        Ok(decided.flatten())
    }
}

impl Iterator for Past<'_> {
    type Item = Result<(Bytes, Row<Bytes>), ViewError>;

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            match self.step() {
                Err(error) => return Some(Err(error)),
                Ok(None) => return None,
                Ok(Some((key, Some(row)))) => return Some(Ok((key, row))),
                Ok(Some((_, None))) => {}
            }
        }
    }
}

fn peeked<'p>(scan: &'p mut Peekable<Scan<'_>>) -> Result<Option<&'p (Bytes, Bytes)>, ViewError> {
    match scan.peek() {
        None => Ok(None),
        Some(Ok(row)) => Ok(Some(row)),
        Some(Err(error)) => Err(error.clone()),
    }
}

fn split_history(key: &[u8]) -> Result<(&[u8], u64), ViewError> {
    keys::split_history(key).ok_or_else(|| ViewError::Format("a key of history".to_owned()))
}

fn head_of(key: &Bytes) -> Result<Bytes, ViewError> {
    let length = split_history(key)?.0.len();
    Ok(key.slice(..length))
}
