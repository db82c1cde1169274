//! Finds a drain that cannot end because too few log units would remain for a policy. The sequencer cannot check this:
//! it does not know the groups.
use super::asked::Group;
use super::refusals;
use crate::status::gather;
use dfs_cli::call::Call;
use dfs_cli::failure::{Failure, Outcome};
use dfs_cli::figures;
use dfs_wire::v1::UnitState;
use dfs_wire::{Code, Refusal, v1};

/// The first format in which a drain moves files (FOLD-B9). Before it, a drain ends when the log has moved.
const MOVES_FILES: u32 = 5;

/// Returns the refusal for the drain of this unit, if units are missing. Returns `None` if no primary answers, because
/// a drain must also be possible then.
pub(super) async fn refusal(call: &Call, group: &Group<'_>, id: u64) -> Option<Failure> {
    let seen = gather::gather(&call.env, &group.connector).await.ok()?;
    // The refusals of the sequencer come first, as in a dry run.
    refusals::of_drain(&seen.status.sequencer, id).ok()?;
    let (_, primary) = seen.primary()?;
    if primary.formats.as_ref()?.in_force < MOVES_FILES {
        return None;
    }
    check(&seen.members().units, &primary.groups, id).err()
}

/// Counts groups without files, too: a group is never removed or made smaller, so the drain also waits for these.
fn check(units: &[v1::UnitRef], groups: &[v1::Group], id: u64) -> Outcome {
    let active = units.iter().filter(|it| it.state() == UnitState::Active);
    let active: Vec<u64> = active.map(|unit| unit.unit_id).collect();
    // The command must still show the progress of a running drain.
    if !active.contains(&id) {
        return Ok(());
    }
    let others = active.len() - 1;
    let own = groups.iter().filter(|group| group.unit_ids.contains(&id));
    let widest = own.max_by_key(|group| group.unit_ids.len());
    let Some(group) = widest.filter(|group| group.unit_ids.len() > others) else {
        return Ok(());
    };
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
    Err(refusal.advice(advice).into())
}

#[cfg(test)]
mod tests {
    use super::{UnitState, check, v1};

    #[test]
    fn the_widest_group_of_the_unit_decides() {
        let units = [1, 2, 3, 4, 5].map(|unit_id| v1::UnitRef {
            unit_id,
            state: match unit_id {
                4 => UnitState::Draining as i32,
                _ => UnitState::Active as i32,
            },
            ..v1::UnitRef::default()
        });
        let group = |group, policy: &str, unit_ids: &[u64]| v1::Group {
            group,
            redundancy: v1::Redundancy::by_name(policy).ok(),
            unit_ids: unit_ids.to_vec(),
            ..v1::Group::default()
        };
        let groups = [
            group(7, "rs-3-2", &[1, 2, 3, 4, 6]),
            group(8, "replicated-3", &[1, 2, 5]),
        ];
        let refused = check(&units, &groups, 1).expect_err("three would remain");
        assert!(refused.why.contains("rs-3-2 needs 5 units"), "{refused:?}");
        assert!(refused.advice.contains("2 more log units"), "{refused:?}");
        assert!(check(&units, &groups, 5).is_ok(), "three are enough");
        assert!(check(&units, &groups, 4).is_ok(), "it is already draining");
    }
}
