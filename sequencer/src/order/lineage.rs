//! BeginRun: records a start of the system. The random mark of the run distinguishes the system from a copy of its
//! directories.
use crate::order::command::BeginRun;
use crate::order::{Effects, Order, Outcome};
use dfs_wire::v1;
use prost::Message;

/// The number of marks that are kept. A process that knows only an older run cannot be checked, and is accepted.
const MARKS_KEPT: usize = 64;
/// No system begins as many runs after a copy of its directories was made.
const RUNS_FORGOTTEN: u64 = 1 << 32;

/// The starts of this system.
#[derive(Clone, PartialEq, Message)]
pub struct Lineage {
    #[prost(uint64, tag = "1")]
    runs: u64,
    /// The marks of the latest runs, the newest last.
    #[prost(fixed64, repeated, tag = "2")]
    marks: Vec<u64>,
    /// The Raft index of the newest run.
    #[prost(uint64, tag = "3")]
    pub(crate) index: u64,
}

impl Order {
    pub(super) fn begin_run(&mut self, index: u64, begin: BeginRun) -> Effects {
        let lineage = self.lineage.get_or_insert_default();
        lineage.runs += 1;
        lineage.marks.push(begin.mark);
        let old = lineage.marks.len().saturating_sub(MARKS_KEPT);
        lineage.marks.drain(..old);
        lineage.index = index;
        Effects::quiet(Outcome::Stands)
    }

    /// Returns whether the system was in this run. Marks of very old runs are not kept, so these runs count as known.
    pub fn has_run(&self, number: u64, mark: u64) -> bool {
        let lineage = self.lineage.clone().unwrap_or_default();
        let since = lineage.runs.checked_sub(number);
        let then = since.map(|since| lineage.marks.iter().rev().nth(since as usize));
        then.is_some_and(|then| then.is_none_or(|then| *then == mark))
    }

    /// Notes that a process has followed this run, which the order may not know because it is older. The marks of runs
    /// in between are unknown, and are never compared.
    pub fn has_run_until(&mut self, number: u64, mark: u64) {
        let lineage = self.lineage.get_or_insert_default();
        if lineage.runs < number {
            (lineage.runs, lineage.marks) = (number, vec![mark]);
        }
    }

    /// Continues with a much higher run number, because processes may have followed runs that are not known here. All
    /// earlier runs are then too old to be checked, and are accepted.
    pub(crate) fn forget_runs(&mut self, mark: u64) {
        let lineage = self.lineage.get_or_insert_default();
        lineage.runs += RUNS_FORGOTTEN;
        lineage.marks = vec![mark];
    }

    /// Returns the wire form; `None` before the first run that has a mark.
    pub(crate) fn lineage_to_wire(&self) -> Option<v1::Lineage> {
        let lineage = self.lineage.as_ref()?;
        Some(v1::Lineage {
            runs: lineage.runs,
            marks: lineage.marks.clone(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::order::command::Kind;

    #[test]
    fn the_latest_runs_are_remembered() {
        let mut order = Order::default();
        assert_eq!(order.lineage_to_wire(), None);
        for mark in 1..=100 {
            let begin = Kind::BeginRun(BeginRun { mark });
            order.apply(10 * mark, &begin.into());
        }
        let back = Order::decode(&order.encode()).expect("it was one");
        let lineage = back.lineage_to_wire().expect("it has runs");
        assert_eq!((lineage.runs, lineage.marks.len()), (100, MARKS_KEPT));
        assert_eq!(lineage.marks.last(), Some(&100));
        assert!(back.has_run(100, 100) && back.has_run(50, 50) && back.has_run(1, 7));
        assert!(!back.has_run(100, 99) && !back.has_run(101, 101));
        assert_eq!(back.lineage.map(|lineage| lineage.index), Some(1_000));
    }
}
