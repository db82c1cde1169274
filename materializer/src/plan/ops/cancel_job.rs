//! Ends a conversion or a merge before it is complete (FOLD-B13).
use super::Plan;
use crate::control::placing;
use crate::plan::draft::RecordDraft;
use crate::plan::{Planned, Unplanned};
use crate::state;
use dfs_wire::format::MERGES;
use dfs_wire::v1::mutation::Kind;
use dfs_wire::{Code, Refusal, v1};

pub(crate) fn plan(plan: &Plan<'_>, op: v1::CancelJob) -> Result<Planned, Unplanned> {
    let begun_lsn = op.begun_lsn;
    let what = format!("cancel the job that began at LSN {begun_lsn}");
    placing::require_format(&what, MERGES, plan.planning.format()?)?;
    if state::conversion(plan.planning.folded, begun_lsn)?.is_none() {
        let refusal = Refusal::new(Code::NotFound, what, "it has already ended");
        return Err(refusal.advice("dfsctl job list shows all jobs").into());
    }
    let mut draft = RecordDraft::default();
    draft.push(Kind::ConversionEnded(v1::ConversionEnded {
        begun_lsn,
        is_cancelled: true,
    }));
    plan.finish_as(&what, draft)
}
