//! Reads the rows of named pins (FOLD-K1).
use super::control::value;
use super::keys::letter;
use super::rows::value_of;
use super::values::PinnedValue;
use crate::view::{Keyspace, Read, ViewError};
use dfs_wire::v1::{self, NamedPinKind};

pub(crate) fn key(id: &v1::PinId) -> Vec<u8> {
    [&[letter::PIN, id.kind as u8][..], id.name.as_bytes()].concat()
}

pub(crate) fn get(read: &dyn Read, id: &v1::PinId) -> Result<Option<v1::NamedPin>, ViewError> {
    value(read, &key(id))
}

/// Returns the pins from this one on, sorted by kind and name.
pub(crate) fn from<'a>(
    read: &'a dyn Read,
    first: &v1::PinId,
) -> impl Iterator<Item = Result<v1::NamedPin, ViewError>> + use<'a> {
    let rows = read.scan(Keyspace::Control, &key(first), &[letter::PIN + 1]);
    rows.map(|row| value_of(row?.1))
}

/// Returns the pins of the kinds that are wanted, sorted by kind and name.
pub(crate) fn of_kinds(
    read: &dyn Read,
    is_wanted: impl Fn(NamedPinKind) -> bool,
) -> Result<Vec<v1::NamedPin>, ViewError> {
    let mut pins = Vec::new();
    for kind in NamedPinKind::ALL.into_iter().filter(|it| is_wanted(*it)) {
        let (first, end) = ([letter::PIN, kind as u8], [letter::PIN, kind as u8 + 1]);
        for row in read.scan(Keyspace::Control, &first, &end) {
            pins.push(value_of(row?.1)?);
        }
    }
    Ok(pins)
}

/// Returns the LSNs of the point pins in ascending order. `None`: the cluster has never had a pin, nor a directory without
/// history. So other clusters pay for these features with one read of a missing row.
pub(crate) fn points(read: &dyn Read) -> Result<Option<Vec<u64>>, ViewError> {
    Ok(value::<PinnedValue>(read, &[letter::POINTS])?.map(|pinned| pinned.lsns))
}

/// Returns the LSN of the oldest range pin, or `u64::MAX` if there is none.
pub(crate) fn oldest_cursor(read: &dyn Read) -> Result<u64, ViewError> {
    let cursors = value::<PinnedValue>(read, &[letter::CURSORS])?.unwrap_or_default();
    Ok(cursors.lsns.first().copied().unwrap_or(u64::MAX))
}

/// Returns a pin because of which changes of files are refused (FOLD-K5).
pub(crate) fn blocking(read: &dyn Read) -> Result<Option<v1::PinId>, ViewError> {
    let pins = of_kinds(read, NamedPinKind::is_range)?;
    // The pin of a stream blocks fewer writers than any other (FOLD-K5).
    let blocking = pins.iter().filter(|pin| pin.blocks_writers);
    let found = blocking.min_by_key(|pin| pin.kind() == NamedPinKind::Stream);
    Ok(found.map(v1::NamedPin::id))
}
