//! Makes the addresses that `-o name` prints. Each names its profile and branch, so that no command takes it for a path of
//! another tree.
use super::Query;
use dfs_cli::address::Address;
use dfs_cli::call::Call;
use dfs_cli::failure::Outcome;
use dfs_fs::{Branch, Fs, MAIN_TREE};
use dfs_wire::v1::NamedPinKind;
use std::collections::BTreeMap;

pub(super) struct Names<'a> {
    call: &'a Call,
    fs: &'a Fs,
    /// Any address in each tree that has one.
    trees: BTreeMap<u64, Address>,
    /// The first row of a branch has to list the branches.
    lacks_branches: bool,
}

impl<'a> Names<'a> {
    pub(super) fn new(call: &'a Call, fs: &'a Fs, query: &Query) -> Names<'a> {
        Names {
            call,
            fs,
            trees: BTreeMap::from([(query.tree.unwrap_or(MAIN_TREE), query.typed.clone())]),
            lacks_branches: !call.output.is_table() && !call.output.is_json(),
        }
    }

    /// Returns the address of a row. Returns its LSN if it has no whole path, or if its branch was deleted.
    pub(super) async fn of(
        &mut self,
        tree: u64,
        path: Option<&[u8]>,
        lsn: u64,
    ) -> Outcome<Vec<u8>> {
        if self.lacks_branches && !self.trees.contains_key(&tree) {
            Box::pin(self.add_branches()).await?;
            self.lacks_branches = false;
        }
        Ok(match self.trees.get(&tree).zip(path) {
            Some((address, path)) => address.name_of(path),
            None => lsn.to_string().into_bytes(),
        })
    }

    async fn add_branches(&mut self) -> Outcome {
        let reports = self.fs.pins(NamedPinKind::Branch).await?.value;
        for pin in reports.iter().filter_map(|report| report.pin.as_ref()) {
            let branch = Branch::of(pin);
            if let Some(root) = self.call.root_of_branch(&branch.name)? {
                self.trees.insert(branch.tree, root);
            }
        }
        Ok(())
    }
}
