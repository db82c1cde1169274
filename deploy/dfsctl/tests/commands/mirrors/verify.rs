//! Finds damaged and missing extents of a mirror, wherever they are used, and repairs them.
use super::{address, follows, mirror, ok, pair, put};
use crate::backups::damage;
use crate::nodes::{Serving, free_address};
use crate::system::{System, lsn, until};
use dfs_env::Env;
use dfs_load::relay::{Harm, Relay};
use dfs_rpc::caller::Caller;
use dfs_rpc::roles::Connector;
use dfs_wire::v1;
use futures::StreamExt;
use serde_json::{Value, json};
use std::process::Stdio;

/// Deletes the extents of this length from the only unit of a system.
async fn lose(address: String, length: u32) -> anyhow::Result<()> {
    let cluster = v1::PeerCluster {
        sequencers: vec![address.clone()],
        ..v1::PeerCluster::default()
    };
    let connector = dfs_rpc::peer_cluster::connector(&Env::real(), &cluster)?;
    let unit = connector.unit(1, &address).await?;
    let request = v1::ReportRequest {
        unit_id: 1,
        ..v1::ReportRequest::default()
    };
    let mut parts = unit.report_extents(Caller::own(), request).await?;
    let listed = parts.next().await.expect("a part")?.list.into_iter();
    let copies = listed
        .filter(|it| it.length == length)
        .map(|it| v1::ExtentCopy {
            extent: it.extent,
            shard: it.shard,
            group: it.group,
        });
    let request = v1::DeleteRequest {
        unit_id: 1,
        copies: copies.collect(),
        ..v1::DeleteRequest::default()
    };
    assert_eq!(unit.delete_extents(Caller::own(), request).await?.copies, 1);
    Ok(())
}

/// Leaves files that only a snapshot, a branch, the snapshot of a branch or a fork keeps. Returns the LSN of the fork.
fn pin_files(east: &System) -> u64 {
    let fork = put(east, "forked");
    east.steps(&format!(
        "branch create trial --at {fork}; rm /forked; rm trial:/forked"
    ));
    for name in ["branched", "both", "head", "tail"] {
        east.write(name, name.repeat(50_000));
    }
    put(east, "old");
    east.steps("put head /two; append tail /two; put both trial:/both; snapshot create / monday");
    east.steps("rm /old /two; rm trial:/both; put branched trial:/branched; cp /first trial:/copy");
    fork
}

fn assert_damage_is_known(west: &System) {
    let advice = "dfsctl repl verify west --repair";
    assert!(String::from_utf8_lossy(&west.run(["status"]).stdout).contains(advice));
    let tried = west.run("repl verify west --repair --dry-run".split(' '));
    assert_eq!((tried.code, tried.stderr.as_str()), (0, ""));
    assert_eq!(west.run(["gc", "run"]).stderr, "");
    let said = west
        .run("repl promote west --force --dry-run".split(' '))
        .stderr;
    assert!(said.contains("damaged or missing copies"), "{said}");
}

#[test]
fn damaged_and_missing_files_of_a_mirror_are_named_and_repaired() {
    let (east, west) = pair();
    let fork = pin_files(&east);
    follows(&west, lsn(&ok(&east, "mkdir /last")));
    // The copy of `/first` counts as a file, but its bytes are not read again.
    let pinned = json!({ "files": 6, "bytes": 29 * 50_000, "unreadable": 0 });
    let intact = json!({ "files": 1, "bytes": 250_000, "unreadable": 0, "pinned": pinned });
    assert_eq!(west.json("repl verify west")["contents"], intact);

    // Without the source, the mirror cannot repair the files first.
    ok(&east, "dev down");
    let runtime = tokio::runtime::Runtime::new().expect("it runs");
    runtime
        .block_on(lose(address(&west), 3 * 50_000))
        .expect("`/old` is lost");
    ok(&west, "dev down");
    for name in ["first", "forked", "branched", "both", "head", "tail"] {
        damage(&west.path("dev"), &name.repeat(4));
    }
    ok(&west, "dev up");
    let verified = west.run("repl verify west --only contents".split(' '));
    let said = verified.stderr;
    assert_eq!(verified.code, 13, "{said}");
    let forked = format!("/forked@{fork}");
    for file in [
        "/first",
        "/old@snap/monday",
        "/two@snap/monday",
        "trial:/branched",
        "trial:/copy",
        "trial:/both@snap/monday",
        forked.as_str(),
    ] {
        assert_eq!(
            said.matches(&format!("cannot read {file}\n")).count(),
            1,
            "{file}: {said}"
        );
    }
    assert_damage_is_known(&west);

    ok(&west, "repl verify west --repair");
    ok(&east, "dev up");
    mirror(&west, |it| it["state"] == "following");
    assert_eq!(west.json("repl verify west")["contents"], intact);
}

#[test]
fn snapshots_and_branches_may_be_deleted_while_a_mirror_is_verified() {
    let (east, west) = (System::up(), System::new());
    let runtime = tokio::runtime::Runtime::new().expect("it runs");
    let (listen, seen) = (free_address(), free_address());
    let relay = runtime.block_on(Relay::start(&Env::real(), &seen, &listen));
    let relay = relay.expect("it listens");
    let dir = west.path("data");
    west.write(
        "west.toml",
        format!("dir = {dir:?}\nlisten = {listen:?}\nadvertise = {seen:?}\n"),
    );
    let mut serve = west.command(["serve", "--config", "west.toml"]);
    serve.stdout(Stdio::null()).stderr(Stdio::null());
    let _serving = Serving(serve.spawn().expect("it runs"));
    west.connect(&listen);

    put(&east, "first");
    put(&east, "old");
    east.steps("branch create trial; put old trial:/branched; snapshot create / monday");
    let last = lsn(&east.steps("rm /old"));
    let create = format!("repl create mirror west --peer {} -y", address(&east));
    until("had the mirror the newest format", || {
        (west.run(create.split(' ')).code == 0).then_some(())
    });
    follows(&west, last);

    // The command lists the pins, and then repeats its read of `/first` until the relay lets it pass.
    let mark = b"firstfirst";
    relay.harm(Harm::Break, mark, u32::MAX);
    let mut verify =
        west.command("repl verify west --only contents --timeout 2m -o json".split(' '));
    verify.stdout(Stdio::piped()).stderr(Stdio::piped());
    let verifying = verify.spawn().expect("it runs");
    until("read `/first`", || (relay.harmed() > 0).then_some(()));
    let deleted = east.steps("branch delete trial; snapshot delete monday");
    follows(&west, lsn(&deleted));
    relay.harm(Harm::Break, mark, 0);

    let ended = verifying.wait_with_output().expect("it ends");
    assert!(ended.status.success(), "{ended:?}");
    let verified: Value = serde_json::from_slice(&ended.stdout).expect("JSON");
    assert_eq!(verified["contents"]["files"], 1);
    // The file of the branch is gone. The retention still keeps `/old`.
    let pinned = json!({ "files": 1, "bytes": 3 * 50_000, "unreadable": 0 });
    assert_eq!(verified["contents"]["pinned"], pinned);
}

#[test]
fn a_request_for_a_repair_names_an_earlier_one_that_has_not_ended() {
    let (source, mirror) = super::pair();
    source.steps("dev down");
    let warns = || {
        let asked = mirror.run("repl verify west --repair".split(' '));
        assert_eq!(asked.code, 0, "{}", asked.stderr);
        asked.stderr.contains("an earlier repair has not ended")
    };
    assert_eq!((warns(), warns()), (false, true));
}
