//! Reads ranges of stored rows as if newer writes had been applied to them.
use super::{Scan, ViewError};
use bytes::Bytes;
use std::iter::Peekable;
use std::ops::Bound;

/// A key with its new value, or with `None` if its row is deleted.
pub(crate) type Write = (Bytes, Option<Bytes>);

pub(super) fn range<'a>(from: &'a [u8], to: &'a [u8]) -> (Bound<&'a [u8]>, Bound<&'a [u8]>) {
    // If `from` is larger than `to`, the range is empty, as in the stores. Otherwise BTreeMap would panic.
    (Bound::Included(from), Bound::Excluded(to.max(from)))
}

/// Merges the writes and the rows of one range. Both are in ascending order.
pub(crate) fn scan<'a>(over: impl Iterator<Item = Write> + 'a, under: Scan<'a>) -> Scan<'a> {
    let mut over = over.peekable();
    if over.peek().is_none() {
        return under;
    }
    let under = under.peekable();
    Box::new(Merged { over, under })
}

/// Returns the last row of a range that ends before `to`. `over` has its writes in descending order, and `under` finds
/// its last stored row before a key.
pub(super) fn last(
    over: impl Iterator<Item = Write>,
    under: impl Fn(&[u8]) -> Result<Option<(Bytes, Bytes)>, ViewError>,
    to: &[u8],
) -> Result<Option<(Bytes, Bytes)>, ViewError> {
    let mut stored = under(to)?;
    for (key, value) in over {
        match (&stored, value) {
            (Some((last, _)), _) if *last > key => break,
            (_, Some(value)) => return Ok(Some((key, value))),
            (Some((last, _)), None) if *last == key => stored = under(&key)?,
            (_, None) => {}
        }
    }
    Ok(stored)
}

struct Merged<'a, I: Iterator<Item = Write>> {
    over: Peekable<I>,
    under: Peekable<Scan<'a>>,
}

impl<I: Iterator<Item = Write>> Iterator for Merged<'_, I> {
    type Item = Result<(Bytes, Bytes), ViewError>;

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            let Some((key, _)) = self.over.peek() else {
                return self.under.next();
            };
            match self.under.peek() {
                Some(Err(_)) => return self.under.next(),
                Some(Ok((under, _))) if under < key => return self.under.next(),
                Some(Ok((under, _))) if under == key => {
                    self.under.next();
                }
                _ => {}
            }
            if let (key, Some(value)) = self.over.next()? {
                return Some(Ok((key, value)));
            }
        }
    }
}
