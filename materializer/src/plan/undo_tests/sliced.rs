//! An undo fetches the entries of many steps together (FOLD-D3, FOLD-D4).
use super::Rig;
use crate::alone::op;
use crate::plan::{Earlier, Planning};
use crate::read::undo_steps;
use crate::slices::counted::{answer, bare, round_trips};
use crate::slices::{Borrowed, joined};
use crate::view::Wanted;
use dfs_wire::v1::{self, mutate::Op};
use std::sync::Arc;

#[test]
fn an_undo_of_many_writes_needs_few_round_trips() {
    let puts = String::from_iter((0..80).map(|it| format!("put /{},", it * 37 % 80)));
    let mut rig = Rig::new(&puts);
    let change = Some(v1::change_shards::Change::SliceCopies(1));
    rig.act(Op::ChangeShards(v1::ChangeShards { change }))
        .unwrap();
    let lsns = rig.run(&puts);
    let (steps, window) = (rig.steps(lsns.clone()), rig.window(lsns));
    let whole = rig.alone.snapshot();
    let (_, trips) = round_trips(whole, |it| format!("{:?}", undo_steps(it, &window, &steps)));
    assert!(trips <= 8, "{trips}");

    let earlier = Earlier::Undo(undo_steps(whole, &window, &steps).unwrap());
    let (request, borrowed) = (
        op(Op::Undo(v1::Undo { steps })),
        Arc::new(Borrowed::default()),
    );
    let (overlay, folded) = (&rig.alone.overlay, &joined(bare(whole), borrowed.clone()));
    let (context, mut ids) = (rig.alone.context(), rig.alone.ids.clone());
    let mut plan = || earlier.plan(Planning { overlay, folded }, &request, &context, &mut ids);
    assert!(plan().is_err());
    let fetch = borrowed.take_missed(0).unwrap();
    let answer = |it: &Wanted| answer(&whole.part(), it).unwrap();
    borrowed.add(&fetch, fetch.wanted.iter().map(answer).collect());
    assert_eq!(plan().unwrap().done.entries, 80);
    assert!(!borrowed.has_missed());
}
