//! Finds the log records and file extents that would be lost with a unit. Pure.
use crate::board::Seen;
use crate::counted::counted;
use crate::membership::holders::{Evidence, parts};
use crate::membership::leaving::LeavingMember;
use crate::order::{Member, Order};
use dfs_wire::format::CHANGES_UNITS;
use dfs_wire::lsns::joined;
use dfs_wire::roles::RoleName;
use dfs_wire::v1;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;

/// If there are more ranges than this, the name covers all of them with a single range, because a person has to type
/// it.
const RANGES_NAMED_MAX: usize = 3;
/// Materializers that understand this format judge extents. Older ones do not.
const JUDGES_SINCE: u32 = 2;

/// The requirements for evidence: the cuts that other units must have stamped, and the members on which a judgement
/// must be based.
#[derive(Clone, Debug, Default)]
pub(crate) struct Since {
    stamped: BTreeMap<u64, u64>,
    members_index: u64,
    now_us: u64,
}

impl Since {
    /// Requires evidence from this moment on.
    pub(crate) fn now(seen: &Seen, now_us: u64) -> Since {
        let open = seen.order.stripes.iter().filter(|(_, row)| !row.closed);
        Since {
            stamped: open
                .map(|(id, _)| (*id, seen.touched.newest(*id)))
                .collect(),
            members_index: seen.members_index,
            now_us,
        }
    }

    /// Accepts any existing judgement.
    pub(crate) fn ever(seen: &Seen, now_us: u64) -> Since {
        let open = seen.order.stripes.iter().filter(|(_, row)| !row.closed);
        let settled = |id: u64| (id, seen.touched.settled(id, now_us));
        Since {
            stamped: open.map(|(id, _)| settled(*id)).collect(),
            members_index: 0,
            now_us,
        }
    }
}

/// True if the primary of shard 0 has found the extents that only one unit holds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Judged {
    #[default]
    Yes,
    /// Not with the current members yet. A materializer is there that will judge them once it is primary and has
    /// compared the units.
    Soon,
    /// No materializer is there that can judge them.
    No,
}

/// Data that a single unit holds.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Losses {
    /// First and last LSNs, in ascending order and without overlaps.
    pub(crate) ranges: Vec<(u64, u64)>,
    /// Until the extents are judged, all extents of the unit; `None`: the unit has not reported their number.
    pub(crate) extents: Option<u64>,
    pub(crate) extent_bytes: u64,
    pub(crate) judged: Judged,
    /// Units that are away and also have records of these ranges.
    pub(crate) elsewhere: BTreeSet<u64>,
}

impl Losses {
    /// Returns the data that would be lost with the unit. Only units that answer and will stay count as holders: two
    /// units that leave must not rely on each other.
    pub(crate) fn with(seen: &Seen, unit: u64, since: &Since) -> Losses {
        let mut losses = Losses::default();
        losses.look_for_files(seen, unit, since.members_index);
        let (order, census) = (&seen.order, seen.census(since.now_us));
        let mut ranges = Vec::new();
        for (id, stripe) in &order.stripes {
            let is_part = parts(stripe).any(|own| own == unit);
            if !is_part || !order.holds_records(*id, stripe) {
                continue;
            }
            let stamped = since.stamped.get(id).copied().unwrap_or(0);
            let evidence = Evidence::Answers { stamped };
            let holds = |other: u64| census.holds(other, *id, stripe, evidence);
            let others = || parts(stripe).filter(move |other| *other != unit);
            if others().any(holds) {
                continue;
            }
            let last_lsn = if stripe.closed {
                stripe.last_lsn
            } else {
                order.next_lsn - 1
            };
            ranges.push((
                stripe.first_lsn.max(order.history.trim_lsn).max(1),
                last_lsn,
            ));
            let is_away = |other: &u64| order.is_active(*other) && !census.sight.is_there(*other);
            losses.elsewhere.extend(others().filter(is_away));
        }
        losses.ranges = joined(ranges);
        losses
    }

