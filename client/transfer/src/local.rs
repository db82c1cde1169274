//! Reads the metadata of local entries, and translates the errors of the operating system.

use std::ffi::OsString;
use std::fs::{self, DirEntry, File, Metadata, ReadDir};
use std::io::{self, ErrorKind};
use std::os::unix::ffi::OsStringExt;
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::{Path, PathBuf};

use dfs_fs::Kind;
use dfs_wire::{Code, Refusal, Subject, v1};
use rustix::fs::CWD;
use rustix::io::Errno;

use super::special::Special;
use super::times;

const NS: i64 = 1_000_000_000;

/// The metadata of a local file, directory or symlink.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Found {
    pub(crate) kind: Kind,
    /// Length of a file in bytes; 0 for directories and symlinks.
    pub(crate) size: u64,
    pub(crate) attr: v1::Attr,
    /// The time does not fit into 64 bits of ns, so `attr` has the nearest time that does.
    pub(crate) time_cut: bool,
    /// The time of the last change of any kind, in s and ns. Users cannot set it.
    pub(crate) ctime: (i64, i64),
    /// The unit in which the file system keeps times.
    pub(crate) time_unit_ns: i64,
}

impl Found {
    /// The mtime in µs; 0 if it lies before 1970.
    pub(crate) fn mtime_us(&self) -> u64 {
        (self.attr.mtime_ns / 1000).max(0) as u64
    }

    /// Compares the mtime with this one, with the precision of its file system.
    pub(crate) fn has_time(&self, mtime_ns: i64) -> bool {
        times::is_same(self.attr.mtime_ns, self.time_unit_ns, mtime_ns)
    }

    pub(crate) fn ctime_us(&self) -> u64 {
        let (s, ns) = self.ctime;
        s.saturating_mul(1_000_000).saturating_add(ns / 1000).max(0) as u64
    }
}

/// Makes a directory that will get this mode when it is complete. Until then, it is as private, and its owner can fill it.
pub(crate) fn make_directory(path: &Path, later_mode: u32) -> io::Result<()> {
    // Its group is not the final one yet, so that gets no more than everybody.
    let of_all = later_mode & 0o007;
    let mode = 0o700 | later_mode & (of_all << 3 | of_all);
    fs::DirBuilder::new().mode(mode).create(path)
}

/// Reads the metadata of the entry at `path`. Does not follow a symlink.
pub(crate) fn look(path: &Path) -> Result<Found, Refusal> {
    let meta = fs::symlink_metadata(path).map_err(|e| refusal("looking at", path, &e))?;
    found(path, &meta)
}

fn found(path: &Path, meta: &Metadata) -> Result<Found, Refusal> {
    let kind = match meta.file_type() {
        kind if kind.is_file() => Kind::File,
        kind if kind.is_dir() => Kind::Directory,
        kind if kind.is_symlink() => Kind::Symlink,
        kind => {
            let name = Special::of(kind).map_or("special file", Special::name);
            let why = format!("it is a {name}: only files, directories and symlinks are stored");
            return Err(refuse("looking at", path, Code::WrongKind, why));
        }
    };
    let fits = meta.mtime().checked_mul(NS);
    let fits = fits.and_then(|ns| ns.checked_add(meta.mtime_nsec()));
    let nearest = if meta.mtime() < 0 { i64::MIN } else { i64::MAX };
    let attr = v1::Attr {
        mode: meta.mode() & 0o7777,
        uid: meta.uid(),
        gid: meta.gid(),
        mtime_ns: fits.unwrap_or(nearest),
    };
    Ok(Found {
        kind,
        size: if kind == Kind::File { meta.len() } else { 0 },
        attr,
        time_cut: fits.is_none(),
        ctime: (meta.ctime(), meta.ctime_nsec()),
        time_unit_ns: times::unit_ns(path, attr.mtime_ns, meta.ctime_nsec()),
    })
}

/// Like [`look`], for an open file.
pub(crate) fn look_into(path: &Path, file: &File) -> Result<Found, Refusal> {
    let meta = file.metadata();
    found(path, &meta.map_err(|e| refusal("looking at", path, &e))?)
}

/// Like [`look`], for an entry of a listing.
pub(crate) fn look_at(entry: &DirEntry) -> Result<Found, Refusal> {
    match entry.metadata() {
        Ok(meta) => found(&entry.path(), &meta),
        Err(e) => Err(refusal("looking at", &entry.path(), &e)),
    }
}

pub(crate) fn open_directory(path: &Path) -> Result<ReadDir, Refusal> {
    fs::read_dir(path).map_err(|e| refusal("listing", path, &e))
}

pub(crate) fn join(directory: &Path, name: &[u8]) -> PathBuf {
    directory.join(OsString::from_vec(name.to_vec()))
}

/// Returns the local path of names joined by `/`. For no names, returns the root itself without a slash at the end.
pub(crate) fn below(root: &Path, path: &[u8]) -> PathBuf {
    match path {
        b"" => root.to_path_buf(),
        path => join(root, path),
    }
}

