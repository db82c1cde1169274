//! Warns if the racks are too few or too uneven for a redundancy.
use crate::quote;
use dfs_wire::v1;
use std::collections::BTreeMap;

/// Names a rack within a sentence.
pub fn name(rack: &str) -> String {
    match rack {
        "" => "the log units without a rack".to_owned(),
        rack => format!("the rack {}", quote::one_line(rack)),
    }
}

/// The advice for a [`risk`].
pub const ADVICE: &str = "add log units in other racks, or choose another redundancy";

/// Returns the [`risk`] with its advice.
pub fn warning(units: &[v1::UnitRef], rule: &v1::Redundancy) -> Option<String> {
    risk(units, rule).map(|risk| format!("warning: {risk}; {ADVICE}"))
}

/// Says if no choice of these units lets files with this redundancy survive the loss of any one rack. A cluster with a
/// single rack has no such choice to make.
pub fn risk(units: &[v1::UnitRef], rule: &v1::Redundancy) -> Option<String> {
    let needs = rule.needs().ok()?;
    let spare = needs.units - needs.to_read;
    let mut racks = BTreeMap::<&str, u32>::new();
    for unit in units
        .iter()
        .filter(|it| it.state() == v1::UnitState::Active)
    {
        *racks.entry(&unit.rack).or_default() += 1;
    }
    let usable: u32 = racks.values().map(|count| spare.min(*count)).sum();
    let (largest, count) = racks.iter().max_by_key(|(_, count)| **count)?;
    if racks.len() == 1 || spare == 0 || *count <= spare || usable >= needs.units {
        return None;
    }
    let lost = name(largest);
    Some(format!(
        "files with {} may not survive the loss of {lost}: at most {spare} of their {} log units may be in one rack",
        rule.name(),
        needs.units,
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_racks_that_cannot_keep_the_files_apart_get_a_warning() {
        for (racks, rule, warns) in [
            ("aaabbc", "rs-4-2", true),
            ("aaabbcc", "rs-4-2", false),
            ("aaabbc", "rs-3-2", false),
            ("aaaaaa", "rs-4-2", false),
            ("aab", "replicated-3", false),
            ("aab", "replicated-1", false),
            ("aab", "rs-2-1", true),
        ] {
            let unit = |rack: char| v1::UnitRef {
                rack: rack.into(),
                state: v1::UnitState::Active.into(),
                ..v1::UnitRef::default()
            };
            let units = Vec::from_iter(racks.chars().map(unit));
            let said = warning(&units, &v1::Redundancy::by_name(rule).unwrap());
            assert_eq!(said.is_some(), warns, "{racks} {rule}");
            assert!(said.is_none_or(|it| it.contains("the rack a:")));
        }
    }
}
