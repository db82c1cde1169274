//! The answers to reads and mutations.

use std::ops::Deref;

use bytes::Bytes;
use dfs_wire::{Code, Refusal, objects, v1};
use prost::Message;

/// An answer, and the LSN at which it is true.
#[derive(Clone, Debug, PartialEq)]
pub struct Seen<T> {
    pub lsn: u64,
    /// Log time of that LSN, µs since the epoch.
    pub log_time_us: u64,
    pub value: T,
}

impl<T> Seen<T> {
    pub fn map<U>(self, f: impl FnOnce(T) -> U) -> Seen<U> {
        Seen {
            lsn: self.lsn,
            log_time_us: self.log_time_us,
            value: f(self.value),
        }
    }
}

impl<T> Deref for Seen<T> {
    type Target = T;
    fn deref(&self) -> &T {
        &self.value
    }
}

/// The answer to every mutation, once the mutation is durable.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Committed {
    /// The LSN of the record. Reads at this LSN or later see the change.
    pub lsn: u64,
    pub log_time_us: u64,
    /// The entry that was made or changed, if there is one.
    pub inode: u64,
    /// The number of entries that were changed with it.
    pub entries: u64,
    /// The record has the id of the client's [`crate::Operation`]. Records below data format 12 have none.
    pub has_operation: bool,
    /// Only for steps of an undo.
    pub undo_outcome: v1::UndoOutcome,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Kind {
    File,
    Directory,
    Symlink,
}

impl Kind {
    pub fn name(self) -> &'static str {
        v1::Kind::from(self).word()
    }
}

impl From<Kind> for v1::Kind {
    fn from(kind: Kind) -> v1::Kind {
        match kind {
            Kind::File => v1::Kind::File,
            Kind::Directory => v1::Kind::Directory,
            Kind::Symlink => v1::Kind::Symlink,
        }
    }
}

/// A version of an entry.
#[derive(Clone, Debug, PartialEq)]
pub struct Entry {
    pub inode: u64,
    pub parent: u64,
    pub name: Bytes,
    pub kind: Kind,
    /// Permission bits, 0…07777.
    pub mode: u32,
    pub uid: u32,
    pub gid: u32,
    /// Nanoseconds since the epoch; may be negative.
    pub mtime_ns: i64,
    /// Equal to `mtime_ns` until somebody sets it. Reads do not set it.
    pub atime_ns: i64,
    pub size: u64,
    /// The record that made this version, and its log time.
    pub lsn: u64,
    pub log_time_us: u64,
    /// The checksum of the whole content of a file.
    pub crc32c: u32,
    /// The number of extents that hold the content; 0 if the record holds it.
    pub extents: u32,
    /// At least so many bytes are in holes. Exact for a file of at most 64 extents; 0 from older servers.
    pub hole_bytes: u64,
    /// The number of names of this entry. Names below a directory that was removed as a whole count until the cluster
    /// deletes them. 0 only for an entry that was requested by its inode ([`crate::Address::of_entry`]) and has no
    /// name any more.
    pub links: u64,
    /// The number of entries in a directory.
    pub children: u64,
    /// The number of directories in a directory. `None`: not known, because an older format did not store it.
    pub subdirectories: Option<u64>,
    /// The target of a symlink.
    pub link_target: Bytes,
    /// Present only if the caller requested it.
    pub content: Option<v1::Content>,
    /// Let this user load the extents of `content` for some minutes. Empty if the user needs none.
    pub capabilities: Vec<Bytes>,
    /// Present only if the caller requested them. Sorted by name.
    pub xattrs: Vec<v1::Xattr>,
    /// Permissions of further users and groups (as in `AclSet`). If it is present, the group bits of `mode` are its
    /// mask.
    pub acl: Option<v1::Acl>,
    /// The ACL that new entries in a directory inherit.
    pub default_acl: Option<v1::Acl>,
    /// The details of a FIFO, a socket or a device, whose `kind` is `File`.
    pub special: Option<v1::Special>,
}

/// The bits that let the group and all others list and enter a directory.
const OPEN: u32 = 0o055;

impl Entry {
    /// Returns whether this directory may keep out any user.
    pub(crate) fn may_hide(&self) -> bool {
        self.mode & OPEN != OPEN || self.acl.is_some()
    }

    /// Returns whether this directory may keep out a user whom the other one lets in.
    pub(crate) fn may_hide_more_than(&self, other: &Entry) -> bool {
        self.may_hide() && (!self.has_users_of(other) || other.mode & !self.mode & OPEN != 0)
    }

    /// Returns whether the modes of both entries apply to the same users.
    pub(crate) fn has_users_of(&self, other: &Entry) -> bool {
        (self.uid, self.gid, &self.acl) == (other.uid, other.gid, &other.acl)
    }

    /// Compares the modes, the owners and the ACLs.
    pub(crate) fn has_permissions_of(&self, other: &Entry) -> bool {
        self.has_users_of(other)
            && (self.mode, &self.default_acl) == (other.mode, &other.default_acl)
    }

