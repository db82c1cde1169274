//! An address names a path of bytes from the root or from a directory's inode, or one file, even after a rename. Its
//! form is checked before anything is sent.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use dfs_wire::limits::{NAME_BYTES_MAX, PATH_BYTES_MAX};
use dfs_wire::{Code, Refusal, v1};

use crate::entry::{Committed, Entry};

/// The id of the main tree; other trees are branches.
pub const MAIN_TREE: u64 = 0;

/// The inode of the root of every tree.
pub(crate) const ROOT_INODE: u64 = 1;

/// A tree and a path in it, from the root or from a directory that is named by its inode. The path is normalised:
/// names between single slashes, no slash at either end. An empty path names the directory that the path begins at.
///
/// An address made by [`Address::of_entry`] names that entry only, even after a rename.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Address {
    tree: u64,
    path: Bytes,
    /// `None`: the path begins at the root. Boxed, because many futures contain addresses.
    origin: Option<Arc<Origin>>,
}

/// The parts of an address that are inodes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Origin {
    /// The directory that the path begins at; 0: the root.
    base: u64,
    /// The file or symlink that the address names; `None`: the entry that is found at the path.
    known: Option<Known>,
}

/// An entry that stood at an address.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Known {
    pub(crate) inode: u64,
    /// The LSN at which the entry stood there.
    pub(crate) lsn: u64,
}

impl Address {
    pub fn root(tree: u64) -> Address {
        Address {
            tree,
            ..Address::default()
        }
    }

    /// An address that begins at a directory, which is found even after a rename. An empty path names the directory
    /// itself. A file without a name also has its inode and an empty path as its address. [`Address::in_tree`]
    /// describes the form of the path.
    pub fn below(tree: u64, directory: u64, path: impl AsRef<[u8]>) -> Result<Address, Refusal> {
        Ok(Address {
            origin: origin(directory, None),
            ..Address::in_tree(tree, path)?
        })
    }

    /// An address of the entry itself. It is found after a rename, and never confused with another entry that got its
    /// name. A file whose last name was removed can still be read, with [`Entry::links`] 0. It can be changed while a
    /// client holds it ([`Fs::hold`](crate::Fs::hold)).
    pub fn of_entry(tree: u64, entry: &Entry) -> Address {
        if entry.is_directory() {
            return Address {
                origin: origin(entry.inode, None),
                ..Address::root(tree)
            };
        }
        let known = Known {
            inode: entry.inode,
            lsn: entry.lsn,
        };
        Address {
            origin: origin(entry.parent, Some(known)),
            ..Address::place_of(tree, entry)
        }
    }

    /// Like [`Address::of_entry`], for a file that a change has made under this name in this directory, or moved there.
    pub fn of_made(
        tree: u64,
        directory: u64,
        name: impl AsRef<[u8]>,
        made: &Committed,
    ) -> Result<Address, Refusal> {
        let known = Known {
            inode: made.inode,
            lsn: made.lsn,
        };
        Ok(Address {
            origin: origin(directory, Some(known)),
            ..Address::in_tree(tree, name)?
        })
    }

    /// Returns the name under which an entry was seen, as a place that any entry may have.
    pub(crate) fn place_of(tree: u64, entry: &Entry) -> Address {
        Address {
            tree,
            path: entry.name.clone(),
            origin: origin(entry.parent, None),
        }
    }

    /// An address in the main tree; see [`Address::in_tree`].
    pub fn new(path: impl AsRef<[u8]>) -> Result<Address, Refusal> {
        Address::in_tree(MAIN_TREE, path)
    }

    /// A path may have any bytes except NUL. `//`, a slash at the end and `.` collapse. `..` is refused, because its
    /// meaning depends on symlinks, which an address does not follow. Names have 1–255 bytes, and the whole path at
    /// most 4,096 bytes.
    pub fn in_tree(tree: u64, path: impl AsRef<[u8]>) -> Result<Address, Refusal> {
        let path = path.as_ref();
        let mut normal = Vec::with_capacity(path.len());
        for name in path.split(|byte| *byte == b'/') {
            if name.is_empty() || name == b"." {
                continue;
            }
            check_name(path, name)?;
            if !normal.is_empty() {
                normal.push(b'/');
            }
            normal.extend_from_slice(name);
        }
        if normal.len() > PATH_BYTES_MAX {
            let why = format!(
                "a path has at most {PATH_BYTES_MAX} bytes, this one {}",
                normal.len()
            );
            let advice = "Use a shorter path. If such an entry exists, first move a directory above it to a shorter path";
            return Err(invalid(path, why).advice(advice));
        }
        Ok(Address {
            tree,
            path: normal.into(),
            ..Address::default()
        })
    }

