//! A merge or a restore writes through a hard link only where the user has done so.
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
    assert!([4, 9].contains(&merged.code), "{merged:?}");
    assert_eq!(texts(["/c", "/d"]), ["old", "old"]);

    let first = lsn(&system.steps("put old /e"));
    system.steps(&format!(
        "ln /e /f; put newer /e; restore /e --at {first} --to /f"
    ));
    assert_eq!(texts(["/e", "/f"]), ["newer", "old"]);
}
