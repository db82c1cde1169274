//! Checks the changes that name a file by its place and its inode: writes and copies of ranges, locks and reservations. If
//! another entry is at that place, the plan refuses the change.
use super::{Check, Checked, Permitted};
use crate::permit::bits::{Node, READ, SET_IDS, SET_UID, WRITE};
use crate::permit::target::{Target, is_regular};
use crate::state::values::EntryValue;
use dfs_wire::v1;
use dfs_wire::v1::change_rules::Change;
use dfs_wire::v1::mutate::Op;

/// Returns the entry if it is the file that the request means.
fn meant<'t>(target: &'t Target<'_>, inode: u64) -> Option<&'t EntryValue> {
    let is_meant = |entry: &&EntryValue| entry.inode == inode && is_regular(entry);
    target.entry().filter(is_meant)
}

impl Check<'_> {
    pub(super) fn write_ranges(&self, op: &v1::WriteRanges) -> Checked {
        let target = self.file("write into", &op.path)?;
        let Some(file) = meant(&target, op.inode).map(Node::from) else {
            return Ok(Permitted::at(target));
        };
        target.need(WRITE)?;
        if !op.moved.is_empty() {
            // Otherwise the result would show whether a guess of the bytes was right.
            target.need(READ)?;
        }
        self.check_extents(&target, &op.content)?;
        let mut allowed = op.clone();
        if !self.who.owns(file) {
            // Bytes may be stored long after they were written, so a time is ignored and not refused.
            (allowed.mtime_ns, allowed.atime_ns) = (None, None);
            let kept = [0, SET_UID, SET_IDS].map(|cleared| file.attr.mode & !cleared);
            allowed.mode = op.mode.filter(|mode| !kept.contains(mode));
        }
        allowed.mode = target.need_attr(&v1::SetAttr {
            mode: allowed.mode,
            ..v1::SetAttr::default()
        })?;
        let clears = allowed.mode.is_none() && (!op.ranges.is_empty() || op.min_size > 0);
        let also = target.without_set_ids().filter(|_| clears);
        Ok(Permitted {
            also,
            ..self.instead(target, Op::WriteRanges(Box::new(allowed)))
        })
    }

    pub(super) fn copy_range(&self, op: &v1::CopyRange) -> Checked {
        let (from, to) = (
            self.file("copy", &op.from)?,
            self.file("copy into", &op.to)?,
        );
        if meant(&from, op.from_inode).is_some() && meant(&to, op.to_inode).is_some() {
            from.need(READ)?;
            to.need(WRITE)?;
        }
        let also = to.without_set_ids();
        Ok(Permitted {
            also,
            ..Permitted::at(to).with_source(from)
        })
    }

    /// FOLD-Q5: users must not raise their own quotas, but the owner of a bucket decides on its locks.
    pub(super) fn change_rules(&self, op: &v1::ChangeRules) -> Checked {
        // It ends only a reservation of the session of the request.
        if op.is_release() {
            return Ok(Permitted::default());
        }
        if let Some(Change::Quota(_)) = op.change {
            let caller = self.context.caller;
            caller.require(v1::UserRole::Operate, "change a quota")?;
        }
        let target = self.file(op.verb(), &op.path)?;
        match op.change {
            Some(Change::LockRule(_)) => target.need_owner(op.verb())?,
            Some(Change::Reserve(asked)) if meant(&target, asked.inode).is_some() => {
                target.need(WRITE)?;
            }
            _ => {}
        }
        Ok(Permitted::at(target))
    }

    /// As in Linux, `flock` needs the permission to read or to write, and `fcntl` the one that fits the mode.
    pub(super) fn set_lock(&self, op: &v1::SetLock) -> Checked {
        let lock = op.lock.unwrap_or_default();
        let wanted = match lock.mode() {
            // It ends only locks of the session of the request.
            v1::LockMode::None => return Ok(Permitted::default()),
            v1::LockMode::Shared => READ,
            v1::LockMode::Exclusive => WRITE,
        };
        let target = self.file("lock", &op.path)?;
        if let Some(file) = meant(&target, op.inode).map(Node::from)
            && !(lock.is_flock && self.who.may_use(file, (READ | WRITE) & !wanted))
        {
            target.need(wanted)?;
        }
        Ok(Permitted::at(target))
    }
}
