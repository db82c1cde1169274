//! Tests that units delete copies of groups that they have left, and only those that nobody needs there (FOLD-B11).
use super::*;
use crate::state::LEFT_BEHIND;
use dfs_wire::v1::UnitState::{Active, Draining};
use std::collections::BTreeSet;
use std::time::Duration;

const MINUTE: Duration = Duration::from_secs(60);
/// More copies than a list names in tests.
const MANY: usize = 150;

/// Four units that keep two copies of everything, and some files.
async fn depot(world: &SimWorld, format: u32) -> Depot {
    let mut depot = Depot::with(world, replicated(2), 4).await;
    says(&depot.cluster, 1, format);
    in_force(&depot.cluster, format);
    uses(&depot.node, format).await;
    for _ in 0..12 {
        depot.put().await;
    }
    depot.is_compared().await;
    depot
}

/// Moves all files away from the unit, which then stays in the cluster.
async fn leave(depot: &Depot, unit: u64) {
    let is_in = async |depot: &Depot| {
        let groups = depot.node.role.status().await.unwrap().groups;
        let mut groups = groups.iter();
        groups.any(|group| group.unit_ids.contains(&unit))
    };
    depot.set_state(unit, Draining, 70);
    let has_left = async |depot: &Depot| !is_in(depot).await;
    depot.until("left", has_left).await;
    depot.set_state(unit, Active, 71);
}

/// Returns the number of copies of files on all units.
pub(super) fn copies(depot: &Depot) -> usize {
    let held = (1..=4).flat_map(|unit| depot.stocks.held(unit).into_keys());
    held.filter(|id| depot.stored.contains_key(id)).count()
}

#[test]
fn copies_go_when_others_have_taken_their_place() {
    SimWorld::run(780, |world| async move {
        let depot = depot(&world, FORMAT).await;
        let before = depot.stocks.held(1).len();
        leave(&depot, 1).await;
        assert!(before > 0);
        assert_eq!(depot.stocks.held(1).len(), before);
        let is_empty = async |depot: &Depot| depot.stocks.held(1).is_empty();
        depot.node.env.sleep(MINUTE).await;
        depot.until("deleted", is_empty).await;
        assert_eq!(copies(&depot), 2 * depot.stored.len());
    });
}

/// Otherwise another unit could leave with the only copy that remains.
#[test]
fn copies_that_are_being_deleted_do_not_count() {
    SimWorld::run(786, |world| async move {
        let depot = depot(&world, FORMAT).await;
        *depot.stocks.holds_deletions.lock() = true;
        leave(&depot, 1).await;
        let is_asked = async |depot: &Depot| *depot.stocks.deletions.lock() > 0;
        depot.node.env.sleep(MINUTE).await;
        depot.until("asked to delete", is_asked).await;
        *depot.stocks.mends.lock() = false;
        let (id, _) = depot.stocks.held(1).pop_first().unwrap();
        let holders = (2..=4).filter(|unit| depot.stocks.held(*unit).contains_key(&id));
        let [damaged, last] = holders.collect::<Vec<u64>>()[..] else {
            panic!("two copies")
        };
        depot.stocks.set(damaged, id, LENGTH, Damaged);
        let is_last = async |depot: &Depot| {
            let report = depot.node.role.progress().last_copies;
            report
                .iter()
                .any(|it| (it.unit_id, it.extents) == (last, 1))
        };
        depot.until("named as the last copy", is_last).await;
    });
}

/// They may be the last ones soon.
#[test]
fn copies_stay_while_their_group_lacks_anything() {
    SimWorld::run(781, |world| async move {
        let depot = depot(&world, FORMAT).await;
        leave(&depot, 1).await;
        *depot.stocks.mends.lock() = false;
        let left = depot.stocks.held(1);
        for unit in 2..=4 {
            for id in left.keys() {
                if depot.stocks.held(unit).contains_key(id) {
                    depot.stocks.set(unit, *id, LENGTH, Damaged);
                }
            }
        }
        depot.node.env.sleep(MINUTE * 10).await;
        assert_eq!(depot.stocks.held(1), left);
    });
}

