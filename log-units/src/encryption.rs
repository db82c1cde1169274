//! Opens the keys of a unit's directories, and measures what is still stored in clear (decision 0003).

use std::io::{self, ErrorKind};
use std::path::Path;

use dfs_env::{Disk, DiskFailure, FileInfo, OpenMode};
use dfs_keys::Vault;

use crate::config::UnitConfig;
use crate::extents::layout::{ALIGN_BYTES, ENCRYPTED_VERSION, decode_file_header};
use crate::extents::open::file_no_of;
use crate::identity::{self, Identity};

/// Gives the configuration the keys of both directories, if the vault has a master key. The first time, this marks
/// the directories as encrypted, so that older builds refuse them. `dir` has the directories `log` and `extents`.
///
/// # Errors
/// If a key is missing ([`dfs_keys::KeyError`]), or a disk fails.
pub async fn unlock(
    config: &mut UnitConfig,
    identity: &Identity,
    vault: &Vault,
    dir: &Path,
) -> io::Result<()> {
    let (log, extents, was) = (dir.join("log"), dir.join("extents"), identity.is_encrypted);
    config.log_keys = vault.unlock(&log, &config.log, was).await?;
    config.extent_keys = vault.unlock(&extents, &config.extents, was).await?;
    if was || config.log_keys.is_none() {
        return Ok(());
    }
    let marked = Identity {
        is_encrypted: true,
        ..identity.clone()
    };
    identity::write(&marked, &*config.log, &*config.extents).await
}

/// Returns the length of all segment files and extent files on a disk that may have data in clear. It may run beside
/// the role that uses the disk.
pub async fn clear_bytes(disk: &dyn Disk) -> io::Result<u64> {
    let mut files = disk.list().await?;
    files.retain(|info| info.len > ALIGN_BYTES && file_no_of(&info.name).is_some());
    // New files get higher numbers, and encryption is never turned off. So a few of thousands of headers are enough.
    let (mut clear, mut encrypted) = (0usize, files.len());
    while clear < encrypted {
        let middle = clear.midpoint(encrypted);
        match is_encrypted(disk, &files[middle]).await? {
            Some(true) => encrypted = middle,
            Some(false) => clear = middle + 1,
            None => {
                files.remove(middle);
                encrypted -= 1;
            }
        }
    }
    let extents: u64 = files[..clear].iter().map(|info| info.len).sum();
    Ok(extents + dfs_segment::usage(disk).await?.clear_bytes)
}

/// Returns `None` if the file was removed just now. A file with a damaged header counts as clear.
async fn is_encrypted(disk: &dyn Disk, info: &FileInfo) -> io::Result<Option<bool>> {
    let file = match disk.open(&info.name, OpenMode::Existing).await {
        Err(e) if e.kind() == ErrorKind::NotFound => return Ok(None),
        opened => opened?,
    };
    let head = match file.read_at(0, ALIGN_BYTES as usize).await {
        Err(e) if DiskFailure::of(&e) == DiskFailure::Unreadable => return Ok(Some(false)),
        read => read?,
    };
    let header = file_no_of(&info.name).and_then(|no| decode_file_header(&head, no));
    Ok(Some(matches!(header, Some((_, ENCRYPTED_VERSION)))))
}