    /// Compares files by size, time and checksum. Without a known checksum, they differ.
    pub(crate) fn is_copy_of(&self, other: &Entry) -> bool {
        let summary = |it: &Entry| (it.size, it.mtime_ns, it.crc32c);
        self.has_checksum() && summary(self) == summary(other)
    }

    /// Returns whether `crc32c` is known. It is 0 for a file that was cut inside an extent.
    pub fn has_checksum(&self) -> bool {
        self.crc32c != 0 || self.size == 0
    }

    /// Returns what S3 knows about the entry. It must have been read with its extended attributes.
    pub fn object(&self) -> Option<v1::ObjectInfo> {
        let xattr = self.xattrs.iter().find(|it| it.name == objects::INFO)?;
        v1::ObjectInfo::decode(&xattr.value[..]).ok()
    }

    pub fn is_directory(&self) -> bool {
        self.kind == Kind::Directory
    }

    /// Returns whether this is a file that can have bytes.
    pub fn is_file(&self) -> bool {
        self.kind == Kind::File && self.special.is_none()
    }

    pub fn kind_name(&self) -> &'static str {
        let Some(special) = self.special else {
            return self.kind.name();
        };
        match special.kind() {
            v1::SpecialKind::Fifo => "fifo",
            v1::SpecialKind::Socket => "socket",
            v1::SpecialKind::CharacterDevice => "character device",
            v1::SpecialKind::BlockDevice => "block device",
            v1::SpecialKind::Unspecified => "special file",
        }
    }

    /// Returns the whole access ACL, including the entries that follow from the mode, sorted by tag and id.
    pub fn access_acl(&self) -> Vec<v1::AclEntry> {
        let plain = |tag: v1::AclTag, perms: u32| v1::AclEntry {
            tag: tag as i32,
            id: 0,
            perms: perms & 7,
        };
        let mut all = match &self.acl {
            Some(acl) => {
                let mut all = acl.entries.clone();
                all.push(plain(v1::AclTag::Mask, self.mode >> 3));
                all
            }
            None => vec![plain(v1::AclTag::GroupObj, self.mode >> 3)],
        };
        all.push(plain(v1::AclTag::UserObj, self.mode >> 6));
        all.push(plain(v1::AclTag::Other, self.mode));
        all.sort_by_key(|entry| (entry.tag, entry.id));
        all
    }

    /// Reverses [`Entry::from_wire`], without the content, the capabilities and the extended attributes.
    pub fn to_wire(&self) -> v1::Entry {
        v1::Entry {
            inode: self.inode,
            parent: self.parent,
            name: self.name.clone(),
            kind: v1::Kind::from(self.kind) as i32,
            attr: Some(v1::Attr {
                mode: self.mode,
                uid: self.uid,
                gid: self.gid,
                mtime_ns: self.mtime_ns,
            }),
            atime_ns: Some(self.atime_ns),
            size: self.size,
            lsn: self.lsn,
            log_time_us: self.log_time_us,
            crc32c: self.crc32c,
            extents: self.extents,
            hole_bytes: self.hole_bytes,
            links: self.links,
            children: self.children,
            subdirectories: self.subdirectories,
            link_target: self.link_target.clone(),
            acl: self.acl.clone(),
            default_acl: self.default_acl.clone(),
            special: self.special,
            ..v1::Entry::default()
        }
    }

    /// Converts an entry of an answer. A kind that this build does not know is refused.
    pub fn from_wire(wire: v1::Entry) -> Result<Entry, Refusal> {
        let kind = match wire.kind() {
            v1::Kind::File => Kind::File,
            v1::Kind::Directory => Kind::Directory,
            v1::Kind::Symlink => Kind::Symlink,
            v1::Kind::Unspecified => {
                let what = format!("inode {}", wire.inode);
                let why = "its kind is newer than this client";
                return Err(Refusal::new(Code::Mismatch, what, why));
            }
        };
        let attr = wire.attr.unwrap_or_default();
        Ok(Entry {
            inode: wire.inode,
            parent: wire.parent,
            name: wire.name,
            kind,
            mode: attr.mode,
            uid: attr.uid,
            gid: attr.gid,
            mtime_ns: attr.mtime_ns,
            atime_ns: wire.atime_ns.unwrap_or(attr.mtime_ns),
            size: wire.size,
            lsn: wire.lsn,
            log_time_us: wire.log_time_us,
            crc32c: wire.crc32c,
            extents: wire.extents,
            hole_bytes: wire.hole_bytes,
            links: wire.links,
            children: wire.children,
            subdirectories: wire.subdirectories,
            link_target: wire.link_target,
            content: wire.content,
            capabilities: wire.capabilities,
            xattrs: wire.xattrs,
            acl: wire.acl,
            default_acl: wire.default_acl,
            special: wire.special,
        })
    }
}

/// A page of a directory.
#[derive(Clone, Debug, PartialEq)]
pub struct Page {
    pub directory: Entry,
    /// The entries in the order of their names.
    pub entries: Vec<Entry>,
    /// True if the directory may have more names after these.
    pub more: bool,
}
