//! Defines the error type of all roles. A refusal names what was refused, and says why, what cannot have happened,
//! and what to do.
use crate::v1;
use std::fmt;

pub use v1::RefusalCode as Code;

/// A refusal as messages carry it (`refusal.proto`), and the kind of object that it names, which is not sent. Usable as an
/// error. It is boxed because refusals are rare.
#[derive(Clone, PartialEq)]
pub struct Refusal(Box<Inner>);

#[derive(Clone, PartialEq)]
struct Inner {
    sent: v1::Refusal,
    subject: Subject,
}

/// The kind of object that a refusal names. Only the process that makes the refusal knows it: it is not sent.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Subject {
    /// Anything else, such as an object of the cluster.
    #[default]
    Other,
    /// An entry of either side of a transfer, local or remote. The refusal has only its path, without a verb.
    Entry,
    /// A local file, and what was done with it: "making the local x".
    LocalFile,
}

impl Refusal {
    /// `what` names the object, and `why` the cause. The code determines the advice and if a retry can help; both can
    /// be replaced.
    pub fn new(code: Code, what: impl Into<String>, why: impl Into<String>) -> Refusal {
        Refusal::from(v1::Refusal {
            code: code as i32,
            what: what.into(),
            why: why.into(),
            advice: advice(code).to_string(),
            retryable: retryable(code),
            not_done: code != Code::TimedOut,
            primary: String::new(),
            lsn: 0,
            log_time_us: 0,
            frozen_groups: Vec::new(),
            found_kind: 0,
            state_cause: 0,
        })
    }

    /// Replaces the name of the object.
    pub fn naming(mut self, what: impl Into<String>) -> Refusal {
        self.0.sent.what = what.into();
        self
    }

    pub fn advice(mut self, advice: impl Into<String>) -> Refusal {
        self.0.sent.advice = advice.into();
        self
    }

    /// Replaces only the general advice of the code.
    pub fn or_advice(self, better: impl Into<String>) -> Refusal {
        match self.get().advice == advice(self.code()) {
            true => self.advice(better),
            false => self,
        }
    }

    /// Says that trying again does not help, although it usually does for this code.
    pub fn lasting(mut self) -> Refusal {
        self.0.sent.retryable = false;
        self
    }

    /// Sets the address of the process that is responsible.
    pub fn primary(mut self, address: impl Into<String>) -> Refusal {
        self.0.sent.primary = address.into();
        self
    }

    /// Sets the LSN at which this refusal is true.
    pub fn at(mut self, lsn: u64) -> Refusal {
        self.0.sent.lsn = lsn;
        self
    }

    /// Sets the LSN at which this refusal is true, and its log time.
    pub fn at_moment(mut self, lsn: u64, log_time_us: u64) -> Refusal {
        (self.0.sent.lsn, self.0.sent.log_time_us) = (lsn, log_time_us);
        self
    }

    /// Names groups that take no new extents.
    pub fn frozen_groups(mut self, groups: Vec<u64>) -> Refusal {
        self.0.sent.frozen_groups = groups;
        self
    }

    /// Sets the kind of the entry that was found, where another kind is needed.
    pub fn found(mut self, kind: v1::Kind) -> Refusal {
        self.0.sent.found_kind = kind as i32;
        self
    }

    /// Returns the kind of the entry that was found; `Unspecified`: it is not known.
    pub fn found_kind(&self) -> v1::Kind {
        v1::Kind::try_from(self.0.sent.found_kind).unwrap_or_default()
    }

    /// Sets the cause of a refusal with [`Code::State`].
    pub fn because(mut self, cause: v1::StateCause) -> Refusal {
        self.0.sent.state_cause = cause as i32;
        self
    }

    pub fn state_cause(&self) -> v1::StateCause {
        self.0.sent.state_cause()
    }

