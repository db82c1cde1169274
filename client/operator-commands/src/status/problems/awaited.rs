//! Finds repairs that wait for extents which only a removed unit may have (FOLD-B9). Pure.
use super::groups::{left, restore_returned};
use super::{Problem, extents};
use crate::status::Seen;
use dfs_cli::figures;
use dfs_wire::v1;
use std::collections::BTreeSet;

/// Lost extents of earlier versions count until these versions are deleted.
const WAIT_OR_FORGET: &str = "see whether a pin keeps the lost bytes, because the wait lasts as long as that pin: dfsctl pin list, \
                              dfsctl fsck /@snap/NAME and dfsctl fsck BRANCH:/. If none does, \
                              wait until the earlier versions are older than the retention, or end the problem now: \
                              dfsctl gc run --keep 0s. After that, no earlier version or deleted file of the whole \
                              cluster can be restored. --keep 1h is enough if the files were replaced or removed more \
                              than an hour ago";

fn holdings(seen: &Seen) -> &[v1::UnitHoldings] {
    seen.primary()
        .map_or(&[][..], |(_, primary)| &primary.holdings)
}

/// The lost extents of some groups, added up over all units. A unit reports one total for all its groups, and several
/// units lack the same extent, so these numbers are upper limits.
#[derive(Default)]
struct Lost {
    of_files: u64,
    of_earlier_versions: u64,
}

impl Lost {
    fn of(seen: &Seen, groups: &BTreeSet<u64>) -> Lost {
        let mut lost = Lost::default();
        for unit in holdings(seen) {
            if unit.lost_groups.iter().any(|id| groups.contains(id)) {
                lost.of_files += unit.lost.unwrap_or_default().extents;
            }
            let mut past = unit.past_lost_groups.iter();
            if past.any(|it| groups.contains(&it.group)) {
                lost.of_earlier_versions += unit.past_lost.unwrap_or_default().extents;
            }
        }
        lost
    }

    fn extents(&self) -> u64 {
        self.of_files + self.of_earlier_versions
    }
}

/// Returns the removed units for which the repair of a group waits, or `None` if it waits for none.
pub(super) fn removed_units(seen: &Seen, group: &v1::Group) -> Option<Vec<u64>> {
    let remaining = left(seen, &group.unit_ids);
    let mut removed = group.unit_ids.clone();
    removed.retain(|id| !remaining.contains(id));
    removed.sort_unstable();
    let lost = Lost::of(seen, &BTreeSet::from([group.group]));
    (!removed.is_empty() && lost.extents() > 0).then_some(removed)
}

/// Describes the wait of these groups. `named` is their name in a sentence.
pub(super) fn problem(
    seen: &Seen,
    removed: &[u64],
    named: &str,
    groups: &BTreeSet<u64>,
) -> Problem {
    let lost = Lost::of(seen, groups);
    // The new units lack these extents too. When they have copied all others, their number is exact.
    let joining = holdings(seen).iter().filter_map(|unit| unit.joining);
    let to_copy: u64 = joining.map(|amount| amount.extents).sum();
    let most = match to_copy {
        0 => lost.extents(),
        _ => lost.extents().min(to_copy),
    };
    let what = format!(
        "the repair of all files in {named} waits for up to {} that only the removed units {removed:?} may have: until \
         then these files stay under-replicated",
        figures::count(most, "extent", "extents")
    );
    let act = restore_returned(seen, removed).unwrap_or_else(|| restore_or_forget(removed, &lost));
    Problem::of(what).act(extents::resume_first(seen, act))
}

/// A file that is written again or removed keeps its lost extents in an earlier version, so that alone ends no wait.
fn restore_or_forget(removed: &[u64], lost: &Lost) -> String {
    let first = removed.first().copied().unwrap_or_default();
    let replace = match lost.of_files {
        0 => "",
        _ => {
            "start all units that are away. Then, for each file that dfsctl fsck --unreadable still lists, save it or \
             an earlier version with dfsctl get if you can, and put it again or remove it. Then "
        }
    };
    format!(
        "if the directory of a removed unit still exists, start its process with it, and then dfsctl node restore \
         unit/{first}. If not, {replace}{WAIT_OR_FORGET}"
    )
}
