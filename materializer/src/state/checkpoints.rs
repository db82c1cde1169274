//! The signed checkpoints in CONTROL, by their last LSN, and the keys that have signed them (FOLD-Z2).
use super::keys::{self, letter};
use super::rows::value_of;
use super::value;
use crate::view::{Keyspace, Read, ViewError};
use bytes::Bytes;
use dfs_wire::v1;
use prost::Message;

/// The maximum number of checkpoints in one answer. The largest has about 40 KB, and a usual one 2 KB.
const PAGE_MAX: usize = 64;

/// The public keys that have signed checkpoints, in the order of their first use.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct KeysValue {
    #[prost(bytes = "bytes", repeated, tag = "1")]
    pub(crate) keys: Vec<Bytes>,
}

pub(crate) fn public_keys(read: &dyn Read) -> Result<Vec<Bytes>, ViewError> {
    let row = value::<KeysValue>(read, &[letter::CHECKPOINT_KEYS])?;
    Ok(row.unwrap_or_default().keys)
}

pub(crate) fn newest(read: &dyn Read) -> Result<Option<v1::Checkpoint>, ViewError> {
    let (from, to) = keys::all(letter::CHECKPOINT);
    let row = read.last(Keyspace::Control, &from, &to)?;
    row.map(|(_, row)| value_of(row)).transpose()
}

/// Returns the checkpoints that end at the requested LSN or later.
pub(crate) fn page(
    read: &dyn Read,
    request: &v1::CheckpointsRequest,
) -> Result<v1::Checkpoints, ViewError> {
    let from = keys::control(letter::CHECKPOINT, &[request.from_lsn]);
    let (_, to) = keys::all(letter::CHECKPOINT);
    let rows = read.scan(Keyspace::Control, &from, &to);
    let rows = rows.take(PAGE_MAX.min(request.limit as usize));
    let checkpoints: Result<Vec<v1::Checkpoint>, ViewError> =
        rows.map(|row| value_of(row?.1)).collect();
    Ok(v1::Checkpoints {
        checkpoints: checkpoints?,
        public_keys: public_keys(read)?,
    })
}
