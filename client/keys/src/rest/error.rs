//! Says that a key is missing. This is never damage of the data, and nothing may be repaired because of it.
use std::fmt::{self, Display, Formatter};
use std::io;

/// The reason why encrypted data cannot be read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum KeyError {
    NoMasterKey,
    /// The fields have ids of master keys.
    WrongMasterKey {
        needed: String,
        given: Vec<String>,
    },
    /// Both files with the ring are missing or damaged.
    RingIsLost,
    /// The data was encrypted with a key that the ring does not have.
    UnknownDataKey,
    /// A newer build has written the ring.
    UnknownFormat,
}

impl KeyError {
    /// Returns the reason of this error, if a key is missing.
    pub fn behind(error: &io::Error) -> Option<&KeyError> {
        error.get_ref()?.downcast_ref()
    }

    /// Returns advice for people.
    pub fn advice(&self) -> &'static str {
        match self {
            KeyError::NoMasterKey | KeyError::WrongMasterKey { .. } => {
                "Give the master key with encryption.key_file, encryption.key_variable or encryption.key_command (dev \
                 and offline commands: --key-file); an older key may stand in a further line. Keep the directory: \
                 nothing was changed"
            }
            KeyError::RingIsLost | KeyError::UnknownDataKey => {
                "Keep the directory. Save its files KEYS and KEYS.copy, if there are any, and restore both from the \
                 newest backup of this directory"
            }
            KeyError::UnknownFormat => "Start a newer build",
        }
    }
}

impl Display for KeyError {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            KeyError::NoMasterKey => f.write_str("it is encrypted, and no master key is given"),
            KeyError::WrongMasterKey { needed, given } => {
                let given = given.join(", ");
                write!(f, "it needs the master key {needed}, but got {given}")
            }
            KeyError::RingIsLost => f.write_str(
                "it is encrypted, and its files KEYS and KEYS.copy are both missing or damaged",
            ),
            KeyError::UnknownDataKey => {
                f.write_str("it was encrypted with a key that is not in its file KEYS")
            }
            KeyError::UnknownFormat => f.write_str("a newer build has written its file KEYS"),
        }
    }
}

impl std::error::Error for KeyError {}

/// No role takes an error of this kind for damage (`dfs_env::DiskFailure`).
impl From<KeyError> for io::Error {
    fn from(error: KeyError) -> io::Error {
        io::Error::other(error)
    }
}
