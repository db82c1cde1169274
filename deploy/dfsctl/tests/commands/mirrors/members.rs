//! Tests what a mirror reports about its materializers and shards.
use super::{address, assert_has, follows, ok, pair, put};
use crate::system::{Ended, System, lsn, until};
use std::process::Stdio;
use std::time::Duration;

/// The sequencer's figure also decides about the alert `DfsReplicaLag`.
#[test]
fn a_materializer_of_a_mirror_catches_up_with_its_journal() {
    let (source, mirror) = pair();
    let name = until("had the materializer folded the journal", || {
        let listed = mirror.json("node list");
        let mut items = listed["items"].as_array()?.iter();
        let found = items.find(|it| it["state"] == "active" && it["applied"].as_u64() > Some(0))?;
        (found["lag"] == 0).then(|| found["name"].as_str().expect("a name").to_owned())
    });
    ok(&mirror, &format!("node wait {name} --for caught-up"));

    follows(&mirror, lsn(&ok(&source, "shard split /m")));
    assert_eq!(source.json("shard list")["items"][1]["live"], true);
    let shard = &mirror.json("shard list")["items"][1];
    assert!(
        shard["from"] == "/m" && shard["node_id"].is_null(),
        "{shard}"
    );
    mirror.refused(11, ["shard", "merge", "1"]);

    let warns = || {
        let tried = mirror.run("repl promote west --force --dry-run".split(' '));
        assert_eq!(tried.code, 0, "{}", tried.stderr);
        tried.stderr.contains("runs 1 materializer, but")
    };
    assert!(!warns());
    ok(&source, "config set shard_replicas 2");
    follows(&mirror, lsn(&ok(&source, "mkdir /later")));
    assert!(warns());
}

#[test]
fn a_pause_of_scrubs_ends_when_a_cluster_becomes_a_mirror() {
    let (source, mirror) = (System::up(), System::up());
    let (lsn, peer) = (put(&source, "first"), address(&source));
    // The snapshot gives the scrub an extent to read.
    mirror.steps("log snapshot; job pause job/scrub");
    until("was the scrub paused", || {
        ok(&mirror, "scrub").contains("paused").then_some(())
    });
    ok(&mirror, &format!("repl create mirror west --peer {peer}"));
    follows(&mirror, lsn);
    ok(&mirror, "scrub --wait --deadline 60s");
    for verb in ["get", "wait"] {
        assert_eq!(mirror.json(&format!("safemode {verb}"))["on"], false);
    }
}

/// FOLD-X4b: the mark forbids all snapshots of the former log, and the promoted cluster has no other beginning.
#[test]
fn a_wrong_state_from_before_the_mirror_does_not_stop_its_promotion() {
    let (source, mirror) = (System::up(), System::new());
    mirror.start("--materializers 2");
    source.steps("config set shard_replicas 2");
    let (lsn, peer) = (put(&source, "first"), address(&source));
    ok(&mirror, &format!("repl create mirror west --peer {peer}"));
    follows(&mirror, lsn);
    source.steps("dev down");
    mirror.steps("dev down");
    mirror.write("dev/materializer-1/odd", "1 0 0 1\n");
    mirror.steps("dev up; repl promote west");
    assert_has(&mirror, "first");
    until("could the materializer take the place of the other", || {
        let tried = mirror.run("node remove materializer/2 --dry-run".split(' '));
        let is_marked = mirror.path("dev/materializer-1/odd").exists();
        let said = String::from_utf8_lossy(&tried.stdout).into_owned();
        (!is_marked && said.contains("would be removed")).then_some(())
    });
}

#[test]
fn a_mirror_explains_the_lsns_and_the_history_of_its_source() {
    let (source, mirror) = pair();
    let mkdirs = Vec::from_iter((0..200).map(|number| format!("/{number}"))).join(" ");
    let last = lsn(&source.steps(&format!("mkdir {mkdirs}")));
    follows(&mirror, last);
    let why = mirror.json(&format!("why {last}"));
    assert_eq!(why["there"], true, "{why}");
    let later = ok(&mirror, "why 1000000");
    assert!(later.contains("is not mirrored"), "{later}");
    let why = mirror.json("why /first");
    assert!(why["groups"][0]["units"][0].is_u64(), "{why}");
    for refused in [
        "balance",
        "gc run --keep 1s",
        "log show 1000",
        "log prove 1000",
    ] {
        let said = mirror.refused(11, refused.split(' '));
        assert!(said.contains("is a mirror"), "{refused}: {said}");
    }
    let said = mirror.refused(11, ["fsck"]);
    assert!(said.contains("dfsctl repl verify"), "{said}");
    let archive = source.path("kept").display().to_string();
    source.ok(["backup", "create", &archive]);
    for change in [
        format!("backup restore {archive} --path /0 --to /new").as_str(),
        "put local /new",
        "sync local /new",
        "config set replication 1",
        "safemode enter",
        "backup create archive",
        "log snapshot",
        "security on",
        "hdfs dfs -put local /new",
        "hdfs dfs -mkdir /a /b",
        "hdfs dfs -rm /first",
        "hdfs dfs -cp /first /second",
        "hdfs dfsadmin -safemode enter",
        "hdfs dfsadmin -setQuota 5 /0",
    ] {
        let said = |system: &System| {
            system.write("local/file", "text");
            system.run(format!("--dry-run {change}").split(' ')).stderr
        };
        let warns = [&source, &mirror].map(|it| said(it).matches("it is a mirror").count());
        assert_eq!(warns, [0, 1], "{change}");
    }
    let read = mirror.run("--dry-run hdfs dfs -get /first got".split(' '));
    assert_eq!((read.code, read.stderr.as_str()), (0, ""));

    source.steps("gc run --keep 0s");
    let floor = until("had both clusters the same floor", || {
        let [own, mirrored] =
            [&source, &mirror].map(|it| it.json("retention get")["floor_lsn"].as_u64());
        own.filter(|it| *it > 1 && own == mirrored)
    });
    let old = ok(&mirror, &format!("why {}", floor - 1));
    assert!(old.contains("can no longer be read"), "{old}");
}

