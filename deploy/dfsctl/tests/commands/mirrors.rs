//! Mirrors one system in another one, with the commands of the help texts.
mod archives;
mod exchange;
mod export;
mod extents;
mod last_changes;
mod members;
mod mounts;
mod obstacles;
mod secured;
mod set_back;
mod verify;

use crate::backups::damage;
use crate::host::{Host, live_units};
use crate::system::{System, assert_equal_trees, lsn, until};
use dfs_env::Env;
use dfs_rpc::caller::Caller;
use dfs_rpc::roles::Connector;
use dfs_wire::v1::{self, history_change::Change};
use serde_json::Value;

fn ok(system: &System, line: &str) -> String {
    system.ok(line.split(' '))
}

fn address(system: &System) -> String {
    ok(system, "dev up -o name").trim().to_owned()
}

/// Stores a file that is too large for its record, and returns the LSN.
fn put(system: &System, name: &str) -> u64 {
    system.write(name, name.repeat(50_000));
    lsn(&ok(system, &format!("put {name} /{name}")))
}

fn assert_has(system: &System, name: &str) {
    let read = ok(system, &format!("cat /{name}"));
    assert!(read == name.repeat(50_000), "/{name} has other bytes");
}

/// Waits until the state of the mirror is as expected, and returns it.
fn mirror(system: &System, is_reached: impl Fn(&Value) -> bool) -> Value {
    until("had the mirror the expected state", || {
        let listed = system.run(["repl", "list", "-o", "json"]);
        let list: Value = serde_json::from_slice(&listed.stdout).ok()?;
        Some(list["items"][0].clone()).filter(&is_reached)
    })
}

fn follows(system: &System, lsn: u64) {
    mirror(system, |it| {
        it["state"] == "following" && it["mirrored_lsn"].as_u64() >= Some(lsn)
    });
}

/// Returns a source with the file `/first`, and its mirror.
fn pair() -> (System, System) {
    let (east, west) = (System::up(), System::up());
    let (first, peer) = (put(&east, "first"), address(&east));
    ok(
        &west,
        &format!("repl create mirror west --peer {peer} --bandwidth 50MiB"),
    );
    follows(&west, first);
    (east, west)
}

fn assert_refusals(east: &System, west: &System) {
    west.refused(11, ["audit"]);
    west.refused(11, ["job", "list"]);
    west.refused(2, "repl promote west --force -y --if-lsn 1".split(' '));
    east.refused(2, "shard split /a --if-lsn 1".split(' '));
    std::fs::create_dir(west.path("mounted")).expect("made");
    let said = west.refused(11, ["mount", "/", "mounted", "--dry-run"]);
    assert!(
        said.contains("it is a mirror") && said.contains("--read-only"),
        "{said}"
    );
    west.refused(11, ["log", "tail"]);
}

/// A mirror without its source is older, so a read with a bound waits until its time-out.
fn assert_too_old(mirror: &System) {
    for read in ["ls /", "tail -f /second"] {
        let stale = mirror.run(format!("{read} --consistency bounded:1ms --timeout 1s").split(' '));
        assert!(matches!(stale.code, 6 | 7), "{}", stale.stderr);
    }
}

/// A command ignores the bound for the files that it changes. So it gets as far as its change, which a mirror refuses.
fn assert_changes_ignore_the_bound(mirror: &System, before: u64) {
    let restore = format!("restore /first@{before}");
    for change in [
        "rm /second",
        "mv /second /moved",
        "chmod 600 /second",
        "truncate /second -s 1",
        "touch /second",
        "put copy/large /second",
        "sync copy /synced",
        "hdfs dfs -rm /second",
        "hdfs dfs -chmod 600 /second",
        restore.as_str(),
    ] {
        let line = format!("--consistency bounded:1ms {change}");
        let said = mirror.run(line.split(' ')).stderr;
        assert!(said.contains("it is a mirror"), "{change}: {said}");
    }
}

