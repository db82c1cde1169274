//! An entry of a compared tree, the order of entries, and the differences between two of them.

use std::cmp::Ordering;

use bytes::Bytes;
use dfs_fs::{Entry, Kind};
use dfs_wire::{Code, Refusal, v1};

use super::LostSide;
use crate::Special;
use crate::local::Found;
use crate::times;

/// The entry at a path.
#[derive(Clone, Debug)]
pub struct Node {
    /// The path below the root; empty: the root itself.
    pub path: Vec<u8>,
    pub kind: Kind,
    pub size: u64,
    pub attr: v1::Attr,
    /// The checksum of a file's content, if it is known.
    pub crc32c: Option<u32>,
    /// The target of a symlink.
    pub target: Bytes,
    /// The LSN at which it was read; 0 for a local entry.
    pub seen_lsn: u64,
    /// The reason why the entry cannot be read or stored.
    pub unreadable: Option<Refusal>,
    /// Present if the entry is a pipe, a socket or a device. These are not stored, so it is also `unreadable`.
    pub special: Option<Special>,
    /// True if the directory is known to have entries.
    pub(crate) holds: bool,
    /// It is a file of a cluster with several names.
    pub(crate) is_linked: bool,
    /// The comparison ignores this entry and the entry at its path on the other side.
    pub(crate) is_left_out: bool,
    /// Present if this is an unfinished file of a transfer, which belongs to neither side.
    pub(crate) unfinished: Option<Unfinished>,
    /// The unit in which the local file system keeps times; `None` for an entry of a cluster, which keeps
    /// nanoseconds.
    pub(crate) time_unit_ns: Option<i64>,
    /// The time does not fit, so `attr` has the nearest time that does.
    pub(crate) time_cut: bool,
    /// The time of the last change of any kind, by the clock of its side.
    pub(crate) changed_us: u64,
}

/// An unfinished file of a transfer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Unfinished {
    /// The last time when a transfer continued it: the log time, or the mtime of a local file.
    pub(crate) since_us: u64,
    /// The version; 0 for a local file.
    pub(crate) version: u64,
}

impl Node {
    fn new(path: Vec<u8>, kind: Kind, attr: v1::Attr) -> Node {
        Node {
            path,
            kind,
            size: 0,
            attr,
            crc32c: None,
            target: Bytes::new(),
            seen_lsn: 0,
            unreadable: None,
            special: None,
            holds: false,
            is_linked: false,
            is_left_out: false,
            unfinished: None,
            time_unit_ns: None,
            time_cut: false,
            changed_us: 0,
        }
    }

    pub(crate) fn of_entry(path: Vec<u8>, entry: &Entry, lsn: u64) -> Node {
        let attr = v1::Attr {
            mode: entry.mode,
            uid: entry.uid,
            gid: entry.gid,
            mtime_ns: entry.mtime_ns,
        };
        Node {
            size: if entry.is_file() { entry.size } else { 0 },
            crc32c: (entry.is_file() && entry.has_checksum()).then_some(entry.crc32c),
            target: entry.link_target.clone(),
            seen_lsn: lsn,
            holds: entry.is_directory() && entry.children > 0,
            is_linked: entry.is_file() && entry.links > 1,
            changed_us: entry.log_time_us,
            special: Special::of_entry(entry),
            ..Node::new(path, entry.kind, attr)
        }
    }

    pub(crate) fn of_local(path: Vec<u8>, found: &Found, target: Vec<u8>) -> Node {
        Node {
            size: found.size,
            target: target.into(),
            holds: found.kind == Kind::Directory,
            time_unit_ns: Some(found.time_unit_ns),
            time_cut: found.time_cut,
            changed_us: found.ctime_us(),
            ..Node::new(path, found.kind, found.attr)
        }
    }

    pub(crate) fn unreadable(path: Vec<u8>, refusal: Refusal) -> Node {
        Node {
            unreadable: Some(refusal),
            ..Node::new(path, Kind::File, v1::Attr::default())
        }
    }

    pub(crate) fn directory(path: Vec<u8>, attr: v1::Attr) -> Node {
        Node::new(path, Kind::Directory, attr)
    }

