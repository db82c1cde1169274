//! Rebuilds the order of a log from its units, when all sequencers are lost (LOG.md §6, decision 0010).
//!
//! Pure, except for `write.rs`. Units keep a copy of all decisions that are not cuts, and stamps of all cuts that
//! they received. Records above the newest stamp may also have been acknowledged, so they are placed after it.
mod newer;
mod rebuild;
mod tail;
mod witnessed;
mod write;

use crate::order::{Order, Stripe};
use dfs_wire::v1::{self, UnitState};
use dfs_wire::{Code, Refusal, frame};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

pub use witnessed::is_current;
pub use write::{read, write, write_in_place};

/// The part of the log that the directory of one log unit proves.
#[derive(Clone, Debug, Default)]
pub struct UnitFound {
    pub nonce: Vec<u8>,
    /// LSNs whose place is stamped and whose records are intact, in ascending order and without overlaps.
    pub lsns: Vec<Range<u64>>,
    pub lanes: Vec<LaneFound>,
    /// The last runs of lanes on other units.
    pub witnessed: Vec<v1::StampedRun>,
    /// The highest numbers of all cuts that it knows. `lsn` is the last LSN that its stamps cover.
    pub newest: v1::Stamp,
    pub log_time_us: u64,
    /// The oldest part of its log was released.
    pub is_trimmed: bool,
}

#[derive(Clone, Debug, Default)]
pub struct LaneFound {
    pub lane: u64,
    /// 0: not known.
    pub stripe: u64,
    pub owner: Option<v1::Owner>,
    /// The end in the newest stamp.
    pub cut_idx: u64,
    pub cut_chain: Option<u128>,
    /// The ends of the frames above it, with their chains.
    pub ends: Vec<(u64, u128)>,
    /// For each term of a primary, the idx of the first frame that needs the term.
    pub terms: BTreeMap<u64, u64>,
    pub shard: u64,
}

/// The result of comparing the units, which shows how much of the log can be rebuilt.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Findings {
    /// The units whose directories were given.
    pub present: BTreeSet<u64>,
    /// The units of the cluster whose directories were not given.
    pub missing: BTreeSet<u64>,
    /// Missing units that may be the only ones with some acknowledged records.
    pub needed: BTreeSet<u64>,
    /// The first LSN of the log.
    pub first_lsn: u64,
    /// The first LSN that no stamp and no witnessed run names.
    pub stamped_end: u64,
    /// The runs below it whose LSNs only the units of other stripes know, in order.
    pub witnessed: Vec<v1::StampedRun>,
    /// LSNs below it whose records are in none of the directories.
    pub gaps: Vec<Range<u64>>,
    /// Runs of lanes that are placed after the stamped end, in this order.
    pub tail: Vec<v1::CutLane>,
    /// The number of further records that the sequencer had given an LSN, as far as is known, or that cannot be placed.
    pub lost_records: u64,
    /// Terms that began above the stamped end, at an LSN that cannot be found again. Their records cannot be placed.
    pub terms: BTreeSet<u64>,
    /// Lanes that end here, with the idx of the first record that cannot be placed.
    ended: BTreeMap<u64, u64>,
}

/// The combined reports of all units on one lane.
#[derive(Default)]
struct Merged<'a> {
    stripe: u64,
    owner: Option<v1::Owner>,
    cut_idx: u64,
    cut_chain: Option<u128>,
    found: Vec<&'a LaneFound>,
}

impl Findings {
    /// Returns the next LSN that will be given.
    pub fn next_lsn(&self) -> u64 {
        self.stamped_end + self.tail_records()
    }

    pub fn tail_records(&self) -> u64 {
        let runs = self.tail.iter();
        runs.map(|run| run.to_idx - run.from_idx).sum()
    }

    /// Returns whether a gap lies after the newest snapshot, so that no state can be computed beyond it.
    pub fn has_hole(&self, order: &Order) -> bool {
        let rows = order.history.snapshots.values().flat_map(|it| &it.rows);
        let kept = rows.filter(|row| row.lsn < self.stamped_end);
        let folded_from = kept.map(|row| row.lsn + 1).fold(self.first_lsn, u64::max);
        self.gaps.iter().any(|gap| gap.end > folded_from)
    }