#[test]
fn a_mirror_outlives_its_source() {
    let (east, west) = pair();
    assert_eq!(east.json("repl list")["items"][0]["pin"], "mirror/west");
    assert_refusals(&east, &west);
    assert!(ok(&west, "why /first").contains("this cluster is a mirror"));
    for verb in ["pause", "resume", "run", "delete"] {
        for system in [&east, &west] {
            let said = system.refused(11, ["repl", verb, "west"]);
            assert!(said.contains("dfsctl pin delete mirror/west"), "{said}");
        }
    }
    east.refused(3, ["repl", "pause", "north"]);
    let create = format!("repl create mirror east --peer {}", address(&west));
    assert!(
        east.refused(11, create.split(' '))
            .contains("it is a mirror itself")
    );
    assert!(
        west.refused(11, ["mkdir", "/new"])
            .contains("it is a mirror")
    );

    east.write("demo/large", "large".repeat(30_000));
    east.write("demo/in/small", "small");
    ok(&east, "put demo /demo");
    let before = lsn(&ok(&east, "ln -s large /demo/latest"));
    ok(&east, "get /demo copy");
    ok(
        &west,
        &format!("stat /demo/latest --consistency at-least:{before}"),
    );

    ok(&west, "dev down");
    ok(&east, "rm /first");
    let last = put(&east, "second");
    ok(&west, "dev up");
    follows(&west, last);
    assert!(ok(&west, "repl get west").contains("50.0 MiB/s"));
    let verified = west.json("repl verify west");
    assert!(
        verified["equal_lsns"][0].as_u64() >= Some(last),
        "{verified}"
    );
    assert_eq!(verified["contents"]["files"], 3);

    ok(&east, "dev down");
    mirror(&west, |it| {
        let advice = "Only if it is lost: dfsctl repl promote west";
        it["state"] == "failing" && it["trouble"].to_string().contains(advice)
    });
    assert_too_old(&west);
    ok(&west, "get /demo copy");
    assert_equal_trees(&east.path("copy"), &west.path("copy"));
    assert_changes_ignore_the_bound(&west, before);

    let promoted = west.json("repl promote west -y");
    assert!(
        promoted["mirrored_lsn"].as_u64() >= Some(last),
        "{promoted}"
    );
    let said = west.refused(11, "repl promote west -y".split(' '));
    assert!(said.contains("do not promote another"), "{said}");
    assert!(put(&west, "third") > last);
    ok(&west, "dev down");
    ok(&west, "dev up");
    assert_has(&west, "second");
    assert_has(&west, "third");
    assert!(ok(&west, &format!("cat /first@{before}")) == "first".repeat(50_000));
    assert_eq!(ok(&west, "repl list -o name"), "");
}

#[test]
fn a_mirror_that_lacks_a_file_warns_at_a_demotion_and_repairs_others() {
    let (east, west) = (System::up(), System::up());
    put(&east, "first");
    let last = put(&east, "broken");
    ok(&east, "dev down");
    damage(&east.path("dev"), "brokenbroken");
    ok(
        &west,
        &format!("repl create mirror west --peer {}", address(&east)),
    );
    follows(&west, last);
    let demote = format!("repl demote east --peer {} --dry-run", address(&west));
    let said = east.run(demote.split(' ')).stderr;
    assert!(said.contains("damaged or missing copies"), "{said}");

    ok(&west, "dev down");
    damage(&west.path("dev"), "firstfirst");
    ok(&west, "dev up");
    west.run(["cat", "/first"]); // the unit finds the damage
    // A new limit restarts the copier, which then lists the units.
    ok(
        &west,
        &format!(
            "repl create mirror west --peer {} --bandwidth 1GiB",
            address(&east)
        ),
    );
    until("was it repaired", || {
        (west.run(["cat", "/first"]).code == 0).then_some(())
    });
}

#[test]
fn roles_are_exchanged_and_a_former_source_is_rewound() {
    let (east, west) = pair();
    let (at_east, at_west) = (address(&east), address(&west));
    put(&east, "second");
    obstacles::assert_demotion_blames_the_mirror(&east, &west);
    ok(&east, &format!("repl demote east --peer {at_west} -y"));
    ok(&west, "repl promote west -y");
    assert_has(&west, "second");
    follows(&east, put(&west, "third"));

    let said = east.refused(11, "repl promote east -y".split(' '));
    assert!(said.contains("its source still answers"), "{said}");
    // Both clusters accept changes now.
    ok(&east, "repl promote east -y --force");
    put(&west, "late");
    put(&west, "gone");
    ok(&west, "branch create trial");
    ok(&west, "rm /gone");
    ok(&west, "put late trial:/own");
    ok(&west, "touch /sparse");
    ok(&west, "truncate -s 1GiB /sparse");
    west.steps("ln -s late /link; xattr set /first user.note=kept; setfacl -m u:1234:r /first");
    let last = put(&east, "fourth");
    let create = format!("repl create mirror west --peer {at_east}");
    assert!(west.refused(11, create.split(' ')).contains("it has files"));
    ok(
        &west,
        &format!("repl rewind west --peer {at_east} --export ./diverged -y"),
    );
    export::assert_complete(&west);

    follows(&west, last);
    assert_eq!(ok(&west, "ls /"), ok(&east, "ls /"));
    assert_eq!(west.json("repl verify west")["contents"]["files"], 4);
    assert_has(&west, "fourth");
}

