//! Quotas are set and directories are counted between other requests. The refusals, and the totals at every LSN, must be
//! those of the reference file system (FOLD-Q1 to FOLD-Q5).
use super::{Asked, Run, Step, config, requests, requests_of_links};
use crate::alone::{op, path};
use crate::fold::{Stage, kinds};
use crate::state::{ROOT_INODE, totals};
use crate::view::{Layer, Layered, MemoryView, Read, View};
use dfs_model::Tree;
use dfs_wire::format::FORMAT;
use dfs_wire::quotas::NO_LIMIT;
use dfs_wire::v1::change_rules::Change;
use dfs_wire::v1::mutate::Op;
use dfs_wire::v1::{self, QuotaChange};
use proptest::collection::vec;
use proptest::prelude::{Just, Strategy, prop_oneof};
use proptest::test_runner::{RngAlgorithm, TestCaseError, TestRng, TestRunner};
use prost::Message;

const DIRECTORIES: [&str; 6] = ["", "a", "b", "d", "a/a", "b/c"];

#[derive(Clone, Debug)]
enum Turn {
    Step(Step),
    Quota(&'static str, QuotaChange),
    /// A request for a quota that is given up after one record, which stays in flight.
    Count(&'static str),
}

fn set_quota(at: &str, quota: QuotaChange) -> Op {
    Op::ChangeRules(Box::new(v1::ChangeRules {
        path: path(at),
        change: Some(Change::Quota(quota)),
    }))
}

fn turns() -> impl Strategy<Value = Vec<Turn>> {
    let directory = || proptest::sample::select(DIRECTORIES.to_vec());
    let limit = |most: u64| proptest::option::of(prop_oneof![3 => 0..most, 1 => Just(NO_LIMIT)]);
    let quota = (limit(120), limit(9)).prop_map(|(bytes_max, entries_max)| QuotaChange {
        bytes_max,
        entries_max,
    });
    let ask = |asked| Turn::Step(Step::Ask(asked, None));
    let turn = prop_oneof![
        8 => requests().prop_map(ask),
        6 => requests_of_links().prop_map(ask),
        2 => (1usize..4).prop_map(|records| Turn::Step(Step::Land(records))),
        2 => (directory(), quota).prop_map(|(at, quota)| Turn::Quota(at, quota)),
        2 => directory().prop_map(Turn::Count),
    ];
    vec(turn, 20..60)
}

/// Every quota is there, and every directory that is counted completely has the right totals.
fn compare(read: &dyn Read, tree: &Tree, lsn: u64) -> Result<(), TestCaseError> {
    for (names, node) in tree.all().filter(|it| it.1.kind == v1::Kind::Directory) {
        let step =
            |parent, name: &Vec<u8>| totals::entry(read, parent, name).unwrap().unwrap().inode;
        let row = totals::exact(read, names.iter().fold(ROOT_INODE, step)).unwrap();
        let rules = row.as_ref().map(|row| row.rules).unwrap_or_default();
        let wanted = (node.quota.bytes_max, node.quota.entries_max);
        proptest::prop_assert_eq!((rules.bytes_max, rules.entries_max), wanted, "at {}", lsn);
        if let Some(row) = row {
            proptest::prop_assert_eq!(row.sums, tree.used(names), "at {} {:?}", lsn, names);
        }
    }
    Ok(())
}

/// Totals have no versions, so the records are folded again one by one.
fn compare_at_every_lsn(run: &Run) -> Result<(), TestCaseError> {
    let (under, mut layer, mut digest) = (MemoryView::new().snapshot(), Layer::default(), 0);
    for frame in &run.alone.frames {
        for (lsn, body) in (frame.first_lsn..).zip(frame.frame.records().unwrap()) {
            let mut stage = Stage::new(&mut layer, &under, lsn, frame.log_time_us, &mut digest);
            let are_used = totals::are_used(&stage.read()).unwrap();
            stage.has_totals = are_used;
            kinds::apply(&mut stage, &v1::Record::decode(body).unwrap()).unwrap();
            let read = Layered {
                over: &layer,
                under: &under,
            };
            if lsn >= run.born {
                compare(&read, run.model.at(lsn).unwrap(), lsn)?;
            }
        }
    }
    let last = run.alone.snapshot();
    compare(last, run.model.now(), last.stamp.lsn)
}

fn take(turns: &[Turn]) -> Result<(), TestCaseError> {
    let mut run = Run::new(FORMAT);
    for at in ["a/a", "b/c", "d"] {
        let (at, parents, exist_ok) = (at.to_owned(), true, false);
        let made = Asked::MakeDirectory {
            at,
            parents,
            exist_ok,
        };
        run.ask(&made, None)?;
    }
    for turn in turns {
        match turn {
            Turn::Step(Step::Ask(asked, _)) => run.ask(asked, None)?,
            Turn::Step(Step::Land(records)) => drop(run.alone.land(*records)),
            Turn::Step(Step::Move(..)) => unreachable!("no turn moves extents"),
            Turn::Quota(at, quota) => run.send(set_quota(at, *quota), None)?,
            Turn::Count(at) => {
                let quota = QuotaChange {
                    bytes_max: Some(1),
                    entries_max: None,
                };
                let planned = run.alone.plan(&op(set_quota(at, quota)), None, None);
                if let Some(count) = planned.ok().filter(|planned| planned.prepares) {
                    run.alone.fly(count);
                }
            }
        }
    }
    run.alone.land_all();
    compare_at_every_lsn(&run)
}

#[test]
fn totals_and_refusals_are_the_models() {
    let chance = TestRng::deterministic_rng(RngAlgorithm::ChaCha);
    let mut runner = TestRunner::new_with_rng(config(120), chance);
    runner.run(&turns(), |turns| take(&turns)).unwrap();
}
