//! Makes whole paths from the inodes of directories, as they were at one LSN.
use bytes::Bytes;
use dfs_cli::failure::Outcome;
use dfs_fs::{Address, Fs, MAIN_TREE, When};
use dfs_wire::Code;
use dfs_wire::limits::PATH_BYTES_MAX;
use dfs_wire::v1::{self, mutation::Kind};
use std::collections::BTreeMap;

const ROOT_INODE: u64 = 1;
/// This bounds the memory to some tens of megabytes. Forgotten directories are looked up again.
const DIRECTORIES_MAX: usize = 100_000;
/// The materializer connects no directory to the root that is deeper than this.
const DEPTH_MAX: usize = PATH_BYTES_MAX;

/// A name in a directory. The root has the parent 0. A file that is named by its inode is its own parent.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Spot {
    pub(super) parent: u64,
    pub(super) name: Bytes,
}

impl Spot {
    pub(super) fn new(parent: u64, name: &Bytes) -> Spot {
        // A copy, because the name is a part of a whole frame.
        let name = Bytes::copy_from_slice(name);
        Spot { parent, name }
    }
}

#[derive(Clone, Debug, PartialEq)]
pub(super) enum Path {
    /// From the root, without a slash at either end.
    Whole(Vec<u8>),
    /// The path of this inode is not known. The rest is below it, and may be empty.
    Below(u64, Vec<u8>),
}

impl Path {
    /// Returns `/a/b`, `inode 7:/b` or `inode 7`.
    pub(super) fn to_bytes(&self) -> Vec<u8> {
        match self {
            Path::Whole(path) => [b"/", &path[..]].concat(),
            Path::Below(inode, rest) if rest.is_empty() => format!("inode {inode}").into(),
            Path::Below(inode, rest) => [format!("inode {inode}:/").as_bytes(), &rest[..]].concat(),
        }
    }

    pub(super) fn whole(&self) -> Option<&[u8]> {
        match self {
            Path::Whole(path) => Some(path),
            Path::Below(..) => None,
        }
    }
}

/// Returns true if `path` is `top`, or lies below it.
pub(super) fn is_within(path: &[u8], top: &[u8]) -> bool {
    let rest = path.strip_prefix(top);
    top.is_empty() || rest.is_some_and(|rest| rest.is_empty() || rest.starts_with(b"/"))
}

/// The places of some directories. Records keep them current, so each is looked up only once.
#[derive(Default)]
pub(super) struct Directories {
    /// By tree and inode.
    spots: BTreeMap<(u64, u64), Spot>,
    /// The fork of each branch whose records were all followed. A directory without a spot is where the main tree
    /// had it then. This is needed for a deleted branch, which cannot be read.
    forks: BTreeMap<u64, u64>,
}

impl Directories {
    /// Notes where a mutation that took effect at `lsn` has put directories.
    pub(super) fn follow(&mut self, mutation: &Kind, lsn: u64) {
        let mut put = |kind: v1::Kind, inode: u64, parent: u64, name: &Bytes| {
            if kind == v1::Kind::Directory {
                let spot = Spot::new(parent, name);
                self.spots.insert((mutation.branch(), inode), spot);
            }
        };
        match mutation {
            Kind::Made(m) => put(m.kind(), m.inode, m.parent, &m.name),
            Kind::Moved(m) => put(m.kind(), m.inode, m.to_parent, &m.to_name),
            Kind::Exchanged(m) => {
                put(
                    m.first_kind(),
                    m.first_inode,
                    m.second_parent,
                    &m.second_name,
                );
                put(
                    m.second_kind(),
                    m.second_inode,
                    m.first_parent,
                    &m.first_name,
                );
            }
            // The tree of a branch is the LSN that made it (FOLD-J1), and 0 in a pin stands for this LSN.
            Kind::PinSet(pin) if pin.kind() == v1::NamedPinKind::Branch && pin.created_lsn == 0 => {
                let fork = if pin.lsn == 0 { lsn } else { pin.lsn };
                self.forks.insert(lsn, fork);
            }
            _ => {}
        }
    }

    pub(super) fn forget(&mut self) {
        *self = Directories::default();
    }