    /// Returns whether the credentials were refused, and not only access to one object.
    pub fn is_of_sign_in(&self) -> bool {
        self.state_cause() == v1::StateCause::SignIn
    }

    /// Returns whether access to one object was denied. Requests for others may succeed.
    pub fn denies_object(&self) -> bool {
        self.code() == Code::Denied && !self.is_of_sign_in()
    }

    /// Sets the kind of the object that this refusal names.
    pub fn about(mut self, subject: Subject) -> Refusal {
        self.0.subject = subject;
        self
    }

    pub fn subject(&self) -> Subject {
        self.0.subject
    }

    pub fn code(&self) -> Code {
        self.0.sent.code()
    }

    pub fn get(&self) -> &v1::Refusal {
        &self.0.sent
    }

    pub fn is_retryable(&self) -> bool {
        self.0.sent.retryable
    }

    /// Returns whether the cluster has said no. Otherwise it has not answered, or not decided yet.
    pub fn is_final(&self) -> bool {
        !self.is_retryable() && self.code() != Code::TimedOut
    }

    /// Returns whether the bytes that were asked for are lost or damaged.
    pub fn is_data_loss(&self) -> bool {
        matches!(self.code(), Code::Lost | Code::Corrupt)
    }

    pub fn into_wire(self) -> v1::Refusal {
        self.0.sent
    }
}

impl From<v1::Refusal> for Refusal {
    fn from(wire: v1::Refusal) -> Refusal {
        let subject = Subject::default();
        Refusal(Box::new(Inner {
            sent: wire,
            subject,
        }))
    }
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.0.sent.what, self.0.sent.why)
    }
}

impl fmt::Debug for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{}({}: {})",
            self.code().as_str_name(),
            self.0.sent.what,
            self.0.sent.why
        )
    }
}

impl std::error::Error for Refusal {}

fn retryable(code: Code) -> bool {
    matches!(
        code,
        Code::Unavailable
            | Code::TimedOut
            | Code::Void
            | Code::Moved
            | Code::Busy
            | Code::NoSpace
            | Code::NotYet
    )
}

fn advice(code: Code) -> &'static str {
    match code {
        Code::Unspecified => "Report this as a bug",
        Code::Invalid => "Correct the request; repeating it does not help",
        Code::NotFound => "Check the path, and the moment (@…) if there is one",
        Code::Exists => "Choose another name, or remove the existing entry first",
        Code::NotEmpty => "Empty the directory first, or remove it with everything below it",
        Code::WrongKind => "Use the path of an entry of the right type",
        Code::Conflict => "Somebody has changed the entry: look at it, and then decide again",
        Code::Denied => "Use a user who has the permission",
        Code::Unavailable | Code::Busy | Code::Void | Code::NotYet => "Try again",
        Code::TimedOut => "The outcome is unknown: check whether it was done before you repeat it",
        Code::Moved => "Send the request to the primary that is named",
        Code::SessionGone => {
            "Run the command again, but first check whether it was done: the outcome is unknown"
        }
        Code::NoSpace => {
            "Add log units, or enlarge their disks; or delete files, then dfsctl gc run --keep 0s: what is deleted can then \
             not be restored. Writes then continue automatically"
        }
        Code::State => "Run dfsctl status to see the state of the cluster",
        Code::Mismatch => {
            "Check the addresses in the profile or configuration, and the versions: dfsctl doctor shows them"
        }
        Code::Corrupt => "Try again: the damage was reported, and another copy is read",
        Code::Absent => "Try again: another unit may have it",
        Code::Trimmed => "Use a later moment",
        Code::Reaped => "Try again: the file is stored elsewhere now",
        Code::Lost => {
            "dfsctl status names the units that may still have it: start one of them again"
        }
        Code::LogWentBack => {
            "Keep all data directories: one was replaced by an older copy, most likely that of a sequencer. Put its newest \
             copy back. If there is none, see dfsctl offline log promote --help"
        }
    }
}