    /// Returns the names of the losses, which a user types to accept them.
    pub fn losses(&self) -> Vec<String> {
        let units = self.needed.iter().map(|unit| format!("unit/{unit}"));
        let gaps = self.gaps.iter();
        let gaps = gaps.map(|gap| format!("lsn:{}-{}", gap.start, gap.end - 1));
        let lost = self.next_lsn() + self.lost_records;
        let tail = (self.lost_records > 0).then(|| format!("lsn:{}-{}", self.next_lsn(), lost - 1));
        units.chain(gaps).chain(tail).collect()
    }
}

/// Compares what the units hold. `order`: the newest copy of the decisions.
///
/// # Errors
/// If the directories do not belong together.
pub fn judge(order: &Order, units: &[UnitFound]) -> Result<Findings, Refusal> {
    let present = identify(order, units)?;
    let belongs = |unit: &crate::order::Unit| unit.state() != UnitState::Dead && !unit.removed;
    let all = order.units.iter().filter(|(_, unit)| belongs(unit));
    let missing: BTreeSet<u64> = all
        .map(|(id, _)| *id)
        .filter(|id| !present.contains(id))
        .collect();
    let order = &newer::complete(order, units, &missing)?;
    let mut lanes = merge(order, units)?;
    let mut found = Findings {
        needed: needed(order, &lanes, &missing),
        first_lsn: order.history.trim_lsn.max(1),
        present,
        missing,
        ..Findings::default()
    };
    let stamped = units.iter().map(|unit| unit.newest.lsn + 1);
    let stamped = stamped.chain(waiting(order).map(|run| lsns(run).end));
    found.stamped_end = stamped.max().unwrap_or(1).max(found.first_lsn);
    found.find_witnessed(order, &mut lanes, units);
    found.find_gaps(order, &lanes, units);
    found.find_tail(order, &lanes);
    Ok(found)
}

/// Returns the ids of the units that these directories belong to.
fn identify(order: &Order, units: &[UnitFound]) -> Result<BTreeSet<u64>, Refusal> {
    let mut present = BTreeSet::new();
    for unit in units {
        let mut rows = order.units.iter();
        let Some((id, _)) = rows.find(|(_, row)| row.nonce == unit.nonce) else {
            if unit.lanes.is_empty() {
                continue; // this unit never held anything, and registers when it is started
            }
            let what = "a log unit whose number is not known";
            let why = "it was registered after the newest copy of the sequencer's state was made";
            let advice = "Give the directories of the other units too, or a newer copy of the sequencer's with --old";
            return Err(Refusal::new(Code::State, what, why).advice(advice));
        };
        if !present.insert(*id) {
            let why = "two of the directories are copies of it, and one of them may be older";
            let advice = "Name only the directory that was used last";
            return Err(Refusal::new(Code::Invalid, format!("unit/{id}"), why).advice(advice));
        }
    }
    Ok(present)
}

/// Returns the runs that have their LSNs from the order, because too few units have stamped them.
fn waiting(order: &Order) -> impl Iterator<Item = &v1::StampedRun> {
    let rows = order.stripes.values();
    let rows = rows.filter_map(|row| row.waiting.as_ref());
    rows.flat_map(|row| &row.runs)
}

fn lsns(run: &v1::StampedRun) -> Range<u64> {
    run.first_lsn..run.first_lsn + run.to_idx - run.from_idx
}

