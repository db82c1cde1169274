//! Begins and ends a branch together with its pin. `BranchCleared` then removes its rows (FOLD-J1, FOLD-J3).
use super::{holds, pins};
use crate::buckets::HoldChange;
use crate::fold::Stage;
use crate::state::branches::{self, BranchValue, CLEARED_AT_ONCE};
use crate::state::keys::{self, letter};
use crate::state::rows::Versioned;
use crate::state::{self, inherited};
use crate::view::{Keyspace, Read, ViewError};
use bytes::Bytes;
use dfs_wire::v1::{self, NamedPinKind};

/// Writes the row of the branch, if the pin is one. The pin has all its LSNs.
pub(super) fn pin_set(stage: &mut Stage<'_>, pin: &v1::NamedPin) -> Result<(), ViewError> {
    if pin.kind() != NamedPinKind::Branch {
        return Ok(());
    }
    let branch = BranchValue {
        fork_lsn: pin.lsn,
        is_shared: pin.is_shared,
        is_deleted: false,
    };
    let key = branches::key(pin.created_lsn);
    stage.put(Keyspace::Control, &key, Some(&branch))
}

/// Marks the branch of a pin that is about to be removed. Its fork stays pinned, because incomplete copies may read it.
pub(super) fn pin_removed(stage: &mut Stage<'_>, id: &v1::PinId) -> Result<(), ViewError> {
    if id.kind() != NamedPinKind::Branch {
        return Ok(());
    }
    let Some(pin) = state::pins::get(&stage.read(), id)? else {
        return Ok(());
    };
    let deleted = BranchValue {
        fork_lsn: pin.lsn,
        is_shared: false,
        is_deleted: true,
    };
    let key = branches::key(pin.created_lsn);
    stage.put(Keyspace::Control, &key, Some(&deleted))?;
    match stage.is_overlay() {
        true => Ok(()),
        false => pins::relist(stage, letter::POINTS, None, Some(pin.lsn)),
    }
}

/// Returns whether a mutation of this tree has no effect. The rows of a deleted branch may be incomplete.
pub(super) fn is_deleted(stage: &Stage<'_>, tree: u64) -> Result<bool, ViewError> {
    Ok(tree != 0 && branches::get(&stage.read(), tree)?.is_some_and(|it| it.is_deleted))
}

/// Ends the next holds, or else the next rows, or else the branch itself.
pub(crate) fn cleared(stage: &mut Stage<'_>, cleared: v1::BranchCleared) -> Result<(), ViewError> {
    let tree = cleared.tree;
    let branch = branches::get(&stage.read(), tree)?;
    // No plan reads a deleted branch.
    let Some(branch) = branch.filter(|it| it.is_deleted && !stage.is_overlay()) else {
        return Ok(());
    };
    let holds = branches::next_holds(&stage.read(), tree)?;
    if !holds.is_empty() {
        return holds.iter().try_for_each(|hold| end_hold(stage, hold));
    }
    let places = |tree: u64| keys::control(letter::PLACE, &[tree]);
    let ranges = [
        (
            Versioned::Namespace,
            keys::own(tree, 0),
            inherited::end_of(tree),
        ),
        (Versioned::Skeleton, places(tree), places(tree + 1)),
    ];
    for (kind, from, to) in ranges {
        let found = first_keys(&stage.read(), kind.space(), &from, &to)?;
        if !found.is_empty() {
            let mut ended = found.iter();
            return ended.try_for_each(|key| stage.put_row::<()>(kind, key, None));
        }
    }
    stage.put::<()>(Keyspace::Control, &branches::key(tree), None)?;
    pins::relist(stage, letter::POINTS, Some(branch.fork_lsn), None)
}

fn first_keys(
    read: &dyn Read,
    space: Keyspace,
    from: &[u8],
    to: &[u8],
) -> Result<Vec<Bytes>, ViewError> {
    let rows = read.scan(space, from, to).take(CLEARED_AT_ONCE);
    rows.map(|row| Ok(row?.0)).collect()
}

fn end_hold(stage: &mut Stage<'_>, key: &[u8]) -> Result<(), ViewError> {
    holds::apply(stage, key, HoldChange::End)?;
    holds::unlist(stage, key)
}