/// The copies that the unit has left behind are the only intact ones.
#[test]
fn copies_that_were_left_behind_repair_their_group() {
    SimWorld::run(783, |world| async move {
        let depot = depot(&world, FORMAT).await;
        leave(&depot, 1).await;
        *depot.stocks.mends.lock() = false;
        let left = depot.stocks.held(1);
        assert!(!left.is_empty());
        let members = |id: &Id| -> Vec<u64> {
            let units = (2..=4).filter(|unit| depot.stocks.held(*unit).contains_key(id));
            units.collect()
        };
        for id in left.keys() {
            for unit in members(id) {
                depot.stocks.set(unit, *id, LENGTH, Damaged);
            }
        }
        depot.set_state(1, Active, 72);
        let last = async |depot: &Depot| {
            let report = depot.node.role.progress().last_copies;
            report
                .iter()
                .any(|last| last.unit_id == 1 && last.extents == left.len() as u64)
        };
        depot.until("named as last copies", last).await;
        let amounts = depot.amounts().await;
        assert!(amounts.values().all(|it| it[2] == 0), "lost: {amounts:?}");
        *depot.stocks.mends.lock() = true;
        let is_whole = async |depot: &Depot| {
            let is_held = |unit: u64, id: &Id| depot.stocks.held(unit)[id].1 == Held;
            let mut ids = left.keys();
            ids.all(|id| {
                members(id).len() == 2 && members(id).into_iter().all(|unit| is_held(unit, id))
            })
        };
        depot.until("repaired", is_whole).await;
        depot.node.env.sleep(MINUTE).await;
        let is_empty = async |depot: &Depot| depot.stocks.held(1).is_empty();
        depot.until("deleted", is_empty).await;
    });
}

/// A single failed read is only a suspicion. A copy that is really damaged does not keep the unit in its group.
#[test]
fn a_drained_unit_reads_its_damaged_copies_again() {
    SimWorld::run(784, |world| async move {
        let mut depot = Depot::with(&world, replicated(1), 2).await;
        says(&depot.cluster, 1, FORMAT);
        in_force(&depot.cluster, FORMAT);
        uses(&depot.node, FORMAT).await;
        for _ in 0..12 {
            depot.put().await;
        }
        depot.is_compared().await;
        let held: Vec<Id> = depot.stocks.held(1).into_keys().collect();
        let (lost, doubted) = held.split_first().unwrap();
        assert!(!doubted.is_empty());
        depot.stocks.set(1, *lost, LENGTH, Damaged);
        for id in doubted {
            depot.stocks.doubt(1, *id, LENGTH);
        }
        leave(&depot, 1).await;
        let copied = depot.stocks.held(2);
        assert!(
            doubted
                .iter()
                .all(|id| copied.get(id) == Some(&(LENGTH, Held)))
        );
        assert!(!copied.contains_key(lost));
    });
}

/// A list names only the first copies. Those of a group that cannot become whole must not hide the others.
#[test]
fn copies_that_stay_do_not_keep_others() {
    SimWorld::run(785, |world| async move {
        let mut depot = depot(&world, FORMAT).await;
        let groups = depot.groups().await.into_iter();
        let groups: Vec<v1::Group> = groups.filter(|it| it.unit_ids.contains(&1)).collect();
        let [large, small, ..] = &groups[..] else {
            panic!("two groups: {groups:?}")
        };
        let mut stays = BTreeSet::new();
        for _ in 0..MANY {
            stays.insert(depot.put_in(large, &[]).await);
        }
        let goes = depot.put_in(small, &[]).await;
        depot.set_state(1, Draining, 70);
        for _ in 0..10 {
            depot.node.env.sleep(MINUTE).await;
        }
        leave(&depot, 1).await;
        assert!(depot.stocks.held(1).contains_key(&goes));
        let lost = *stays.first().unwrap();
        for unit in 1..=4 {
            if depot.stocks.held(unit).contains_key(&lost) {
                depot.stocks.set(unit, lost, LENGTH, Damaged);
            }
        }
        let is_gone = async |depot: &Depot| !depot.stocks.held(1).contains_key(&goes);
        for _ in 0..10 {
            depot.node.env.sleep(MINUTE).await;
        }
        depot.until("deleted", is_gone).await;
        let left = depot.stocks.held(1);
        assert!(stays.iter().all(|id| left.contains_key(id)));
    });
}

/// Older units would not refuse a request that comes too late.
#[test]
fn copies_stay_below_the_format() {
    SimWorld::run(782, |world| async move {
        let depot = depot(&world, LEFT_BEHIND - 1).await;
        leave(&depot, 1).await;
        let left = depot.stocks.held(1);
        // This ends before the second recheck of the lists. The third one comes an hour later.
        depot.node.env.sleep(MINUTE * 5).await;
        assert_eq!(depot.stocks.held(1), left);
        says(&depot.cluster, 1, FORMAT);
        in_force(&depot.cluster, FORMAT);
        let is_empty = async |depot: &Depot| depot.stocks.held(1).is_empty();
        depot.sleep_at_most(3_900, is_empty).await;
        depot.until("deleted", is_empty).await;
    });
}
