//! Tests commands on trees for a user who is no administrator.
use crate::system::{Ended, Paused, System, assert_equal_trees, lsn, until};
use std::io::Read;
use std::process::{Command, Stdio};

/// A system with security, in which alice owns `/home`.
struct Alice {
    system: System,
    token: String,
}

impl Alice {
    fn new() -> Alice {
        let system = System::up();
        for command in [
            "security on",
            "user add alice",
            "mkdir /home",
            "chown alice /home",
        ] {
            system.ok(command.split(' '));
        }
        let token = system.ok(["token", "issue", "alice"]).trim().to_owned();
        let alice = Alice { system, token };
        assert_eq!(alice.run("mkdir /other").code, 5);
        alice
    }

    fn command(&self, words: &str) -> Command {
        let mut command = self.system.command(words.split(' '));
        command.env("DFSCTL_TOKEN", &self.token);
        command
    }

    fn run(&self, words: &str) -> Ended {
        Ended::of(self.command(words).output().expect("it runs"))
    }

    fn ok(&self, words: &str) -> String {
        let ended = self.run(words);
        assert_eq!(ended.code, 0, "{words}: {}", ended.stderr);
        String::from_utf8(ended.stdout).expect("text")
    }

    fn shell(&self, script: &str) {
        let mut shell = Command::new("sh");
        shell
            .args(["-ec", script])
            .current_dir(self.system.path(""));
        assert!(shell.status().expect("it runs").success(), "{script}");
    }
}

#[test]
fn read_only_trees_are_put_got_and_synced() {
    let alice = Alice::new();
    for name in ["t/a/changed", "t/a/gone", "t/a/old/deep/f", "t/same/f"] {
        alice.system.write(name, name);
    }
    alice.system.write("t/a/large", vec![7; 100_000]);
    alice.shell("chmod -R a-w t");
    let is_equal =
        |local: &str| assert_equal_trees(&alice.system.path("t"), &alice.system.path(local));
    alice.ok("put t /home/put");
    alice.ok("get /home/put back");
    is_equal("back");
    alice.ok("sync /home/put /home/copy");

    alice.shell(
        "chmod -R u+w t; rm -r t/a/gone t/a/old; echo more >> t/a/changed; echo more >> t/a/large
         mkdir t/a/new; echo new > t/a/new/f; echo top > t/top; chmod -R a-w t",
    );
    alice.ok("sync --delete t /home/put");
    alice.ok("sync --delete /home/put /home/copy");
    alice.ok("sync --delete /home/copy ./back");
    is_equal("back");
    alice.shell("chmod -R u+w t back");
    alice.ok("chmod 644 /home/put/top");
    alice.ok("touch /home/put/top");
    alice.ok("sync /home/put /home/copy");
    alice.ok("diff --attributes /home/put /home/copy");
    alice.ok("chmod 444 /home/copy/top");
    alice.ok("truncate --size 77 /home/put/top");
    alice.ok("sync /home/put /home/copy");
    alice.ok("diff --attributes /home/put /home/copy");
}

#[test]
fn read_only_directories_with_long_paths_are_synced_and_removed() {
    let alice = Alice::new();
    let chain = vec!["n".repeat(250); 9].join("/");
    for (top, names) in [("from", &["f"][..]), ("to", &["f", "more"][..])] {
        alice.ok(&format!("mkdir -p /home/{top}/{chain} /home/e/{chain}"));
        for name in names {
            alice.ok(&format!("mkdir /home/e/{chain}/{name}"));
        }
        alice.ok(&format!("chmod 555 /home/e/{chain}"));
        alice.ok(&format!("mv /home/e /home/{top}/{chain}/e"));
    }
    alice.ok("sync --delete /home/from /home/to");
    alice.ok("diff --attributes /home/from /home/to");
    alice.ok("mkdir /home/empty");
    alice.ok("sync --delete /home/empty /home/to");
    assert_eq!(alice.ok("ls /home/to -o name"), "");
}

