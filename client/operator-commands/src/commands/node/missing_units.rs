//! Refuses a drain that cannot end because too few log units would remain for a policy.
use super::asked::Group;
use super::refusals;
use crate::status::drains::{Shortage, shortage_among};
use crate::status::gather;
use dfs_cli::call::Call;
use dfs_cli::failure::Failure;
use dfs_cli::figures;
use dfs_wire::{Code, Refusal};

/// Returns the refusal for the drain of this unit, if units are known to be missing.
pub(super) async fn refusal(call: &Call, group: &Group<'_>, id: u64) -> Option<Failure> {
    let (sequencer, primary) = gather::leader_and_primary(&call.env, &group.connector).await?;
    // The refusals of the sequencer come first, as in a dry run.
    refusals::of_drain(&sequencer, id).ok()?;
    let units = sequencer.members.as_ref()?.units.iter();
    let Shortage { group, others } = shortage_among(units, &primary, id)?;
    let (width, policy) = (group.unit_ids.len(), group.redundancy.unwrap_or_default());
    let missing = figures::count((width - others) as u64, "more log unit", "more log units");
    let why = format!(
        "group {} with the policy {} needs {}, and without this one the cluster would have {others}",
        group.group,
        policy.name(),
        figures::count(width as u64, "unit", "units"),
    );
    let advice = format!("Start {missing}: dfsctl serve unit --config FILE");
    let refusal = Refusal::new(Code::State, format!("unit {id}"), why);
    Some(refusal.advice(advice).into())
}
