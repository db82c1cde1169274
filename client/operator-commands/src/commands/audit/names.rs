//! Makes the addresses that `-o name` prints. Each names its profile and branch, so that no command takes it for a path of
//! another tree.
use super::Query;
use dfs_cli::address::Address;
use dfs_cli::call::Call;
use dfs_cli::failure::Outcome;
use dfs_fs::{Branch, Fs, MAIN_TREE};
use dfs_wire::Code;
use dfs_wire::v1::NamedPinKind;
use std::collections::BTreeMap;

#[derive(Default)]
pub(super) struct Names {
    /// Any address in each tree that has one.
    trees: BTreeMap<u64, Address>,
}

impl Names {
    pub(super) async fn read(call: &Call, fs: &Fs, query: &Query) -> Outcome<Names> {
        let mut trees = BTreeMap::from([(query.tree.unwrap_or(MAIN_TREE), query.typed.clone())]);
        if query.tree.is_some() || call.output.is_table() || call.output.is_json() {
            return Ok(Names { trees });
        }
        let reports = match Box::pin(fs.pins(NamedPinKind::Branch)).await {
            // An older build has no branches.
            Err(refusal) if refusal.code() == Code::Mismatch => Vec::new(),
            reports => reports?.value,
        };
        for pin in reports.iter().filter_map(|report| report.pin.as_ref()) {
            let branch = Branch::of(pin);
            if let Some(root) = call.root_of_branch(&branch.name)? {
                trees.insert(branch.tree, root);
            }
        }
        Ok(Names { trees })
    }

    /// Returns the address of a row. Returns its LSN if it has no whole path, or if its branch was deleted.
    pub(super) fn of(&self, tree: u64, path: Option<&[u8]>, lsn: u64) -> Vec<u8> {
        match self.trees.get(&tree).zip(path) {
            Some((address, path)) => address.name_of(path),
            None => lsn.to_string().into_bytes(),
        }
    }
}