/// FOLD-M3: one check reads 4,096 entries, and the subdirectory makes it read these.
#[test]
fn a_large_tree_is_removed_in_parts() {
    const FILES: u64 = 4096;
    let alice = Alice::new();
    for number in 0..FILES {
        alice.system.write(&format!("t/large/{number}"), "");
    }
    alice.system.write("t/large/sub/f", "");

    // Another tree takes the path between two parts.
    alice.ok("put t /home/t");
    alice.ok("mkdir -p /home/other/large/999");
    let mut removing = alice.command("rm -r -y /home/t").spawn().expect("it runs");
    until("began", || {
        (alice.run("stat /home/t/large/0").code == 3).then_some(())
    });
    let paused = Paused::new(removing.id());
    let was_running = alice.run("mv /home/t /home/old").code == 0;
    alice.ok("mv /home/other /home/t");
    drop(paused);
    assert_ne!(removing.wait().expect("it ends").success(), was_running);
    alice.ok("stat /home/t/large/999");

    // Only the files that were removed are stored again.
    alice.ok("sync t /home/old");
    let before = lsn(&alice.ok("mkdir /home/before"));
    alice.ok("rm -r -y /home/old");
    assert!(lsn(&alice.ok("mkdir /home/after")) > before + FILES);
    assert_eq!(alice.run("stat /home/old").code, 3);
}

#[test]
fn a_token_is_revoked_only_by_its_exact_id() {
    let alice = Alice::new();
    let identity = alice.ok("whoami");
    let id = identity.split_whitespace().last().expect("the id");
    let capitals = format!("A{}", &id[1..]);
    for wrong in ["alice", &id[1..], capitals.as_str()] {
        alice.system.refused(2, ["token", "revoke", wrong]);
    }
    alice.system.ok(["token", "revoke", id]);
}

#[test]
fn a_command_tries_no_further_arguments_with_revoked_credentials() {
    let alice = Alice::new();
    alice.system.write("large", vec![7; 1 << 20]);
    alice.ok("put large /home/f");
    let identity = alice.ok("whoami");
    let id = identity.split_whitespace().last().expect("the id");
    // Each waits for the reader of its output, within the first file.
    let running = ["cat", "hdfs dfs -cat"].map(|cat| {
        let mut command = alice.command(&format!("{cat}{}", " /home/f".repeat(5)));
        let piped = command.stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut running = piped.spawn().expect("it runs");
        let output = running.stdout.as_mut().expect("a pipe");
        output.read_exact(&mut [0]).expect("a first byte");
        running
    });
    alice.system.ok(["token", "revoke", id]);
    for (running, code) in running.into_iter().zip([5, 1]) {
        let ended = Ended::of(running.wait_with_output().expect("it ends"));
        let errors = ended.stderr.matches("revoked").count();
        assert_eq!((ended.code, errors), (code, 1), "{}", ended.stderr);
    }
}

/// FOLD-R7: alice gets a file from a directory that she may not search.
fn assert_history_hides_closed_names(alice: &Alice) {
    for command in [
        "mkdir -m 700 /closed",
        "touch /closed/secret",
        "mv /closed/secret /home/given",
    ] {
        alice.system.ok(command.split(' '));
    }
    alice.ok("mv /home/given /home/kept");
    let command = "history /home/kept -o jsonl";
    assert!(
        alice
            .system
            .ok(command.split(' '))
            .contains("/closed/secret")
    );
    let seen = alice.ok(command);
    assert_eq!(seen.lines().count(), 2, "{seen}");
    assert!(
        seen.contains("/home/given") && !seen.contains("closed"),
        "{seen}"
    );
    for hidden in ["secret", "never"] {
        assert_eq!(alice.run(&format!("history /closed/{hidden}")).code, 5);
    }
}

/// Both checks share one system, because starting and securing it takes most of the time.
#[test]
fn an_owner_without_a_name_is_not_to_be_asked_and_history_hides_closed_names() {
    let alice = Alice::new();
    for command in ["mkdir /other", "chmod 777 /"] {
        let said = alice.run(command).stderr;
        assert!(said.contains("Ask an administrator to"), "{said}");
    }
    assert_history_hides_closed_names(&alice);
}