    /// Call this only between records, because a lookup cannot see the middle of one.
    pub(super) fn keep_small(&mut self) {
        if self.spots.len() + self.forks.len() > DIRECTORIES_MAX {
            self.forget();
        }
    }

    /// Returns the path as far as the known directories lead.
    fn known_path(&self, tree: u64, spot: &Spot) -> Path {
        let (mut names, mut at) = (vec![&spot.name[..]], spot.parent);
        while at > ROOT_INODE && names.len() <= DEPTH_MAX {
            let Some(above) = self.spots.get(&(tree, at)) else {
                break;
            };
            names.push(&above.name[..]);
            at = above.parent;
        }
        names.retain(|name| !name.is_empty());
        names.reverse();
        match at {
            0 | ROOT_INODE => Path::Whole(names.join(&b'/')),
            _ => Path::Below(at, names.join(&b'/')),
        }
    }

    /// Returns the path of a spot. Directories that are not known yet are looked up in the state at `lsn`.
    pub(super) async fn path(
        &mut self,
        fs: &Fs,
        tree: u64,
        spot: &Spot,
        lsn: u64,
    ) -> Outcome<Path> {
        loop {
            let path = self.known_path(tree, spot);
            let inode = match &path {
                Path::Below(inode, _) if !self.spots.contains_key(&(tree, *inode)) => *inode,
                _ => return Ok(path),
            };
            let found = match (look_up(fs, tree, inode, lsn).await?, self.forks.get(&tree)) {
                (None, Some(fork)) => look_up(fs, MAIN_TREE, inode, *fork).await?,
                (found, _) => found,
            };
            let Some(found) = found else { return Ok(path) };
            self.spots.insert((tree, inode), found);
        }
    }
}

/// Returns the place of a directory at an LSN.
async fn look_up(fs: &Fs, tree: u64, inode: u64, lsn: u64) -> Outcome<Option<Spot>> {
    match fs
        .stat(&Address::below(tree, inode, "")?, When::Lsn(lsn))
        .await
    {
        Ok(found) if found.is_directory() => Ok(Some(Spot::new(found.parent, &found.name))),
        // A file has no single name, and the state at `lsn` may have just left the retention.
        Ok(_) => Ok(None),
        Err(why) if matches!(why.code(), Code::NotFound | Code::Trimmed) => Ok(None),
        Err(why) => Err(why.into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DIRECTORY: i32 = v1::Kind::Directory as i32;

    fn made(parent: u64, name: &'static str, inode: u64) -> Kind {
        Kind::Made(v1::Made {
            parent,
            name: name.into(),
            inode,
            kind: DIRECTORY,
            ..v1::Made::default()
        })
    }

    fn shown(directories: &Directories, parent: u64, name: &'static str) -> String {
        let path = directories.known_path(MAIN_TREE, &Spot::new(parent, &Bytes::from(name)));
        String::from_utf8(path.to_bytes()).unwrap()
    }

    #[test]
    fn paths_follow_their_directories() {
        let mut directories = Directories::default();
        for kind in [made(1, "a", 2), made(2, "b", 3), made(1, "c", 4)] {
            directories.follow(&kind, 1);
        }
        assert_eq!(shown(&directories, 3, "f"), "/a/b/f");
        directories.follow(
            &Kind::Exchanged(v1::Exchanged {
                first_parent: 1,
                first_name: "a".into(),
                first_inode: 2,
                first_kind: DIRECTORY,
                second_parent: 1,
                second_name: "c".into(),
                second_inode: 4,
                second_kind: DIRECTORY,
                tree: 0,
            }),
            2,
        );
        assert_eq!(shown(&directories, 3, "f"), "/c/b/f");
        assert_eq!(shown(&directories, 4, ""), "/a");
        assert_eq!(shown(&directories, 0, ""), "/");
        assert_eq!(shown(&directories, 9, "f"), "inode 9:/f");
        assert_eq!(shown(&directories, 9, ""), "inode 9");
    }

    #[test]
    fn a_path_is_within_whole_names_only() {
        assert!(is_within(b"a/b", b"a") && is_within(b"a", b"a") && is_within(b"a", b""));
        assert!(!is_within(b"ab", b"a") && !is_within(b"a", b"a/b"));
    }
}