pub(crate) fn open(path: &Path) -> Result<File, Refusal> {
    // Another process may have replaced the file by a symlink: do not follow it.
    let flags = rustix::fs::OFlags::RDONLY
        | rustix::fs::OFlags::NOFOLLOW
        | rustix::fs::OFlags::CLOEXEC
        | rustix::fs::OFlags::NONBLOCK;
    let opened = rustix::fs::openat(CWD, path, flags, rustix::fs::Mode::empty());
    opened
        .map(File::from)
        .map_err(|e| refusal("opening", path, &e.into()))
}

pub(crate) fn read_link(path: &Path) -> Result<Vec<u8>, Refusal> {
    let target = fs::read_link(path).map_err(|e| refusal("reading the link", path, &e))?;
    Ok(target.into_os_string().into_vec())
}

/// Returns a refusal about a local file.
pub(crate) fn refuse(doing: &str, path: &Path, code: Code, why: impl Into<String>) -> Refusal {
    let what = format!("{doing} the local {}", path.display());
    Refusal::new(code, what, why).about(Subject::LocalFile)
}

/// Renames an entry, unless the new name is taken.
pub(crate) fn rename_to_new(from: &Path, to: &Path) -> io::Result<()> {
    use rustix::fs::{CWD, RenameFlags, renameat_with};
    match renameat_with(CWD, from, CWD, to, RenameFlags::NOREPLACE) {
        // Some file systems, such as NFS, cannot do this in one step.
        Err(Errno::INVAL | Errno::NOSYS | Errno::NOTSUP) => match to.symlink_metadata() {
            Ok(_) => Err(Errno::EXIST.into()),
            Err(e) if e.kind() == ErrorKind::NotFound => std::fs::rename(from, to),
            Err(e) => Err(e),
        },
        renamed => Ok(renamed?),
    }
}

/// Maps the kind of the error to a code, and so to the exit code. The refusal is never retried.
pub(crate) fn refusal(doing: &str, path: &Path, error: &io::Error) -> Refusal {
    let limits = [Errno::MFILE, Errno::NFILE].map(Errno::raw_os_error);
    if error.raw_os_error().is_some_and(|e| limits.contains(&e)) {
        let advice = "Raise the limit of open files (ulimit -n 65536), or copy fewer files at the same time (--jobs)";
        return refuse(doing, path, Code::State, error.to_string()).advice(advice);
    }
    // The link leads to itself, or the device has no bytes now. Neither is a file, and neither is damage.
    let no_file = [Errno::LOOP, Errno::AGAIN].map(Errno::raw_os_error);
    let code = match error.kind() {
        _ if dfs_env::is_full(error) => Code::NoSpace,
        _ if error.raw_os_error().is_some_and(|e| no_file.contains(&e)) => Code::WrongKind,
        ErrorKind::NotFound => Code::NotFound,
        ErrorKind::PermissionDenied => Code::Denied,
        ErrorKind::AlreadyExists => Code::Exists,
        ErrorKind::IsADirectory | ErrorKind::NotADirectory => Code::WrongKind,
        ErrorKind::DirectoryNotEmpty => Code::NotEmpty,
        ErrorKind::InvalidInput | ErrorKind::InvalidFilename => Code::Invalid,
        _ => Code::Corrupt, // EIO and similar errors come from the local disk, not from the cluster
    };
    let advice = match error.kind() {
        ErrorKind::InvalidFilename => {
            "Choose a shorter local path, or copy this directory separately"
        }
        _ if error.get_ref().is_some_and(|it| it.is::<InUse>()) => {
            "Wait until the other get or sync has ended, and run this again"
        }
        _ => "Check the local file system",
    };
    refuse(doing, path, code, error.to_string()).advice(advice)
}

/// The error for an unfinished file that another process has locked.
#[derive(Debug)]
pub(crate) struct InUse;

impl std::fmt::Display for InUse {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("another get is writing it")
    }
}

impl std::error::Error for InUse {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_private_directory_is_private_from_its_beginning() {
        let top = tempfile::tempdir().unwrap();
        for later in [0o700, 0o750, 0o500] {
            let path = top.path().join(later.to_string());
            make_directory(&path, later).unwrap();
            assert_eq!(look(&path).unwrap().attr.mode & 0o777, 0o700);
        }
    }

    /// Damage has its own code, and no retry can repair it. Other errors must not have that code.
    #[test]
    fn what_is_no_damage_is_not_told_as_such() {
        let code = |errno: Errno| {
            let error = io::Error::from_raw_os_error(errno.raw_os_error());
            refusal("opening", Path::new("f"), &error).code()
        };
        assert_eq!(
            [Errno::MFILE, Errno::LOOP, Errno::IO].map(code),
            [Code::State, Code::WrongKind, Code::Corrupt]
        );
    }
}
