//! The file ORDER: a copy of the sequencer's members, units, stripes and lanes, in case all sequencers are lost.
//!
//! The unit does not read its content. Only `dfsctl offline` does.
use std::io;
use std::sync::Arc;

use bytes::Bytes;
use dfs_env::{Disk, Env, OpenMode};
use dfs_keys::{KeyError, KeyRing};
use dfs_wire::frame::crc32c;
use tokio::sync::watch;

use crate::config::UnitConfig;

pub(crate) const NAME: &str = "ORDER";
const NAME_ASIDE: &str = "ORDER.new";
const MAGIC: &[u8; 8] = b"dfsOrdr\x01";
const ENCRYPTED_MAGIC: &[u8; 8] = b"dfsOrdr\x02";
/// The header: magic, CRC-32 of the body, and length of the body.
const HEADER_BYTES: usize = 8 + 4 + 8;

/// Receives copies, and writes the newest one beside the log.
pub(crate) struct OrderCopyWriter(watch::Sender<Bytes>);

impl OrderCopyWriter {
    pub(crate) fn start(env: &Env, config: &UnitConfig) -> OrderCopyWriter {
        let (copies, kept) = watch::channel(Bytes::new());
        let (disk, keys) = (config.log.clone(), config.log_keys.clone());
        env.spawn("order copy", keep(disk, keys, kept));
        OrderCopyWriter(copies)
    }

    pub(crate) fn take(&self, copy: Bytes) {
        self.0.send_replace(copy);
    }
}

async fn keep(disk: Arc<dyn Disk>, keys: Option<KeyRing>, mut copies: watch::Receiver<Bytes>) {
    let keys = keys.as_ref();
    // Only a copy in clear can be read without the keys. It is encrypted now, because the next change may be far.
    if keys.is_some()
        && let Ok(Some(clear)) = read(&*disk, None).await
        && let Err(error) = write(&*disk, keys, clear).await
    {
        tracing::warn!(%error, "the copy of the sequencer's state cannot be encrypted");
    }
    while copies.changed().await.is_ok() {
        let copy = copies.borrow_and_update().clone();
        // The unit works without the copy, and writes it again after the next change.
        if let Err(error) = write(&*disk, keys, copy).await {
            tracing::warn!(%error, "the copy of the sequencer's state cannot be written");
        }
    }
}

async fn write(disk: &dyn Disk, keys: Option<&KeyRing>, copy: Bytes) -> io::Result<()> {
    let (magic, copy) = match keys {
        Some(keys) => {
            let sealed = keys.new_data_key().seal(0, ENCRYPTED_MAGIC, &[&copy[..]]);
            (ENCRYPTED_MAGIC, Bytes::from(sealed))
        }
        None => (MAGIC, copy),
    };
    let mut header = Vec::with_capacity(HEADER_BYTES);
    header.extend_from_slice(magic);
    header.extend_from_slice(&crc32c(&copy).to_le_bytes());
    header.extend_from_slice(&(copy.len() as u64).to_le_bytes());
    let file = disk.open(NAME_ASIDE, OpenMode::OpenOrCreate).await?;
    file.set_len(0).await?;
    file.write_and_sync(0, vec![header.into(), copy]).await?;
    disk.rename(NAME_ASIDE, NAME).await?;
    disk.sync_dir().await
}

/// `None`: there is no copy, or it is damaged. Other units have the same copy.
pub(crate) async fn read(disk: &dyn Disk, keys: Option<&KeyRing>) -> io::Result<Option<Bytes>> {
    let file = match disk.open(NAME, OpenMode::Existing).await {
        Ok(file) => file,
        Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(e) => return Err(e),
    };
    let bytes = file.read_at(0, file.len().await? as usize).await?;
    let Some(sealed) = body_of(&bytes, ENCRYPTED_MAGIC) else {
        return Ok(body_of(&bytes, MAGIC));
    };
    let key = keys.ok_or(KeyError::NoMasterKey)?.data_key(&sealed)?;
    Ok(key.open(0, ENCRYPTED_MAGIC, &sealed).map(Bytes::from))
}

/// Returns true if these bytes of the file match their checksum.
pub(crate) fn is_intact(bytes: &Bytes) -> bool {
    body_of(bytes, MAGIC).is_some() || body_of(bytes, ENCRYPTED_MAGIC).is_some()
}

fn body_of(bytes: &Bytes, expected: &[u8; 8]) -> Option<Bytes> {
    let (header, body) = bytes.split_at_checked(HEADER_BYTES)?;
    let (magic, rest) = header.split_at(MAGIC.len());
    let (crc, len) = rest.split_at(4);
    let whole = magic == expected
        && len == (body.len() as u64).to_le_bytes()
        && crc == crc32c(body).to_le_bytes();
    whole.then(|| bytes.slice(HEADER_BYTES..))
}
