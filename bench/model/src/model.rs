//! The states of the reference file system at all LSNs.
use crate::operations;
use crate::tree::{Node, Tree};
use dfs_wire::{Code, v1};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The user who requested an operation, and its time.
#[derive(Clone, Copy, Debug, Default)]
pub struct Who {
    pub uid: u32,
    pub gid: u32,
    pub now_ns: i64,
}

/// The reference file system with its complete history.
#[derive(Clone, Debug)]
pub struct Model {
    states: BTreeMap<u64, Arc<Tree>>,
}

impl Model {
    /// Returns a file system that was created at `lsn` and has only an empty root.
    pub fn new(lsn: u64, root: v1::Attr) -> Model {
        Model {
            states: BTreeMap::from([(lsn, Arc::new(Tree::new(lsn, root)))]),
        }
    }

    /// Returns the state after the last record ≤ `lsn`; `None` if the file system did not exist then.
    pub fn at(&self, lsn: u64) -> Option<&Tree> {
        self.states
            .range(..=lsn)
            .next_back()
            .map(|(_, tree)| &**tree)
    }

    /// Returns the newest state.
    pub fn now(&self) -> &Tree {
        self.at(u64::MAX).expect("a model is born with a state")
    }

    /// Returns the code with which a request would be refused now; `None` if it would succeed.
    pub fn refusal(&self, request: &v1::Mutate) -> Option<Code> {
        operations::apply(self, self.now(), request, 0, Who::default()).err()
    }

    /// Applies a request as the record at `lsn`, which must be above the LSNs of all earlier records.
    pub fn apply(&mut self, request: &v1::Mutate, lsn: u64, who: Who) -> Result<(), Code> {
        assert!(self.states.keys().next_back() < Some(&lsn), "LSNs rise");
        let tree = operations::apply(self, self.now(), request, lsn, who)?;
        self.states.insert(lsn, Arc::new(tree));
        Ok(())
    }

    /// Returns any state after a request that has no LSN. Versions and unreachable entries are not kept, so two orders
    /// of requests with the same result give equal states. The model only supplies the sources of copies from the past.
    pub fn applied_to(&self, tree: &Tree, request: &v1::Mutate) -> Result<Tree, Code> {
        let mut tree = operations::apply(self, tree, request, 0, Who::default())?;
        tree.forget_detached();
        Ok(tree)
    }

    pub fn stat(&self, lsn: u64, path: &v1::Path) -> Result<Node, Code> {
        self.at(lsn).ok_or(Code::NotFound)?.stat(path).cloned()
    }

    pub fn list(&self, lsn: u64, path: &v1::Path) -> Result<Vec<(Vec<u8>, Node)>, Code> {
        let children = self.at(lsn).ok_or(Code::NotFound)?.list(path)?.into_iter();
        Ok(children.map(|(name, node)| (name, node.clone())).collect())
    }
}
