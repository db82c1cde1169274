//! The values of rows are messages in a canonical encoding (fields in order, no maps, no floats). The digest is
//! computed from these bytes (FOLD-X4), so field numbers never change their meaning, and removed numbers are never
//! used again.
use bytes::Bytes;
use dfs_wire::v1;
use prost::Message;

/// An entry: (tree, parent, name). After a link, it contains only the inode and the kind. The rest is in the inode's
/// own row, (tree, inode, ""): see `src/state/linked.rs`.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct EntryValue {
    #[prost(uint64, tag = "1")]
    pub(crate) inode: u64,
    #[prost(enumeration = "v1::Kind", tag = "2")]
    pub(crate) kind: i32,
    #[prost(message, optional, tag = "3")]
    pub(crate) attr: Option<v1::Attr>,
    /// The content of a file. The extents here come after those in chunk rows.
    #[prost(message, optional, tag = "4")]
    pub(crate) content: Option<v1::Content>,
    #[prost(bytes = "bytes", tag = "5")]
    pub(crate) link_target: Bytes,
    /// The number of extents in chunk rows.
    #[prost(uint32, tag = "6")]
    pub(crate) chunked_extents: u32,
    /// Set in an entry if the rest is in the inode's own row.
    #[prost(bool, tag = "7")]
    pub(crate) linked: bool,
    /// In an inode's own row: the number of entries that refer to it.
    #[prost(uint64, tag = "8")]
    pub(crate) links: u64,
    /// Sorted by name.
    #[prost(message, repeated, tag = "9")]
    pub(crate) xattrs: Vec<v1::Xattr>,
    /// The same as in `AclSet`.
    #[prost(message, optional, tag = "10")]
    pub(crate) acl: Option<v1::Acl>,
    #[prost(message, optional, tag = "11")]
    pub(crate) default_acl: Option<v1::Acl>,
    /// The id in the keys of the content's chunk rows and holds. 0 means the inode (FOLD-W4).
    #[prost(uint64, tag = "12")]
    pub(crate) content_id: u64,
    /// Set for a file that cannot have bytes (FOLD-N2).
    #[prost(message, optional, tag = "13")]
    pub(crate) special: Option<v1::Special>,
    /// If this is absent, nobody has set it, and it is equal to the mtime (FOLD-N3).
    #[prost(sint64, optional, tag = "14")]
    pub(crate) atime_ns: Option<i64>,
    /// In an inode's own row: no entry refers to it, and sessions hold it (FOLD-N5).
    #[prost(bool, tag = "15")]
    pub(crate) is_unnamed: bool,
}

impl EntryValue {
    /// Returns the id in the keys of the content's chunk rows and holds.
    pub(crate) fn content_key(&self) -> u64 {
        match self.content_id {
            0 => self.inode,
            id => id,
        }
    }
}

/// A content that nothing refers to. Some of its extents are not released yet (FOLD-W4).
#[derive(Clone, PartialEq, Message)]
pub(crate) struct RemainsValue {
    /// The LSN of the record that removed or replaced it.
    #[prost(uint64, tag = "1")]
    pub(crate) since: u64,
    /// History was off where that happened (FOLD-K8).
    #[prost(bool, tag = "100")]
    pub(crate) is_forgotten: bool,
}

/// A content whose first extents are still being copied from another content (FOLD-W5).
#[derive(Clone, PartialEq, Message)]
pub(crate) struct CopyingValue {
    /// The source, with the LSN at which it is read.
    #[prost(message, optional, tag = "1")]
    pub(crate) source: Option<v1::ContentSource>,
    /// The number of bytes whose extents are copied.
    #[prost(uint64, tag = "2")]
    pub(crate) copied_bytes: u64,
    /// The LSN of the record that set the content, and its log time. Rows that are copied later contain the same
    /// values.
    #[prost(uint64, tag = "3")]
    pub(crate) since: u64,
    #[prost(uint64, tag = "4")]
    pub(crate) since_log_time_us: u64,
}

/// A directory's own row: (tree, inode, ""). Only differences and times change it (FOLD-X8, FOLD-P1). Code that reads
/// all rows decodes it as an [`EntryValue`] without content, because the own row of a linked file has the same kind
/// of key. So no new field here may have the number of a field there.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct DirectoryValue {
    #[prost(sint64, tag = "1")]
    pub(crate) mtime_ns: i64,
    #[prost(uint64, tag = "2")]
    pub(crate) children: u64,
    /// The number of its children that are directories, as far as they are counted (FOLD-N4).
    #[prost(uint64, tag = "101")]
    pub(crate) subdirectories: u64,
    /// True if all of them are counted.
    #[prost(bool, tag = "102")]
    pub(crate) is_counted: bool,
}

