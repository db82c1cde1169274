//! The exit codes: a total match from the code of a refusal, a ranking of which code is worse, and the worst so far.
use dfs_wire::Code;
use std::process::ExitCode;
use std::sync::{Mutex, PoisonError};

/// The exit code of dfsctl. The numbers are part of the interface and never change.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
#[repr(u8)]
pub enum Exit {
    #[default]
    Done = 0,
    Other = 1,
    Usage = 2,
    NotFound = 3,
    /// The entry exists, has changed, or is of the wrong kind.
    Conflict = 4,
    Denied = 5,
    /// The request had no effect. The user may try again.
    Unavailable = 6,
    /// The outcome is unknown.
    TimedOut = 7,
    Integrity = 8,
    /// A part of the request was left out.
    Partial = 9,
    NoSpace = 10,
    /// The state of the cluster forbids it.
    State = 11,
    Trimmed = 12,
    Violation = 13,
    Interrupted = 130,
    /// Only for `hdfs dfs`: HDFS returns this if there is no such command.
    HdfsUsage = 255,
}

/// From the mildest to the worst. Codes that a script must not miss come last. `Other` is the `no` of test and diff.
const BY_BADNESS: [Exit; 16] = [
    Exit::Done,
    Exit::Other,
    Exit::NotFound,
    Exit::Conflict,
    Exit::Partial,
    Exit::Usage,
    Exit::HdfsUsage,
    Exit::Unavailable,
    Exit::Trimmed,
    Exit::Denied,
    Exit::State,
    Exit::NoSpace,
    Exit::TimedOut,
    Exit::Interrupted,
    Exit::Integrity,
    Exit::Violation,
];

impl Exit {
    /// Returns the worse of two exit codes, for a batch.
    pub fn worse(self, other: Exit) -> Exit {
        let rank = |exit| BY_BADNESS.iter().position(|e| *e == exit);
        if rank(other) > rank(self) {
            other
        } else {
            self
        }
    }

    /// Returns the exit code of another dfsctl process.
    pub fn from_number(number: u8) -> Option<Exit> {
        BY_BADNESS.into_iter().find(|exit| *exit as u8 == number)
    }

    pub fn of(code: Code) -> Exit {
        match code {
            Code::Unspecified => Exit::Other,
            Code::Invalid | Code::Mismatch => Exit::Usage,
            Code::NotFound => Exit::NotFound,
            Code::Exists | Code::NotEmpty | Code::WrongKind | Code::Conflict => Exit::Conflict,
            Code::Denied => Exit::Denied,
            Code::Unavailable
            | Code::Void
            | Code::Moved
            | Code::Busy
            | Code::Absent
            | Code::NotYet
            | Code::Reaped => Exit::Unavailable,
            Code::TimedOut | Code::SessionGone => Exit::TimedOut,
            Code::NoSpace => Exit::NoSpace,
            Code::State => Exit::State,
            Code::Corrupt | Code::Lost | Code::LogWentBack => Exit::Integrity,
            Code::Trimmed => Exit::Trimmed,
        }
    }

    /// Returns the exit code for an error on this machine, such as that of a local file.
    pub fn of_local(kind: std::io::ErrorKind) -> Exit {
        use std::io::ErrorKind as Kind;
        match kind {
            _ if dfs_env::is_full(&kind.into()) => Exit::NoSpace,
            Kind::NotFound => Exit::NotFound,
            Kind::AlreadyExists
            | Kind::IsADirectory
            | Kind::NotADirectory
            | Kind::DirectoryNotEmpty => Exit::Conflict,
            Kind::PermissionDenied | Kind::ReadOnlyFilesystem => Exit::Denied,
            Kind::FileTooLarge => Exit::NoSpace,
            Kind::TimedOut => Exit::Unavailable,
            Kind::InvalidInput | Kind::InvalidFilename => Exit::Usage,
            _ => Exit::Other,
        }
    }
}

impl From<Exit> for ExitCode {
    fn from(exit: Exit) -> ExitCode {
        ExitCode::from(exit as u8)
    }
}

/// The exit code of a command: the worst of all that were added.
#[derive(Debug, Default)]
pub struct WorstExit(Mutex<Exit>);

impl WorstExit {
    /// Adds the exit code of a failure, or of a result: something was left out, or a test was false.
    pub fn add(&self, exit: Exit) {
        let mut worst = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        *worst = worst.worse(exit);
    }

    pub fn worst(&self) -> Exit {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::{BY_BADNESS, Exit};
    use dfs_wire::Code;

    #[test]
    fn every_code_of_the_wire_has_its_exit() {
        // The list ends with numbers that have no code. A new code makes it longer, and this count fails.
        let codes: Vec<Code> = (0..64).filter_map(|n| Code::try_from(n).ok()).collect();
        assert_eq!(codes.len(), 24);
        for code in codes {
            let exit = Exit::of(code);
            assert_ne!(exit, Exit::Done, "{code:?}");
            let retryable = dfs_wire::Refusal::new(code, "", "").is_retryable();
            let says_so = matches!(exit, Exit::Unavailable | Exit::TimedOut | Exit::NoSpace);
            assert!(
                !retryable || says_so,
                "{code:?} can be retried, {exit:?} does not say so"
            );
        }
    }

    #[test]
    fn a_batch_returns_the_worst() {
        assert_eq!(Exit::Done.worse(Exit::Partial), Exit::Partial);
        assert_eq!(Exit::NotFound.worse(Exit::Integrity), Exit::Integrity);
        assert_eq!(Exit::Integrity.worse(Exit::NotFound), Exit::Integrity);
        for (i, a) in BY_BADNESS.into_iter().enumerate() {
            for b in BY_BADNESS.into_iter().skip(i) {
                assert_eq!((a.worse(b), b.worse(a)), (b, b));
            }
        }
    }
}
