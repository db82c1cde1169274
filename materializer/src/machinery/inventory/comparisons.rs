//! Keeps the difference between the extents that each unit has and those that it should have. This module does no
//! I/O.
use std::collections::{BTreeMap, BTreeSet, VecDeque};

use dfs_wire::v1;

use super::copies::{Copy, LACKS_MAX, Lack, add};
use super::groups::Groups;
use super::lacks::Lacks;
use super::unneeded::Unneeded;
use crate::state::ExtentKey;

/// How much is known about a unit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Coverage {
    #[default]
    Unknown,
    Comparing,
    Compared,
    /// The unit does not report, because its build is too old. It is assumed to have what it should have.
    Silent,
}

/// The result of comparing one unit with the block map.
#[derive(Clone, Debug, Default)]
pub(crate) struct Comparison {
    pub(crate) coverage: Coverage,
    /// The run of the unit that this result applies to, or 0 if it is not known.
    pub(crate) run: u64,
    /// The last LSN that was folded when the unit's list was requested. The list shows which extents up to this LSN
    /// the unit has.
    pub(crate) since: u64,
    /// The time of that request, in µs by the clock of the shard's rules.
    pub(crate) listed_us: u64,
    /// The number of the pass that compared the list.
    pub(crate) pass: u64,
    /// The first pass that could compare the checksums of all copies that the unit has now.
    pub(crate) summed_from: u64,
    /// The groups in which the unit has extents that an open session may still commit.
    pub(crate) open_groups: BTreeSet<u64>,
    /// Contains at most [`LACKS_MAX`] copies.
    pub(crate) lacks: Lacks,
    /// Further missing or damaged copies, which are only counted.
    pub(crate) unlisted: v1::Amount,
    pub(crate) unlisted_groups: BTreeSet<u64>,
    /// The second half of `lacks` begins after this extent, because those before it could not be fetched.
    pub(crate) continues_after: Option<ExtentKey>,
    /// Some of the unlisted copies have found `lacks` full.
    pub(crate) has_overflowed: bool,
    /// A whole round of attempts has fetched none of the listed copies.
    pub(crate) is_stuck: bool,
    pub(crate) surplus: v1::Amount,
    pub(crate) misplaced: v1::Amount,
    /// The part of `surplus` that no record will ever name.
    pub(crate) garbage: Unneeded,
    /// The part of `misplaced` in groups that the unit has left.
    pub(crate) left_behind: Unneeded,
    /// The part of `misplaced` in groups that the extents have not moved to, as the space in each group. These copies are left
    /// behind as soon as their group is frozen.
    pub(crate) unused: BTreeMap<u64, u64>,
}

impl Comparison {
    /// Begins the next result. Its lists continue behind copies that cannot be fetched or deleted.
    pub(crate) fn following(&self) -> Comparison {
        let continues_after = match self.is_stuck {
            true => self.lacks.last().max(self.continues_after),
            false => self.continues_after,
        };
        Comparison {
            continues_after: continues_after.filter(|_| self.has_overflowed),
            garbage: Unneeded::following(&self.garbage),
            left_behind: Unneeded::following(&self.left_behind),
            ..Comparison::default()
        }
    }

    pub(crate) fn lack(&mut self, id: ExtentKey, lack: Lack) {
        // The first half is always listed, so that lost files stay reported.
        let is_passed = Some(id) <= self.continues_after;
        let room = if is_passed { LACKS_MAX / 2 } else { LACKS_MAX };
        if self.lacks.len() < room || self.lacks.contains_key(&id) {
            self.lacks.insert(id, lack);
        } else {
            self.has_overflowed |= !is_passed;
            add(&mut self.unlisted, lack.copy.length);
            self.unlisted_groups.insert(lack.group);
        }
    }

    /// Notes that the unit has deleted these copies.
    pub(crate) fn deleted(&mut self, copies: &[Copy]) {
        let garbage = self.garbage.deleted(copies);
        let left_behind = self.left_behind.deleted(copies);
        subtract(&mut self.surplus, garbage);
        subtract(&mut self.misplaced, left_behind);
    }

    /// Returns true if copies that cannot be fetched or deleted keep others from being listed.
    pub(crate) fn hides_others(&self) -> bool {
        self.is_stuck && self.has_overflowed
            || self.garbage.hides_others()
            || self.left_behind.hides_others()
    }

    /// Returns true if a new list would name more missing copies, and no listed one can be fetched any more. A list
    /// that has stayed full is not replaced at once, because the next one may be of no more use.
    pub(crate) fn has_more_lacks(&self) -> bool {
        let is_done = self.lacks.is_empty() || self.is_stuck && self.lacks.len() < LACKS_MAX;
        is_done && self.unlisted.extents > 0
    }

    pub(crate) fn has_more_to_delete(&self) -> bool {
        self.garbage.wants_list() || self.left_behind.wants_list()
    }

    pub(crate) fn is_whole(&self) -> bool {
        self.coverage == Coverage::Compared && self.lacks.is_empty() && self.unlisted.extents == 0
    }

    /// Returns whether it is known for each extent if the unit has it.
    fn is_known(&self) -> bool {
        let is_listed = self.coverage == Coverage::Compared && self.unlisted.extents == 0;
        is_listed || self.coverage == Coverage::Silent
    }
}

fn subtract(from: &mut v1::Amount, amount: v1::Amount) {
    from.extents = from.extents.saturating_sub(amount.extents);
    from.bytes = from.bytes.saturating_sub(amount.bytes);
}

