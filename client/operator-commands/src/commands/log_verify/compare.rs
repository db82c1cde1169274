//! Compares the copies of the frames in a range with each other, and with a checkpoint. It does no I/O.
use super::findings::{Finding, Problem};
use dfs_log::proof::{Checkpoint, Hash, Leaf};
use dfs_wire::limits::FRAME_RECORDS_MAX;
use dfs_wire::v1;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

/// A checkpoint, and those of its parts that are to be checked.
pub(super) struct Signed<'a> {
    pub(super) checkpoint: &'a Checkpoint,
    pub(super) parts: Vec<Range<u64>>,
}

/// The frames that units have in a range.
pub(super) struct Copies {
    lsns: Range<u64>,
    /// By their first LSN.
    frames: BTreeMap<u64, Frame>,
    /// The units that have answered, for each stripe.
    asked: BTreeMap<u64, Vec<u64>>,
    /// A unit that should have some of these frames has not answered.
    pub(super) is_partial: bool,
}

/// The copies of one frame, by their unit. There is at least one.
struct Frame {
    stripe: u64,
    copies: BTreeMap<u64, v1::FrameCopy>,
}

#[derive(Default)]
pub(super) struct Compared {
    pub(super) findings: Vec<Finding>,
    /// The records of which there is a copy, and those of which a copy matches the checkpoint.
    pub(super) records: u64,
    pub(super) signed_records: u64,
    /// Copies are missing, which may arrive in a moment.
    pub(super) has_gaps: bool,
}

fn lsns_of(copy: &v1::FrameCopy) -> Range<u64> {
    copy.first_lsn..copy.first_lsn + (copy.record_hashes.len() / size_of::<Hash>()) as u64
}

/// Returns the records of a copy that are in a part.
fn leaves_in(copy: &v1::FrameCopy, part: &Range<u64>) -> Vec<Leaf> {
    let (hashes, _) = copy.record_hashes.as_chunks::<32>();
    let inside = lsns_of(copy).zip(hashes).filter(|it| part.contains(&it.0));
    let leaf = |(lsn, hash): (u64, &Hash)| Leaf {
        lsn,
        log_time_us: copy.log_time_us,
        record_hash: *hash,
    };
    inside.map(leaf).collect()
}

fn are_equal(one: &v1::FrameCopy, other: &v1::FrameCopy) -> bool {
    one.hash == other.hash && one.log_time_us == other.log_time_us
}

fn at_copy(problem: Problem, why: &str, unit_id: u64, copy: &v1::FrameCopy) -> Finding {
    let lsns = lsns_of(copy);
    Finding {
        unit_id: Some(unit_id),
        file: Some(copy.file.clone()),
        offset: Some(copy.offset),
        lane: Some(copy.lane),
        lsns: Some(lsns.start..=lsns.end.saturating_sub(1)),
        ..Finding::new(problem, why)
    }
}

/// Returns the finding for a wrong copy while other units have the right one.
fn replaceable(problem: Problem, why: &str, unit_id: u64, copy: &v1::FrameCopy) -> Finding {
    Finding {
        advice: format!(
            "Other units have the right records. Stop the process of unit/{unit_id}, keep its directory, and find out who \
             could write to it. Then let the others take its place: dfsctl node remove unit/{unit_id} --lost"
        ),
        ..at_copy(problem, why, unit_id, copy)
    }
}

impl Frame {
    fn equal_to(&self, copy: &v1::FrameCopy) -> usize {
        let equal = self.copies.values().filter(|it| are_equal(it, copy));
        equal.count()
    }

    /// Returns the copy of this unit. If it has none, returns one that most units have.
    fn preferring(&self, unit_id: u64) -> Option<&v1::FrameCopy> {
        let usual = || self.copies.values().max_by_key(|it| self.equal_to(it));
        self.copies.get(&unit_id).or_else(usual)
    }
}

/// No unit has this id.
const NO_UNIT: u64 = 0;

impl Copies {
    pub(super) fn new(lsns: Range<u64>) -> Copies {
        Copies {
            lsns,
            frames: BTreeMap::new(),
            asked: BTreeMap::new(),
            is_partial: false,
        }
    }

    /// Adds all that a unit has of a stripe.
    pub(super) fn add(&mut self, stripe: u64, unit_id: u64, pages: Vec<v1::VerifyLogAnswer>) {
        self.asked.entry(stripe).or_default().push(unit_id);
        for page in pages {
            self.lsns.start = self.lsns.start.max(page.trim_lsn);
            for copy in page.frames {
                let copies = BTreeMap::new();
                let frame = self.frames.entry(copy.first_lsn);
                let frame = frame.or_insert(Frame { stripe, copies });
                frame.copies.insert(unit_id, copy);
            }
        }
    }