#[test]
fn no_exchange_of_roles_leaves_two_clusters_that_accept_changes() {
    let ((east, west), north) = (pair(), System::up());
    let (at_east, at_west) = (address(&east), address(&west));
    let unrelated = format!("repl create mirror west --peer {}", address(&north));
    assert_ne!(west.run(unrelated.split(' ')).code, 0);
    ok(
        &north,
        &format!("repl create mirror north --peer {at_east} --bandwidth 20MiB"),
    );
    follows(&north, put(&east, "second"));

    let demote = format!("repl demote east --peer {at_west} -y");
    ok(&east, "feed consumer create / idle");
    ok(&east, "mkdir /unread");
    let said = east.run(format!("{demote} --dry-run").split(' ')).stderr;
    for left_behind in ["consumer/idle", "the mirror north"] {
        assert!(said.contains(left_behind), "{said}");
    }
    ok(&east, "feed consumer delete idle -y");
    ok(&east, &demote);
    mirror(&west, |it| {
        it["trouble"]
            .to_string()
            .contains("For this one: dfsctl repl promote west")
    });
    ok(&east, "repl promote east -y");
    west.refused(11, "repl promote west -y".split(' '));

    let follow = format!("repl create mirror north --peer {at_west} --bandwidth");
    let (advice, exact) = (format!("{follow} keep"), format!("{follow} 20MiB"));
    // It cannot write the file of the successor until its source has stopped.
    let obstacle = north.path("dev/mirror-successor.dfs-draft");
    let file = north.path("dev/mirror-successor");
    until("has the last successor gone", || {
        (!file.exists()).then_some(())
    });
    std::fs::create_dir(&obstacle).expect("made");
    let said = east.run(demote.split(' ')).stderr;
    assert!(said.contains(&advice), "{said}");
    ok(&west, "repl promote west -y");
    mirror(&north, |it| it["trouble"].to_string().contains(&exact));
    ok(&east, "dev down");
    mirror(&north, |it| {
        it["trouble"].to_string().contains("does not answer")
    });
    assert!(!file.exists());
    std::fs::remove_dir(obstacle).expect("removed");
    until("is the successor stored", || file.exists().then_some(()));
    for restart in [&[][..], &["dev down", "dev up"]] {
        for line in restart {
            ok(&north, line);
        }
        let said = north.refused(6, "repl promote north -y".split(' '));
        assert!(said.contains("it is now a mirror of"), "{said}");
        mirror(&north, |it| {
            let trouble = it["trouble"].to_string();
            trouble.contains("does not answer") && trouble.contains(&exact)
        });
    }
    assert_eq!(north.json(&advice)["bytes_per_s"], 20 << 20);
    assert_eq!(north.json("repl list")["items"][0]["bytes_per_s"], 20 << 20);
    follows(&north, put(&west, "third"));
    assert_has(&north, "third");
}

/// Returns a source with the file `/first`, and its mirror. Each has three units.
fn pair_with_units() -> (System, Host) {
    pair_on(Host::with_copies("\"sequencer\", \"materializer\"", 3))
}

fn pair_on(mut west: Host) -> (System, Host) {
    let east = System::new();
    east.start("--units 3");
    west.units(&["one", "two", "three"]);
    west.until("all units", |status| {
        status["health"] == "healthy" && live_units(status) == 3
    });
    let create = format!("repl create mirror west --peer {} -y", address(&east));
    let first = put(&east, "first");
    until("had the mirror the newest format", || {
        (west.system.run(create.split(' ')).code == 0).then_some(())
    });
    follows(&west.system, first);
    (east, west)
}