#[test]
fn only_a_chosen_mode_limits_a_default_acl() {
    let alice = Alice::new();
    alice.system.write("local", "x");
    alice.system.ok(["mkdir", "/d"]);
    alice.system.ok(["setfacl", "-m", "d:u:alice:rwx", "/d"]);
    for (command, path, mask) in [
        ("mkdir -p", "/d/a/b", "rwx"),
        ("touch", "/d/a/f", "rw-"),
        ("hdfs dfs -mkdir", "/d/h", "rwx"),
        ("hdfs dfs -put local", "/d/h/f", "rw-"),
        ("mkdir -m 755", "/d/chosen", "r-x"),
    ] {
        alice.system.ok(command.split(' ').chain([path]));
        let shown = alice.system.ok(["getfacl", path]);
        assert!(shown.contains(&format!("\nmask::{mask}")), "{shown}");
    }
    alice.ok("touch /d/a/b/mine");
    let ended = alice.run("touch /d/chosen/mine");
    assert_eq!(ended.code, 5);
    assert!(ended.stderr.contains("alice lacks w\n"), "{}", ended.stderr);
    assert_a_name_in_an_acl_is_added_by_the_advice(&alice.system);
}

fn assert_a_name_in_an_acl_is_added_by_the_advice(system: &System) {
    system.ok(["setfacl", "-m", "user:etl:r-x", "/d"]);
    let question = ["policy", "can", "etl", "list", "/d"];
    let ended = system.run(question);
    let said = String::from_utf8(ended.stdout).expect("text") + &ended.stderr;
    assert!(said.contains("dfsctl user add etl"), "{said}");
    system.ok(["user", "add", "etl"]);
    system.ok(question);
}

#[test]
fn capital_x_is_for_directories_and_executable_files() {
    let alice = Alice::new();
    alice.ok("touch /home/plain /home/program");
    alice.ok("chmod u+x /home/program");
    alice.ok("setfacl -R -m u:alice:rX /home");
    for (path, perms) in [("", "r-x"), ("/plain", "r--"), ("/program", "r-x")] {
        let shown = alice.ok(&format!("getfacl /home{path}"));
        assert!(shown.contains(&format!("user:alice:{perms}")), "{shown}");
    }
}

#[test]
fn chmod_of_a_tree_goes_on_after_refusals() {
    let alice = Alice::new();
    alice.ok("touch /home/mine");
    alice.system.ok(["touch", "/home/a", "/home/z"]);
    let ended = alice.run("chmod -R o+w /");
    assert_eq!(ended.code, 5, "{}", ended.stderr);
    for refused in ["/home/a", "/home/z"] {
        assert!(ended.stderr.contains(refused), "{}", ended.stderr);
    }
    assert!(alice.ok("ls -l /home/mine").contains("-rw-r--rw-"));
    assert_eq!(alice.run("hdfs dfs -chmod -R o-w /").code, 1);
    assert!(alice.ok("ls -l /home/mine").contains("-rw-r--r--"));
    assert_walks_pass_a_private_directory(&alice);
}

fn assert_walks_pass_a_private_directory(alice: &Alice) {
    for command in [
        "mkdir -p /w/closed /w/open",
        "touch /w/closed/secret /w/open/later",
        "chmod 700 /w/closed",
    ] {
        alice.system.ok(command.split(' '));
    }
    let printed = |command: &str| {
        let ended = alice.run(command);
        assert_eq!(ended.code, 5, "{command}: {}", ended.stderr);
        assert!(ended.stderr.contains("/w/closed"), "{}", ended.stderr);
        String::from_utf8(ended.stdout).expect("text")
    };
    for command in ["ls -R /w", "tree /w", "find /w", "getfacl -R /w"] {
        let shown = printed(command);
        assert!(shown.contains("later"), "{command}: {shown}");
        assert!(!shown.contains("secret"), "{command}: {shown}");
    }
    let sums: serde_json::Value = serde_json::from_str(&printed("du /w -o json")).expect("JSON");
    assert_eq!(sums["items"][0]["files"], 1, "{sums}");
}