    fn look_for_files(&mut self, seen: &Seen, unit: u64, members_index: u64) {
        let order = &seen.order;
        self.extents = Some(0);
        if !has_tree(order) {
            return;
        }
        // LOG-M4: the judgement of a mirror is only about the units that leave.
        let leaves = !order.is_active(unit) || seen.memory.leaving.has(LeavingMember::Unit(unit));
        let judgement = newest_judgement(seen).filter(|_| order.mirror.is_none() || leaves);
        if let Some(beat) = judgement.filter(|beat| beat.last_copies_index >= members_index) {
            let own = beat.last_copies.iter().find(|own| own.unit_id == unit);
            self.extents = Some(own.map_or(0, |own| own.extents));
            self.extent_bytes = own.map_or(0, |own| own.bytes);
            return;
        }
        let sight = seen.sight();
        let held = sight.space(unit);
        self.extent_bytes = held.map_or(0, |space| space.extent_bytes);
        self.extents = held.map(|space| space.extents);
        self.judged = match can_be_judged(seen) {
            true => Judged::Soon,
            false => Judged::No,
        };
        if self.judged == Judged::Soon || !sight.is_there(unit) {
            // The unit may have stored files after its last report.
            self.extents = self.extents.filter(|extents| *extents > 0);
        }
    }

    pub(crate) fn is_nothing(&self) -> bool {
        self.ranges.is_empty() && self.extents == Some(0)
    }

    /// Returns a name such as `lsn:1-471,extents:12`. A user who gives up this data has to type it.
    pub(crate) fn name(&self) -> String {
        let mut ranges = self.ranges.clone();
        if let ([first, .., last], true) = (ranges.as_slice(), ranges.len() > RANGES_NAMED_MAX) {
            ranges = vec![(first.0, last.1)];
        }
        let ranges = ranges
            .iter()
            .map(|(first, last)| format!("lsn:{first}-{last}"));
        let extents = match self.extents {
            Some(0) => None,
            Some(extents) => Some(format!("extents:{extents}")),
            None => Some("extents:unknown".to_owned()),
        };
        ranges.chain(extents).collect::<Vec<_>>().join(",")
    }

    /// Returns text for people: "it has the last copy of …".
    pub(crate) fn told(&self) -> String {
        let mut text = String::new();
        let records: Vec<String> = self
            .ranges
            .iter()
            .map(|&(first, last)| range(first, last))
            .collect();
        if !records.is_empty() {
            let _ = write!(
                text,
                "no other unit that answers has {}",
                records.join(", ")
            );
        }
        if self.extents == Some(0) {
            return text;
        }
        if !text.is_empty() {
            text.push_str("; ");
        }
        let count = match self.extents {
            Some(extents) => extents_of_files(extents, self.extent_bytes),
            None => "extents of files".to_owned(),
        };
        let _ = match self.judged {
            Judged::Yes => write!(text, "no other unit has {count}"),
            Judged::Soon | Judged::No => write!(
                text,
                "it may have {count}, and no materializer has yet checked whether other units have them"
            ),
        };
        text
    }

    pub(crate) fn to_wire(&self) -> v1::Loss {
        let range = |(first, last): &(u64, u64)| v1::LsnRange {
            first: *first,
            last: *last,
        };
        v1::Loss {
            name: self.name(),
            ranges: self.ranges.iter().map(range).collect(),
            extents: self.extents.unwrap_or(0),
            extent_bytes: self.extent_bytes,
            unjudged: self.judged != Judged::Yes,
            told: self.told(),
            ..v1::Loss::default()
        }
    }
}

fn range(first: u64, last: u64) -> String {
    match first == last {
        true => format!("LSN {first}"),
        false => format!("LSNs {first} to {last}"),
    }
}

/// Returns text such as `12 extents of files, 4096 bytes`.
pub(crate) fn extents_of_files(extents: u64, bytes: u64) -> String {
    let (extents, bytes) = (counted(extents, "extent"), counted(bytes, "byte"));
    format!("{extents} of files, {bytes}")
}

fn folds(member: &Member) -> bool {
    !member.removed && RoleName::Materializer.is_in(&member.roles)
}

