//! Begins to give existing files another redundancy (FOLD-B13). `machinery/converting.rs` moves their extents.
use super::{Plan, is_regular, kind_in_words, path_of};
use crate::control::placing;
use crate::plan::draft::RecordDraft;
use crate::plan::{Planned, Unplanned};
use crate::state;
use crate::state::walk::Operation;
use dfs_wire::format::{CONVERTS, MERGES};
use dfs_wire::v1::mutation::Kind;
use dfs_wire::{Code, v1};

/// The maximum number of conversions and merges that wait. They run one after the other, and each status lists them.
const CONVERSIONS_MAX: usize = 1024;

pub(crate) fn plan_cold(plan: &mut Plan<'_>, op: &v1::ConvertCold) -> Result<Planned, Unplanned> {
    placing::require_format("converting cold files", MERGES, plan.planning.format()?)?;
    let convert = op.convert.clone().unwrap_or_default();
    self::plan(plan, &convert, Some(op.modified_before_ns))
}

pub(crate) fn plan(
    plan: &mut Plan<'_>,
    op: &v1::Convert,
    modified_before_ns: Option<i64>,
) -> Result<Planned, Unplanned> {
    let path = path_of(&op.path);
    let verb = "convert";
    let operation = Operation { verb, path: &path };
    placing::require_format("converting files", CONVERTS, plan.planning.format()?)?;
    op.redundancy.unwrap_or_default().needs()?;
    let wanted = v1::ConversionBegun {
        redundancy: op.redundancy,
        only_copies: op.only_copies,
        modified_before_ns,
        ..v1::ConversionBegun::default()
    };
    begin(plan, operation, wanted)
}

/// Plans the record that begins a conversion or a merge. `wanted` says what is to be done; this adds the place.
pub(super) fn begin(
    plan: &mut Plan<'_>,
    operation: Operation<'_>,
    wanted: v1::ConversionBegun,
) -> Result<Planned, Unplanned> {
    super::branch::check_main_tree(operation)?;
    let located = plan.locate(operation)?;
    let Some(entry) = &located.entry else {
        return Err(operation.not_found().into());
    };
    let entry = &entry.value;
    if entry.kind() != v1::Kind::Directory && !is_regular(entry) {
        let why = format!("it is {}, which has no contents", kind_in_words(entry));
        return Err(operation.refuse(Code::WrongKind, why).into());
    }
    let before = state::conversions(plan.planning.folded)?;
    if before.len() >= CONVERSIONS_MAX {
        let why = format!("{} conversions and merges are under way", before.len());
        let advice = "Wait until some are over, or name a directory above all these files";
        return Err(operation.refuse(Code::Busy, why).advice(advice).into());
    }
    let mut draft = RecordDraft::default();
    draft.done.inode = entry.inode;
    let begun = v1::ConversionBegun {
        tree: located.tree,
        parent: located.parent,
        name: located.name.clone(),
        inode: entry.inode,
        path: operation.path.path.clone(),
        ..wanted
    };
    if let Some(&(begun_lsn, ref earlier)) = before.iter().find(|(_, it)| begun.replaces(it))
        && !includes(&begun, earlier)
        && plan.planning.format()? >= MERGES
    {
        draft.push(Kind::ConversionEnded(v1::ConversionEnded {
            begun_lsn,
            is_cancelled: true,
        }));
    }
    draft.push(Kind::ConversionBegun(begun));
    plan.finish(operation, draft)
}

/// Returns whether a job does all the work of the one that it replaces.
fn includes(job: &v1::ConversionBegun, earlier: &v1::ConversionBegun) -> bool {
    job.redundancy == earlier.redundancy
        && (earlier.only_copies || !job.only_copies)
        && job.modified_before_ns >= earlier.modified_before_ns
        && (job.raises() || !earlier.raises())
}