    pub fn tree(&self) -> u64 {
        self.tree
    }

    /// The path, without a slash at either end.
    pub fn path(&self) -> &[u8] {
        &self.path
    }

    pub fn is_root(&self) -> bool {
        self.base() == 0 && self.path.is_empty()
    }

    pub(crate) fn base(&self) -> u64 {
        self.origin.as_ref().map_or(0, |origin| origin.base)
    }

    /// The entry that the address names, unless it names a place.
    pub(crate) fn known(&self) -> Option<Known> {
        self.origin.as_ref()?.known
    }

    /// The directory that the path begins at.
    pub(crate) fn start(&self) -> Address {
        Address {
            origin: origin(self.base(), None),
            ..Address::root(self.tree)
        }
    }

    /// Returns the current address of `entry`, which was found at this address.
    pub(crate) fn now_at(&self, entry: &Entry) -> Address {
        match self.known() {
            Some(_) => Address::place_of(self.tree, entry),
            None => self.clone(),
        }
    }

    pub fn names(&self) -> impl Iterator<Item = &[u8]> {
        self.path
            .split(|byte| *byte == b'/')
            .filter(|name| !name.is_empty())
    }

    /// The last name; `None` for the root, and for a directory that is named by its inode.
    pub fn name(&self) -> Option<&[u8]> {
        self.names().last()
    }

    /// The directory above it; `None` for the root, and for a directory that is named by its inode.
    pub fn parent(&self) -> Option<Address> {
        let name = self.name()?;
        let end = (self.path.len() - name.len()).saturating_sub(1);
        Some(Address {
            path: self.path.slice(..end),
            ..self.start()
        })
    }

    /// Adds one name or several to this address.
    pub fn join(&self, below: impl AsRef<[u8]>) -> Result<Address, Refusal> {
        let mut path = self.path.to_vec();
        path.push(b'/');
        path.extend_from_slice(below.as_ref());
        Ok(Address {
            origin: origin(self.base(), None),
            ..Address::in_tree(self.tree, path)?
        })
    }

    /// Returns the address of an entry that a listing of this directory has returned. If its path is too long, the address
    /// begins at the inode of the directory.
    pub fn join_entry(&self, entry: &Entry) -> Result<Address, Refusal> {
        match self.join(&entry.name) {
            // Older builds do not name the parent.
            Err(_) if entry.parent != 0 => Ok(Address::place_of(self.tree, entry)),
            joined => joined,
        }
    }

    /// Returns true for the same address and for everything below it. If both paths begin at different directories,
    /// the answer is false, because the addresses do not show it.
    pub fn contains(&self, other: &Address) -> bool {
        let rest = other.path.strip_prefix(&*self.path);
        (self.tree, self.base()) == (other.tree, other.base())
            && rest.is_some_and(|rest| self.path.is_empty() || rest.is_empty() || rest[0] == b'/')
    }

    pub(crate) fn to_wire(&self) -> v1::Path {
        v1::Path {
            tree: self.tree,
            base_inode: self.base(),
            path: self.path.clone(),
        }
    }

    /// Returns the address that a request of this client names.
    pub(crate) fn from_wire(path: &v1::Path) -> Address {
        Address {
            tree: path.tree,
            path: path.path.clone(),
            origin: origin(path.base_inode, None),
        }
    }
}

impl fmt::Display for Address {
    /// Writes `/a/b`, or `inode 17:/a/b`. Replaces bytes that are not UTF-8 by U+FFFD.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.base() != 0 {
            write!(f, "inode {}:", self.base())?;
        }
        write!(f, "/{}", String::from_utf8_lossy(&self.path))
    }
}

