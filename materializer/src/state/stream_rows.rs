//! Reads the rows of replication streams (FOLD-V1).
use super::keys::letter;
use super::rows::value_of;
use super::value;
use crate::view::{Keyspace, Read, ViewError};
use dfs_wire::v1;

/// No name of a pin contains the bytes 0 and 1.
fn begin(stream: &str, last: u8) -> Vec<u8> {
    [&[letter::STREAM_ROW][..], stream.as_bytes(), &[last]].concat()
}

pub(crate) fn key(stream: &str, of: v1::StreamKey) -> Vec<u8> {
    let mut key = begin(stream, 0);
    key.push(u8::from(of.is_of_target));
    key.extend_from_slice(&of.inode.to_be_bytes());
    key
}

pub(crate) fn get(
    read: &dyn Read,
    stream: &str,
    of: v1::StreamKey,
) -> Result<Option<v1::StreamRow>, ViewError> {
    value(read, &key(stream, of))
}

/// Returns the keys of the first rows of a stream.
pub(crate) fn first_keys(
    read: &dyn Read,
    stream: &str,
    most: usize,
) -> Result<Vec<v1::StreamKey>, ViewError> {
    let mut keys = Vec::new();
    let (from, to) = (begin(stream, 0), begin(stream, 1));
    for row in read.scan(Keyspace::Control, &from, &to).take(most) {
        keys.push(value_of::<v1::StreamRow>(row?.1)?.key());
    }
    Ok(keys)
}

#[cfg(test)]
mod tests {
    use super::*;
    use dfs_env::hex;
    use prost::Message;

    /// The digest is computed from these bytes (FOLD-X4).
    #[test]
    fn the_rows_of_streams_are_what_they_always_were() {
        let row = v1::StreamRow {
            is_of_target: true,
            inode: 2,
            partner: 3,
            places: vec![v1::StreamPlace {
                parent: 4,
                name: "n".into(),
            }],
            bytes_lsn: 5,
            step: 6,
        };
        assert_eq!(
            hex::encode(&key("s", row.key())),
            "4f7300010000000000000002"
        );
        assert_eq!(
            hex::encode(&row.encode_to_vec()),
            "0801100218032205080412016e28053006"
        );
    }
}
