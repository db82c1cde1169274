//! Turns refusals into the errors of system calls.

use dfs_wire::v1::{Kind, StateCause};
use dfs_wire::{Code, Refusal};
use fuser::Errno;

pub(crate) type Answered<T = ()> = Result<T, Errno>;

/// Logs the refusals whose reason a program cannot see in the number.
pub(crate) fn errno(refusal: Refusal) -> Errno {
    let errno = match refusal.code() {
        Code::NotFound => return Errno::ENOENT,
        Code::Exists => return Errno::EEXIST,
        Code::NotEmpty => return Errno::ENOTEMPTY,
        Code::Denied if refusal.state_cause() == StateCause::ObjectLocked => Errno::EPERM,
        Code::Denied => return Errno::EACCES,
        Code::WrongKind if refusal.found_kind() == Kind::Directory => return Errno::EISDIR,
        Code::WrongKind => return Errno::ENOTDIR,
        Code::Invalid => Errno::EINVAL,
        Code::Conflict => Errno::EBUSY,
        Code::NoSpace if refusal.state_cause() == StateCause::QuotaExceeded => {
            return Errno::EDQUOT;
        }
        Code::NoSpace => Errno::ENOSPC,
        Code::State if refusal.state_cause() == StateCause::SafeMode => Errno::EROFS,
        Code::State if refusal.state_cause() == StateCause::Mirror => Errno::EROFS,
        Code::State if refusal.state_cause() == StateCause::TooManyLocks => Errno::ENOLCK,
        // A limit of the cluster is reached, for example that for the entries of a directory.
        Code::State => Errno::ENOSPC,
        Code::Unspecified
        | Code::Unavailable
        | Code::TimedOut
        | Code::Void
        | Code::Moved
        | Code::SessionGone
        | Code::Busy
        | Code::Mismatch
        | Code::Corrupt
        | Code::Absent
        | Code::Trimmed
        | Code::NotYet
        | Code::Reaped
        | Code::Lost
        | Code::LogWentBack => Errno::EIO,
    };
    tracing::warn!(%refusal, errno = errno.code(), "a call has failed");
    errno
}

/// Does the same for a request about the bytes of an open file.
pub(crate) fn errno_of_bytes(refusal: Refusal) -> Errno {
    match errno(refusal) {
        it if it == Errno::ENOENT => Errno::ESTALE,
        it if it == Errno::EINVAL => Errno::EFBIG,
        other => other,
    }
}

/// Does the same for a change that only the owner may make.
pub(crate) fn errno_of_owner(refusal: Refusal) -> Errno {
    match errno(refusal) {
        it if it == Errno::EACCES => Errno::EPERM,
        other => other,
    }
}
