//! Rows with versions. The current version is in head, and superseded versions are in history (FOLD-R5).
//!
//! The layout is little-endian: format 1, lsn (8), log time (8), value. In history, `until` (8) comes before that.
//! This is the LSN of the record that superseded the row, so that a deletion needs no additional row.
use super::keys;
use crate::view::{Keyspace, Read, ViewError};
use bytes::{BufMut, Bytes, BytesMut};
use prost::Message;

const FORMAT: u8 = 1;
/// The value of a row follows after this many bytes.
pub(crate) const PREFIX_BYTES: usize = 17;
const UNTIL_BYTES: usize = 8;

/// A version of a row.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Row<V> {
    /// The LSN of the record that made this version.
    pub(crate) lsn: u64,
    pub(crate) log_time_us: u64,
    pub(crate) value: V,
}

fn prefix(lsn: u64, log_time_us: u64, value_bytes: usize) -> Vec<u8> {
    let mut out = Vec::with_capacity(PREFIX_BYTES + value_bytes);
    out.put_u8(FORMAT);
    out.put_u64_le(lsn);
    out.put_u64_le(log_time_us);
    out
}

pub(crate) fn encode(lsn: u64, log_time_us: u64, value: &[u8]) -> Bytes {
    let mut out = prefix(lsn, log_time_us, value.len());
    out.put_slice(value);
    out.into()
}

/// Does the same for a value that is not encoded yet. The bytes of a small file are then copied only once.
pub(crate) fn encode_message(lsn: u64, log_time_us: u64, value: &impl Message) -> Bytes {
    let mut out = prefix(lsn, log_time_us, value.encoded_len());
    value.encode(&mut out).expect("a vector can grow");
    out.into()
}

pub(crate) fn superseded(row: &[u8], until: u64) -> Bytes {
    let mut out = BytesMut::with_capacity(UNTIL_BYTES + row.len());
    out.put_u64_le(until);
    out.put_slice(row);
    out.freeze()
}

/// Separates the version from its value, which remains encoded.
pub(crate) fn split(row: &Bytes) -> Result<Row<Bytes>, ViewError> {
    let unknown = || ViewError::Format("a row of unknown format".to_owned());
    let parts = row.get(1..PREFIX_BYTES).ok_or_else(unknown)?;
    let ([lsn, log_time_us], FORMAT) = (numbers(parts).ok_or_else(unknown)?, row[0]) else {
        return Err(unknown());
    };
    Ok(Row {
        lsn,
        log_time_us,
        value: row.slice(PREFIX_BYTES..),
    })
}

fn numbers<const N: usize>(bytes: &[u8]) -> Option<[u64; N]> {
    bytes
        .as_chunks::<8>()
        .0
        .first_chunk::<N>()
        .map(|parts| parts.map(u64::from_le_bytes))
}

/// Returns (until, the row).
pub(crate) fn split_superseded(row: &Bytes) -> Result<(u64, Bytes), ViewError> {
    let [until] = numbers(row).ok_or_else(|| ViewError::Format("a row of history".to_owned()))?;
    Ok((until, row.slice(UNTIL_BYTES..)))
}

/// Returns the LSN of the record that superseded a row of history.
pub(crate) fn until(row: &Bytes) -> Result<u64, ViewError> {
    split_superseded(row).map(|(until, _)| until)
}

pub(crate) fn decode<V: Message + Default>(row: &Bytes) -> Result<Row<V>, ViewError> {
    let Row {
        lsn,
        log_time_us,
        value,
    } = split(row)?;
    Ok(Row {
        lsn,
        log_time_us,
        value: value_of(value)?,
    })
}

pub(crate) fn value_of<V: Message + Default>(bytes: Bytes) -> Result<V, ViewError> {
    V::decode(bytes).map_err(|error| ViewError::Format(error.to_string()))
}

/// Returns the current version.
pub(crate) fn current<V: Message + Default>(
    read: &dyn Read,
    space: Keyspace,
    key: &[u8],
) -> Result<Option<Row<V>>, ViewError> {
    read.get(space, key)?.as_ref().map(decode).transpose()
}

/// Where the current and the superseded rows of a kind are stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Versioned {
    /// In head and history.
    Namespace,
    /// In control, with two letters.
    Skeleton,
    /// In control, with two other letters.
    Settings,
}

impl Versioned {
    pub(crate) fn space(self) -> Keyspace {
        match self {
            Versioned::Namespace => Keyspace::Head,
            Versioned::Skeleton | Versioned::Settings => Keyspace::Control,
        }
    }

    /// Returns the keyspace of the superseded rows, and the beginning of their keys.
    pub(crate) fn superseded(self, key: &[u8]) -> (Keyspace, Vec<u8>) {
        match self {
            Versioned::Namespace => (Keyspace::History, key.to_vec()),
            Versioned::Skeleton => in_control(keys::letter::PLACE_HISTORY, key),
            Versioned::Settings => in_control(keys::letter::SETTING_HISTORY, key),
        }
    }
}

fn in_control(letter: u8, key: &[u8]) -> (Keyspace, Vec<u8>) {
    let rest = key.get(1..).unwrap_or_default();
    (Keyspace::Control, [&[letter], rest].concat())
}

/// Returns the version at `lsn`, which is still encoded.
pub(crate) fn at(
    read: &dyn Read,
    kind: Versioned,
    key: &[u8],
    lsn: u64,
) -> Result<Option<Row<Bytes>>, ViewError> {
    if let Some(row) = read.get(kind.space(), key)? {
        let row = split(&row)?;
        if row.lsn <= lsn {
            return Ok(Some(row));
        }
    }
    let (space, prefix) = kind.superseded(key);
    let (from, to) = keys::history_until(&prefix, lsn);
    let newest = read.scan(space, &from, &to).next();
    match newest {
        None => Ok(None),
        Some(row) => alive_at(&row?.1, lsn),
    }
}

/// Returns a superseded row that is not newer than `lsn`, if it was still the current version then.
pub(crate) fn alive_at(row: &Bytes, lsn: u64) -> Result<Option<Row<Bytes>>, ViewError> {
    let (until, row) = split_superseded(row)?;
    if lsn < until {
        split(&row).map(Some)
    } else {
        Ok(None)
    }
}
