//! Tests that copies of stored entries keep the owner that a client also names as its own, in a cluster with security.
use super::{System, arrives, ok, two_systems};
use crate::mirrors::{require_security, signed_in_as};
use rustix::process::{getgid, getuid};

const NAMES: [&str; 5] = ["", "/small", "/large", "/link", "/inner"];

/// Makes `/demo/tree` with the entries of `NAMES`.
fn make_tree(system: &System, owner: (u32, u32)) {
    system.write("tree/small", "small");
    system.write("tree/large", "large".repeat(10_000));
    system.steps("put tree /demo/tree; ln -s small /demo/tree/link; mkdir /demo/tree/inner");
    ok(
        system,
        &format!("chown -R {}:{} /demo/tree", owner.0, owner.1),
    );
}

fn assert_owners(system: &System, top: &str, (uid, gid): (u32, u32)) {
    for name in NAMES {
        let entry = system.json(&format!("stat {top}{name}"));
        assert_eq!([&entry["uid"], &entry["gid"]], [uid, gid], "{top}{name}");
    }
}

#[test]
fn a_stream_keeps_the_owner_root() {
    let (system, other) = two_systems();
    require_security(&other);
    let flags = signed_in_as(&other, "admin");
    let [ca, key, secret] = [1, 3, 5].map(|at| flags.split(' ').nth(at).expect("a value"));
    let address = other.json("dev up")["address"].clone();
    let address = address.as_str().expect("an address");
    ok(
        &system,
        &format!(
            "profile add secured {address} --ca {ca} --access-key {key} --secret-key-file {secret}"
        ),
    );
    make_tree(&system, (0, 0));
    ok(
        &system,
        &format!("repl create stream demo /demo secured:/demo {flags}"),
    );
    system.steps("put tree/small /demo/last");
    arrives(&other, "/demo/last", "small");
    assert_owners(&other, "/demo/tree", (0, 0));

    let local = (getuid().as_raw(), getgid().as_raw());
    system.steps(&format!(
        "chown -R {}:{} /demo/tree; sync /demo/tree secured:/synced",
        local.0, local.1
    ));
    assert_owners(&other, "/synced", local);
}

#[test]
fn an_administrator_copies_the_owner_that_is_the_local_user() {
    let system = System::up();
    require_security(&system);
    let local = (getuid().as_raw(), getgid().as_raw());
    ok(&system, "mkdir /demo");
    make_tree(&system, local);
    system.steps("cp -p /demo/tree /copied; sync /demo/tree /new/synced; sync tree /uploaded");
    assert_owners(&system, "/copied", local);
    assert_owners(&system, "/new/synced", local);
    // Both move the bytes of a small file out of its entry.
    system.steps("append tree/large /copied/small; truncate -s 100000 /new/synced/small");
    assert_owners(&system, "/copied", local);
    assert_owners(&system, "/new/synced", local);
    // Other new entries still belong to the user who has signed in.
    let own = system.json("stat /demo")["uid"].clone();
    for path in ["/new", "/uploaded/small"] {
        assert_eq!(system.json(&format!("stat {path}"))["uid"], own, "{path}");
    }
}
