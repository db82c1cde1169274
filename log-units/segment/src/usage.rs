//! Finds out which segment files of a disk are encrypted. It reads only their headers, and may run beside a writer.

use std::io::{self, ErrorKind};

use dfs_env::{Disk, OpenMode};

use crate::file::{SUFFIX, newest_copy};
use crate::layout::{DATA_AT, ENCRYPTED_VERSION};
use crate::walk::read_salvaging;

/// The segment files of all streams on a disk.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub struct Usage {
    /// The length of the files that may have entries in clear.
    pub clear_bytes: u64,
    /// Some file needs a key.
    pub is_encrypted: bool,
}

/// Reads the headers of all segment files.
pub async fn usage(disk: &dyn Disk) -> io::Result<Usage> {
    let mut usage = Usage::default();
    for info in disk.list().await? {
        if !info.name.ends_with(SUFFIX) {
            continue;
        }
        let file = match disk.open(&info.name, OpenMode::Existing).await {
            Err(e) if e.kind() == ErrorKind::NotFound => continue, // it was released just now
            opened => opened?,
        };
        let front = read_salvaging(&*file, 0, DATA_AT as usize).await?;
        let is_clear = match newest_copy(&front).ok().flatten() {
            Some(header) => {
                usage.is_encrypted |= header.version.get() == ENCRYPTED_VERSION;
                header.may_be_clear()
            }
            None => front.iter().any(|byte| *byte != 0),
        };
        if is_clear {
            usage.clear_bytes += info.len;
        }
    }
    Ok(usage)
}
