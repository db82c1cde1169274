//! The kinds and values of notes. The builds that serve one mount may differ, so numbers never get another meaning.

use bytes::Bytes;
use dfs_wire::v1;
use prost::Message;

use crate::rules::notes::{Key, Notes};

/// The value of one kind of note.
pub(crate) trait Record: Message + Default {
    const KIND: u8;

    fn key(id: u64) -> Key {
        let kind = Self::KIND;
        Key { kind, id }
    }

    /// Returns the note of a kind that has only one, with the id 0.
    fn only(notes: &Notes) -> Option<Self> {
        Self::decode(notes.get(Self::key(0))?).ok()
    }

    fn all(notes: &Notes) -> impl Iterator<Item = (u64, Self)> {
        let all = notes.of_kind(Self::KIND);
        all.filter_map(|(id, value)| Some((id, Self::decode(value).ok()?)))
    }
}

macro_rules! kinds {
    ($($record:ty = $kind:literal),*) => {
        $(impl Record for $record {
            const KIND: u8 = $kind;
        })*
    };
}

kinds!(Origin = 1, Report = 2, End = 3, Session = 4, Change = 5);
kinds!(Outcomes = 6, Node = 7, File = 8, Handle = 9, Listing = 10);
kinds!(Reserved = 11, Newest = 12);

/// The properties that the mount got at its start. The keeper writes this note, and the mount process all others.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Origin {
    /// The number of earlier mount processes.
    #[prost(uint64, tag = "1")]
    pub(crate) generation: u64,
    #[prost(bytes = "bytes", tag = "2")]
    pub(crate) cluster_id: Bytes,
    #[prost(string, tag = "3")]
    pub(crate) source: String,
    #[prost(bytes = "vec", tag = "4")]
    pub(crate) directory: Vec<u8>,
    #[prost(uint64, tag = "5")]
    pub(crate) tree: u64,
    #[prost(bytes = "vec", tag = "6")]
    pub(crate) path: Vec<u8>,
    #[prost(message, required, tag = "7")]
    pub(crate) root: v1::Entry,
    #[prost(uint64, optional, tag = "8")]
    pub(crate) past_lsn: Option<u64>,
    #[prost(bool, tag = "9")]
    pub(crate) shares_locks: bool,
    #[prost(message, required, tag = "10")]
    pub(crate) greeting: Greeting,
    #[prost(bool, tag = "11")]
    pub(crate) is_machine: bool,
}

/// The minor version and the capabilities that the kernel has offered, and the capabilities that the keeper has chosen.
#[derive(Clone, Copy, PartialEq, Message)]
pub(crate) struct Greeting {
    #[prost(uint32, tag = "1")]
    pub(crate) minor: u32,
    #[prost(uint64, tag = "2")]
    pub(crate) offered: u64,
    #[prost(uint64, tag = "3")]
    pub(crate) chosen: u64,
}

/// The state of a mount process that serves. It is renewed every second.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Report {
    #[prost(uint64, tag = "1")]
    pub(crate) wall_us: u64,
    /// A JSON object, which the keeper passes on to `dfsctl why`.
    #[prost(string, tag = "2")]
    pub(crate) fields: String,
}

/// The last note of a process that was not killed.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct End {
    /// The process has stored all bytes, and leaves the mount to the next one.
    #[prost(bool, tag = "1")]
    pub(crate) is_replaced: bool,
    /// The three parts of a failure; empty if there was none.
    #[prost(string, tag = "2")]
    pub(crate) what: String,
    #[prost(string, tag = "3")]
    pub(crate) why: String,
    #[prost(string, tag = "4")]
    pub(crate) advice: String,
    /// The cluster did not answer, so another build would have failed too.
    #[prost(bool, tag = "5")]
    pub(crate) is_of_cluster: bool,
}

/// The newest session in which a change was sent.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Session {
    #[prost(uint64, tag = "1")]
    pub(crate) id: u64,
}

