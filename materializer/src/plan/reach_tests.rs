//! Tests which shards a change needs (FOLD-L2).
use super::{PlanId, Planning, Reach, Unplanned};
use crate::alone::{Alone, inline, make, op, path, put};
use dfs_wire::format::FORMAT;
use dfs_wire::shards::ShardSet;
use dfs_wire::v1;
use dfs_wire::v1::mutate::Op;

/// Shard 1 begins at `/d/h`, and shard 2 at `/d/p`.
fn reach(alone: &Alone, change: Op) -> Result<ShardSet, Unplanned> {
    let mut map = v1::ShardMap::undivided();
    for (id, first_path) in [(1, "d/h"), (2, "d/p")] {
        map.shards.push(v1::Shard {
            id,
            first_path: first_path.into(),
            ..v1::Shard::default()
        });
    }
    let planning = Planning {
        overlay: &alone.overlay,
        folded: alone.snapshot(),
    };
    Reach::of(planning, &map, &op(change)).map(|reach| reach.shards)
}

fn shards(alone: &Alone, change: Op) -> Vec<u64> {
    reach(alone, change).unwrap().ids()
}

fn below(base_inode: u64, name: &'static str) -> Option<v1::Path> {
    Some(v1::Path {
        tree: 0,
        base_inode,
        path: name.into(),
    })
}

fn remove(path: Option<v1::Path>) -> Op {
    let recursive = true;
    Op::Remove(v1::Remove { path, recursive })
}

#[test]
fn missing_parents_and_quotas_widen_a_change() {
    let mut alone = Alone::in_format(FORMAT);
    assert_eq!(shards(&alone, make("d/i/x")), [0, 1, 2]);
    alone.act(make("d")).unwrap();
    assert_eq!(shards(&alone, make("d/i/x")), [1]);
    let quota = v1::QuotaChange {
        bytes_max: None,
        entries_max: Some(9),
    };
    let rules = v1::ChangeRules {
        path: path("d"),
        change: Some(v1::change_rules::Change::Quota(quota)),
    };
    alone.act(Op::ChangeRules(Box::new(rules))).unwrap();
    assert_eq!(shards(&alone, put("d/i", inline(b""))), [0, 1, 2]);
    assert_eq!(shards(&alone, put("e", inline(b""))), [2]);
}

#[test]
fn a_path_from_an_inode_follows_its_directory() {
    let mut alone = Alone::in_format(FORMAT);
    let inode = alone.act_in_session(make("d/i")).unwrap().inode;
    assert_eq!(shards(&alone, remove(below(inode, "x"))), [1]);
    let moved = v1::Rename {
        from: path("d/i"),
        to: path("d/q"),
        no_replace: false,
    };
    assert_eq!(shards(&alone, Op::Rename(moved.clone())), [1, 2]);
    alone.act(Op::Rename(moved)).unwrap();
    assert_eq!(shards(&alone, remove(below(inode, "x"))), [2]);
    alone.act(remove(path("d"))).unwrap();
    assert_eq!(reach(&alone, remove(below(inode, "x"))), Ok(ShardSet::ALL));
}

#[test]
fn a_change_of_users_needs_all_shards() {
    let change = Op::ChangeAccess(v1::ChangeAccess::default());
    assert_eq!(reach(&Alone::in_format(FORMAT), change), Ok(ShardSet::ALL));
}

fn with_unnamed_file() -> (Alone, u64) {
    let mut alone = Alone::in_format(FORMAT);
    let unnamed = v1::MakeUnnamed {
        path: path(""),
        attr: None,
    };
    let made = alone.act_in_session(Op::MakeUnnamed(unnamed));
    (alone, made.unwrap().inode)
}

/// Otherwise a link could be acknowledged for a file that the release has deleted.
#[test]
fn a_file_without_a_name_waits_for_a_release_whose_hold_was_not_folded() {
    let (mut alone, inode) = with_unnamed_file();
    let link = Op::Link(v1::Link {
        from: below(inode, ""),
        to: path("a"),
    });
    assert_eq!(shards(&alone, link.clone()), [0]);
    // The planner knows no hold of this session.
    let slot = v1::SlotUse {
        session: alone.open_session(2),
        ..alone.slot()
    };
    let release = op(Op::Release(v1::Release {
        inode,
        ..v1::Release::default()
    }));
    let planned = alone.plan(&release, None, Some(slot)).unwrap();
    let ticket = PlanId(alone.fly(planned));
    assert_eq!(reach(&alone, link.clone()), Err(Unplanned::Blocked(ticket)));
    alone.land_all();
    assert_eq!(shards(&alone, link), [0]);
}

/// Otherwise two sessions could get an exclusive lock.
#[test]
fn a_file_without_a_name_waits_for_changes_of_its_locks() {
    let (mut alone, inode) = with_unnamed_file();
    let lock = Op::SetLock(v1::SetLock {
        path: below(inode, ""),
        inode,
        lock: Some(v1::FileLock {
            mode: v1::LockMode::Exclusive as i32,
            is_flock: true,
            ..v1::FileLock::default()
        }),
    });
    let planned = alone.plan(&op(lock.clone()), None, Some(alone.slot()));
    let ticket = PlanId(alone.fly(planned.unwrap()));
    assert_eq!(reach(&alone, lock.clone()), Err(Unplanned::Blocked(ticket)));
    alone.land_all();
    assert_eq!(shards(&alone, lock), [0]);
}
