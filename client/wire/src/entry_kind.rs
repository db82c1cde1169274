//! Names the kinds of entries, for people and in JSON.
use crate::v1::Kind;

impl Kind {
    /// Returns the word for this kind. One that this build does not know is a `thing`.
    pub fn word(self) -> &'static str {
        match self {
            Kind::File => "file",
            Kind::Directory => "directory",
            Kind::Symlink => "symlink",
            Kind::Unspecified => "thing",
        }
    }
}
