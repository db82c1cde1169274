//! Tests transfers by users without some permissions. They may lose an attribute or an entry, but never the contents
//! or other entries.
use crate::system::{Ended, System, local_tree, skipped};
use std::fs::{self, Permissions};
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::PathBuf;
use std::process::{Command, Stdio};

const NOBODY: &str = "65534";

/// A system, and a program that another user can run in their own directory.
struct Shared {
    system: System,
    program: PathBuf,
    at: String,
}

impl Shared {
    fn up() -> Shared {
        let system = System::up();
        let program = system.path("dfsctl");
        fs::copy(env!("CARGO_BIN_EXE_dfsctl"), &program).expect("copied");
        for open in [&system.path("."), &program] {
            fs::set_permissions(open, Permissions::from_mode(0o755)).expect("set");
        }
        fs::create_dir(system.path("theirs")).expect("made");
        fs::set_permissions(system.path("theirs"), Permissions::from_mode(0o777)).expect("set");
        let at = system.ok(["dev", "up", "-o", "name"]).trim().to_owned();
        Shared {
            system,
            program,
            at,
        }
    }

    /// Runs dfsctl without some of root's permissions. A user who is not root has none of them anyway.
    fn run_as(&self, limits: &[&str], words: &[&str]) -> Ended {
        let mut command = match rustix::process::geteuid().is_root() {
            true => {
                let mut limited = Command::new("setpriv");
                limited.args(limits).arg(&self.program);
                limited
            }
            false => Command::new(&self.program),
        };
        command.args(["--sequencers", &self.at]).args(words);
        command.env_clear().env("PATH", "/usr/bin:/bin");
        self.system.settle(&mut command);
        command.env("LLVM_PROFILE_FILE", "/dev/null"); // another user may not write the files of a coverage run
        command.env("DFSCTL_CONFIG", self.system.path("theirs/config.toml"));
        let ended = command.stdin(Stdio::null()).output().expect("it runs");
        Ended::of(ended)
    }

    fn as_nobody(&self, words: &[&str]) -> Ended {
        let ids = ["--reuid", NOBODY, "--regid", NOBODY, "--clear-groups"];
        self.run_as(&ids, words)
    }

    fn mode(&self, name: &str) -> u32 {
        let found = fs::symlink_metadata(self.system.path(name)).expect("there");
        found.mode() & 0o7777
    }

    fn set_mode(&self, name: &str, mode: u32) {
        let path = self.system.path(name);
        fs::set_permissions(path, Permissions::from_mode(mode)).expect("set");
    }
}

#[test]
fn closed_directories_are_got_and_synced_again_and_stay_closed() {
    let shared = Shared::up();
    let system = &shared.system;
    for file in ["t/ro/a", "t/ro/below/b", "t/none/c", "t/plain/d"] {
        system.write(file, "one");
    }
    let modes = [("t/ro/below", 0o500), ("t/ro", 0o555), ("t/none", 0o1)];
    for (name, mode) in modes {
        shared.set_mode(name, mode);
    }
    system.ok(["put", "t", "/t"]);
    let verbs: [&[&str]; 3] = [&["get"], &["sync"], &["sync", "--delete", "--checksum"]];
    for (round, verb) in verbs.iter().enumerate() {
        for words in [
            [*verb, &["/t", "theirs/t"]].concat(),
            vec!["get", "/t", "theirs/again"],
        ] {
            let ended = shared.as_nobody(&words);
            assert_eq!(ended.code, 0, "{words:?}: {}", ended.stderr);
        }
        for (name, mode) in modes {
            assert_eq!(shared.mode(&format!("theirs/{name}")), mode, "{verb:?}");
        }
        // The next transfer finds a new entry in each directory.
        for above in ["ro", "ro/below", "none"] {
            let new = format!("/t/{above}/new{round}");
            system.ok(["append", "--create", "t/plain/d", &new]);
            system.ok(["chmod", "0644", &new]);
        }
    }
    let ended = shared.as_nobody(&["sync", "--delete", "/t", "theirs/t", "-o", "json"]);
    assert_eq!(ended.code, 0, "{}", ended.stderr);
    system.ok(["get", "/t", "all"]);
    let files = |name: &str| {
        let found = local_tree(&system.path(name)).into_iter();
        found
            .map(|(path, mode, .., held)| (path, mode, held))
            .collect::<Vec<_>>()
    };
    assert_eq!(files("theirs/t"), files("all"));
    // Everything can also be removed.
    system.ok(["mkdir", "/empty"]);
    let gone = shared.as_nobody(&["sync", "--delete", "/empty", "theirs/t", "-o", "json"]);
    assert_eq!(gone.code, 0, "{}", gone.stderr);
    let gone: serde_json::Value = serde_json::from_slice(&gone.stdout).expect("JSON");
    assert_eq!(gone["removed"], files("all").len() - 1);
}