/// Returns the number of copies and shards on each unit that answers.
fn extents(status: &Value) -> Vec<u64> {
    let units = status["units"].as_array().into_iter().flatten();
    units
        .filter_map(|unit| unit["status"]["extents"].as_u64())
        .collect()
}

#[test]
fn a_mirror_follows_and_is_promoted_without_one_of_its_units() {
    let (east, mut west) = pair_with_units();
    west.stop(&["one"]);
    follows(&west.system, put(&east, "second"));
    west.units(&["one"]);
    west.until("all units have both files", |it| extents(it) == [2; 3]);
    assert_eq!(
        west.system.json("block locate /second")["items"][2]["extents"],
        1
    );
    west.serve("other", "\"materializer\"");
    west.until("two materializers", |it| it["materializers"][1].is_object());
    west.stop(&["other"]);
    west.follow("materializer of node");
    west.stop(&["two"]);
    assert_has(&west.system, "second");

    ok(&west.system, "repl promote west -y --force");
    put(&west.system, "third");
    west.units(&["two"]);
    west.until("the unit has caught up", |it| it["health"] == "healthy");
    west.stop(&["three"]);
    put(&west.system, "fourth");
    assert_has(&west.system, "third");
}

#[test]
fn another_materializer_copies_if_the_first_cannot_keep_a_state() {
    let mut west = Host::with_copies("\"sequencer\"", 3);
    for (place, name) in ["broken", "other"].into_iter().enumerate() {
        west.serve(name, "\"materializer\"");
        west.until("it is a member", |it| {
            it["materializers"][place].is_object()
        });
    }
    west.system.write("broken/mirror-work", "no directory");
    let (east, mut west) = pair_on(west);
    let members = west.status()["materializers"].clone();
    // So far a seed has failed. Now both fail to fold, and the second one recovers.
    west.stop(&["broken", "other"]);
    let _ = std::fs::remove_dir_all(west.system.path("other/mirror-work"));
    let obstacle = west.system.write("other/mirror-work", "no directory");
    for (place, name) in ["broken", "other"].into_iter().enumerate() {
        let node = members[place]["node_id"].as_u64().expect("an id");
        west.serve(name, "\"materializer\"");
        let advice = west.advice(&format!("materializer of node {node} fails"));
        assert!(advice.contains("remove the cause"), "{advice}");
    }
    std::fs::remove_file(obstacle).expect("removed");
    follows(&west.system, put(&east, "second"));
    assert_has(&west.system, "second");
    ok(&west.system, "repl promote west -y --force");
    put(&west.system, "third");
}

#[test]
fn a_mirror_without_a_materializer_keeps_its_units() {
    let mut west = Host::with_copies("\"sequencer\"", 3);
    west.serve("only", "\"materializer\"");
    let (_east, mut west) = pair_on(west);
    west.stop(&["only"]);
    west.follow("materializer of node");
    let remove = format!("node remove {} --lost -y", west.unit("one"));
    west.stop(&["one"]);
    let said = west.system.refused(11, remove.split(' '));
    assert!(said.contains("extents:"), "{said}");
}

/// Leaves a mirror as if its copier had failed while it wrote the first base (LOG-M2).
async fn bind(address: String) -> anyhow::Result<()> {
    let cluster = v1::PeerCluster {
        sequencers: vec![address],
        ..v1::PeerCluster::default()
    };
    let connector = dfs_rpc::peer_cluster::connector(&Env::real(), &cluster)?;
    let sequencer = connector.sequencer().await?;
    let mut mirror = *sequencer
        .history(Caller::own())
        .await?
        .mirror
        .expect("it is one");
    mirror.is_bound = true;
    let set = v1::SetMirror {
        version: mirror.version,
        mirror: Some(mirror),
        next_lsn: 0,
    };
    let change = Some(Change::SetMirror(Box::new(set)));
    sequencer
        .change_history(Caller::own(), v1::HistoryChange { change })
        .await?;
    Ok(())
}

