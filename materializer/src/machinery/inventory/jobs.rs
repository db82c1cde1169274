//! Follows the jobs of the cluster: what each has done and still has to do, how fast it is, and what it waits for. This
//! module does no I/O.
//!
//! This module makes no decisions. The decisions of each job are records, or follow from the state, so another primary
//! finds the same work left.
use std::collections::{BTreeMap, BTreeSet, VecDeque};

use dfs_wire::jobs::{Kind, Name, SAFE_MODE};
use dfs_wire::v1;

use super::comparisons::{Comparison, Comparisons};
use super::groups::Groups;
use super::pass::Sizes;
use crate::control::placing::Units;
use crate::control::repairs::{Findings, job_of, joining};
use crate::machinery::hub::{ConversionProgress, InventoryReport};

/// How often the work is counted.
const LOOK_EVERY_US: u64 = 1_000_000;
/// Between two groups nothing may be left for a moment, because units report what they have. A job ends when it has had
/// no work for this long.
const ENDS_AFTER_US: u64 = 15_000_000;
/// The speed is the average of this time. A unit reports its scrub every ten seconds.
const SPEED_OVER_US: u64 = 60_000_000;
const ROOM: &str = "another log unit with room";

/// The facts from which the remaining work is computed.
pub(super) struct Seen<'a> {
    pub(super) settings: &'a v1::Settings,
    pub(super) members: &'a v1::Members,
    pub(super) groups: &'a Groups,
    pub(super) sizes: &'a Sizes,
    /// The groups that lack units and have no files. The sizes may be older than the files of the others.
    pub(super) empty_groups: &'a BTreeSet<u64>,
    pub(super) findings: &'a Findings,
    pub(super) comparisons: &'a Comparisons,
    pub(super) report: &'a InventoryReport,
    pub(super) balance: Option<&'a v1::Balance>,
    /// The last scrub of each unit.
    pub(super) scrubs: &'a [v1::ScrubPass],
    /// The conversion that goes on, by the LSN of the record that began it.
    pub(super) conversions: &'a BTreeMap<u64, ConversionProgress>,
    /// The merge that goes on, in the same way.
    pub(super) merges: &'a BTreeMap<u64, ConversionProgress>,
    /// Entries and extents are being removed from the state, or units are to list the copies that they have left.
    pub(super) is_reaping: bool,
    /// Garbage waits for other materializers (FOLD-B10, FOLD-H6).
    pub(super) is_collection_blocked: bool,
}

/// The remaining work of a job.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Left {
    bytes: u64,
    /// Empty: it goes on.
    waits_for: String,
}

/// Returns the jobs that have work. Each kind has one function.
fn work(seen: &Seen<'_>) -> BTreeMap<Name, Left> {
    let of_kind = |kind: Kind| {
        let one = match kind {
            Kind::Repair => repair(seen),
            Kind::Balance => balance(seen),
            Kind::Scrub => scrub(seen),
            Kind::Collect => collect(seen),
            Kind::DrainUnit => return drains(seen),
            Kind::Convert => return of_files(kind, seen.conversions),
            Kind::Merge => return of_files(kind, seen.merges),
        };
        one.into_iter().map(|left| (kind.into(), left)).collect()
    };
    Kind::ALL.into_iter().flat_map(of_kind).collect()
}

/// Copies that units lack, and groups that get a unit in place of a lost one. What no unit has cannot be repaired.
fn repair(seen: &Seen<'_>) -> Option<Left> {
    let units = Units::new(seen.members);
    let of = |amount: Option<v1::Amount>| amount.unwrap_or_default().bytes;
    let lacking = seen.report.holdings.iter().map(|it| {
        let lost = of(it.lost) + of(it.past_lost) + of(it.snapshot_lost);
        (of(it.missing) + of(it.damaged)).saturating_sub(lost)
    });
    let lacking: u64 = lacking.sum();
    let (mut to_join, mut awaits_room) = (0, false);
    for group in seen.groups.iter() {
        let finding = seen.findings.get(&group.group);
        let is_short = units.is_short(group);
        if !is_short && finding.is_none() || job_of(group, &units) != Kind::Repair {
            continue;
        }
        let sources = group.unit_ids.iter().filter(|unit| !units.is_gone(**unit));
        if sources.count() < group.to_read() {
            continue;
        }
        let is_chosen = !group.next_unit_ids.is_empty();
        let left = match finding.filter(|_| is_chosen) {
            Some(finding) => finding.bytes_to_copy,
            None => seen.sizes.of(group.group),
        };
        to_join += left;
        let is_stuck = !is_chosen || joining(group).any(|unit| units.is_full(unit));
        let may_have_files = !is_chosen && !seen.empty_groups.contains(&group.group);
        awaits_room |= is_short && (left > 0 || may_have_files) && is_stuck;
    }
    let failed = seen.report.holdings.iter();
    let mut failed = failed.filter(|it| !it.fetch_failed.is_empty());
    let waits_for = match failed.next() {
        _ if lacking == 0 && seen.settings.safe_mode => SAFE_MODE.into(),
        _ if lacking == 0 && awaits_room => ROOM.into(),
        Some(unit) => format!(
            "unit {}, which cannot fetch: {}",
            unit.unit_id, unit.fetch_failed
        ),
        None => String::new(),
    };
    let bytes = lacking + to_join;
    (bytes > 0 || awaits_room).then_some(Left { bytes, waits_for })
}