/// Returns the beat with the newest judgement of which extents only one unit holds, from a live process.
fn newest_judgement(seen: &Seen) -> Option<&v1::Beat> {
    let order = &seen.order;
    let there = order.members.keys();
    let there = there.filter(|node| seen.memory.pulses.is_beating(order, **node));
    let beats = there.filter_map(|node| seen.memory.pulses.last_beat(order, *node));
    let judged = beats.filter(|beat| beat.last_copies_index > 0);
    judged.max_by_key(|beat| beat.last_copies_index)
}

/// Returns whether any state may refer to extents. That of a mirror is in its journal, also without a materializer.
fn has_tree(order: &Order) -> bool {
    order.mirror.is_some() || order.members.values().any(folds)
}

/// Returns whether a live materializer judges extents, now or once it is primary.
fn can_be_judged(seen: &Seen) -> bool {
    let (order, pulses) = (&seen.order, &seen.memory.pulses);
    let mut folding = order.members.iter().filter(|(_, member)| folds(member));
    folding.any(|(node, _)| {
        let beat = pulses.last_beat(order, *node);
        pulses.is_beating(order, *node) && beat.is_some_and(|beat| beat.format >= JUDGES_SINCE)
    })
}

/// The progress of moving the files of a drained unit.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum FilesLeft {
    /// The files stay on the unit: the format is older, there is no tree, or the unit is not being drained.
    Stay,
    /// The primary has not compared the units since the drain began.
    NotCounted,
    Counted(v1::LeavingUnit),
}

impl FilesLeft {
    pub(crate) fn of(seen: &Seen, unit: u64) -> FilesLeft {
        let order = &seen.order;
        let row = order.units.get(&unit);
        let is_drained = row.is_some_and(|row| row.state() == v1::UnitState::Draining);
        let move_away = order.format >= CHANGES_UNITS && has_tree(order);
        if !is_drained || !move_away {
            return FilesLeft::Stay;
        }
        let judgement = newest_judgement(seen);
        match judgement.filter(|beat| beat.last_copies_index >= seen.members_index) {
            Some(beat) => {
                let own = beat.leaving.iter().find(|own| own.unit_id == unit);
                FilesLeft::Counted(own.copied().unwrap_or_default())
            }
            None => FilesLeft::NotCounted,
        }
    }

    pub(crate) fn is_none(self) -> bool {
        match self {
            FilesLeft::Stay => true,
            FilesLeft::NotCounted => false,
            FilesLeft::Counted(left) => left.parts == 0,
        }
    }
}

/// Returns the extents that only one unit holds, by unit, from the latest judgement.
pub(crate) fn last_extents(seen: &Seen) -> BTreeMap<u64, u64> {
    let judged = newest_judgement(seen).map(|beat| beat.last_copies.as_slice());
    let is_left = |own: &&v1::LastCopies| seen.order.is_alive(own.unit_id);
    let last = judged.unwrap_or_default().iter().filter(is_left);
    last.map(|own| (own.unit_id, own.extents)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_loss_has_a_name_that_can_be_typed_and_a_sentence() {
        let mut losses = Losses {
            ranges: vec![(1, 471), (600, 600)],
            extents: Some(0),
            ..Losses::default()
        };
        assert_eq!(losses.name(), "lsn:1-471,lsn:600-600");
        let told = "no other unit that answers has LSNs 1 to 471, LSN 600";
        assert_eq!(losses.told(), told);
        (losses.extents, losses.extent_bytes) = (Some(12), 4096);
        assert!(losses.name().ends_with(",extents:12"));
        assert!(
            losses
                .told()
                .ends_with("; no other unit has 12 extents of files, 4096 bytes")
        );
        (losses.extents, losses.extent_bytes) = (Some(1), 1);
        let told = losses.told();
        assert!(told.ends_with("1 extent of files, 1 byte"), "{told}");
        losses.extents = Some(12);
        losses.ranges = vec![(1, 2), (5, 6), (8, 9), (11, 12)];
        assert_eq!(losses.name(), "lsn:1-12,extents:12");
        (losses.extents, losses.judged) = (None, Judged::No);
        assert!(losses.name().ends_with("extents:unknown"));
        assert!(!losses.is_nothing());
        let nothing = Losses {
            extents: Some(0),
            ..Losses::default()
        };
        assert!(nothing.is_nothing() && nothing.name().is_empty() && nothing.told().is_empty());
    }
}
