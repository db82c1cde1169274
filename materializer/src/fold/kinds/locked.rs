//! `Locked`: a session locks or unlocks a range of a file (FOLD-N6).
use crate::fold::Stage;
use crate::state::locks;
use crate::state::values::{LockCountValue, LocksValue};
use crate::view::{Keyspace, ViewError};
use dfs_wire::v1;

pub(crate) fn apply(stage: &mut Stage<'_>, locked: &v1::Locked) -> Result<(), ViewError> {
    let (tree, inode, set) = (locked.tree, locked.inode, locked.lock.unwrap_or_default());
    let session = set.session;
    let before = locks::of_file(&stage.read(), tree, inode)?;
    let after: Vec<v1::FileLock> = match locked.ends_all {
        true => {
            let others = before.iter().filter(|lock| lock.session != session);
            others.copied().collect()
        }
        false => locks::after(&before, &set),
    };
    let is_locker = after.iter().any(|lock| lock.session == session);
    let key = locks::locker_key(session, tree, inode);
    stage.put(Keyspace::Control, &key, is_locker.then_some(&()))?;
    // The locks of other sessions do not change.
    let count = locks::count(&stage.read(), session)? + after.len() as u64;
    let count = count.saturating_sub(before.len() as u64);
    let count = (count > 0).then_some(LockCountValue { locks: count });
    stage.put(
        Keyspace::Control,
        &locks::count_key(session),
        count.as_ref(),
    )?;
    let row = (!after.is_empty()).then_some(LocksValue { locks: after });
    stage.put(Keyspace::Control, &locks::key(tree, inode), row.as_ref())
}
