//! Tests undo and restore in buckets.
use super::{Already, Denied, Op, Rig, Undone, path, v1};
use crate::objects::tests::{self as objects, request};
use dfs_wire::objects::{ENABLED, VERSIONING};
use dfs_wire::v1::change_object::Change;

/// FOLD-O4
#[test]
fn the_version_null_keeps_its_place_with_a_new_inode() {
    let mut bucket = objects::Rig::new();
    bucket.put("k", "1");
    bucket.set_versioning(ENABLED);
    bucket.put("k", "22");
    let (newest, lsn) = (bucket.put("k", "333"), bucket.alone.next_lsn - 1);
    bucket.delete("k", Some(0));
    let (alone, null) = (bucket.alone, "/b/.s3/versions/k!-null");
    let mut rig = Rig { alone, extents: 0 };
    rig.restore(null, lsn, null).unwrap();
    bucket.alone = rig.alone;
    bucket.delete("k", Some(newest));
    assert_eq!(bucket.alone.stat("/b/k").unwrap().size, 2);
}

/// FOLD-O2
#[test]
fn an_object_comes_back_with_the_directories_that_its_deletion_has_emptied() {
    let mut rig = Rig::new("mkdir /b");
    let of_key = |change| Op::ChangeObject(Box::new(request("d/e/k", change)));
    rig.act(of_key(Change::Put(v1::PutObject::default())))
        .unwrap();
    let inodes = |rig: &Rig| Vec::from_iter(rig.tree().into_values().map(|it| it.0.inode));
    let (before, lsn) = (inodes(&rig), rig.next_lsn());
    rig.act(of_key(Change::Delete(v1::DeleteObject::default())))
        .unwrap();
    assert!(
        rig.page(lsn..lsn + 1)
            .steps
            .iter()
            .all(|it| it.kept_lsn == 0)
    );
    assert_eq!(rig.undo(lsn..lsn + 1), [Undone; 3]);
    assert_eq!(inodes(&rig), before);
    assert_eq!(rig.undo(lsn..lsn + 1), [Already; 3]);
}

/// FOLD-Q8
#[test]
fn a_locked_object_is_not_removed_by_an_undo() {
    let mut rig = Rig::new("mkdir /b");
    let (name, value) = (VERSIONING.into(), ENABLED.into());
    let versions = v1::SetXattr {
        path: path("/b"),
        set: vec![v1::Xattr { name, value }],
        remove: Vec::new(),
    };
    let rule = v1::LockRule {
        mode: v1::RetentionMode::Governance.into(),
        days: 1,
        years: 0,
    };
    let rules = v1::ChangeRules {
        path: path("/b"),
        change: Some(v1::change_rules::Change::LockRule(rule)),
    };
    let object = request("k", Change::Put(v1::PutObject::default()));
    rig.act(Op::SetXattr(versions)).unwrap();
    rig.alone.act(Op::ChangeRules(Box::new(rules))).unwrap();
    let lsn = rig.alone.act(Op::ChangeObject(Box::new(object))).unwrap();
    assert_eq!(rig.undo(lsn..lsn + 1), [Denied]);
    assert!(rig.alone.stat("/b/k").is_ok());
}