#[test]
fn an_owner_that_cannot_be_set_costs_no_contents_and_no_safety() {
    let shared = Shared::up();
    let system = &shared.system;
    if !rustix::process::geteuid().is_root() {
        return skipped("only root can create a file of another user");
    }
    system.write("t/tool", "data");
    system.write("t/other", "data");
    for name in ["t/tool", "t/other", "t"] {
        std::os::unix::fs::chown(system.path(name), Some(1000), Some(1000)).expect("set");
    }
    shared.set_mode("t/tool", 0o6755);
    system.ok(["put", "t", "/t"]);
    let no_chown = ["--bounding-set=-chown", "--inh-caps=-chown"];
    for target in ["tree", "tree", "tool"] {
        let source = if target == "tool" { "/t/tool" } else { "/t" };
        let got = shared.run_as(&no_chown, &["get", source, target]);
        assert_eq!(got.code, 9, "{}", got.stderr);
        let more = if target == "tool" {
            ""
        } else {
            " and of 2 more"
        };
        let said = format!("{more}\n  why: Operation not permitted");
        assert!(got.stderr.contains(&said), "{}", got.stderr);
        assert!(got.stdout.starts_with(b"got /t"), "{}", got.stderr);
    }
    for tool in ["tree/tool", "tool"] {
        assert_eq!(fs::read(system.path(tool)).expect("read"), b"data");
        assert_eq!(shared.mode(tool), 0o755, "{tool}");
    }
    // An ordinary user cannot keep other owners. This is reported, and is no failure.
    let written =
        "owner of 3 entries not kept (only root can set it); set-uid or set-gid removed from 1\n";
    for printed in [written, "", ""] {
        let got = shared.as_nobody(&["get", "/t", "theirs/t"]);
        assert_eq!((got.code, got.stderr.as_str()), (0, printed));
        assert_eq!(shared.mode("theirs/t/tool"), 0o755);
    }
    // The mode of a directory is corrected. Its owner was always this user.
    shared.set_mode("theirs/t", 0o700);
    let printed = "owner of 1 entry not kept (only root can set it)\n";
    let got = shared.as_nobody(&["get", "/t", "theirs/t"]);
    assert_eq!((got.code, got.stderr.as_str()), (0, printed));
}

#[test]
fn what_cannot_be_read_keeps_nothing_else_back() {
    let shared = Shared::up();
    let system = &shared.system;
    for file in ["t/a", "t/b", "t/c", "t/d/e"] {
        system.write(file, "one");
    }
    system.ok(["put", "t", "/t"]);
    for file in ["t/a", "t/b", "t/c"] {
        system.write(file, "two");
    }
    shared.set_mode("t/b", 0);
    shared.set_mode("t/d", 0);
    for (number, words) in [
        &["sync", "--checksum"][..],
        &["sync", "--checksum", "--delete"],
        &["put", "--skip", "checksum"],
        &["put", "--skip", "never"],
    ]
    .iter()
    .enumerate()
    {
        let to = format!("/t{number}");
        system.ok(["cp", "-a", "/t", &to]);
        let ended = shared.as_nobody(&[*words, &["t", &to]].concat());
        assert_eq!(ended.code, 9, "{words:?}: {}", ended.stderr);
        for (file, bytes) in [("a", "two"), ("b", "one"), ("c", "two"), ("d/e", "one")] {
            assert_eq!(
                system.ok(["cat", &format!("{to}/{file}")]),
                bytes,
                "{words:?} {file}"
            );
        }
    }
    let differs = shared.as_nobody(&["diff", "--checksum", "t", "/t0"]);
    assert_eq!(differs.code, 9, "{}", differs.stderr);
    let last = differs.stderr.lines().last().expect("a line");
    let expected = "no difference in what could be read; 2 entries could not be compared";
    assert_eq!(last, expected);
}
