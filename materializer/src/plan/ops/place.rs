//! Checks whether the settings allow another entry at a place, or a file of this size.
use super::Plan;
use crate::plan::Unplanned;
use crate::state::walk::{Located, Operation};
use dfs_wire::v1::Setting;
use dfs_wire::{Code, Refusal, settings};

/// Checks the name, and the number of entries in the directory.
pub(crate) fn check(
    plan: &Plan<'_>,
    operation: Operation<'_>,
    at: &Located,
) -> Result<(), Unplanned> {
    check_name(plan, operation, at)?;
    check_entries(plan, operation, at)
}

pub(crate) fn check_name(
    plan: &Plan<'_>,
    operation: Operation<'_>,
    at: &Located,
) -> Result<(), Refusal> {
    let setting = settings::of(Setting::NameBytesMax);
    let (bytes, settings) = (at.name.len() as u64, plan.context.settings);
    if bytes <= setting.get(settings) {
        return Ok(());
    }
    let why = setting.exceeded(format!("its name has {bytes} bytes"), settings);
    Err(operation
        .refuse(Code::Invalid, why)
        .advice(setting.advice()))
}

/// Checks the folded number of entries. Plans in flight change this number by differences, which no plan waits for
/// (FOLD-P1).
pub(crate) fn check_entries(
    plan: &Plan<'_>,
    operation: Operation<'_>,
    at: &Located,
) -> Result<(), Unplanned> {
    let settings = plan.context.settings;
    let most = settings.directory_entries_max;
    if most == 0 {
        return Ok(());
    }
    let entries = plan.planning.children_folded(at.tree, at.parent)?;
    if entries < most {
        return Ok(());
    }
    // Another shard may have acknowledged a removal that is not folded here.
    if at.tree == 0 {
        plan.planning.overlay.note_shared_read();
    }
    let setting = settings::of(Setting::DirectoryEntriesMax);
    let why = setting.exceeded(format!("its directory has {entries} entries"), settings);
    Err(operation
        .refuse(Code::State, why)
        .advice(setting.advice())
        .into())
}

pub(crate) fn check_size(
    plan: &Plan<'_>,
    operation: Operation<'_>,
    size: u64,
) -> Result<(), Refusal> {
    let setting = settings::of(Setting::FileBytesMax);
    let settings = plan.context.settings;
    if size <= setting.get(settings) {
        return Ok(());
    }
    let why = setting.exceeded(format!("it would have {size} bytes"), settings);
    Err(operation
        .refuse(Code::Invalid, why)
        .advice(setting.advice()))
}