/// The newest record of the log that the mount has seen (FOLD-S6). It is renewed every second.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Newest {
    #[prost(uint64, tag = "1")]
    pub(crate) lsn: u64,
    #[prost(uint64, tag = "2")]
    pub(crate) log_time_us: u64,
}

/// A change that is not answered yet, by its session and slot.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Change {
    #[prost(uint64, tag = "1")]
    pub(crate) session: u64,
    #[prost(uint32, tag = "2")]
    pub(crate) slot: u32,
    #[prost(uint64, tag = "3")]
    pub(crate) seq: u64,
    /// The request of the kernel that needs its outcome; 0: none.
    #[prost(uint64, tag = "4")]
    pub(crate) request: u64,
    #[prost(string, tag = "5")]
    pub(crate) step: String,
}

/// The changes that were or may have been made for a request of the kernel, by its id.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Outcomes {
    #[prost(message, repeated, tag = "1")]
    pub(crate) steps: Vec<Step>,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct Step {
    #[prost(string, tag = "1")]
    pub(crate) name: String,
    /// 0: the outcome is unknown.
    #[prost(uint64, tag = "2")]
    pub(crate) lsn: u64,
    #[prost(uint64, tag = "3")]
    pub(crate) inode: u64,
    #[prost(uint64, tag = "4")]
    pub(crate) entries: u64,
}

/// An inode that the kernel knows, by its number there.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Node {
    /// It has the grants of the inode (FOLD-M4).
    #[prost(message, required, tag = "1")]
    pub(crate) entry: v1::Entry,
    #[prost(uint64, optional, tag = "2")]
    pub(crate) past_lsn: Option<u64>,
    #[prost(uint64, tag = "3")]
    pub(crate) view: u64,
    /// The newest name is the first.
    #[prost(message, repeated, tag = "4")]
    pub(crate) names: Vec<Name>,
    #[prost(uint64, tag = "5")]
    pub(crate) lookups: u64,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct Name {
    #[prost(uint64, tag = "1")]
    pub(crate) parent: u64,
    #[prost(bytes = "bytes", tag = "2")]
    pub(crate) name: Bytes,
}

/// An open file, by the number of its inode.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct File {
    #[prost(bool, tag = "1")]
    pub(crate) has_unsaved: bool,
    #[prost(uint64, tag = "2")]
    pub(crate) last_write: u64,
    #[prost(uint64, tag = "3")]
    pub(crate) lost_until: u64,
    /// 0: it may be held.
    #[prost(uint64, optional, tag = "4")]
    pub(crate) held_in: Option<u64>,
    /// All owners that may have a lock, and the session of these locks.
    #[prost(message, repeated, tag = "5")]
    pub(crate) locks: Vec<Lock>,
    #[prost(uint64, tag = "6")]
    pub(crate) session: u64,
    #[prost(message, repeated, tag = "7")]
    pub(crate) grants: Vec<v1::Grant>,
    /// The directory at which its writers reserve bytes; 0: none.
    #[prost(uint64, tag = "8")]
    pub(crate) quota: u64,
}

/// The session may have a reservation at the directory whose inode is the id (FOLD-Q6).
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Reserved {}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct Lock {
    #[prost(uint64, tag = "1")]
    pub(crate) owner: u64,
    #[prost(bool, tag = "2")]
    pub(crate) is_flock: bool,
    #[prost(uint64, tag = "3")]
    pub(crate) handle: u64,
    /// Older builds do not set it, so their locks count as granted.
    #[prost(bool, tag = "4")]
    pub(crate) is_in_doubt: bool,
}

/// A handle of a file, by its number.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Handle {
    #[prost(uint64, tag = "1")]
    pub(crate) ino: u64,
    /// The request of the kernel that has opened it.
    #[prost(uint64, tag = "2")]
    pub(crate) request: u64,
    /// The user for whom a trusted machine has opened it (FOLD-M8).
    #[prost(message, optional, tag = "3")]
    pub(crate) opener: Option<v1::ActingFor>,
}

/// The moment that an open directory shows, by its handle.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Listing {
    #[prost(uint64, tag = "1")]
    pub(crate) lsn: u64,
}
