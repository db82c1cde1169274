//! Sets quotas, and refuses every request that makes a directory larger than its quota allows.
use super::{Doing, path};
use crate::tree::{Names, Quota};
use dfs_wire::v1::change_rules::Change;
use dfs_wire::{Code, v1};

impl Doing<'_> {
    pub(super) fn change_rules(&mut self, op: &v1::ChangeRules) -> Result<(), Code> {
        // The model has neither objects nor sessions.
        let Some(Change::Quota(change)) = op.change else {
            return Ok(());
        };
        let names = self.tree.resolve(&path(&op.path))?;
        let used = self.tree.used(&names);
        let node = self.tree.node_mut(&names).ok_or(Code::NotFound)?;
        if node.kind != v1::Kind::Directory {
            return Err(Code::WrongKind);
        }
        let limit = |new: Option<u64>, old| new.or(old).filter(|max| *max != u64::MAX);
        node.quota = Quota {
            bytes_max: limit(change.bytes_max, node.quota.bytes_max),
            entries_max: limit(change.entries_max, node.quota.entries_max),
            used,
        };
        Ok(())
    }

    /// This is the last check of a request. It looks at the state that the request would leave.
    pub(super) fn check_quotas(&mut self) -> Result<(), Code> {
        let has_limit = |quota: Quota| quota.bytes_max.or(quota.entries_max).is_some();
        let limited = self.tree.all().filter(|(_, node)| has_limit(node.quota));
        let limited: Vec<Names> = limited.map(|(names, _)| names.to_vec()).collect();
        let exceeds =
            |max: Option<u64>, old, new: u64| new > old && max.is_some_and(|max| new > max);
        for names in limited {
            let used = self.tree.used(&names);
            let quota = &mut self.tree.node_mut(&names).ok_or(Code::NotFound)?.quota;
            if exceeds(quota.bytes_max, quota.used.bytes, used.bytes)
                || exceeds(quota.entries_max, quota.used.entries, used.entries)
            {
                return Err(Code::NoSpace);
            }
            quota.used = used;
        }
        Ok(())
    }
}