/// FOLD-K7
#[test]
fn a_user_restores_own_files_also_in_a_restored_cluster() {
    let mut alice = Alice::new();
    let as_admin = |system: &System, lines: &str| {
        lines
            .split(", ")
            .for_each(|line| drop(system.ok(line.split(' '))));
    };
    as_admin(
        &alice.system,
        "mkdir /shared, touch /shared/gone /shared/kept, chmod 4755 /shared/kept",
    );
    alice.ok("mkdir /home/d");
    alice.ok("touch /home/d/gone");
    let then = lsn(&alice.ok("chmod 555 /home/d"));
    for line in [
        "chmod 755 /home/d",
        "mkdir -p /home/d/new/in",
        "chmod -R 555 /home/d",
    ] {
        alice.ok(line);
    }
    as_admin(
        &alice.system,
        "rm /home/d/gone /shared/gone, chmod 555 /shared, \
         backup create early, user add carl, backup create late, dev down",
    );
    std::fs::remove_dir_all(alice.system.path("dev")).expect("lost");
    as_admin(
        &alice.system,
        "backup restore early --to-dir dev, dev up --port 0, security recover admin --dir dev, user add dave",
    );
    alice.token = alice
        .system
        .ok(["token", "issue", "alice"])
        .trim()
        .to_owned();

    alice.ok(&format!("restore /home/d --at {then} -y"));
    assert_eq!(alice.ok("ls /home/d"), "gone\n");
    assert_eq!(alice.run(&format!("cat /shared/gone@{then}")).code, 5);

    as_admin(
        &alice.system,
        "mkdir -p /home/d/own/theirs/in, chown alice /home/d/own, chmod 500 /home/d/own",
    );
    assert_ne!(
        alice.run(&format!("restore /home/d --at {then} -y")).code,
        0
    );
    assert!(alice.ok("ls -l /home/d").contains("dr-x------"));

    let restored = alice.run("backup restore late --path /shared --to /home/copy");
    assert_eq!(restored.code, 0, "{}", restored.stderr);
    assert!(restored.stderr.contains("carl will belong to dave"));
    assert!(alice.ok("ls -l /home/copy/kept").contains("-rwxr-xr-x"));
    assert_eq!(alice.ok("ls -l /home").matches("dr-xr-xr-x").count(), 2);

    assert_eq!(alice.run("security off --dry-run").code, 5);
    alice
        .system
        .refused(3, "cert issue nobody --dry-run".split(' '));
}

