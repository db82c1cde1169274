//! Tests what `status` shows of repairs and moves.
use super::{Seen, only, seen, to_text, with_units};
use dfs_wire::v1;

/// A person learns what happens to the files of a unit that is away, and when.
#[test]
fn other_units_take_the_place_of_one_that_is_away() {
    let mut seen = seen();
    with_units(&mut seen, 3);
    let group = &mut seen.status.materializers[0].1.as_mut().unwrap().groups[0];
    group.unit_ids = vec![7, 8];
    let told = |seen: &Seen| {
        let text = to_text(seen, false);
        let mut lines = text.lines().map(str::to_owned);
        lines.find(|line| line.contains("take its place") || line.contains("taken its place"))
    };
    let unit = |seen: &mut Seen, long_away, long_away_in_s| {
        let unit = &mut seen.status.units[1].0;
        (unit.live, unit.long_away, unit.long_away_in_s) = (false, long_away, long_away_in_s);
    };
    unit(&mut seen, false, 0);
    assert_eq!(told(&seen), None, "never");
    unit(&mut seen, false, 300);
    let line = told(&seen).unwrap();
    assert!(
        line.ends_with("if it stays away for 5 m 0 s, other units take its place"),
        "{line}"
    );
    unit(&mut seen, true, 0);
    let line = told(&seen).unwrap();
    assert!(
        line.ends_with("other units take its place: 1 group of files to go"),
        "{line}"
    );
    let group = &mut seen.status.materializers[0].1.as_mut().unwrap().groups[0];
    group.unit_ids = vec![7, 9];
    let line = told(&seen).unwrap();
    assert!(line.contains("other units have taken its place"), "{line}");
    // There is no other unit.
    let group = &mut seen.status.materializers[0].1.as_mut().unwrap().groups[0];
    group.unit_ids = vec![7, 8, 9];
    assert_eq!(told(&seen), None);
}

#[test]
fn units_that_are_away_at_once_need_a_person() {
    let mut seen = seen();
    let members = seen.status.sequencer.members.get_or_insert_default();
    members.away_at_once = "3 of 7 processes with log units are away".into();
    let problem = only(&seen);
    let what = "3 of 7 processes with log units are away at once, so their files are not copied to other units by \
                themselves";
    assert_eq!(problem.what, what);
    assert!(problem.act.contains("dfsctl node remove unit/N --lost"));
}

/// None of it needs a person, so it is no problem.
#[test]
fn copies_for_other_units_are_told_as_repairs() {
    let mut seen = seen();
    let unit = &mut seen.status.units[0].0;
    unit.set_state(v1::UnitState::Draining);
    (unit.extents_to_copy, unit.bytes_to_copy) = (3, 3 << 20);
    let answer = seen.status.materializers[0].1.as_mut().unwrap();
    let amount = |extents| {
        let bytes = extents << 20;
        Some(v1::Amount { extents, bytes })
    };
    answer.holdings = vec![v1::UnitHoldings {
        unit_id: 8,
        joining: amount(2),
        ..Default::default()
    }];
    let text = to_text(&seen, false);
    let left = "other units still have to copy 3 extents (3.0 MiB) of its files";
    assert!(text.contains(left), "{text}");
    let joining = "unit 8 copies files to replace another unit: 2 extents (2.0 MiB) to go";
    assert!(text.contains(joining), "{text}");
    seen.status.units[0].0.extents_to_copy = 0;
    let text = to_text(&seen, false);
    assert!(text.contains("its files are not counted yet"), "{text}");
    seen.status.units[0].0.drained = true;
    let text = to_text(&seen, false);
    let ended = "unit 7 is drained: it can be removed, and its machine switched off";
    assert!(text.contains(ended), "{text}");
}
