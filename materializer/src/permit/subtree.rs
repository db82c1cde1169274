//! Checks the removal of a directory with everything below it: the user must be allowed to remove each entry (FOLD-M3).
use super::bits::{Node, READ, SEARCH, STICKY, WRITE};
use super::target::check_sticky;
use super::who::Who;
use crate::plan::{Planning, Unplanned};
use crate::state::values::EntryValue;
use crate::state::walk::{self, Operation};
use dfs_wire::{Code, v1};

/// The most entries that one check reads. The thread that plans needs some milliseconds for them.
pub(super) const ENTRIES_MAX: usize = if cfg!(test) { 16 } else { 4096 };

/// `waived` has the permissions that the owner of a directory does not need.
pub(super) fn check(
    planning: Planning<'_>,
    who: Who<'_>,
    operation: Operation<'_>,
    top: &EntryValue,
    waived: u32,
) -> Result<(), Unplanned> {
    let (tree, all) = (operation.path.tree, READ | WRITE | SEARCH);
    let mut left = ENTRIES_MAX;
    let mut directories = vec![(walk::show(operation.path), top.clone())];
    while let Some((shown, directory)) = directories.pop() {
        let node = Node::from(&directory);
        let needed = if who.owns(node) { all & !waived } else { all };
        if !who.may(node, needed) {
            if planning.is_empty(tree, node.inode)? {
                continue;
            }
            let mut each = [SEARCH, READ].into_iter();
            let lacking = each.find(|wanted| !who.may(node, *wanted)).unwrap_or(all);
            return Err(who.lacks(operation, node, lacking, &shown).into());
        }
        if node.attr.mode & STICKY != 0 && !who.owns(node) {
            // Waits for frames in flight, which may add files of other users.
            planning.children(tree, node.inode)?;
        } else if planning.is_leaf(tree, node.inode)? {
            continue;
        }
        let entries = planning.entries(tree, node.inode, left + 1)?;
        let Some(rest) = left.checked_sub(entries.len()) else {
            let why = format!(
                "the permissions of more than {ENTRIES_MAX} entries below it have to be checked"
            );
            let refusal = operation.refuse(Code::NotEmpty, why);
            return Err(refusal.advice("Remove its entries first").into());
        };
        left = rest;
        for (name, entry) in entries {
            check_sticky(who, operation, node, Node::from(&entry), || shown.clone())?;
            if entry.kind() == v1::Kind::Directory {
                let below = format!("{shown}/{}", String::from_utf8_lossy(&name));
                directories.push((below, entry));
            }
        }
    }
    Ok(())
}
