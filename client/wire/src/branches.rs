//! Says which tree a record changes, and names the places of a merge (FOLD-J1, FOLD-J6).
use crate::v1::mutation::Kind;
use crate::v1::{BranchPlace, NamedPin, Path, Record};
use bytes::Bytes;

/// The name of tree 0 in addresses. No branch can have it.
pub const MAIN_TREE_NAME: &str = "main";

/// The settings of a branch begin with this while a restore from an archive fills it.
pub const RESTORING: &str = "restoring ";

/// Returns the name that a directory has during a merge, while another entry takes its place.
pub fn interim_name(inode: u64) -> Bytes {
    format!(".dfs-merge-{inode}").into()
}

impl Kind {
    /// Returns the branch whose entries this mutation changes, or 0.
    pub fn branch(&self) -> u64 {
        match self {
            Kind::Made(m) => m.tree,
            Kind::Removed(m) => m.tree,
            Kind::Moved(m) => m.tree,
            Kind::Exchanged(m) => m.tree,
            Kind::Linked(m) => m.tree,
            Kind::ContentSet(m) => m.tree,
            Kind::Spliced(m) => m.tree,
            Kind::AttrSet(m) => m.tree,
            Kind::XattrSet(m) => m.tree,
            Kind::AclSet(m) => m.tree,
            Kind::ParentTouched(m) => m.tree,
            Kind::DirectoryEnded(m) => m.tree,
            _ => 0,
        }
    }
}

impl NamedPin {
    /// Returns whether a branch is incomplete. Clients then neither read nor merge it.
    pub fn is_restoring(&self) -> bool {
        self.settings.starts_with(RESTORING.as_bytes())
    }
}

impl Record {
    /// Returns the tree whose entries this record changes, or 0 if it changes none. No record changes two trees.
    pub fn tree(&self) -> u64 {
        let kinds = self.mutations.iter().filter_map(|it| it.kind.as_ref());
        kinds.map(Kind::branch).max().unwrap_or(0)
    }
}

impl BranchPlace {
    pub fn path_in(&self, tree: u64) -> Path {
        Path {
            tree,
            base_inode: self.parent,
            path: self.name.clone(),
        }
    }
}
