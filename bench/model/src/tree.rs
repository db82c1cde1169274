//! A state of the namespace: a map from complete paths to nodes. A file with several names is stored once for each
//! name.
use crate::acl::Acl;
use dfs_wire::Code;
use dfs_wire::limits::{NAME_BYTES_MAX, PATH_BYTES_MAX};
use dfs_wire::v1;
use std::collections::{BTreeMap, BTreeSet};

/// The components of a path, from the root down. Empty for the root.
pub(crate) type Names = Vec<Vec<u8>>;

/// An entry of the namespace.
#[derive(Clone, Debug, PartialEq)]
pub struct Node {
    pub kind: v1::Kind,
    pub attr: v1::Attr,
    /// The content of a file. The checksum is always 0, because the model does not compute it.
    pub content: v1::Content,
    pub link_target: Vec<u8>,
    pub xattrs: BTreeMap<Vec<u8>, Vec<u8>>,
    /// The access ACL. `attr.mode` has the permissions that a mode can express.
    pub acl: Acl,
    /// The default ACL of a directory, which new entries in it inherit.
    pub default_acl: Option<Acl>,
    /// Set for devices, pipes and sockets, which are files without content.
    pub special: Option<v1::Special>,
    /// The access time, once it was set. Setting the mtime stores the previous mtime here if there is no access time
    /// yet.
    pub atime_ns: Option<i64>,
    /// True if a session that does not end holds the file, so that its content remains after its last name was removed.
    pub is_held: bool,
    pub quota: Quota,
    /// The LSN at which the file got its second name. It identifies all names of the file. 0: it has always had only
    /// one name.
    pub link: u64,
    /// The number of names, including those below removed directories.
    pub links: u64,
    /// The LSN of the last change of the node. For a directory, adding or removing an entry counts, too.
    pub lsn: u64,
}

/// The limits of a directory.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Quota {
    pub bytes_max: Option<u64>,
    pub entries_max: Option<u64>,
    /// With a limit: the totals after the last request, so that the next one can be seen to add to them.
    pub(crate) used: v1::Totals,
}

/// All nodes at an LSN.
#[derive(Clone, Debug, PartialEq)]
pub struct Tree {
    nodes: BTreeMap<Names, Node>,
    /// Entries below removed directories, and files without a name. No path leads to them, but their content is not
    /// released yet.
    detached: Vec<Node>,
    /// Changed settings by number: the LSN of the last change, and the new value. `None` is the value with which the
    /// cluster was created.
    pub settings: BTreeMap<u32, (u64, Option<u64>)>,
}

impl Tree {
    /// Returns a tree with only an empty root.
    pub(crate) fn new(lsn: u64, attr: v1::Attr) -> Tree {
        Tree {
            nodes: BTreeMap::from([(Names::new(), Node::directory(attr, lsn))]),
            detached: Vec::new(),
            settings: BTreeMap::new(),
        }
    }

    pub(crate) fn node(&self, names: &[Vec<u8>]) -> Option<&Node> {
        self.nodes.get(names)
    }

    pub(crate) fn node_mut(&mut self, names: &[Vec<u8>]) -> Option<&mut Node> {
        self.nodes.get_mut(names)
    }

    pub(crate) fn put(&mut self, names: Names, node: Node) {
        self.nodes.insert(names, node);
    }

    /// Removes everything at and below a path, and returns it with paths relative to `names`.
    pub(crate) fn take(&mut self, names: &[Vec<u8>]) -> Vec<(Names, Node)> {
        let below: Vec<Names> = self
            .nodes
            .keys()
            .filter(|path| path.starts_with(names))
            .cloned()
            .collect();
        below
            .into_iter()
            .filter_map(|path| {
                let node = self.nodes.remove(&path)?;
                Some((path[names.len()..].to_vec(), node))
            })
            .collect()
    }

    /// Copies the node to all other names of the same file.
    pub(crate) fn spread(&mut self, node: &Node) {
        let others = self.nodes.values_mut().chain(&mut self.detached);
        for other in others.filter(|other| node.link > 0 && other.link == node.link) {
            *other = node.clone();
        }
    }

    /// Marks a file as held under all of its names. This does not change their versions.
    pub(crate) fn hold(&mut self, link: u64) {
        let nodes = self.nodes.values_mut().chain(&mut self.detached);
        for node in nodes.filter(|node| link > 0 && node.link == link) {
            node.is_held = true;
        }
    }

    pub(crate) fn detach(&mut self, node: Node) {
        self.detached.push(node);
    }

