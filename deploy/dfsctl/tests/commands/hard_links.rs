//! A merge, a restore or a sync writes through a hard link only where the user has done so.
use crate::system::{System, lsn};

#[test]
fn other_names_keep_their_bytes() {
    let system = System::up();
    system.write("old", "old");
    system.write("newer", "newer");
    let texts = |paths: [&str; 2]| paths.map(|path| system.ok(["cat", path]));

    system.steps("put old /a; ln /a /b; branch create apart; cp -p apart:/b apart:/copy");
    system.steps("mv apart:/copy apart:/b; put newer apart:/a; branch merge apart");
    assert_eq!(texts(["/a", "/b"]), ["newer", "old"]);

    system.steps("put old /c; cp -p /c /d; branch create late; put newer late:/c; rm /c; ln /d /c");
    let merged = system.run(["branch", "merge", "late", "-y"]);
    assert_eq!(merged.code, 4, "{merged:?}");
    assert_eq!(texts(["/c", "/d"]), ["old", "old"]);

    let first = lsn(&system.steps("put old /e"));
    system.steps(&format!(
        "ln /e /f; put newer /e; restore /e --at {first} --to /f"
    ));
    assert_eq!(texts(["/e", "/f"]), ["newer", "old"]);
}

#[test]
fn other_names_keep_their_extended_attributes() {
    let system = System::up();
    system.steps(
        "mkdir /p; touch /p/f; sync dev:/p dev:/q; ln /q/f /other; xattr set /other user.mine=1",
    );
    system.steps("xattr set /p/f user.sent=2; sync --xattrs dev:/p dev:/q");
    let [other, synced] = ["/other", "/q/f"].map(|path| system.ok(["xattr", "list", path]));
    assert!(other.contains("mine") && !other.contains("sent"), "{other}");
    assert!(
        synced.contains("sent") && !synced.contains("mine"),
        "{synced}"
    );
}