fn drains(seen: &Seen<'_>) -> Vec<(Name, Left)> {
    let drains = seen.report.leaving.iter().filter(|unit| unit.parts > 0);
    let drains = drains.map(|unit| {
        let name = Name {
            kind: Kind::DrainUnit,
            number: Some(unit.unit_id),
        };
        let waits_for = match unit.parts_without_place {
            _ if seen.settings.safe_mode => SAFE_MODE,
            0 => "",
            _ => ROOM,
        };
        let left = Left {
            bytes: unit.bytes,
            waits_for: waits_for.into(),
        };
        (name, left)
    });
    drains.collect()
}

fn of_files(kind: Kind, jobs: &BTreeMap<u64, ConversionProgress>) -> Vec<(Name, Left)> {
    let left = jobs.iter().map(|(lsn, progress)| {
        let name = Name::numbered(kind, *lsn);
        let left = Left {
            bytes: progress.left_bytes(),
            waits_for: progress.waits_for.clone(),
        };
        (name, left)
    });
    left.collect()
}

fn balance(seen: &Seen<'_>) -> Option<Left> {
    let balance = seen.balance?;
    let is_due = |next: &&v1::GroupMove| next.gap_permille > balance.threshold_percent * 10;
    let planned = balance.planned.iter().take_while(is_due);
    let bytes = balance.bytes_to_copy + planned.map(|next| next.bytes).sum::<u64>();
    let waits_for = match seen.settings.safe_mode {
        true => SAFE_MODE.into(),
        false => balance.waits_for.clone(),
    };
    let has_work = bytes > 0 || !balance.under_way.is_empty();
    has_work.then_some(Left { bytes, waits_for })
}

fn scrub(seen: &Seen<'_>) -> Option<Left> {
    let passes = seen.scrubs.iter();
    let mut running = passes.filter(|pass| pass.pass > 0 && pass.ended_us == 0);
    let first = running.next()?;
    let left = |pass: &v1::ScrubPass| pass.total_bytes.saturating_sub(pass.bytes);
    let bytes = left(first) + running.map(left).sum::<u64>();
    let waits_for = String::new();
    Some(Left { bytes, waits_for })
}

fn collect(seen: &Seen<'_>) -> Option<Left> {
    let units = seen.comparisons.units.values();
    // While files are converted, extents may still move to these copies.
    let is_over = seen.conversions.is_empty();
    let unused = |unit: &Comparison| unit.unused.values().filter(|_| is_over).sum::<u64>();
    let bytes: u64 = units
        .map(|unit| unit.garbage.bytes() + unit.left_behind.bytes() + unused(unit))
        .sum();
    let waits_for = if seen.settings.safe_mode {
        SAFE_MODE
    } else if seen.is_collection_blocked {
        "materializers that are away or differ"
    } else {
        ""
    };
    let waits_for = waits_for.into();
    (bytes > 0 || seen.is_reaping || seen.is_collection_blocked)
        .then_some(Left { bytes, waits_for })
}

/// How far a job has come.
#[derive(Debug, Default)]
struct Progress {
    done: u64,
    left: Left,
    /// When the job last had work.
    busy_us: u64,
    /// Earlier values of `done`, with their times.
    before: VecDeque<(u64, u64)>,
}

impl Progress {
    /// Counts what is no longer left as done, also if a file was deleted in the meantime.
    fn note(&mut self, now_us: u64, left: Left) {
        self.done += self.left.bytes.saturating_sub(left.bytes);
        self.left = left;
        self.before.push_back((now_us, self.done));
        let is_old = |at: Option<&(u64, u64)>| at.is_some_and(|at| at.0 + SPEED_OVER_US <= now_us);
        while is_old(self.before.get(1)) {
            self.before.pop_front();
        }
    }

    fn bytes_per_s(&self) -> u64 {
        let (Some(first), Some(last)) = (self.before.front(), self.before.back()) else {
            return 0;
        };
        let bytes = (last.1 - first.1).saturating_mul(1_000_000);
        bytes.checked_div(last.0 - first.0).unwrap_or(0)
    }
}

#[derive(Debug, Default)]
pub(super) struct Jobs {
    all: BTreeMap<Name, Progress>,
    looked_us: Option<u64>,
}