/// How far subdirectories are counted: up to and including this directory of the skeleton. Absent on an older format.
#[derive(Clone, Copy, PartialEq, Message)]
pub(crate) struct CountingValue {
    #[prost(enumeration = "Pass", tag = "1")]
    pub(crate) pass: i32,
    #[prost(uint64, tag = "2")]
    pub(crate) tree: u64,
    #[prost(uint64, tag = "3")]
    pub(crate) inode: u64,
}

/// The two passes over the skeleton that count subdirectories (FOLD-N4).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub(crate) enum Pass {
    /// The first pass adds each directory to the number of its parent.
    Adding = 0,
    /// All numbers are correct. The second pass marks each number as correct.
    Telling = 1,
    Done = 2,
}

/// A run of extents of a file: (tree, inode, offset of its first byte).
#[derive(Clone, PartialEq, Message)]
pub(crate) struct ChunkValue {
    #[prost(message, repeated, tag = "1")]
    pub(crate) extents: Vec<v1::ExtentRef>,
}

/// A directory in the skeleton: (tree, inode).
#[derive(Clone, PartialEq, Message)]
pub(crate) struct PlaceValue {
    #[prost(uint64, tag = "1")]
    pub(crate) parent: u64,
    #[prost(bytes = "bytes", tag = "2")]
    pub(crate) name: Bytes,
    /// True if the directory was removed with everything below it.
    #[prost(bool, tag = "3")]
    pub(crate) detached: bool,
    /// Only if it is detached: history was off in it (FOLD-K8).
    #[prost(bool, tag = "100")]
    pub(crate) is_forgotten: bool,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct TermValue {
    #[prost(uint64, tag = "1")]
    pub(crate) term: u64,
    #[prost(message, optional, tag = "2")]
    pub(crate) owner: Option<v1::Owner>,
}

/// The folded frames of a term (FOLD-X5). This is not an effect.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct OrderValue {
    #[prost(uint64, tag = "1")]
    pub(crate) term: u64,
    #[prost(uint64, tag = "2")]
    pub(crate) frames: u64,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct SessionValue {
    #[prost(string, tag = "1")]
    pub(crate) actor: String,
    #[prost(bytes = "bytes", tag = "2")]
    pub(crate) client_nonce: Bytes,
    #[prost(uint64, tag = "3")]
    pub(crate) opened_lsn: u64,
    #[prost(uint64, tag = "4")]
    pub(crate) opened_log_time_us: u64,
}

/// The verified user who opened a session. The row stays as long as the results of the session (FOLD-M6).
#[derive(Clone, PartialEq, Message)]
pub(crate) struct SessionUserValue {
    #[prost(uint32, tag = "1")]
    pub(crate) uid: u32,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct NonceValue {
    #[prost(uint64, tag = "1")]
    pub(crate) session: u64,
}

/// The sessions that one record ended. Their results are kept for some time (FOLD-S1).
#[derive(Clone, PartialEq, Message)]
pub(crate) struct EndedValue {
    #[prost(uint64, tag = "1")]
    pub(crate) log_time_us: u64,
    #[prost(message, repeated, tag = "2")]
    pub(crate) sessions: Vec<EndedSession>,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct EndedSession {
    #[prost(uint64, tag = "1")]
    pub(crate) session: u64,
    #[prost(bytes = "bytes", tag = "2")]
    pub(crate) client_nonce: Bytes,
}

/// The results of sessions that ended up to this LSN are no longer known.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct ForgottenValue {
    #[prost(uint64, tag = "1")]
    pub(crate) lsn: u64,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct SlotValue {
    #[prost(uint64, tag = "1")]
    pub(crate) seq: u64,
    #[prost(uint32, tag = "2")]
    pub(crate) attempt: u32,
    #[prost(uint64, tag = "3")]
    pub(crate) lsn: u64,
    #[prost(uint64, tag = "4")]
    pub(crate) log_time_us: u64,
    #[prost(message, optional, tag = "5")]
    pub(crate) result: Option<v1::SlotResult>,
}

/// The group that contains an extent, and the group's generation when the extent was stored there.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub(crate) struct GroupAt {
    /// 0 if it is unknown.
    #[prost(uint64, tag = "1")]
    pub(crate) group: u64,
    #[prost(uint32, tag = "2")]
    pub(crate) generation: u32,
}

/// The groups of up to 256 extents of a session, by their counters (FOLD-B7).
#[derive(Clone, PartialEq, Message)]
pub(crate) struct ExtentGroupsValue {
    /// Each group appears once, in the order in which the runs first refer to it.
    #[prost(message, repeated, tag = "1")]
    pub(crate) groups: Vec<GroupAt>,
    /// Two bytes for each run of successive extents in one group: the number of extents minus one, and the index of
    /// the group.
    #[prost(bytes = "bytes", tag = "2")]
    pub(crate) runs: Bytes,
}

/// The hold of an inode on an extent. It is valid in [made, released), where 0 means that it is not released.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct HoldValue {
    /// From format 4 on, this is 0, because [`ExtentGroupsValue`] contains the group.
    #[prost(uint64, tag = "1")]
    pub(crate) group: u64,
    #[prost(uint32, tag = "2")]
    pub(crate) generation: u32,
    #[prost(uint32, tag = "3")]
    pub(crate) stored_length: u32,
    #[prost(uint64, tag = "4")]
    pub(crate) made: u64,
    #[prost(uint64, tag = "5")]
    pub(crate) released: u64,
    /// The number of places of the file that refer to the extent, without the first one (FOLD-W3).
    #[prost(uint32, tag = "6")]
    pub(crate) further: u32,
    /// The hold was released where history is off, so only pins keep the extent for it (FOLD-K8).
    #[prost(bool, tag = "100")]
    pub(crate) is_forgotten: bool,
}

/// The number of sessions that hold an inode (FOLD-N5).
#[derive(Clone, PartialEq, Message)]
pub(crate) struct HoldersValue {
    #[prost(uint64, tag = "1")]
    pub(crate) sessions: u64,
}

/// The locks on a file, in the order of their first bytes (FOLD-N6).
#[derive(Clone, PartialEq, Message)]
pub(crate) struct LocksValue {
    #[prost(message, repeated, tag = "1")]
    pub(crate) locks: Vec<v1::FileLock>,
}

/// The number of locks that a session has.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct LockCountValue {
    #[prost(uint64, tag = "1")]
    pub(crate) locks: u64,
}