/// The results of all units.
#[derive(Clone, Debug, Default)]
pub(crate) struct Comparisons {
    pub(crate) units: BTreeMap<u64, Comparison>,
    /// Groups with extents of which units have different bytes, while no record says which are correct. No copy of these
    /// groups may be given up.
    pub(crate) disputed: BTreeSet<u64>,
    /// The last passes, at most [`PASSES_KEPT`].
    pub(crate) passes: VecDeque<Passed>,
}

/// The number of passes that are remembered. A group changes soon after the pass that allows it.
const PASSES_KEPT: usize = 64;

/// A pass that has ended. The checksums of its units were compared with each other.
#[derive(Clone, Debug)]
pub(crate) struct Passed {
    pub(crate) number: u64,
    /// The units, with the last LSN that was folded when the list of each was requested.
    pub(crate) units: BTreeMap<u64, u64>,
}

impl Comparisons {
    pub(crate) fn passed(&mut self, pass: Passed) {
        if self.passes.len() == PASSES_KEPT {
            self.passes.pop_front();
        }
        self.passes.push_back(pass);
    }

    /// Returns true if a pass has compared the checksums of all these units with each other, in lists that were requested
    /// after this record.
    pub(crate) fn are_summed(&self, units: &BTreeSet<u64>, since: u64) -> bool {
        let from = units.iter().filter_map(|unit| self.units.get(unit));
        let from = from.map(|it| it.summed_from).max().unwrap_or(0);
        let passes = self.passes.iter().filter(|pass| pass.number >= from);
        let has = |pass: &Passed, unit| pass.units.get(unit).is_some_and(|lsn| *lsn >= since);
        let mut passes = passes.rev();
        passes.any(|pass| units.iter().all(|unit| has(pass, unit)))
    }

    /// Returns the groups in which units have unused copies, with the last LSN that was folded when
    /// the newest list that shows them was requested.
    pub(crate) fn unused(&self, groups: &Groups) -> BTreeMap<u64, u64> {
        let mut unused = BTreeMap::new();
        for found in self.units.values() {
            for group in found.unused.keys().filter(|it| !groups.is_frozen(**it)) {
                let since = unused.entry(*group).or_insert(found.since);
                *since = found.since.max(*since);
            }
        }
        unused
    }

    /// Returns the units whose unused copies can be deleted once a new list has shown them.
    pub(crate) fn have_unused(&self, groups: &Groups) -> BTreeSet<u64> {
        let units = self.units.iter();
        let units = units.filter(|(_, it)| it.unused.keys().any(|group| groups.is_frozen(*group)));
        units.map(|(unit, _)| *unit).collect()
    }

    /// Ends the disputes about groups whose present and former units were all compared in the last pass. It has found
    /// those that go on.
    pub(crate) fn settle_disputes(&mut self, groups: &Groups) {
        let (units, last) = (&self.units, self.passes.back());
        let is_compared = |unit: u64| {
            let is_silent = |it: &Comparison| it.coverage == Coverage::Silent;
            let is_listed = last.is_some_and(|last| last.units.contains_key(&unit));
            is_listed || units.get(&unit).is_none_or(is_silent)
        };
        let has_old_copies = |unit: &u64, group: u64| {
            let found = units.get(unit);
            found.is_some_and(|found| found.left_behind.groups().any(|old| old == group))
        };
        self.disputed.retain(|group| {
            let former = units.keys().copied();
            let former = former.filter(|unit| has_old_copies(unit, *group));
            !groups.units(*group).chain(former).all(is_compared)
        });
    }

    pub(crate) fn lack(&self, unit: u64, id: ExtentKey) -> Option<&Lack> {
        self.units.get(&unit)?.lacks.get(&id)
    }

    /// Returns true if all copies that the unit lacks are known, from a list that was requested after this record.
    pub(crate) fn knows(&self, unit: u64, since: u64) -> bool {
        let found = self.units.get(&unit);
        found.is_some_and(|found| {
            found.coverage == Coverage::Compared
                && found.since >= since
                && found.unlisted.extents == 0
        })
    }

    /// Returns true if the unit was asked for its list after an extent was `made`.
    pub(crate) fn has_listed(&self, unit: u64, made: u64) -> bool {
        let found = self.units.get(&unit);
        found.is_some_and(|found| found.coverage == Coverage::Compared && made <= found.since)
    }

    /// Returns true if the group has as many units as its redundancy asks for, and each of them is `counted`
    /// ([`Comparisons::counted`]) and has all extents of the group.
    pub(crate) fn is_whole(&self, group: &v1::Group, counted: &BTreeSet<u64>) -> bool {
        let needs = group.redundancy.and_then(|rule| rule.needs().ok());
        let is_full = needs.is_some_and(|needs| group.unit_ids.len() >= needs.units as usize);
        let has_all = |unit: &u64| {
            let found = self.units.get(unit);
            // If it lacks more than is listed, the rest may belong to this group.
            let is_listed = |found: &&Comparison| {
                found.coverage == Coverage::Compared && found.unlisted.extents == 0
            };
            let found = found.filter(is_listed);
            counted.contains(unit) && found.is_some_and(|found| !found.lacks.has_group(group.group))
        };
        let is_disputed = self.disputed.contains(&group.group);
        is_full && !is_disputed && group.unit_ids.iter().all(has_all)
    }

    /// Returns the Active units that are available and whose contents are known. Only these units count when another
    /// unit may leave, because a unit that is away may never return.
    pub(crate) fn counted(&self, members: &v1::Members) -> BTreeSet<u64> {
        let active = members
            .units
            .iter()
            .filter(|unit| unit.live && unit.state() == v1::UnitState::Active);
        let known = active.filter(|unit| {
            let found = self.units.get(&unit.unit_id);
            found.is_some_and(Comparison::is_known)
        });
        known.map(|unit| unit.unit_id).collect()
    }
}
