//! Tests undo and restore for owners who are no administrators.
use super::{Rig, Undone, gate, user};

/// FOLD-U8: the primary group of Bob is 101, and he is also in the group 100.
#[test]
fn a_restore_keeps_the_group_for_a_member() {
    let (mut rig, gate) = (Rig::new("mkdir /d 777"), gate(dfs_env::Env::real()));
    rig.alone.caller = user(&gate, "alice");
    rig.run("put /d/hers 4750, mkdir /d/team, chmod /d/team 2770");
    rig.alone.caller = user(&gate, "bob");
    let lsn = rig.run("put /d/his 640, chgrp /d/his 100").end - 1;
    rig.run("put /d/new 600, mv /d/new /d/his, rm /d/hers, mv /d/team /d/moved");
    for (at, mode) in [("/d/his", 0o640), ("/d/hers", 0o750), ("/d/team", 0o2770)] {
        rig.restore(at, lsn, at).unwrap();
        assert_eq!(rig.restore(at, lsn, at).unwrap().entries, 0, "{at}");
        let attr = rig.tree()[at].0.attr.unwrap();
        assert_eq!((attr.uid, attr.gid, attr.mode), (1002, 100, mode), "{at}");
    }
}

#[test]
fn a_directory_with_another_group_loses_set_gid() {
    let (mut rig, gate) = (Rig::new("mkdir /d 777"), gate(dfs_env::Env::real()));
    rig.alone.caller = user(&gate, "bob");
    let lsn = rig.run("mkdir /d/his, chmod /d/his 2777").end - 1;
    rig.alone.caller = user(&gate, "alice");
    // The second request sets the attributes of the directory that the first one has made.
    for _ in 0..2 {
        rig.restore("/d/his", lsn, "/d/hers").unwrap();
        let attr = rig.tree()["/d/hers"].0.attr.unwrap();
        assert_eq!((attr.gid, attr.mode), (100, 0o777));
    }
}

#[test]
fn a_directory_that_has_replaced_the_earlier_one_keeps_its_group() {
    let (mut rig, gate) = (Rig::new("mkdir /d 777"), gate(dfs_env::Env::real()));
    rig.alone.caller = user(&gate, "bob");
    let lsn = rig.run("mkdir /d/e 750, chgrp /d/e 100").end - 1;
    rig.run("mv /d/e /d/moved, mkdir /d/e 770");
    rig.restore("/d/e", lsn, "/d/e").unwrap();
    let attr = rig.tree()["/d/e"].0.attr.unwrap();
    assert_eq!((attr.gid, attr.mode), (101, 0o750));
}

/// FOLD-U7
#[test]
fn an_owner_undoes_the_return_of_a_read_only_tree() {
    let (mut rig, gate) = (Rig::new("mkdir /d 777"), gate(dfs_env::Env::real()));
    rig.alone.caller = user(&gate, "alice");
    rig.run("mkdir /d/e, put /d/e/f, chmod /d/e 555");
    rig.alone.caller = user(&gate, "root");
    let removed = rig.run("rm-r /d/e");
    rig.alone.caller = user(&gate, "alice");
    assert_eq!(rig.undo(removed.clone()), [Undone]);
    assert_eq!(rig.undo(removed.end..rig.next_lsn()), [Undone]);
}
