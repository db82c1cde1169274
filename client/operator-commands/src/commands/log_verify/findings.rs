//! The differences that were found, with their places and the advice for each kind.
use super::units::Units;
use dfs_cli::exit::Exit;
use dfs_cli::failure::Failure;
use dfs_cli::output::{Column, aligned_text};
use dfs_cli::{figures, quote};
use dfs_wire::v1;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::ops::RangeInclusive;

/// Further findings of a kind are only counted.
const LISTED_MAX: u64 = 1000;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Problem {
    /// Bytes of a file differ from what the unit has written.
    Damaged,
    /// The same, but the unit has reported it before, and does not use these bytes any more.
    Known,
    /// A unit lacks frames that others have.
    Missing,
    /// No unit has these records.
    Lost,
    /// A copy has valid checksums, but is not equal to the other copies.
    Differs,
    /// A copy has valid checksums, but is not what was signed.
    Altered,
    /// A checkpoint itself is not valid.
    Checkpoint,
    /// A unit or a materializer has not answered.
    Unread,
}

impl Problem {
    fn name(self) -> &'static str {
        match self {
            Problem::Damaged => "damaged",
            Problem::Known => "known",
            Problem::Missing => "missing",
            Problem::Lost => "lost",
            Problem::Differs => "differs",
            Problem::Altered => "altered",
            Problem::Checkpoint => "checkpoint",
            Problem::Unread => "unread",
        }
    }

    fn what(self) -> &'static str {
        match self {
            Problem::Damaged | Problem::Known => "files of the log are damaged",
            Problem::Missing => "copies of records are missing",
            Problem::Lost => "records are on no log unit",
            Problem::Differs => "copies of records differ",
            Problem::Altered => "records were altered after they were signed",
            Problem::Checkpoint => "checkpoints are not valid",
            Problem::Unread => "a part of the log was not verified",
        }
    }

    fn advice(self) -> &'static str {
        match self {
            Problem::Damaged => {
                "The unit fetches the records from other units. Run this command again: it then lists the place as known. \
                 If new damage appears, replace the disk"
            }
            Problem::Known => {
                "Nothing: the unit does not use these bytes, and deletes them when the log is trimmed"
            }
            Problem::Missing => {
                "The unit fetches them from other units. Run this command again later; dfsctl status shows units that lag"
            }
            Problem::Lost => {
                "Keep all data directories, and look at dfsctl status. If files can still be read, dfsctl log snapshot \
                 saves their state"
            }
            Problem::Differs | Problem::Altered => {
                "Keep copies of all data directories, and find out who could write to them. dfsctl verify digest --refold \
                 shows whether the files still match the log"
            }
            Problem::Checkpoint => {
                "Compare the given keys with dfsctl log key. If they are right, keep copies of all data directories, and \
                 find out who could write to them"
            }
            Problem::Unread => "Run dfsctl status to see who is away, or give a longer --timeout",
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Finding {
    pub(super) problem: Problem,
    pub(super) unit_id: Option<u64>,
    /// The path on the unit's host.
    pub(super) file: Option<String>,
    pub(super) offset: Option<u64>,
    pub(super) length: Option<u64>,
    pub(super) lane: Option<u64>,
    pub(super) lsns: Option<RangeInclusive<u64>>,
    pub(super) why: String,
    pub(super) advice: String,
}

impl Finding {
    pub(super) fn new(problem: Problem, why: impl Into<String>) -> Finding {
        Finding {
            problem,
            unit_id: None,
            file: None,
            offset: None,
            length: None,
            lane: None,
            lsns: None,
            why: why.into(),
            advice: problem.advice().to_owned(),
        }
    }

    fn json(&self, units: &Units<'_>) -> Value {
        let lsns = self.lsns.as_ref();
        json!({
            "problem": self.problem.name(), "unit_id": self.unit_id, "node_id": self.unit_id.and_then(|id| units.node_of(id)),
            "file": self.file, "offset": self.offset, "length": self.length, "lane": self.lane,
            "first_lsn": lsns.map(|it| *it.start()), "last_lsn": lsns.map(|it| *it.end()),
            "why": self.why, "do": self.advice,
        })
    }

    fn cells(&self, units: &Units<'_>) -> Vec<String> {
        let node_id = self.unit_id.and_then(|id| units.node_of(id));
        let last_offset = |offset: u64| offset + self.length.unwrap_or(1).saturating_sub(1);
        let cells = [
            Some(self.problem.name().to_owned()),
            node_id.map(|id| id.to_string()),
            self.unit_id.map(|id| format!("unit/{id}")),
            self.file.as_ref().map(|file| quote::shown(file.as_bytes())),
            self.offset.map(|at| span(&(at..=last_offset(at)))),
            self.lane.map(|lane| lane.to_string()),
            self.lsns.as_ref().map(span),
            Some(quote::shown(self.why.as_bytes())),
        ];
        let or_dash = |cell: Option<String>| cell.unwrap_or_else(|| "-".into());
        cells.into_iter().map(or_dash).collect()
    }
}

fn span(range: &RangeInclusive<u64>) -> String {
    match range.start() == range.end() {
        true => range.start().to_string(),
        false => format!("{}-{}", range.start(), range.end()),
    }
}

#[derive(Default)]
pub(super) struct Findings {
    listed: Vec<Finding>,
    counts: BTreeMap<Problem, u64>,
}

impl Findings {
    pub(super) fn add(&mut self, finding: Finding) {
        let count = self.counts.entry(finding.problem).or_default();
        *count += 1;
        if *count <= LISTED_MAX {
            self.listed.push(finding);
        }
    }

    /// Adds a damaged place once for each lane that had frames there.
    pub(super) fn add_damage(&mut self, unit_id: u64, damage: v1::LogDamage) {
        let problem = match damage.is_known {
            true => Problem::Known,
            false => Problem::Damaged,
        };
        let mut place = Finding {
            unit_id: Some(unit_id),
            file: Some(damage.file),
            offset: (damage.length > 0).then_some(damage.offset),
            length: (damage.length > 0).then_some(damage.length),
            ..Finding::new(problem, damage.why)
        };
        if !damage.advice.is_empty() {
            place.advice = damage.advice;
        }
        for lane in &damage.lanes {
            self.add(Finding {
                lane: Some(lane.lane),
                lsns: (lane.first_lsn > 0).then_some(lane.first_lsn..=lane.last_lsn),
                ..place.clone()
            });
        }
        if damage.lanes.is_empty() {
            self.add(place);
        }
    }

    pub(super) fn left_out(&self) -> u64 {
        self.counts.values().sum::<u64>() - self.listed.len() as u64
    }

    pub(super) fn json(&self, units: &Units<'_>) -> Vec<Value> {
        self.listed.iter().map(|it| it.json(units)).collect()
    }

    pub(super) fn text(&self, units: &Units<'_>) -> String {
        if self.listed.is_empty() {
            return "no differences".into();
        }
        let titles = [
            "PROBLEM", "NODE", "UNIT", "FILE", "OFFSET", "LANE", "LSN", "WHY",
        ];
        let rows = self.listed.iter().map(|it| it.cells(units)).collect();
        let table = aligned_text(&titles.map(Column::text), rows);
        match self.left_out() {
            0 => table,
            more => format!("{table}\nand {} more", figures::thousands(more)),
        }
    }

    /// Returns one failure for each different advice. Known damage is none.
    pub(super) fn failures(&self) -> Vec<Failure> {
        let mut firsts: BTreeMap<(Problem, &str), &Finding> = BTreeMap::new();
        for finding in self.listed.iter().filter(|it| it.problem != Problem::Known) {
            let key = (finding.problem, finding.advice.as_str());
            firsts.entry(key).or_insert(finding);
        }
        let failure = |first: &Finding| {
            let exit = match first.problem {
                Problem::Unread => Exit::Partial,
                _ => Exit::Integrity,
            };
            let unit = first.unit_id.map(|id| format!("unit/{id}: "));
            let why = format!("{}{}", unit.unwrap_or_default(), first.why);
            Failure::new(exit, first.problem.what(), why, first.advice.as_str())
        };
        firsts.into_values().map(failure).collect()
    }
}