#[test]
fn a_mirror_shows_the_digest_the_leases_and_the_future_of_its_source() {
    let (source, mirror) = pair();
    follows(&mirror, lsn(&source.steps("mkdir /d; shard lease /d")));
    until("had both clusters the same digest", || {
        let [own, mirrored] = [&source, &mirror].map(|system| {
            let status = system.json_with_any_code("status");
            let digest = status["materializers"][0]["status"]["digest"].as_str();
            digest.expect("a digest").to_owned()
        });
        (own == mirrored).then_some(())
    });
    assert_eq!(mirror.json("shard lease")["items"][0]["state"], "unused");

    for line in [
        "ls /@1000000",
        "cat /first --at 1000000",
        "ls /@2099-01-01T00:00:00Z",
        "ls / --consistency at-least:1000000",
        "config get --at 1000000",
    ] {
        source.refused(2, line.split(' '));
        // On a busy machine, the mirror may lag too much to know it.
        until("was the future refused", || {
            let ended = mirror.run(line.split(' ').chain(["--timeout", "4s"]));
            (ended.code == 2 && ended.stderr.contains("in the future")).then_some(())
        });
    }
    let mut rounds = 0..;
    until("did a read wait for its moment", || {
        waits_for_moment(&source, &mirror, rounds.next()?).then_some(())
    });
}

/// Reads a moment that is not in the future. Returns false if it had already arrived, so that the read did not wait.
fn waits_for_moment(source: &System, mirror: &System, round: u32) -> bool {
    let paused = mirror.paused();
    // The first record may answer a request that was under way.
    let last = lsn(&source.steps(&format!("mkdir /early{round}; mkdir /late{round}")));
    let silent_source = source.paused();
    let mut stat = mirror.command(["stat", &format!("/late{round}@{last}"), "--timeout", "60s"]);
    let stat = stat.stdout(Stdio::null()).stderr(Stdio::piped()).spawn();
    let mut stat = stat.expect("it runs");
    drop(paused);
    // The command must not call the moment the future while the source is silent.
    dfs_env::hold_thread(Duration::from_secs(2));
    let has_waited = stat.try_wait().expect("it is a child").is_none();
    drop(silent_source);
    let ended = Ended::of(stat.wait_with_output().expect("it ends"));
    assert_eq!(ended.code, 0, "{ended:?}");
    has_waited
}

#[test]
fn the_dry_run_of_a_stream_warns_if_its_peer_is_a_mirror() {
    let ((source, mirror), target) = (pair(), System::up());
    source.steps(&format!("profile add other {}", address(&target)));
    target.steps("mkdir /d");
    let created = source.steps("mkdir /d; repl create stream s /d other:/d --paused");
    follows(&mirror, lsn(&created));
    target.steps(&format!("profile add west {}", address(&mirror)));
    let run = "repl run s --dry-run";
    let plain = source.run(run.split(' '));
    assert!(
        plain.code == 0 && !plain.stderr.contains("mirror"),
        "{plain:?}"
    );
    mirror.refused(11, run.split(' '));
    let warned = target.run(run.split(' ').chain(["--peer", "west"]));
    assert_eq!(warned.code, 0, "{warned:?}");
    assert!(
        warned.stderr.contains("the other cluster refuses"),
        "{warned:?}"
    );
}

#[test]
fn a_promoted_mirror_prints_the_steps_for_the_stream_of_its_source() {
    let ((source, mirror), target) = (pair(), System::up());
    for system in [&source, &mirror] {
        system.steps(&format!("profile add other {}", address(&target)));
    }
    target.steps("mkdir /d");
    let created = source.steps("mkdir /d; repl create stream s /d other:/d --paused --two-way");
    follows(&mirror, lsn(&created));
    let demote = format!("repl demote east --peer {} --dry-run", address(&mirror));
    for (system, line) in [
        (&source, &*demote),
        (&mirror, "repl promote west --force -y"),
    ] {
        let said = system.run(line.split(' '));
        let warning = "do not continue in the promoted cluster: stream/s\n";
        assert!(said.code == 0 && said.stderr.contains(warning), "{said:?}");
    }
    mirror.steps("touch /d/new");
    let said = mirror.run("repl delete s -y".split(' ')).stderr;
    let create = "dfsctl --profile dev repl create stream s /d other:/d --two-way --paused";
    for step in [
        "dfsctl pin delete stream/s",
        "dfsctl diff dev:/d other:/d",
        create,
    ] {
        assert!(said.contains(step), "{said}");
    }
    target.steps("pin delete stream/s");
    mirror.ok(create.split(' ').skip(1));
    mirror.steps("repl run s --until-idle");
    assert_eq!(target.ok(["ls", "/d"]), "new\n");
}
