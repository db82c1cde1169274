//! Splits, merges or moves a shard, or sets when this happens automatically (FOLD-L7). Also sets the copies of slices and buckets.
use super::Plan;
use crate::plan::draft::RecordDraft;
use crate::plan::slices::MapOf;
use crate::plan::{Planned, Unplanned, shards};
use dfs_wire::v1::change_shards::Change;
use dfs_wire::v1::mutation::Kind;
use dfs_wire::{Code, Refusal, v1};

pub(crate) fn plan(plan: &Plan<'_>, op: &v1::ChangeShards) -> Result<Planned, Unplanned> {
    let caller = plan.context.caller;
    caller.require(v1::UserRole::Operate, "change shards")?;
    let Some(change) = &op.change else {
        let why = "this build does not know the change";
        return Err(Refusal::new(Code::Invalid, "cannot change shards", why).into());
    };
    let mut draft = RecordDraft::default();
    draft.mutations.extend(match *change {
        Change::SliceCopies(copies) => MapOf::Slices.with_copies(plan.planning, copies)?,
        Change::BucketCopies(copies) => MapOf::Buckets.with_copies(plan.planning, copies)?,
        _ => None,
    });
    let changed = shards::changed(plan.planning, change, false)?;
    draft.done.entries = changed.shard;
    draft.mutations.extend(changed.map.map(Kind::ShardsSet));
    plan.finish_as(&shards::what(change), draft)
}
