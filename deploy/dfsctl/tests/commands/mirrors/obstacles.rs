//! Tries to demote a source whose mirror is slow or paused.
use super::{address, ok};
use crate::system::{System, until};

/// Leaves the source in safe mode, and the mirror without a limit.
pub(super) fn assert_demotion_blames_the_mirror(east: &System, west: &System) {
    let create = format!("repl create mirror west --peer {}", address(east));
    ok(west, &format!("{create} --bandwidth 1"));
    until("had the copier the limit", || {
        (west.json_with_any_code("status")["mirror"]["bytes_per_s"] == 1).then_some(())
    });
    let at_west = address(west);
    let demote = format!("repl demote east --peer {at_west} -y --timeout 1s");
    // On a busy machine, an earlier step may use up the time-out.
    let refusal_with = |text: &str| {
        until("was the mirror named", || {
            let said = east.refused(6, demote.split(' '));
            let (_, error) = said.split_once("error: ")?;
            error.contains(text).then(|| error.to_owned())
        })
    };
    let slow = refusal_with(&format!("its mirror at {at_west} has not reached"));
    assert!(slow.contains("why: its mirror"), "{slow}");
    assert!(slow.contains("dfsctl safemode leave"), "{slow}");

    let paused = west.paused();
    let silent = refusal_with(&format!("cannot use the cluster at {at_west}"));
    drop(paused);
    assert!(!silent.contains("safe"), "{silent}");

    let changed = west.run(create.split(' '));
    let said = changed.stderr;
    assert_eq!(changed.code, 0, "{said}");
    assert!(said.contains("has removed the limit of 1 B/s"), "{said}");
}
