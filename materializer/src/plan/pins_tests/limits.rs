//! Tests that pins and directories without history do not affect other files (FOLD-K7 to FOLD-K9).
use super::{Rig, copy, create, create_with, history, refusal, remove, unpin};
use crate::alone::{make, op, path};
use crate::permit::is_in_snapshot;
use crate::read::At;
use dfs_wire::v1::mutate::Op;
use dfs_wire::{Code, v1};

#[test]
fn a_file_with_several_names_keeps_its_history() {
    let mut rig = Rig::new();
    rig.act(make("db"));
    rig.act(history("db", "off"));
    let written = rig.write("f", 1);
    let (from, to) = (path("f"), path("db/f"));
    rig.act(Op::Link(v1::Link { from, to }));
    rig.write("db/f", 1);
    rig.collect();
    assert!(rig.read("f", written).is_ok());

    rig.act(remove("f"));
    rig.write("db/f", 1);
    rig.collect();
    assert_eq!(rig.stored(), [0, 2]);
}

#[test]
fn the_removal_of_other_garbage_does_not_keep_a_file_from_being_restored() {
    let mut rig = Rig::new();
    rig.act(history("", "off"));
    rig.write("small", 1);
    rig.write("large", 200);
    let pinned = rig.act(create("snapshot/a", 0));
    let [small, large] = ["small", "large"].map(|at| rig.source(at, pinned).unwrap());
    rig.write("other", 1);
    for at in ["small", "large", "other"] {
        rig.act(remove(at));
    }
    while rig.alone.release() {}
    rig.collect();
    assert_eq!(rig.stored().len(), 201);
    for source in [&small, &large] {
        let planned = rig.alone.plan(&op(copy("f", "g")), Some(source), None);
        assert!(planned.is_ok());
    }

    // A pin that is made again does not bring the extents back.
    rig.act(unpin("snapshot/a"));
    rig.collect();
    rig.act(create("snapshot/a", pinned));
    for source in [&small, &large] {
        let planned = rig.alone.plan(&op(copy("f", "g")), Some(source), None);
        assert_eq!(refusal(planned.unwrap_err()).code(), Code::Busy);
    }
}

#[test]
fn a_pin_that_is_made_later_keeps_only_the_files_below_its_path_readable() {
    let mut rig = Rig::new();
    rig.act(make("own/below"));
    rig.write("own/below/f", 1);
    let written = rig.write("secret", 1);
    let options = v1::PinOptions::default;
    rig.act(create_with("snapshot/later", "own", written, options()));
    let pinned = rig.act(create_with("snapshot/then", "own", 0, options()));
    let is_kept = |file: &str, lsn| {
        let at = At::lsn(rig.alone.snapshot(), lsn).unwrap();
        is_in_snapshot(at, 0, &rig.read(file, lsn).unwrap()).unwrap()
    };
    assert!(is_kept("own/below/f", written) && !is_kept("secret", written));
    assert!(is_kept("secret", pinned) && !is_kept("own/below/f", pinned - 1));
}
