//! Sums up the copies that `job/collect` has to delete, for the status. This module does no I/O.
use dfs_wire::limits::disk_bytes;
use dfs_wire::v1;

use super::comparisons::Comparisons;

/// The maximum number of copies that the status names. They add about 30 KiB to it.
const NAMED_MAX: usize = 1000;

/// While files are converted (`is_converting`), extents may still move to the copies in other groups.
pub(super) fn report(
    comparisons: &Comparisons,
    members: &v1::Members,
    is_converting: bool,
) -> v1::UnneededCopies {
    let mut report = v1::UnneededCopies::default();
    let units = members.units.iter();
    for unit in units.filter(|unit| unit.state() != v1::UnitState::Dead) {
        let Some(found) = comparisons.units.get(&unit.unit_id) else {
            continue;
        };
        report.garbage_bytes += found.garbage.bytes();
        report.left_behind_bytes += found.left_behind.bytes();
        if !is_converting {
            report.left_behind_bytes += found.unused.values().sum::<u64>();
        }
        for (copies, is_left_behind) in [(&found.garbage, false), (&found.left_behind, true)] {
            let copies = copies.copies().take(NAMED_MAX - report.copies.len());
            report.copies.extend(copies.map(|copy| v1::UnneededCopy {
                extent: v1::ExtentCopy::from(*copy).extent,
                unit_id: unit.unit_id,
                disk_bytes: disk_bytes(copy.length),
                is_left_behind,
            }));
        }
    }
    report
}

#[cfg(test)]
mod tests {
    use super::super::comparisons::Comparison;
    use super::super::copies::{Copy, LACKS_MAX};
    use super::*;

    #[test]
    fn copies_count_also_if_they_are_not_named_but_not_on_dead_units() {
        let copy = |counter| Copy {
            id: (7, counter),
            state: v1::ExtentState::Held,
            length: 10_000,
            crc32c: 0,
            shard: 0,
            group: 3,
            lies_in: 0,
        };
        let (mut found, many) = (Comparison::default(), LACKS_MAX as u64 + 5);
        found.garbage.add((0..many).map(copy), 1);
        found.left_behind.add([copy(many)], 1);
        found.unused.insert(4, 500);
        let comparisons = Comparisons {
            units: [(1, found.clone()), (2, found)].into(),
            ..Comparisons::default()
        };
        let units = [(1, v1::UnitState::Active), (2, v1::UnitState::Dead)];
        let units = units.map(|(unit_id, state)| v1::UnitRef {
            unit_id,
            state: state.into(),
            ..v1::UnitRef::default()
        });
        let members = v1::Members {
            units: units.into(),
            ..v1::Members::default()
        };
        let (all, each) = (report(&comparisons, &members, false), disk_bytes(10_000));
        assert_eq!(all.garbage_bytes, many * each);
        assert_eq!(all.left_behind_bytes, each + 500);
        assert_eq!(all.copies.len(), LACKS_MAX + 1);
        assert!(all.copies[LACKS_MAX].is_left_behind);
        assert_eq!(report(&comparisons, &members, true).left_behind_bytes, each);
    }
}