fn merge<'a>(order: &Order, units: &'a [UnitFound]) -> Result<BTreeMap<u64, Merged<'a>>, Refusal> {
    let mut lanes: BTreeMap<u64, Merged<'_>> = BTreeMap::new();
    for lane in units.iter().flat_map(|unit| &unit.lanes) {
        let merged = lanes.entry(lane.lane).or_default();
        merged.stripe = merged.stripe.max(lane.stripe);
        merged.owner = merged.owner.or(lane.owner);
        let same = lane.cut_idx == merged.cut_idx && lane.cut_idx > 0;
        if let (true, Some(one), Some(other)) = (same, merged.cut_chain, lane.cut_chain)
            && one != other
        {
            let what = format!("lane {} of the log", lane.lane);
            let why = "two units have different records at the same place, so one of them has another history";
            return Err(Refusal::new(Code::Corrupt, what, why)
                .advice("Leave out the unit that was restored from an older copy"));
        }
        if lane.cut_idx > merged.cut_idx || merged.cut_chain.is_none() && same {
            (merged.cut_idx, merged.cut_chain) = (lane.cut_idx, lane.cut_chain);
        }
        merged.found.push(lane);
    }
    for run in waiting(order) {
        if let Some(lane) = lanes.get_mut(&run.lane)
            && run.to_idx > lane.cut_idx
            && lane.has(run)
        {
            lane.cut_after(run);
        }
    }
    Ok(lanes)
}

/// Returns missing units of stripes that accepted records until the end, if the given units may lack some. Each
/// record was on W units.
fn needed(
    order: &Order,
    lanes: &BTreeMap<u64, Merged<'_>>,
    missing: &BTreeSet<u64>,
) -> BTreeSet<u64> {
    let grows = |id: &u64, stripe: &Stripe| {
        let mut own = order.lanes.iter().filter(|(_, lane)| lane.stripe == *id);
        let is_open = |lane: &crate::order::Lane, cut_idx| !lane.sealed || lane.length > cut_idx;
        let cut = |id| lanes.get(id).map_or(0, |merged| merged.cut_idx);
        !stripe.closed || own.any(|(id, lane)| is_open(lane, cut(id)))
    };
    let stripes = order.stripes.iter().filter(|(id, row)| grows(id, row));
    let lacks = stripes.filter_map(|(_, stripe)| {
        let away = stripe.units.iter().filter(|unit| missing.contains(unit));
        let away: Vec<u64> = away.copied().collect();
        (away.len() >= stripe.write_quorum as usize).then_some(away)
    });
    lacks.flatten().collect()
}

impl Findings {
    fn find_gaps(&mut self, order: &Order, lanes: &BTreeMap<u64, Merged<'_>>, units: &[UnitFound]) {
        let is_held = |run: &&v1::StampedRun| lanes.get(&run.lane).is_some_and(|it| it.has(run));
        let waiting = waiting(order)
            .filter(is_held)
            .chain(&self.witnessed)
            .map(lsns);
        let held = units.iter().flat_map(|unit| unit.lsns.iter().cloned());
        let mut held: Vec<Range<u64>> = held.chain(waiting).collect();
        held.sort_by_key(|lsns| lsns.start);
        let first = held.first().map_or(self.stamped_end, |lsns| lsns.start);
        let mut next = self.first_lsn;
        for lsns in held {
            if lsns.start > next {
                self.gaps.push(next..lsns.start);
            }
            next = next.max(lsns.end);
        }
        if next < self.stamped_end {
            self.gaps.push(next..self.stamped_end);
        }
        // Given units have released records. If more is missing before the first one that is left, it was trimmed after
        // the copy of the order was made, or only missing units have it. Nobody can tell, so it is named as a gap.
        if units.iter().any(|unit| unit.is_trimmed) {
            self.first_lsn = self.first_lsn.max(first);
        }
    }
}

impl Merged<'_> {
    fn cut_after(&mut self, run: &v1::StampedRun) {
        let chain = frame::chain_of(run.chain_high, run.chain_low);
        (self.cut_idx, self.cut_chain) = (run.to_idx, Some(chain));
    }

    /// Returns whether a unit has these records without a stamp.
    fn has(&self, run: &v1::StampedRun) -> bool {
        let end = (run.to_idx, frame::chain_of(run.chain_high, run.chain_low));
        self.found.iter().any(|lane| lane.ends.contains(&end))
    }
}
