//! Classifies I/O errors: the disk is full, it does not work at present, or its files are damaged.

use std::error::Error;
use std::io::{self, ErrorKind};
use std::sync::OnceLock;

use rustix::io::Errno;

/// The meaning of an I/O error. All roles decide by this classification.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DiskFailure {
    /// There is no space left, or the quota is used up. After space is freed, a retry can succeed.
    Full,
    /// This process lacks a permission, a file descriptor or memory. The error says nothing about the files, so do
    /// not delete any.
    Refused(Lack),
    /// The disk or its file system does not work at present. The files may be intact, so retry, and do not delete
    /// any.
    Unavailable,
    /// The device cannot read this place. If that never changes while the rest of the disk works, the file is lost.
    Unreadable,
    /// The disk works, but a file is missing, too short or in the way. A retry gives the same error.
    Damaged,
}

/// A resource that this process needs before it can use its files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lack {
    Rights,
    Descriptors,
    DescriptorsOfAll,
    Memory,
    FileSize,
}

/// Errors of the device at one place, or of the file system's tables for that place.
const UNREADABLE: [Errno; 5] = [
    Errno::IO,     // the device failed; also a file system that was shut down
    Errno::NODATA, // the device cannot read a sector
    Errno::ILSEQ,  // the device's own checksum of a sector is wrong
    Errno::UCLEAN, // a table of the file system is damaged: fsck may bring everything back
    Errno::BADMSG, // as above
];

impl Lack {
    fn of(error: &io::Error) -> Option<Lack> {
        let number = error.raw_os_error().map(Errno::from_raw_os_error);
        match number {
            Some(Errno::MFILE) => Some(Lack::Descriptors),
            Some(Errno::NFILE) => Some(Lack::DescriptorsOfAll),
            _ => match error.kind() {
                ErrorKind::PermissionDenied => Some(Lack::Rights), // EACCES and EPERM
                ErrorKind::OutOfMemory => Some(Lack::Memory),
                ErrorKind::FileTooLarge => Some(Lack::FileSize),
                _ => None,
            },
        }
    }

    /// Returns advice for people.
    pub fn advice(self) -> &'static str {
        match self {
            Lack::Rights => {
                "Let the user of this process read and write all files there, for example with `chown -R`; they may \
                 have been created by another user. The process then continues automatically"
            }
            Lack::Descriptors => {
                "Raise the limit of open files to 65536 (`ulimit -n`, or LimitNOFILE of the service), and start the process \
                 again"
            }
            Lack::DescriptorsOfAll => {
                "Raise the limit of open files of this machine (`sysctl fs.file-max`); the process then continues automatically"
            }
            Lack::Memory => {
                "Free some memory on this machine; the process then continues automatically"
            }
            Lack::FileSize => {
                "Remove the limit for the size of files (`ulimit -f unlimited`), and start the process again"
            }
        }
    }
}

impl DiskFailure {
    /// Classifies `error`. Only errors about the device or the contents count as damage. An error number that is not
    /// known here is never taken as a reason to give up a file.
    pub fn of(error: &io::Error) -> DiskFailure {
        if let Some(lack) = Lack::of(error) {
            return DiskFailure::Refused(lack);
        }
        let number = error.raw_os_error().map(Errno::from_raw_os_error);
        if number.is_some_and(|number| UNREADABLE.contains(&number)) {
            return DiskFailure::Unreadable;
        }
        match error.kind() {
            ErrorKind::StorageFull | ErrorKind::QuotaExceeded => DiskFailure::Full,
            ErrorKind::NotFound
            | ErrorKind::AlreadyExists
            | ErrorKind::NotADirectory
            | ErrorKind::IsADirectory
            | ErrorKind::DirectoryNotEmpty
            | ErrorKind::InvalidInput // damaged contents gave an impossible position
            | ErrorKind::InvalidData
            | ErrorKind::UnexpectedEof => DiskFailure::Damaged,
            _ => DiskFailure::Unavailable,
        }
    }

