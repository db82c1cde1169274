//! Tries to demote a source whose mirror is slow, paused or small, and to promote a mirror without log units, or one whose
//! source comes back.
use super::extents::{create, with_three_units};
use super::{address, follows, mirror, ok, pair, pair_with_units, put};
use crate::system::{Ended, System, until};
use crate::terminal::answered;
use std::process::Stdio;

#[test]
fn a_source_that_returns_during_the_question_prevents_the_promotion() {
    let (east, west) = pair();
    let paused = east.paused();
    let try_out = || west.run("repl promote west --dry-run".split(' ')).code;
    until("was the source lost", || (try_out() == 0).then_some(()));
    let ended = answered(&west, "repl promote west", || {
        drop(paused);
        until("was the source heard", || (try_out() == 11).then_some(()));
        "y"
    });
    let Some((code, said)) = ended else { return };
    assert!(code == 11 && said.contains("still answers"), "{said}");
    follows(&west, put(&east, "second"));
}

#[test]
fn a_cancelled_promotion_ends_its_command() {
    let (east, mut west) = pair_with_units();
    west.stop(&["one", "two", "three"]);
    let promote = "repl promote west --force -y --timeout 1m";
    let mut command = west.system.command(promote.split(' '));
    let waiting = command.stderr(Stdio::piped()).spawn().expect("it runs");
    mirror(&west.system, |it| it["state"] == "promoting");

    let create = format!("repl create mirror west --peer {}", address(&east));
    let said = west.system.run(create.split(' ')).stderr;
    assert!(said.contains("has cancelled the promotion"), "{said}");
    let ended = Ended::of(waiting.wait_with_output().expect("it ends"));
    assert_eq!(ended.code, 4, "{}", ended.stderr);

    west.units(&["one", "two", "three"]);
    follows(&west.system, put(&east, "later"));
    ok(&west.system, promote);
}

/// Leaves the source in safe mode, and the mirror without a limit.
pub(super) fn assert_demotion_blames_the_mirror(east: &System, west: &System) {
    let create = format!("repl create mirror west --peer {}", address(east));
    ok(west, &format!("{create} --bandwidth 1"));
    until("had the copier the limit", || {
        (west.json_with_any_code("status")["mirror"]["bytes_per_s"] == 1).then_some(())
    });
    let at_west = address(west);
    let demote = format!("repl demote east --peer {at_west} --bandwidth 0 -y --timeout 1s");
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

#[test]
fn a_mirror_with_fewer_units_is_named_before_the_roles_change() {
    let (east, west) = (with_three_units(), System::up());
    put(&east, "first");
    east.steps("job pause job/convert; setrep 2 /first");
    create(&east, &west);
    let demote = format!("repl demote east --peer {} --dry-run", address(&west));
    for (system, line, warning) in [
        (&east, &*demote, "cancels the conversion job/convert-"),
        (
            &west,
            "repl promote west --force --dry-run",
            "if the source answers",
        ),
    ] {
        let said = system.run(line.split(' ')).stderr;
        assert!(said.contains("until the mirror has 3 log units"), "{said}");
        assert!(said.contains(warning), "{said}");
    }
    let status = String::from_utf8(west.run(["status"]).stdout).expect("text");
    assert!(status.contains("as far back as in its source"), "{status}");
}