    pub(crate) fn forget_detached(&mut self) {
        self.detached.clear();
    }

    pub fn stat(&self, path: &v1::Path) -> Result<&Node, Code> {
        self.node(&self.resolve(path)?).ok_or(Code::NotFound)
    }

    /// Returns the entries of the directory at a path, sorted by name.
    pub fn list(&self, path: &v1::Path) -> Result<Vec<(Vec<u8>, &Node)>, Code> {
        match self.stat(path)?.kind {
            v1::Kind::Directory => Ok(self.children(&names(path)?)),
            _ => Err(Code::WrongKind),
        }
    }

    /// Returns the extents that files refer to, including files below removed directories.
    pub fn extents(&self) -> BTreeSet<(u64, u64)> {
        let nodes = self.nodes.values().chain(&self.detached);
        let extents = nodes.flat_map(|node| &node.content.extents);
        let ids = extents.filter_map(|extent| extent.extent);
        ids.map(|id| (id.session, id.counter)).collect()
    }

    /// Returns (name, node) of each entry of a directory, sorted by name.
    pub fn children(&self, names: &[Vec<u8>]) -> Vec<(Vec<u8>, &Node)> {
        let inside = |path: &&Names| path.len() == names.len() + 1 && path.starts_with(names);
        let paths = self.nodes.keys().filter(inside);
        paths
            .filter_map(|path| Some((path.last()?.clone(), self.node(path)?)))
            .collect()
    }

    /// Returns the bytes and the entries below a directory. Each name of a file counts.
    pub fn used(&self, names: &[Vec<u8>]) -> v1::Totals {
        let mut totals = v1::Totals::default();
        for (path, node) in self.all() {
            if path.len() > names.len() && path.starts_with(names) {
                totals.bytes += node.content.size;
                totals.entries += 1;
            }
        }
        totals
    }

    /// Returns every path with its node.
    pub fn all(&self) -> impl Iterator<Item = (&[Vec<u8>], &Node)> {
        self.nodes.iter().map(|(path, node)| (&path[..], node))
    }

    /// Returns the components of a path. All but the last must be existing directories.
    pub(crate) fn resolve(&self, path: &v1::Path) -> Result<Names, Code> {
        let names = names(path)?;
        if path.tree != 0 || path.base_inode > 1 {
            return Err(Code::NotFound);
        }
        for depth in 1..names.len() {
            let above = self.node(&names[..depth]).ok_or(Code::NotFound)?;
            if above.kind != v1::Kind::Directory {
                return Err(Code::WrongKind);
            }
        }
        Ok(names)
    }
}

pub(crate) fn names(path: &v1::Path) -> Result<Names, Code> {
    let names: Names = path
        .path
        .split(|byte| *byte == b'/')
        .filter(|n| !n.is_empty())
        .map(<[u8]>::to_vec)
        .collect();
    let wrong = |name: &Vec<u8>| {
        name.len() > NAME_BYTES_MAX || name == b"." || name == b".." || name.contains(&0)
    };
    if path.path.len() > PATH_BYTES_MAX || names.iter().any(wrong) {
        return Err(Code::Invalid);
    }
    Ok(names)
}

impl Node {
    /// Returns the complete access ACL, including the permissions in the mode.
    pub fn access(&self) -> Acl {
        self.acl.clone().with_mode(self.attr.mode)
    }

    /// Sets the access ACL, and changes the mode accordingly.
    pub(crate) fn set_access(&mut self, acl: Acl) {
        self.attr.mode = self.attr.mode & !0o777 | acl.mode();
        self.acl = acl;
    }

    pub(crate) fn directory(attr: v1::Attr, lsn: u64) -> Node {
        let (content, link_target) = Default::default();
        Node {
            kind: v1::Kind::Directory,
            attr,
            content,
            link_target,
            xattrs: BTreeMap::new(),
            acl: Acl::default(),
            default_acl: None,
            special: None,
            atime_ns: None,
            is_held: false,
            quota: Quota::default(),
            link: 0,
            links: 1,
            lsn,
        }
    }

    pub(crate) fn file(attr: v1::Attr, content: v1::Content, lsn: u64) -> Node {
        let content = v1::Content {
            crc32c: 0,
            ..content
        };
        Node {
            kind: v1::Kind::File,
            attr,
            content,
            link_target: Vec::new(),
            xattrs: BTreeMap::new(),
            acl: Acl::default(),
            default_acl: None,
            special: None,
            atime_ns: None,
            is_held: false,
            quota: Quota::default(),
            link: 0,
            links: 1,
            lsn,
        }
    }
}