    /// Returns advice for people.
    pub fn advice(self) -> &'static str {
        match self {
            DiskFailure::Full => {
                "Free some space there, or raise the quota; the process then continues automatically"
            }
            DiskFailure::Refused(lack) => lack.advice(),
            DiskFailure::Unavailable | DiskFailure::Unreadable | DiskFailure::Damaged => {
                "Check the disk and its mount; the process then continues automatically"
            }
        }
    }

    /// Classifies the I/O error that caused `error`, if there is one.
    pub fn behind(error: &(dyn Error + 'static)) -> Option<DiskFailure> {
        let mut cause = Some(error);
        while let Some(at) = cause {
            if let Some(error) = at.downcast_ref::<io::Error>() {
                return Some(DiskFailure::of(error));
            }
            cause = at.source();
        }
        None
    }
}

/// Returns true for a full disk and for a used-up quota, because both need the same action.
pub fn is_full(error: &io::Error) -> bool {
    DiskFailure::of(error) == DiskFailure::Full
}

/// Remembers the first failed sync of a file handle (ENV-E4). The error keeps its kind, so that a later caller does not
/// take a full disk for a broken one.
#[derive(Default)]
pub(crate) struct FailedSync(OnceLock<ErrorKind>);

impl FailedSync {
    pub(crate) fn set(&self, error: &io::Error) {
        self.0.get_or_init(|| error.kind());
    }

    pub(crate) fn check(&self) -> io::Result<()> {
        match self.0.get() {
            Some(kind) => Err(io::Error::new(*kind, "an earlier sync of this file failed")),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_error_has_its_cure() {
        let of = |number: Errno| DiskFailure::of(&io::Error::from(number));
        assert_eq!(of(Errno::NOSPC), DiskFailure::Full);
        assert_eq!(of(Errno::DQUOT), DiskFailure::Full);
        for number in [
            Errno::ROFS,
            Errno::STALE,
            Errno::TIMEDOUT,
            Errno::BUSY,
            Errno::NOKEY,
        ] {
            assert_eq!(of(number), DiskFailure::Unavailable, "{number}");
        }
        for number in [Errno::IO, Errno::NODATA, Errno::UCLEAN] {
            assert_eq!(of(number), DiskFailure::Unreadable, "{number}");
        }
        for number in [Errno::NOENT, Errno::EXIST, Errno::NOTDIR, Errno::ISDIR] {
            assert_eq!(of(number), DiskFailure::Damaged, "{number}");
        }
        for kind in [ErrorKind::UnexpectedEof, ErrorKind::InvalidData] {
            assert_eq!(DiskFailure::of(&kind.into()), DiskFailure::Damaged);
        }
    }

    #[test]
    fn errors_of_this_process_condemn_no_file() {
        for (number, lack, step) in [
            (Errno::ACCESS, Lack::Rights, "chown -R"),
            (Errno::PERM, Lack::Rights, "chown -R"),
            (Errno::MFILE, Lack::Descriptors, "ulimit -n"),
            (Errno::NFILE, Lack::DescriptorsOfAll, "fs.file-max"),
            (Errno::NOMEM, Lack::Memory, "memory"),
            (Errno::FBIG, Lack::FileSize, "ulimit -f"),
        ] {
            let found = DiskFailure::of(&io::Error::from(number));
            assert_eq!(found, DiskFailure::Refused(lack), "{number}");
            assert!(found.advice().contains(step), "{number}");
        }
    }

    #[derive(Debug, thiserror::Error)]
    #[error("a library failed")]
    struct Library(#[source] io::Error);

    #[test]
    fn the_error_behind_others_is_found() {
        let library = Library(Errno::DQUOT.into());
        assert_eq!(DiskFailure::behind(&library), Some(DiskFailure::Full));
        let without = std::fmt::Error;
        assert_eq!(DiskFailure::behind(&without), None);
    }
}
