//! Renames an entry, with everything below it, to another place in the same tree.

use dfs_wire::v1::mutate;
use dfs_wire::{Code, Refusal, v1};

use crate::address::Address;
use crate::entry::Committed;
use crate::fs::Fs;

impl Fs {
    /// Like `rename(2)`: `to` is the new name itself, and an existing file there is replaced unless `no_replace`.
    /// `WrongKind` if `to` lies below `from`.
    pub async fn rename(
        &self,
        from: &Address,
        to: &Address,
        no_replace: bool,
    ) -> Result<Committed, Refusal> {
        // A file that is named by its inode may get back a former name.
        if from.known().is_none() && from != to && from.contains(to) {
            let what = format!("moving {from} to {to}");
            let why = "a directory cannot be moved into itself";
            let advice = "Choose a target outside of this directory";
            return Err(Refusal::new(Code::WrongKind, what, why).advice(advice));
        }
        let rename = v1::Rename {
            from: Some(from.to_wire()),
            to: Some(to.to_wire()),
            no_replace,
        };
        self.mutate(from, mutate::Op::Rename(rename)).await
    }
}