#[test]
fn a_demoted_source_is_salvaged_if_its_peer_is_lost_during_the_first_copy() {
    let (east, west) = pair();
    ok(
        &east,
        &format!("repl demote east --peer {} -y", address(&west)),
    );
    ok(&west, "dev down");
    let runtime = tokio::runtime::Runtime::new().expect("it runs");
    runtime.block_on(bind(address(&east))).expect("it is bound");
    let said = east.refused(11, "repl promote east -y --force".split(' '));
    assert!(
        said.contains("offline log salvage DIR --to NEW_DIR"),
        "{said}"
    );

    ok(&east, "dev down");
    std::fs::rename(east.path("dev"), east.path("former")).expect("renamed");
    ok(&east, "offline log salvage former --to dev -y");
    ok(&east, "dev up --port 0");
    assert_has(&east, "first");

    let said = west.refused(11, "offline log salvage dev --to new -y".split(' '));
    assert!(said.contains("they belong to a mirror"), "{said}");
    ok(&east, "dev down");
    std::fs::remove_dir_all(west.path("dev/sequencer-1")).expect("lost");
    ok(&west, "offline log promote dev --to dev/sequencer-1");
    ok(&west, "dev up");
    ok(&west, "repl promote west -y");
    assert_has(&west, "first");
}

/// Only the three units of the mirror still have the shards of the file `/coded`.
fn pair_with_lost_shards() -> (System, Host) {
    let (east, west) = pair_with_units();
    ok(&east, "ec set / rs-2-1");
    follows(&west.system, put(&east, "coded"));
    ok(&east, "dev down");
    damage(&east.path("dev"), "codedcoded");
    ok(&east, "dev up");
    east.refused(8, ["cat", "/coded"]);
    follows(&west.system, lsn(&ok(&east, "mkdir /later")));
    (east, west)
}

#[test]
fn a_mirror_keeps_what_its_source_has_lost_while_its_units_change() {
    let (_east, mut west) = pair_with_lost_shards();
    // Two units are too few for the shards, so they get whole copies.
    let remove = format!("node remove {} --lost -y", west.unit("one"));
    west.stop(&["one"]);
    until("was the unit removed", || {
        (west.system.run(remove.split(' ')).code == 0).then_some(())
    });
    west.until("the shards are deleted", |it| extents(it) == [2; 2]);
    assert_has(&west.system, "coded");

    west.units(&["four", "five"]);
    west.until("four units", |it| live_units(it) == 4);
    let two = west.unit("two");
    ok(&west.system, &format!("node drain {two}"));
    ok(&west.system, &format!("node remove {two} -y"));
    west.stop(&["two", "three"]);
    assert_has(&west.system, "coded");
    assert_has(&west.system, "first");
}

#[test]
fn the_last_shards_of_a_file_stay_until_a_repair_has_used_them() {
    let (east, mut west) = pair_with_lost_shards();
    west.units(&["four", "five"]);
    west.until("five units", |it| live_units(it) == 5);
    let leaving = [west.unit("one"), west.unit("two")];
    ok(&east, "dev down");
    for unit in &leaving {
        ok(&west.system, &format!("node drain {unit} --no-wait"));
    }
    west.stop(&["one", "two"]);
    ok(&east, "dev up");
    mirror(&west.system, |it| it["lost_extents"] == 1);

    west.units(&["one", "two"]);
    west.until("five units", |it| live_units(it) == 5);
    for unit in &leaving {
        let progress = west.system.json(&format!("node drain {unit} --no-wait"));
        assert_ne!(progress["parts"], 0, "{progress}");
        ok(&west.system, &format!("node drain {unit} --undo"));
    }
    // A new limit restarts the copier, which then deletes the unneeded copies of one unit after each batch.
    ok(
        &west.system,
        &format!(
            "repl create mirror west --peer {} --bandwidth 1GiB",
            address(&east)
        ),
    );
    for batch in 0..12 {
        follows(&west.system, lsn(&ok(&east, &format!("mkdir /{batch}"))));
    }
    west.follow("lacks 1 extent");
    mirror(&west.system, |it| {
        it["lost_extents"] == 0 && it["state"] == "following"
    });
    assert_has(&west.system, "coded");
}

#[test]
fn a_damaged_copy_that_moves_is_fetched_again() {
    let (east, west) = (System::new(), System::up());
    east.start("--units 3");
    let first = put(&east, "first");
    ok(
        &west,
        &format!("repl create mirror west --peer {}", address(&east)),
    );
    follows(&west, first);
    assert!(ok(&west, "repl get west").contains("until the mirror has 3 log units"));
    ok(&west, "dev down");
    damage(&west.path("dev"), "firstfirst");
    ok(&east, "setrep 1 /first -w");
    ok(&west, "dev up");
    follows(&west, put(&east, "second"));
    assert_has(&west, "first");
}