    pub(crate) fn left_out(path: Vec<u8>) -> Node {
        Node {
            is_left_out: true,
            ..Node::directory(path, v1::Attr::default())
        }
    }

    pub(crate) fn unfinished(path: Vec<u8>, unfinished: Unfinished) -> Node {
        Node {
            unfinished: Some(unfinished),
            ..Node::new(path, Kind::File, v1::Attr::default())
        }
    }

    pub fn is_directory(&self) -> bool {
        self.kind == Kind::Directory
    }

    /// Returns whether it is `unreadable` because its local path is too long.
    pub fn is_too_long(&self) -> bool {
        (self.unreadable.as_ref()).is_some_and(|it| it.code() == Code::Invalid)
    }

    /// Compares times with the precision that both sides keep.
    fn has_time_of(&self, other: &Node) -> bool {
        let keeps = |kept: &Node, whole: &Node| {
            let (kept_ns, whole_ns) = (kept.attr.mtime_ns, whole.attr.mtime_ns);
            let unit_ns = kept.time_unit_ns;
            unit_ns.is_some_and(|unit_ns| times::is_same(kept_ns, unit_ns, whole_ns))
        };
        self.attr.mtime_ns == other.attr.mtime_ns || keeps(self, other) || keeps(other, self)
    }

    /// Returns whether two files of the same size and time may still differ, because one of the times is so coarse
    /// that it can hide a change. `target`: the other file is made like this one, so its time may prove that this one
    /// has not changed since.
    pub(super) fn may_hide_change(&self, other: &Node, target: bool) -> bool {
        let units = [self.time_unit_ns, other.time_unit_ns];
        let unit_ns = units.into_iter().flatten().max().unwrap_or(1);
        let source_us = if target { self.changed_us } else { u64::MAX };
        self.has_time_of(other) && !times::are_certain(unit_ns, source_us, other.changed_us)
    }
}

/// Returns the path of a name in the directory at `path`.
pub(super) fn below(path: &[u8], name: &[u8]) -> Vec<u8> {
    match path {
        b"" => name.to_vec(),
        _ => [path, name].join(&b'/'),
    }
}

/// A directory comes before its entries, and all of these come before the next entry beside the directory.
pub(crate) fn order(left: &[u8], right: &[u8]) -> Ordering {
    let names = |path| <[u8]>::split(path, |b: &u8| *b == b'/').filter(|name| !name.is_empty());
    names(left).cmp(names(right))
}

/// Returns whether `path` lies below `above`, by names. Every other path lies below the root.
pub fn is_below(path: &[u8], above: &Option<Vec<u8>>) -> bool {
    let Some(above) = above else {
        return false;
    };
    let rest = path.strip_prefix(above.as_slice());
    rest.is_some_and(|rest| above.is_empty() || rest.first() == Some(&b'/'))
}

pub(crate) fn are_files_of_one_size(left: &Node, right: &Node) -> bool {
    let is_file = |node: &Node| {
        node.kind == Kind::File && node.unreadable.is_none() && node.unfinished.is_none()
    };
    is_file(left) && is_file(right) && left.size == right.size
}

/// The differences between two entries at one path.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Changes {
    pub kind: bool,
    pub size: bool,
    /// Kind, bytes or target differ, so the entry has to be transferred.
    pub content: bool,
    pub mode: bool,
    pub owner: bool,
    pub mtime: bool,
    /// The files would be equal, but the bytes of this side are lost. It is set only if both sides were checked.
    pub lost: Option<LostSide>,
}

impl Changes {
    /// `by_content`: compares checksums if both are known, and mtimes otherwise.
    pub(crate) fn between(left: &Node, right: &Node, by_content: bool) -> Changes {
        let kind = left.kind != right.kind;
        let is_file = !kind && left.kind == Kind::File;
        let size = is_file && left.size != right.size;
        let mtime = !left.has_time_of(right);
        let bytes = match (left.crc32c, right.crc32c) {
            (Some(left), Some(right)) if by_content => left != right,
            _ => mtime,
        };
        let target = !kind && left.kind == Kind::Symlink && left.target != right.target;
        let owner = |attr: &v1::Attr| (attr.uid, attr.gid);
        Changes {
            kind,
            size,
            content: kind || target || size || is_file && bytes,
            mode: left.attr.mode != right.attr.mode && left.kind != Kind::Symlink,
            owner: owner(&left.attr) != owner(&right.attr),
            mtime,
            lost: None,
        }
    }

