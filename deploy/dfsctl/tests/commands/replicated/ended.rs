//! Tests that users learn of a stream that can never continue.
use super::{has_state, ok, put, two_systems};

const CREATE: &str = "repl create stream demo /demo other:/demo --two-way --paused";
const RUN: &str = "repl run demo --until-idle";

#[test]
fn the_target_shows_that_a_cluster_was_set_back() {
    for side in ["source", "target"] {
        let (system, other) = two_systems();
        let stale = if side == "source" { &system } else { &other };
        ok(&system, CREATE);
        ok(&system, RUN);
        stale.exchange_disks();
        put(&system, "/demo/f", "newer");
        ok(&system, RUN);
        stale.exchange_disks();
        // The next version of the target's pin is then above all that the source has seen.
        for number in 0..12 {
            ok(&other, &format!("mkdir /{number}"));
        }
        for _ in 0..2 {
            let said = system.refused(2, RUN.split(' '));
            assert!(said.contains(&format!("the {side} has lost")), "{said}");
            has_state(&other, "failing");
        }
        stale.exchange_disks();
        ok(&system, RUN);
        has_state(&other, "active");
    }
}
