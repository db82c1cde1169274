//! Unfinished files of transfers. A transfer writes such a file beside its target until it is complete. The same
//! transfer continues it after an interruption. An idle one is deleted by the next transfer of its directory, or by
//! the next put of a large file into it.

use std::fs::{self, File, TryLockError};
use std::hash::Hasher;
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use dfs_env::Env;
use dfs_fs::{Address, Entry, UNFINISHED_PREFIX, When, is_unfinished};
use dfs_wire::{Code, Refusal};
use siphasher::sip::SipHasher13;

use super::TransferOptions;
use super::local::{self, Found};
use super::put::Put;

/// Idle unfinished files are kept for this time. No transfer takes this long for one piece.
pub(super) const STAYS: Duration = Duration::from_secs(24 * 3600);

/// Returns the name of an unfinished file: `UNFINISHED_PREFIX` and a SipHash-1-3 with the key 0 of fixed bytes, so
/// that every build continues the files of other builds. Numbers are little-endian and have eight bytes: 1 and the
/// length before `name` (without a name only 0), then `more`.
fn name_of(name: Option<&[u8]>, more: &[u64]) -> String {
    let mut hasher = SipHasher13::new();
    hasher.write(&u64::from(name.is_some()).to_le_bytes());
    if let Some(name) = name {
        hasher.write(&(name.len() as u64).to_le_bytes());
        hasher.write(name);
    }
    for number in more {
        hasher.write(&number.to_le_bytes());
    }
    format!("{UNFINISHED_PREFIX}{:016x}", hasher.finish())
}

/// Returns the path under which a get writes the file `path` until it is complete.
pub fn unfinished(path: &Path) -> PathBuf {
    let name = path.file_name().map(|name| name.as_encoded_bytes());
    path.with_file_name(name_of(name, &[]))
}

/// Returns the address at which a put collects the pieces of a large file. Every version of the file has its own
/// address, so that puts of different versions never meet.
pub(super) fn of_put(remote: &Address, found: &Found) -> Result<Address, Refusal> {
    let parent = remote.parent().unwrap_or_else(|| remote.clone());
    let version = [found.size, found.attr.mtime_ns as u64];
    parent.join(name_of(remote.name(), &version))
}

/// Returns a random address in the directory of `remote`.
pub(crate) fn random(remote: &Address, chance: u64) -> Result<Address, Refusal> {
    let parent = remote.parent().unwrap_or_else(|| remote.clone());
    parent.join(format!("{UNFINISHED_PREFIX}{chance:016x}"))
}

/// Returns a time in µs of log time. Unfinished files that were last changed before it are idle, and can be deleted.
pub(super) async fn idle_before_us(put: &Put) -> Result<u64, Refusal> {
    let stays_us = put.options.unfinished_stays.as_micros() as u64;
    let now_us = put.fs.resolve(When::Head).await?.now_us;
    Ok(now_us.saturating_sub(stays_us))
}

/// Does the same for local files, by this machine's clock.
pub(super) fn local_idle_before_us(env: &Env, options: &TransferOptions) -> u64 {
    let stays_us = options.unfinished_stays.as_micros() as u64;
    env.wall_us().saturating_sub(stays_us)
}

/// Deletes the idle unfinished files in a directory of the cluster. Returns their number.
pub(super) async fn clear(put: &Put, directory: &Address, left: &[Entry]) -> Result<u64, Refusal> {
    if left.is_empty() {
        return Ok(0);
    }
    let before_us = idle_before_us(put).await?;
    let mut cleared = 0;
    for entry in left.iter().filter(|entry| entry.log_time_us <= before_us) {
        cleared += u64::from(remove(put, &directory.join_entry(entry)?, entry.lsn).await?);
    }
    Ok(cleared)
}

/// Deletes an unfinished file, unless another transfer has continued or deleted it.
pub(super) async fn remove(put: &Put, at: &Address, lsn: u64) -> Result<bool, Refusal> {
    match put.fs.with_if_lsn(Some(lsn)).remove(at, false).await {
        Ok(removed) => {
            put.committed(&removed);
            Ok(true)
        }
        Err(refusal) if matches!(refusal.code(), Code::Conflict | Code::NotFound) => Ok(false),
        Err(refusal) => Err(refusal),
    }
}

/// Deletes the unfinished files in a local directory that were last written before this time and that no get is
/// writing. Returns their number.
pub(super) fn clear_local(directory: &Path, before_us: u64) -> u64 {
    let mut cleared = 0;
    for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
        if !is_unfinished(entry.file_name().as_encoded_bytes()) {
            continue;
        }
        let path = entry.path();
        let is_old = local::look(&path).is_ok_and(|found| found.mtime_us() <= before_us);
        cleared += u64::from(is_old && remove_local(&path).is_ok());
    }
    cleared
}

/// Deletes the file of a get that was killed. A running get holds a lock on its file.
pub(super) fn remove_local(path: &Path) -> io::Result<()> {
    let is_file = fs::symlink_metadata(path)?.is_file();
    // The lock is held until the file is deleted.
    let file = is_file.then(|| File::open(path)).transpose()?;
    if let Some(file) = &file {
        hold(file, path)?;
    }
    fs::remove_file(path)
}

/// Locks the file at `path` for one get. Refused if another get holds the lock.
pub(super) fn hold(file: &File, path: &Path) -> io::Result<()> {
    // If the file system has no locks, an idle file is deleted without this check.
    let is_held = matches!(file.try_lock(), Err(TryLockError::WouldBlock));
    if is_held || !is_at(file, path)? {
        return Err(io::Error::new(ErrorKind::AlreadyExists, local::InUse));
    }
    Ok(())
}

/// Returns whether the open file still has this path. Before it was locked, another get may have finished it, or
/// deleted it and created a new one.
pub(super) fn is_at(file: &File, path: &Path) -> io::Result<bool> {
    let held = file.metadata()?;
    match fs::symlink_metadata(path) {
        Ok(named) => Ok((held.dev(), held.ino()) == (named.dev(), named.ino())),
        Err(e) if e.kind() == ErrorKind::NotFound => Ok(false),
        Err(e) => Err(e),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The names were made by the build of 6be0b8f.
    #[test]
    fn names_are_those_that_earlier_builds_gave() {
        let name = |name: Option<&str>, more: &[u64]| name_of(name.map(str::as_bytes), more);
        let golden = [
            (name(Some("f"), &[]), "60429731c1f2a23d"),
            (name(Some("größe.txt"), &[]), "4c8996e5882d516e"),
            (name(None, &[]), "bd60acb658c79e45"),
            (
                name(Some("f"), &[1 << 30, -5i64 as u64]),
                "daa5c675062caa4f",
            ),
            (
                name(
                    Some("large file"),
                    &[104_857_600, 1_700_000_000_123_456_789],
                ),
                "edad79afad1e58ea",
            ),
        ];
        for (name, digits) in golden {
            assert_eq!(name, format!("{UNFINISHED_PREFIX}{digits}"));
        }
    }

    #[test]
    fn only_one_get_has_a_file() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("f");
        let first = File::create_new(&path).unwrap();
        // Another get found the file idle before it was locked, deleted it, and began a new one.
        remove_local(&path).unwrap();
        let second = File::create_new(&path).unwrap();
        let refused = |file: &File| hold(file, &path).unwrap_err().kind();
        assert_eq!(refused(&first), ErrorKind::AlreadyExists);
        hold(&second, &path).unwrap();
        assert_eq!(
            refused(&File::open(&path).unwrap()),
            ErrorKind::AlreadyExists
        );
        assert!(remove_local(&path).is_err() && path.exists());
    }
}