    pub(super) fn compare(&self, signed: Option<&Signed<'_>>) -> Compared {
        let mut compared = Compared::default();
        self.find_gaps(&mut compared);
        compared.has_gaps = !compared.findings.is_empty();
        // The copies that are not what was signed, by their first LSN and their unit.
        let mut altered = BTreeSet::new();
        if let Some(Signed { checkpoint, parts }) = signed {
            for part in parts {
                self.check_part(checkpoint, part, &mut altered, &mut compared);
            }
        }
        for (first_lsn, frame) in &self.frames {
            let is_altered = |unit_id: u64| altered.contains(&(*first_lsn, unit_id));
            let rest = frame.copies.iter().filter(|(id, _)| !is_altered(**id));
            let rest: Vec<(u64, &v1::FrameCopy)> = rest.map(|(id, copy)| (*id, copy)).collect();
            find_differences(&rest, &mut compared.findings);
        }
        compared
    }

    /// Finds the records that no unit has, and the frames that some units lack.
    fn find_gaps(&self, compared: &mut Compared) {
        let (mut next, mut lost) = (self.lsns.start, Vec::new());
        let mut missing: BTreeMap<(u64, u64), Range<u64>> = BTreeMap::new();
        for frame in self.frames.values() {
            let Some(copy) = frame.preferring(NO_UNIT) else {
                continue;
            };
            let lsns = lsns_of(copy);
            if lsns.end <= self.lsns.start {
                continue; // it was trimmed while the units were asked
            }
            lost.push(next..lsns.start);
            compared.records += lsns
                .end
                .min(self.lsns.end)
                .saturating_sub(next.max(lsns.start));
            next = next.max(lsns.end);
            let asked = self.asked.get(&frame.stripe).into_iter().flatten();
            for unit_id in asked.filter(|id| !frame.copies.contains_key(*id)) {
                let known = missing.entry((*unit_id, copy.lane));
                known.or_insert_with(|| lsns.clone()).end = lsns.end;
            }
        }
        lost.push(next..self.lsns.end);
        for lsns in lost.iter().filter(|it| !it.is_empty() && !self.is_partial) {
            compared.findings.push(Finding {
                lsns: Some(lsns.start..=lsns.end - 1),
                ..Finding::new(Problem::Lost, "no log unit has an intact copy")
            });
        }
        for ((unit_id, lane), lsns) in missing {
            compared.findings.push(Finding {
                unit_id: Some(unit_id),
                lane: Some(lane),
                lsns: Some(lsns.start..=lsns.end - 1),
                ..Finding::new(Problem::Missing, "it lacks frames in this range")
            });
        }
    }

    /// Looks for copies that match a part of the checkpoint, and names all others.
    fn check_part(
        &self,
        checkpoint: &Checkpoint,
        part: &Range<u64>,
        altered: &mut BTreeSet<(u64, u64)>,
        compared: &mut Compared,
    ) {
        let near = part.start.saturating_sub(FRAME_RECORDS_MAX as u64)..part.end;
        let frames = || self.frames.range(near.clone()).map(|(_, frame)| frame);
        let leaves_of = |unit_id: u64| -> Vec<Leaf> {
            let copies = frames().filter_map(|frame| frame.preferring(unit_id));
            copies.flat_map(|copy| leaves_in(copy, part)).collect()
        };
        let records = part.end - part.start;
        if part.start < self.lsns.start || (leaves_of(NO_UNIT).len() as u64) < records {
            return; // some of its records are trimmed, lost or unread
        }
        let copies = frames().flat_map(|frame| &frame.copies);
        let copies = copies.filter(|(_, copy)| lsns_of(copy).end > part.start);
        let copies: Vec<(u64, &v1::FrameCopy)> = copies.map(|(id, copy)| (*id, copy)).collect();
        // The first copy of each unit.
        let units: BTreeMap<u64, &v1::FrameCopy> = copies.iter().rev().copied().collect();
        let choices = [NO_UNIT].into_iter().chain(units.keys().copied());
        let right = choices.map(leaves_of).find(|it| checkpoint.has_signed(it));
        let number = checkpoint.statement().number;
        let Some(right) = right else {
            let why = format!(
                "a record in this range is not the one that checkpoint {number} has signed"
            );
            for (unit_id, first) in units {
                let mut finding = at_copy(Problem::Altered, &why, unit_id, first);
                finding.lane = finding.lane.filter(|_| lsns_of(first).end >= part.end);
                finding.lsns = Some(part.start..=part.end - 1);
                compared.findings.push(finding);
            }
            return;
        };
        compared.signed_records += records;
        let why = format!("it is not the frame that checkpoint {number} has signed");
        for (unit_id, copy) in copies {
            let is_right = |leaf: &Leaf| right.get((leaf.lsn - part.start) as usize) == Some(leaf);
            if !leaves_in(copy, part).iter().all(is_right)
                && altered.insert((copy.first_lsn, unit_id))
            {
                let finding = replaceable(Problem::Altered, &why, unit_id, copy);
                compared.findings.push(finding);
            }
        }
    }
}

