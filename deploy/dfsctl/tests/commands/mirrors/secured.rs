//! Mirrors a system that has users and certificates.
use super::{address, assert_has, follows, mirror, ok, put, require_security, signed_in_as};
use crate::system::{System, until};

#[test]
fn a_mirror_of_a_secured_source_is_only_for_administrators() {
    let (east, west) = (System::up(), System::up());
    let (first, at_east) = (put(&east, "first"), address(&east));
    require_security(&east);
    let create = |flags: &str| format!("repl create mirror west --peer {at_east} -y {flags}");
    let (admin, alice) = (signed_in_as(&east, "admin"), signed_in_as(&east, "alice"));
    let said = west.refused(11, create(&admin).split(' '));
    assert!(said.contains("this cluster does not"), "{said}");
    require_security(&west);
    west.refused(5, create(&alice).split(' '));
    let said = west.refused(5, create("").split_whitespace());
    assert!(said.contains("with --peer-ca"), "{said}");

    ok(&west, "user add bob");
    let key = west.json("key create bob");
    let as_bob = |line: &str| {
        let mut command = west.command(line.split(' '));
        command.env(
            "DFSCTL_ACCESS_KEY",
            key["access_key"].as_str().expect("an id"),
        );
        command.env(
            "DFSCTL_SECRET_KEY",
            key["secret_key"].as_str().expect("a secret"),
        );
        command.output().expect("it runs").status.code()
    };
    assert_eq!(as_bob("ls /"), Some(0));
    // In the source, alice has the number of bob.
    ok(&west, "cert issue bob");
    let with_certificate = |file: &str, line: &str| {
        let mut command = west.command(line.split(' '));
        command.env("DFSCTL_CERTIFICATE", file);
        command.env("DFSCTL_CA", "dev/security/ca.pem");
        command.output().expect("it runs").status.code()
    };
    assert_eq!(with_certificate("bob.pem", "ls /"), Some(0));
    ok(&west, &create(&admin));
    follows(&west, first);
    assert_has(&west, "first");
    for line in ["ls /", "cat /first", "repl promote west -y --force"] {
        assert_eq!(as_bob(line), Some(5), "{line}");
    }
    let said = west.refused(11, "gateway s3 --listen 127.0.0.1:0".split(' '));
    assert!(said.contains("cannot check the keys"), "{said}");
    let tried = west.run("security recover admin --dir dev --dry-run".split(' '));
    assert!(tried.stderr.contains("it is a mirror"), "{tried:?}");
    ok(&west, "log verify");
    assert!(ok(&west, "audit --refused --by bob").contains("read a mirror"));

    assert_eq!(
        with_certificate("dev/security/member.pem", "cat /first"),
        Some(0)
    );

    ok(&west, "repl promote west -y --force");
    std::fs::remove_file(west.path("config.toml")).expect("its key is of no use");
    until("was an administrator let in", || {
        let recovered = west.run("security recover admin --dir dev".split(' '));
        (recovered.code == 0).then_some(())
    });
    assert_has(&west, "first");
    assert!(ok(&west, "user list").contains("alice"));
    assert_eq!(as_bob("ls /"), Some(5));
    assert_eq!(with_certificate("bob.pem", "ls /"), Some(5));
}

#[test]
fn an_open_mirror_stops_when_its_source_begins_to_require_credentials() {
    let (east, west) = (System::up(), System::up());
    let (first, at_east) = (put(&east, "first"), address(&east));
    ok(&east, "security on");
    let admin = signed_in_as(&east, "admin");
    ok(
        &west,
        &format!("repl create mirror west --peer {at_east} {admin}"),
    );
    follows(&west, first);
    let without = format!("repl create mirror west --peer {at_east} --dry-run");
    let said = west.run(without.split(' ')).stderr;
    assert!(said.contains("would remove the credentials"), "{said}");
    ok(&east, "security require");
    put(&east, "secret");
    mirror(&west, |it| {
        it["trouble"]
            .as_str()
            .is_some_and(|it| it.contains("requires credentials"))
    });
    assert_eq!(ok(&west, "ls /"), "first\n");
}

#[test]
fn a_source_that_the_mirror_cannot_sign_in_to_does_not_count_as_lost() {
    let (east, west) = (System::up(), System::up());
    let (first, at_east) = (put(&east, "first"), address(&east));
    require_security(&east);
    require_security(&west);
    let admin = signed_in_as(&east, "admin");
    ok(
        &west,
        &format!("repl create mirror west --peer {at_east} -y {admin}"),
    );
    follows(&west, first);

    let (secret, ca) = (east.path("admin"), admin.split(' ').nth(1).expect("a file"));
    let other_ca = std::fs::read_to_string(west.path("dev/security/ca.pem")).expect("read");
    let cannot_tell = (6, "cannot tell whether another cluster");
    for (file, content, trouble, (code, why)) in [
        (&*secret, "", "exactly one word", cannot_tell),
        (&*secret, "wrong", "with --peer-ca", (11, "still answers")),
        (ca.as_ref(), &*other_ca, "the certificate of", cannot_tell),
    ] {
        ok(&west, "dev down");
        std::fs::write(file, content).expect("written");
        ok(&west, "dev up");
        mirror(&west, |it| it["trouble"].to_string().contains(trouble));
        let said = west.refused(code, "repl promote west -y".split(' '));
        assert!(said.contains(why), "{said}");
    }
    ok(&east, "dev down");
    ok(&west, "repl promote west -y --force");
}

#[test]
fn a_mirror_compares_a_mode_of_security_with_its_own() {
    let (east, west) = (System::up(), System::up());
    let (first, at_east) = (put(&east, "first"), address(&east));
    require_security(&west);
    ok(
        &west,
        &format!("repl create mirror west --peer {at_east} -y"),
    );
    follows(&west, first);
    let said = west.refused(11, ["security", "off"]);
    assert!(said.contains("mirror"), "{said}");
    assert!(ok(&west, "security require").contains("is already required"));
}

#[test]
fn a_stream_does_not_seem_deleted_to_a_user_who_cannot_see_it() {
    let (source, target) = (System::up(), System::up());
    source.steps("mkdir /d");
    target.steps("mkdir /d");
    require_security(&target);
    let (admin, rep) = (signed_in_as(&target, "admin"), signed_in_as(&target, "rep"));
    let connect = |flags: &str| {
        let flags = flags.replace("--peer-", "--");
        source.steps(&format!(
            "connect {} --name other {flags}; profile use dev",
            address(&target)
        ));
    };
    connect(&admin);
    let create = format!("repl create stream s /d other:/d {rep}");
    source.refused(5, create.split(' '));
    assert_eq!(
        ok(&source, "repl list -o name") + &ok(&target, "repl list -o name"),
        ""
    );

    ok(&target, "role set rep administer");
    ok(&source, &create);
    for role in ["observe", "none"] {
        ok(&source, "repl pause s");
        ok(&target, &format!("role set rep {role}"));
        let said = source.refused(5, ["repl", "resume", "s"]);
        assert!(
            said.contains("role `administer`") && !said.contains("repl delete"),
            "{said}"
        );
    }
    ok(&target, "role set rep administer");
    source.steps("repl resume s; touch /d/f");
    until("has the file arrived", || {
        (ok(&target, "ls /d") == "f\n").then_some(())
    });

    ok(&source, "repl pause s");
    ok(&target, "role set rep none");
    connect(&rep);
    let deleted = source.run("repl delete s -y".split(' '));
    assert_eq!(deleted.code, 5, "{deleted:?}");
    assert!(
        deleted.stderr.contains("dfsctl pin delete stream/s"),
        "{deleted:?}"
    );
}
