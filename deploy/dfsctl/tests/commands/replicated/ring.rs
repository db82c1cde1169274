//! Tests that a ring of two-way streams stops, and that its advice works.
use super::{ok, two_systems};
use crate::system::System;

#[test]
fn a_ring_stops_until_one_of_its_streams_is_deleted() {
    let ((system, _other), third) = (two_systems(), System::new());
    let up = third.start("");
    system.ok([
        "profile",
        "add",
        "third",
        up["address"].as_str().expect("an address"),
    ]);
    ok(&system, "mkdir third:/demo");
    let ring = [("dev", "other"), ("other", "third"), ("dev", "third")];
    let warned = ring.map(|(from, to)| {
        let line =
            format!("repl create stream {from}-{to} {from}:/demo {to}:/demo --two-way --paused");
        system
            .run(line.split(' '))
            .stderr
            .contains("may close a ring")
    });
    assert_eq!(warned, [false, false, true]);
    let line = |&(from, to): &(&str, &str)| format!("-p {from} repl run {from}-{to} --until-idle");
    let run = |streams: &[(&str, &str)]| streams.iter().for_each(|it| _ = ok(&system, &line(it)));
    run(&ring);
    ok(&system, "touch /demo/f");
    run(&ring[..2]);
    ok(&system, "mv /demo/f /demo/g");

    let stops = |it: &(&str, &str)| {
        system
            .run(line(it).split(' '))
            .stderr
            .contains("on two paths")
    };
    let (from, to) = ring
        .into_iter()
        .cycle()
        .take(9)
        .find(stops)
        .expect("one stream stops");
    ok(&system, &format!("-p {from} repl delete {from}-{to} -y"));
    let chain = Vec::from_iter(ring.into_iter().filter(|it| *it != (from, to)));
    let listed = [(); 3].map(|()| {
        run(&chain);
        ok(&system, "ls /demo")
    });
    assert_eq!(listed[1], listed[2], "no further copies appear");
}