impl Jobs {
    /// Returns true if it is time to call [`Jobs::look`].
    pub(super) fn is_due(&self, now_us: u64) -> bool {
        self.looked_us
            .is_none_or(|looked_us| now_us >= looked_us + LOOK_EVERY_US)
    }

    pub(super) fn look(&mut self, now_us: u64, seen: &Seen<'_>) -> v1::Jobs {
        self.follow(now_us, work(seen))
    }

    fn follow(&mut self, now_us: u64, mut work: BTreeMap<Name, Left>) -> v1::Jobs {
        self.looked_us = Some(now_us);
        for name in work.keys() {
            self.all.entry(*name).or_default().busy_us = now_us;
        }
        self.all.retain(|name, progress| {
            progress.note(now_us, work.remove(name).unwrap_or_default());
            now_us < progress.busy_us + ENDS_AFTER_US
        });
        let jobs = self.all.iter().map(|(name, progress)| v1::Job {
            name: name.to_string(),
            done_bytes: progress.done,
            total_bytes: progress.done + progress.left.bytes,
            bytes_per_s: progress.bytes_per_s(),
            waits_for: progress.left.waits_for.clone(),
        });
        v1::Jobs {
            jobs: jobs.collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND_US: u64 = 1_000_000;

    fn left(bytes: u64) -> BTreeMap<Name, Left> {
        let waits_for = String::new();
        [(Kind::Repair.into(), Left { bytes, waits_for })].into()
    }

    #[test]
    fn progress_never_falls_while_more_work_is_found() {
        let mut jobs = Jobs::default();
        let mut far = Vec::new();
        for (second, bytes) in [(0, 100), (1, 60), (2, 90), (3, 90), (4, 0)] {
            let now = jobs.follow(second * SECOND_US, left(bytes)).jobs.remove(0);
            far.push((now.done_bytes, now.total_bytes));
        }
        assert_eq!(far, [(0, 100), (40, 100), (40, 130), (40, 130), (130, 130)]);
    }

    #[test]
    fn the_speed_is_that_of_the_last_minute() {
        let mut jobs = Jobs::default();
        let mut speed = |second: u64, bytes| {
            let now = jobs.follow(second * SECOND_US, left(bytes));
            now.jobs[0].bytes_per_s
        };
        assert_eq!(speed(0, 100_000), 0);
        assert_eq!(speed(10, 99_000), 100);
        assert_eq!(speed(60, 99_000), 16);
        assert_eq!(speed(80, 99_000), 0);
    }

    /// A command that waits for the end must not see it between two groups.
    #[test]
    fn a_job_ends_after_some_seconds_without_work() {
        let mut jobs = Jobs::default();
        let mut at = |second: u64, work| jobs.follow(second * SECOND_US, work).jobs;
        at(0, left(100));
        let between = at(14, BTreeMap::new()).remove(0);
        assert_eq!((between.done_bytes, between.total_bytes), (100, 100));
        assert_eq!(at(15, BTreeMap::new()), []);
        assert_eq!(at(16, left(7))[0].total_bytes, 7, "it is a new one");
    }

    #[test]
    fn work_is_found_in_what_units_report() {
        let amount = |bytes| Some(v1::Amount { extents: 1, bytes });
        let report = InventoryReport {
            holdings: vec![v1::UnitHoldings {
                unit_id: 1,
                missing: amount(50),
                damaged: amount(7),
                lost: amount(50),
                ..v1::UnitHoldings::default()
            }],
            leaving: vec![v1::LeavingUnit {
                unit_id: 3,
                parts: 2,
                bytes: 900,
                parts_without_place: 1,
                ..v1::LeavingUnit::default()
            }],
            ..InventoryReport::default()
        };
        let scrubs = [(10, 0), (100, 5)].map(|(bytes, ended_us)| v1::ScrubPass {
            pass: 1,
            bytes,
            total_bytes: 100,
            ended_us,
            ..v1::ScrubPass::default()
        });
        let work = work(&Seen {
            settings: &v1::Settings::default(),
            members: &v1::Members::default(),
            groups: &Groups::default(),
            sizes: &Sizes::default(),
            findings: &Findings::default(),
            comparisons: &Comparisons::default(),
            report: &report,
            balance: None,
            scrubs: &scrubs,
            conversions: &BTreeMap::new(),
            merges: &BTreeMap::new(),
            is_reaping: false,
            empty_groups: &BTreeSet::new(),
            is_collection_blocked: false,
        });
        let work = work.iter();
        let work = work.map(|(name, left)| (name.to_string(), left.bytes, left.waits_for.as_str()));
        let expected = [
            ("repair", 7, ""),
            ("drain-unit-3", 900, ROOM),
            ("scrub", 90, ""),
        ];
        let expected = expected.map(|(name, bytes, why)| (name.to_owned(), bytes, why));
        assert_eq!(work.collect::<Vec<_>>(), expected);
    }
}
