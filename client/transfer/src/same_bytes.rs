//! Compares a local file with a stored one byte by byte.
//!
//! Equal checksums do not always mean equal bytes: if each page of a file ends with its own CRC32C, all versions of one
//! size have the same checksum.

use std::path::Path;

use dfs_fs::{Address, Fs, When};

use crate::contents::contents_of;
use crate::local;

/// Returns false if either file cannot be read, so that the transfer replaces it or reports the error.
pub async fn are_equal(fs: &Fs, remote: &Address, when: When, local: &Path) -> bool {
    let compared = async {
        let seen = fs.stat_with_content(remote, when).await?;
        let stored = fs.read_entry(remote, When::Lsn(seen.lsn), &seen, None)?;
        let (env, path) = (fs.env().clone(), local.to_owned());
        let open = move || contents_of(&env, &path, local::open(&path)?);
        dfs_extents::are_equal(stored, fs.env().blocking(open).await?).await
    };
    Box::pin(compared).await.unwrap_or(false)
}
