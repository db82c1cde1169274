//! Changes settings, all in one record (FOLD-G2). `dfs_wire` contains the table of their limits.
use super::Plan;
use crate::control::placing;
use crate::plan::draft::RecordDraft;
use crate::plan::{Planned, Unplanned};
use dfs_wire::format::{CHECKPOINTS, MERGES, PAUSED_JOBS, REPAIR_SPEED, SAFE_MODE};
use dfs_wire::jobs;
use dfs_wire::settings::{Setting, by_number, names};
use dfs_wire::v1::mutation::Kind;
use dfs_wire::{Code, Refusal, v1};

pub(crate) fn plan(plan: &Plan<'_>, op: &v1::SetSettings) -> Result<Planned, Unplanned> {
    if op.changes.is_empty() {
        return Err(invalid("it names no setting").into());
    }
    let mut draft = RecordDraft::default();
    for (n, change) in op.changes.iter().enumerate() {
        let setting = known(change.setting)?;
        let mut before = op.changes.iter().take(n);
        if before.any(|other| other.setting == change.setting) {
            return Err(invalid(format!("{} is named twice", setting.name)).into());
        }
        if let Some(value) = change.value {
            setting.check(value)?;
        }
        let needed = match setting.number {
            v1::Setting::SafeMode => Some(("safe mode", SAFE_MODE)),
            // An older build cannot change the setting while it has the flag of merges.
            v1::Setting::PausedJobs if pauses_merges(change) => {
                Some(("a pause of this job", MERGES))
            }
            v1::Setting::PausedJobs => Some(("a pause of this job", PAUSED_JOBS)),
            v1::Setting::RepairMibPerS => Some(("setting repair_mib_per_s", REPAIR_SPEED)),
            v1::Setting::CheckpointSeconds => Some(("setting checkpoint_seconds", CHECKPOINTS)),
            _ => None,
        };
        if let Some((what, format)) = needed {
            placing::require_format(what, format, plan.planning.format()?)?;
        }
        draft.push(Kind::SettingChanged(*change));
    }
    plan.finish_as("settings", draft)
}

/// Returns the LSN of the newest change of any of these settings, which a compare-and-set uses.
pub(crate) fn version(plan: &Plan<'_>, op: &v1::SetSettings) -> Result<u64, Unplanned> {
    let mut version = 0;
    for change in &op.changes {
        version = version.max(plan.planning.setting_version(change.setting)?);
    }
    Ok(version)
}

fn pauses_merges(change: &v1::SettingChanged) -> bool {
    jobs::Kind::Merge.is_paused(&v1::Settings {
        paused_jobs: change.value.unwrap_or(0),
        ..v1::Settings::default()
    })
}

fn known(number: u32) -> Result<&'static Setting, Refusal> {
    by_number(number).ok_or_else(|| {
        let why = format!(
            "this build does not know this setting; it knows {}",
            names()
        );
        Refusal::new(Code::Invalid, format!("setting {number}"), why)
    })
}

fn invalid(why: impl Into<String>) -> Refusal {
    Refusal::new(Code::Invalid, "settings", why)
}