    pub fn attributes(&self) -> bool {
        self.mode || self.owner || self.mtime
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file(size: u64, mtime_ns: i64, crc32c: Option<u32>) -> Node {
        Node {
            kind: Kind::File,
            size,
            crc32c,
            attr: v1::Attr {
                mtime_ns,
                ..v1::Attr::default()
            },
            unreadable: None,
            ..Node::unreadable(b"f".to_vec(), Refusal::new(dfs_wire::Code::Invalid, "", ""))
        }
    }

    #[test]
    fn what_a_directory_holds_comes_before_what_follows_it() {
        let mut paths = vec!["b", "a-b", "a/z", "a", "", "a/b/c", "a/b"];
        paths.sort_by(|a, b| order(a.as_bytes(), b.as_bytes()));
        assert_eq!(paths, ["", "a", "a/b", "a/b/c", "a/z", "a-b", "b"]);
    }

    #[test]
    fn below_goes_by_names() {
        let above = |path: &str| Some(path.as_bytes().to_vec());
        assert!(is_below(b"a/b", &above("a")) && is_below(b"a", &above("")));
        assert!(!is_below(b"ab", &above("a")) && !is_below(b"a", &above("a")));
        assert!(!is_below(b"a", &None));
    }

    #[test]
    fn size_and_time_or_the_checksum_decide() {
        let one = file(5, 10, Some(1));
        let between = |other: &Node, by_content| Changes::between(&one, other, by_content);
        assert_eq!(between(&one, false), Changes::default());
        assert!(between(&file(5, 11, Some(1)), false).content);
        assert!(!between(&file(5, 11, Some(1)), true).content);
        assert!(between(&file(5, 11, Some(1)), true).mtime);
        assert!(between(&file(5, 10, Some(2)), true).content);
        assert!(!between(&file(5, 10, Some(2)), false).content);
        let larger = between(&file(6, 10, None), true);
        assert!(larger.size && larger.content);
        assert!(
            between(&file(5, 11, None), true).content,
            "not known: by time"
        );
    }

    #[test]
    fn a_coarse_time_is_the_same_and_proves_nothing() {
        const SECOND: i64 = 1_000_000_000;
        let stored = file(5, 7 * SECOND + 123_456_789, Some(1));
        let local = |mtime_ns, unit_ns| Node {
            time_unit_ns: Some(unit_ns),
            changed_us: 9_000_000,
            ..file(5, mtime_ns, None)
        };
        let (coarse, fine) = (local(7 * SECOND, SECOND), local(7 * SECOND, 1));
        for changes in [
            Changes::between(&stored, &coarse, false),
            Changes::between(&coarse, &stored, false),
        ] {
            assert_eq!(changes, Changes::default());
        }
        assert!(Changes::between(&stored, &fine, false).content);
        assert!(stored.may_hide_change(&coarse, false) && !stored.may_hide_change(&fine, false));
        let got_later = Node {
            changed_us: u64::MAX,
            ..coarse.clone()
        };
        assert!(stored.may_hide_change(&coarse, true) && !stored.may_hide_change(&got_later, true));
    }

    #[test]
    fn kinds_and_targets_are_content() {
        let link = |target: &'static str| Node {
            kind: Kind::Symlink,
            target: Bytes::from_static(target.as_bytes()),
            ..file(0, 1, None)
        };
        assert!(Changes::between(&link("a"), &link("b"), false).content);
        assert!(!Changes::between(&link("a"), &link("a"), true).content);
        let changed = Changes::between(&link("a"), &file(0, 1, None), true);
        assert!(changed.kind && changed.content && !changed.size);
    }
}