#[test]
fn an_owner_restores_a_directory_without_history() {
    let alice = Alice::new();
    alice.system.write("f", "kept");
    let before = lsn(&alice.ok("put f /home/db/f"));
    alice.system.steps("retention set /home/db --history off");
    let policy = || alice.system.steps("retention get /home/db");
    let off = policy();
    alice.ok(&format!("restore /home/db --at {before}"));
    assert_eq!(policy(), off);
    alice.ok("snapshot create /home/db s");
    alice.ok("rm -r -y /home/db");
    alice.ok("restore /home/db --at snap/s");
    assert_eq!(alice.ok("cat /home/db/f"), "kept");

    // The second undo removes a file whose path is too long for an address. Alice may not make a snapshot of the root.
    let chain = vec!["n".repeat(250); 9].join("/");
    alice.ok(&format!("mkdir -p /home/long/{chain}"));
    alice.ok(&format!("put f /home/e/{chain}/f"));
    let removed = lsn(&alice.ok(&format!("rm /home/e/{chain}/f")));
    alice.ok(&format!("mv /home/e /home/long/{chain}/e"));
    alice.system.steps("retention set /home/long --history off");
    let made = lsn(&alice.ok(&format!("undo {removed} -y")));
    alice.ok(&format!("undo {made} -y"));
    let log = alice.system.steps(&format!("log tail --from {made}"));
    assert!(log.contains("PinSet snapshot/before-undo-"), "{log}");

    let open = lsn(&alice.ok("mkdir -m 755 /home/d"));
    alice.ok("chmod 700 /home/d");
    alice.ok("put f /home/d/private");
    let steps = alice.ok(&format!("restore /home/d --at {open} --dry-run"));
    assert!(steps.starts_with("would remove /home/d/private"), "{steps}");
    let before_last = lsn(&alice.ok(&format!("restore /home/d --at {open}"))) - 1;
    let listed = alice.ok(&format!("ls -l /home --at {before_last}"));
    assert!(listed.contains("drwx------"), "{listed}");

    alice.ok("mkdir -p /home/q/a /home/q/b");
    let fitting = lsn(&alice.ok("put f /home/q/a/f"));
    alice.ok("mv /home/q/a/f /home/q/b/f");
    alice.system.steps("quota set /home/q --bytes 2");
    let stopped = alice.run(&format!("restore /home/q --at {fitting}"));
    assert_eq!(stopped.code, 10, "{stopped:?}");
    assert_eq!(alice.ok("cat /home/q/b/f"), "kept");
    alice.system.steps("quota set /home/q --bytes 8");
    alice.ok(&format!("restore /home/q --at {fitting}"));
    assert_eq!(alice.ok("cat /home/q/a/f"), "kept");

    // A renamed directory is made again, and only an operator can give it its quota. Within one directory, the
    // removal could come first, and the directory would come back as a whole.
    alice.system.steps("quota set /home/q/a --bytes 5");
    let restore = format!("restore /home/q --at {}", lsn(&alice.ok("mkdir /home/q/c")));
    alice.ok("mv /home/q/a /home/q/c/z");
    let warned = alice.run(&restore);
    assert_eq!(warned.code, 0, "{warned:?}");
    assert!(warned.stderr.contains("PATH --bytes 5"), "{warned:?}");
    assert_eq!(alice.ok("cat /home/q/a/f"), "kept");
    alice.ok("mv /home/q/a /home/q/c/y");
    alice.system.steps(&restore);
    let quota = alice.system.steps("quota get /home/q/a");
    assert!(quota.contains("4 B of 5 B"), "{quota}");
}

#[test]
fn a_dry_run_warns_of_a_role_that_the_change_needs() {
    let alice = Alice::new();
    let denied = alice.run("node drain unit/1");
    let error = "cannot drain unit/1\n  why: alice does not have the role `operate`";
    assert!(
        denied.code == 5 && denied.stderr.contains(error),
        "{denied:?}"
    );
    let add = format!("node add {}", alice.system.steps("dev up -o name").trim());
    for (role, lacking) in [
        ("observe", &["operate", "administer"][..]),
        ("operate", &["administer"]),
        ("administer", &[]),
    ] {
        alice.system.steps(&format!("role set alice {role}"));
        until("had the role", || {
            let shown = alice.ok("whoami");
            shown.contains(&format!("role {role}")).then_some(())
        });
        for (command, needed) in [
            ("node drain unit/1 --undo", "operate"),
            ("node transfer-leader", "operate"),
            ("rack set 127.0.0.1 east", "operate"),
            ("cert rotate", "operate"),
            ("log snapshot", "operate"),
            ("safemode enter", "operate"),
            ("cert issue alice", "administer"),
            ("node remove unit/1 --lost", "administer"),
            ("node restore unit/1", "administer"),
            (&add, "administer"),
        ] {
            let ended = alice.run(&format!("{command} --dry-run"));
            let said = ended.stderr;
            assert_ne!(ended.code, 5, "{role}, {command}: {said}");
            let warns = said.contains(&format!("this command needs the role `{needed}`"));
            assert_eq!(
                warns,
                lacking.contains(&needed),
                "{role}, {command}: {said}"
            );
        }
        alice.ok("node remove unit/1 --lost --dry-run");
    }
}
