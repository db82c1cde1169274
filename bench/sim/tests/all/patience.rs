//! Tests how long a run waits until damage counts as missed.

use dfs_sim::{Patience, TICKS};

fn ticks(patience: &mut Patience, untouched: usize) -> u32 {
    (0..).take_while(|_| patience.takes_tick(untouched)).count() as u32
}

#[test]
fn all_ticks_are_given_after_a_damaged_row_was_met() {
    let mut patience = Patience::new(1);
    for _ in 1..TICKS {
        assert!(patience.takes_tick(1));
    }
    assert_eq!(ticks(&mut patience, 0), TICKS, "met at the last moment");
    assert_eq!(ticks(&mut patience, 0), 0, "and not again and again");
    assert_eq!(ticks(&mut Patience::new(0), 0), TICKS, "met before");
    assert_eq!(ticks(&mut Patience::new(2), 2), TICKS, "never met");
}
