//! A merge, a restore or a sync writes through a hard link only where the user has done so.
use crate::mirrors::{require_security, signed_in_as};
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

#[test]
fn a_directory_keeps_its_time_if_new_attributes_separate_a_name() {
    let system = System::up();
    system.write("local/d/f", "f");
    system.steps("mkdir /p; sync local dev:/p; sync dev:/p dev:/q");
    let time = || system.json("stat /q/d")["mtime_ns"].clone();
    let before = time();
    assert!(!before.is_null());
    for (round, (change, copy)) in [
        ("chmod 600", "sync dev:/p dev:/q"),
        ("xattr set", "sync --xattrs dev:/p dev:/q"),
        ("chmod 600", "put local/d /q/"),
    ]
    .into_iter()
    .enumerate()
    {
        let value = if change == "xattr set" {
            " user.a=1"
        } else {
            ""
        };
        system.steps(&format!(
            "ln /q/d/f /{round}; {change} /{round}{value}; {copy}"
        ));
        assert_eq!(system.json("stat /q/d/f")["links"], 1, "{copy}");
        assert_eq!(time(), before, "{copy}");
    }
}

#[test]
fn an_ordinary_user_gets_her_links_back_also_in_a_read_only_directory() {
    let system = System::up();
    system.write("old", "old");
    let at = system.steps("mkdir /d; chmod 777 /d; dev up -o name");
    require_security(&system);
    let flags = signed_in_as(&system, "alice").replace("--peer-", "--");
    system.steps(&format!("profile add alice {} {flags}", at.trim()));
    let [a, b] = ["alice:/d/e/a", "alice:/d/e/b"];
    let before = lsn(&system.steps(&format!("put old {a}; ln {a} {b}; chmod 555 alice:/d/e")));
    system.steps(&format!("chmod 755 alice:/d/e; chmod 600 {a}; rm {a}"));
    let restore = format!("restore alice:/d/e --at {before}");
    system.steps(&restore);
    assert_eq!(system.json(&format!("stat {a}"))["links"], 2);
    assert_eq!(system.json(&restore)["restored"], 0);

    // The file is now where another one was, and the quota has no room.
    let c = "alice:/d/e/c";
    let before = lsn(&system.steps(&format!("chmod 755 alice:/d/e; put old {c}")));
    system.steps(&format!("rm {b}; mv -f {a} {c}; quota set /d --bytes 0"));
    system.steps(&format!("restore {c} --at {before}; quota clear /d"));
    system.steps(&format!("restore alice:/d/e --at {before}"));
    let links = [a, b, c].map(|it| system.json(&format!("stat {it}"))["links"].clone());
    assert_eq!(links, [2, 2, 1]);
}