#[test]
fn the_files_of_a_trial_promotion_are_deleted_after_the_rewind() {
    let (east, west) = pair();
    ok(&west, "repl promote west -y --force");
    for name in ["one", "two", "three", "four"] {
        put(&west, name);
    }
    let names = (0..100).map(|number| format!("/d{number}"));
    west.ok(["mkdir".to_owned()].into_iter().chain(names));
    ok(&east, "pin delete mirror/west -y");
    ok(
        &west,
        &format!(
            "repl rewind west --peer {} --export ./trial -y",
            address(&east)
        ),
    );
    follows(&west, put(&east, "second"));
    // The two extents of the promotion's snapshot stay until the source has passed the id of their session.
    until("were they deleted", || {
        (extents(&west.json("status"))[0] <= 4).then_some(())
    });
    assert_has(&west, "first");
    assert_readers_miss_nothing(&east, &west);
}

/// Exchanges the roles. The journal of `west` is longer than the log of `east`, so void records fill the gap.
fn assert_readers_miss_nothing(east: &System, west: &System) {
    let archive = east.path("archive").display().to_string();
    ok(east, &format!("backup schedule {archive}"));
    ok(east, "feed consumer create / late");
    ok(east, "feed consumer create /elsewhere quiet");
    put(east, "last");
    let ended = east.run(["repl", "demote", "east", "-y", "--peer", &address(west)]);
    let said = &ended.stderr;
    assert!(
        said.contains(" consumer/late") && !said.contains("quiet"),
        "{said}"
    );
    let next = lsn(&String::from_utf8_lossy(&ended.stdout)) + 1;
    let is_archived = ok(east, &format!("replay {archive} /")).contains("last");
    assert!(is_archived || said.contains("archive/"), "{said}");
    ok(west, "repl promote west -y");
    put(west, "next");
    assert!(ok(west, &format!("feed tail / --from {next}")).contains("/next"));
    ok(west, &format!("feed consumer seek late --from {next}"));
}

#[test]
fn a_rewind_gives_up_an_unreadable_file_only_on_request() {
    let (east, west) = pair();
    ok(&west, "repl promote west -y --force");
    put(&east, "broken");
    put(&east, "whole");
    ok(&east, "dev down");
    damage(&east.path("dev"), "brokenbroken");
    ok(&east, "dev up");
    let rewind = format!("repl rewind east --peer {} -y --export", address(&west));
    let said = east.refused(4, format!("{rewind} dev --dry-run").split(' '));
    assert!(said.contains("may be incomplete"), "{said}");
    for (flags, code) in [("one", 8), ("two --give-up-lost", 9)] {
        let ended = east.run(format!("{rewind} {flags}").split(' '));
        assert_eq!(ended.code, code, "{}", ended.stderr);
        assert!(ended.stderr.contains("files/broken"), "{}", ended.stderr);
    }
    assert!(east.path("two/files/whole").exists() && !east.path("two/files/broken").exists());
    follows(&east, put(&west, "second"));
}

/// Adds a user to a system with security, and returns the flags with which another one signs in as this user.
pub(crate) fn signed_in_as(system: &System, user: &str) -> String {
    if user != "admin" {
        system.ok(["user", "add", user]);
    }
    let key = system.json(&format!("key create {user}"));
    let secret = system.write(user, key["secret_key"].as_str().expect("a secret"));
    let mut files = std::fs::read_dir(system.path(""))
        .expect("listed")
        .flatten();
    let ca = files.find(|it| it.file_name().to_string_lossy().starts_with("ca-"));
    format!(
        "--peer-ca {} --peer-access-key {} --peer-secret-key-file {}",
        ca.expect("written").path().display(),
        key["access_key"].as_str().expect("an id"),
        secret.display()
    )
}

pub(crate) fn require_security(system: &System) {
    ok(system, "security on");
    ok(system, "security require");
}

#[test]
fn a_mirror_does_not_hide_a_stream_with_its_name() {
    let ((east, _west), north) = (pair(), System::up());
    ok(&east, &format!("profile add north {}", address(&north)));
    ok(&east, "repl create stream west / north:/ --paused");
    let said = east.run(["repl", "get", "west"]).stderr;
    let (_, advised) = said.split_once(": dfsctl ").expect(&said);
    assert_eq!(east.json(advised.trim())["state"], "paused");
}