/// Names the copies of a frame that differ from the majority, or all if they differ and there is none.
fn find_differences(copies: &[(u64, &v1::FrameCopy)], findings: &mut Vec<Finding>) {
    let is_majority = |copy: &v1::FrameCopy| {
        2 * copies.iter().filter(|it| are_equal(it.1, copy)).count() > copies.len()
    };
    let has_majority = copies.iter().any(|it| is_majority(it.1));
    for &(unit_id, copy) in copies.iter().filter(|it| !is_majority(it.1)) {
        findings.push(match has_majority {
            true => replaceable(
                Problem::Differs,
                "most units have another frame",
                unit_id,
                copy,
            ),
            false => at_copy(
                Problem::Differs,
                "the units have different frames",
                unit_id,
                copy,
            ),
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use dfs_keys::{Secret, Signer};
    use dfs_log::proof::{Effects, Unsigned};

    /// Returns the frame with LSNs 2n − 1 and 2n. `byte` stands for the content of its last record.
    fn frame(n: u64, byte: u8) -> v1::FrameCopy {
        v1::FrameCopy {
            first_lsn: 2 * n - 1,
            lane: 7,
            log_time_us: n,
            file: "stream/1".into(),
            offset: 100 * n,
            hash: vec![byte; 32].into(),
            record_hashes: [[0; 32], [byte; 32]].as_flattened().to_vec().into(),
        }
    }

    /// Compares LSNs 1 to 6. Each unit has the right first and last frame, and the given one between them.
    fn compare(middles: &[Option<u8>], is_signed: bool) -> Vec<(Problem, u64, u64)> {
        let mut copies = Copies::new(1..7);
        for (unit_id, middle) in (1..).zip(middles) {
            let frames = [
                Some(frame(1, 0)),
                middle.map(|it| frame(2, it)),
                Some(frame(3, 0)),
            ];
            let page = v1::VerifyLogAnswer {
                frames: frames.into_iter().flatten().collect(),
                ..v1::VerifyLogAnswer::default()
            };
            copies.add(1, unit_id, vec![page]);
        }
        let leaves: Vec<Leaf> = (1..=3)
            .flat_map(|n| leaves_in(&frame(n, 0), &(1..7)))
            .collect();
        let unsigned = Unsigned {
            cluster_id: b"cluster",
            previous: None,
            leaves: &leaves,
            effects: Effects::default(),
        };
        let signer = Signer::new(&Secret::from_bytes([1; 32]));
        let checkpoint = unsigned.sign(&signer).expect("there are records");
        let signed = Signed {
            parts: checkpoint.parts(),
            checkpoint: &checkpoint,
        };
        let findings = copies.compare(is_signed.then_some(&signed)).findings;
        let place = |it: Finding| {
            let last_lsn = it.lsns.map_or(0, |lsns| *lsns.end());
            (it.problem, it.unit_id.unwrap_or(0), last_lsn)
        };
        findings.into_iter().map(place).collect()
    }

    #[test]
    fn the_checkpoint_decides_also_against_the_majority() {
        let altered = |unit_id| (Problem::Altered, unit_id, 4);
        assert!(compare(&[Some(0); 3], true).is_empty());
        assert_eq!(compare(&[Some(0), Some(9), Some(0)], true), [altered(2)]);
        let two = compare(&[Some(9), Some(0), Some(9)], true);
        assert_eq!(two, [altered(1), altered(3)]);
        assert_eq!(compare(&[Some(9); 2], true), [altered(1), altered(2)]);
    }

    #[test]
    fn without_a_checkpoint_the_majority_decides() {
        let differs = |unit_id| (Problem::Differs, unit_id, 4);
        assert_eq!(compare(&[Some(0), Some(0), Some(9)], false), [differs(3)]);
        let tie = compare(&[Some(0), Some(9)], false);
        assert_eq!(tie, [differs(1), differs(2)]);
    }

    #[test]
    fn a_frame_that_is_not_there_is_missing_or_lost() {
        let missing = compare(&[Some(0), None], true);
        assert_eq!(missing, [(Problem::Missing, 2, 4)]);
        assert_eq!(compare(&[None, None], true), [(Problem::Lost, 0, 4)]);
    }
}