/// The digest that a replica reported.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct DigestValue {
    #[prost(uint64, tag = "1")]
    pub(crate) lsn: u64,
    #[prost(fixed64, tag = "2")]
    pub(crate) digest: u64,
}

/// The last LSN at which all replicas reported the same digest, with that digest. Or the LSN that a state was built
/// from. This is not an effect.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct AgreedValue {
    #[prost(uint64, tag = "1")]
    pub(crate) lsn: u64,
    #[prost(fixed64, tag = "2")]
    pub(crate) digest: u64,
}

/// The last conversions and merges that were cancelled, by the records that began them.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct CancelledValue {
    #[prost(uint64, repeated, tag = "1")]
    pub(crate) begun_lsns: Vec<u64>,
}

/// States below this LSN cannot be read.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct FloorValue {
    #[prost(uint64, tag = "1")]
    pub(crate) lsn: u64,
    /// Where the floor would be without range pins; 0: they do not hold it back (FOLD-K3).
    #[prost(uint64, tag = "100")]
    pub(crate) wanted_lsn: u64,
}

/// The LSNs of all point pins, or of all range pins, in ascending order. Each pin has one, so they may repeat.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct PinnedValue {
    #[prost(uint64, repeated, tag = "1")]
    pub(crate) lsns: Vec<u64>,
}

/// Exists from the first record on that turns history off for a directory (FOLD-K8).
#[derive(Clone, Copy, PartialEq, Message)]
pub(crate) struct HistoryOffValue {
    /// The last record that released contents, or removed a directory, where history is off.
    #[prost(uint64, tag = "1")]
    pub(crate) forgotten_lsn: u64,
    /// The last record that removed extents from the block map.
    #[prost(uint64, tag = "2")]
    pub(crate) reaped_lsn: u64,
}

/// The format that records may use (`dfs_wire::format`).
#[derive(Clone, PartialEq, Message)]
pub(crate) struct FormatValue {
    #[prost(uint32, tag = "1")]
    pub(crate) format: u32,
}

/// A setting that was changed.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct SettingValue {
    /// `None` means that the value that the cluster was made with applies again.
    #[prost(uint64, optional, tag = "1")]
    pub(crate) value: Option<u64>,
    #[prost(string, tag = "2")]
    pub(crate) actor: String,
}

/// Numbers that are derived from other rows. They are not an effect.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct CountsValue {
    /// The largest id of an inode, session or group. Each shard without CONTROL has a row of its own for this.
    #[prost(uint64, tag = "1")]
    pub(crate) largest_id: u64,
    /// The number of entries in the namespace, including those below detached directories.
    #[prost(uint64, tag = "2")]
    pub(crate) entries: u64,
}

#[cfg(test)]
mod tests {
    use super::{DirectoryValue, EntryValue};
    use prost::Message;

    #[test]
    fn a_directory_can_be_taken_for_an_entry_without_content() {
        let directory = DirectoryValue {
            mtime_ns: 1,
            children: 2,
            subdirectories: 2,
            is_counted: true,
        };
        let bytes = directory.encode_to_vec();
        let entry = EntryValue::decode(&bytes[..]).expect("its fields differ in number");
        assert_eq!(entry.content, None);
    }
}