/// Returns the paths of the directories above a path that begins with a slash, without the root.
pub(crate) fn directories_above(path: &[u8]) -> impl Iterator<Item = &[u8]> {
    let ends = (1..path.len()).filter(move |end| path[*end] == b'/');
    ends.map(move |end| &path[..end])
}

/// Leaves out the inode of the root, so that equal addresses compare as equal.
fn origin(directory: u64, known: Option<Known>) -> Option<Arc<Origin>> {
    let base = match directory {
        ROOT_INODE => 0,
        other => other,
    };
    (base != 0 || known.is_some()).then(|| Arc::new(Origin { base, known }))
}

fn check_name(path: &[u8], name: &[u8]) -> Result<(), Refusal> {
    if name == b".." {
        return Err(invalid(path, "a path cannot contain `..`".into()));
    }
    if name.contains(&0) {
        return Err(invalid(path, "a name cannot contain a NUL byte".into()));
    }
    if name.len() > NAME_BYTES_MAX {
        let why = format!(
            "a name has at most {NAME_BYTES_MAX} bytes, this one {}",
            name.len()
        );
        return Err(invalid(path, why));
    }
    Ok(())
}

/// Errors show this much of a bad path: enough to recognise it on one line.
const SHOWN_BYTES: usize = 80;

fn invalid(path: &[u8], why: String) -> Refusal {
    let mut shown = String::from_utf8_lossy(&path[..path.len().min(SHOWN_BYTES)]).into_owned();
    if path.len() > SHOWN_BYTES {
        shown.push('…');
    }
    Refusal::new(Code::Invalid, format!("path {shown:?}"), why).advice("Correct the path")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn path(text: &str) -> Vec<u8> {
        Address::new(text).unwrap().path().to_vec()
    }

    #[test]
    fn slashes_collapse_and_bytes_stay() {
        assert_eq!(path("/a//b/"), b"a/b");
        assert_eq!(path("a/./b"), b"a/b");
        assert_eq!(path("///"), b"");
        let odd = Address::new(b"/x/\xff\xfe y\n").unwrap();
        assert_eq!(odd.name(), Some(&b"\xff\xfe y\n"[..]));
        assert_eq!(odd.parent(), Some(Address::new("x").unwrap()));
        assert_eq!(Address::new("/").unwrap().parent(), None);
    }

    #[test]
    fn bounds_are_refused_before_the_wire() {
        for (bad, ok) in [
            ("/a/../b".to_owned(), "/a/..b".to_owned()),
            ("/a\0".to_owned(), "/a".to_owned()),
            ("n".repeat(256), "n".repeat(255)),
            ("d/".repeat(2500), "d/".repeat(40)),
            (
                format!("{}n", "d/".repeat(2048)),
                format!("{}nn", "d/".repeat(2047)),
            ),
        ] {
            assert_eq!(
                Address::new(&bad).unwrap_err().code(),
                Code::Invalid,
                "{bad:.20}"
            );
            assert!(Address::new(&ok).is_ok(), "{ok:.20}");
        }
    }

    #[test]
    fn a_path_from_an_inode_stays_there() {
        let directory = Address::below(MAIN_TREE, 17, "").unwrap();
        let file = directory.join("a").unwrap().join("b").unwrap();
        assert_eq!(file.to_string(), "inode 17:/a/b");
        assert_eq!((file.to_wire().base_inode, file.path()), (17, &b"a/b"[..]));
        assert_eq!(Address::from_wire(&file.to_wire()), file);
        let above = file.parent().unwrap().parent().unwrap();
        assert!(above == directory && !directory.is_root() && above.parent().is_none());
        assert!(directory.contains(&file) && !Address::root(MAIN_TREE).contains(&file));
        let root = Address::below(MAIN_TREE, ROOT_INODE, "a").unwrap();
        assert_eq!(root, Address::new("/a").unwrap());
    }

    #[test]
    fn containing_goes_by_names() {
        let at = |path: &str| Address::new(path).unwrap();
        assert!(at("/a").contains(&at("/a/b")) && at("/a").contains(&at("/a")));
        assert!(at("/").contains(&at("/a")));
        assert!(!at("/a").contains(&at("/ab")) && !at("/a/b").contains(&at("/a")));
        assert!(at("/a").join("b").unwrap().join("..").is_err());
    }
}
