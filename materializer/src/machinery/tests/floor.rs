//! The floor of retention: reads below it are refused with the oldest available time, and older data is deleted
//! (FOLD-B3, FOLD-X3).
use super::*;
use crate::state;
use crate::view::{Keyspace, Read, STAMP_KEY};
use dfs_wire::v1::view::View as Wanted;
use std::time::Duration;

const MINUTE: Duration = Duration::from_secs(60);

/// Replaces one file every second, and returns (LSN, log time) of each version.
async fn overwritten(client: &mut Client, env: &Env, times: u64) -> Vec<(u64, u64)> {
    overwritten_from(client, env, 1, times).await
}

async fn overwritten_from(client: &mut Client, env: &Env, seq: u64, times: u64) -> Vec<(u64, u64)> {
    let mut versions = Vec::new();
    for seq in seq..seq + times {
        let replace = commit("f", b"bytes", v1::CommitMode::Replace);
        let done = client.mutate(0, seq, replace).await.unwrap();
        versions.push((done.lsn, done.log_time_us));
        env.sleep(Duration::from_secs(1)).await;
    }
    versions
}

fn superseded(view: &MemoryView) -> usize {
    let snapshot = view.snapshot();
    let rows = snapshot.scan(Keyspace::History, &[], STAMP_KEY);
    rows.count()
}

/// Returns the settings of a cluster that deletes older data.
fn minute() -> v1::Settings {
    v1::Settings {
        retention_us: MINUTE.as_micros() as u64,
        ..settings()
    }
}

#[test]
fn below_the_floor_every_read_is_refused_and_above_it_none() {
    SimWorld::run(700, |world| async move {
        let mut cluster = Cluster::new(&world);
        cluster.settings = minute();
        let node = cluster.start(1).await;
        node.is("primary").await;
        let mut client = node.client().await;
        client.open_session(7).await;
        let versions = overwritten(&mut client, &node.env, 200).await;
        let status = node.role.status().await.unwrap();
        let (floor, floor_us) = (status.floor_lsn, status.floor_log_time_us);
        let kept_us = status.log_time_us - floor_us;
        assert!((60_000_000..63_000_000).contains(&kept_us), "{kept_us} µs");
        for (lsn, log_time_us) in &versions {
            for wanted in [Wanted::AtLsn(*lsn), Wanted::AtTimeUs(*log_time_us)] {
                let read = client.stat("f", Some(wanted)).await;
                let listed = client.names("", Some(wanted)).await;
                if *lsn >= floor {
                    assert_eq!((read.unwrap().lsn, listed.unwrap().len()), (*lsn, 1));
                    continue;
                }
                for refused in [read.unwrap_err(), listed.unwrap_err()] {
                    let said = refused.get();
                    let oldest = (said.lsn, said.log_time_us);
                    assert_eq!(refused.code(), Code::Trimmed);
                    assert_eq!(oldest, (floor, floor_us), "{refused}");
                }
            }
        }
        let resolve = v1::ResolveRequest {
            view: Some(v1::View {
                view: Some(Wanted::AgoUs(120_000_000)),
            }),
        };
        let refused = client.ask(request(Op::Resolve(resolve))).await;
        assert_eq!(code(&refused), Some(Code::Trimmed));
    });
}

/// FOLD-B3: if a source was read below the floor, the copy is refused completely, and is never partly void.
#[test]
fn a_copy_from_below_the_floor_is_refused() {
    SimWorld::run(701, |world| async move {
        let mut cluster = Cluster::new(&world);
        cluster.settings = minute();
        let node = cluster.start(1).await;
        node.is("primary").await;
        let mut client = node.client().await;
        client.open_session(7).await;
        let versions = overwritten(&mut client, &node.env, 100).await;
        let copy = |lsn| {
            v1::mutate::Op::Copy(v1::Copy {
                from: Some(at("f")),
                from_view: Some(v1::View {
                    view: Some(Wanted::AtLsn(lsn)),
                }),
                to: Some(at("g")),
                mode: v1::CommitMode::Replace as i32,
                attr: None,
                keep_time: false,
            })
        };
        let refused = client.mutate(0, 200, copy(versions[0].0)).await;
        assert_eq!(code(&refused), Some(Code::Trimmed));
        client.mutate(0, 201, copy(versions[80].0)).await.unwrap();
    });
}

/// The store of every replica stops growing, and the remaining versions can be read as before.
#[test]
fn superseded_rows_go_with_the_floor_by_time_and_by_bytes() {
    let by_bytes = v1::Settings {
        retention_bytes: 32 << 10,
        ..settings()
    };
    for made_with in [minute(), by_bytes] {
        SimWorld::run(702, |world| async move {
            let mut cluster = Cluster::new(&world);
            cluster.settings = made_with;
            let (one, two) = (Arc::new(MemoryView::new()), Arc::new(MemoryView::new()));
            let first = cluster.start_with(1, one.clone()).await;
            first.is("primary").await;
            let second = cluster.start_with(2, two.clone()).await;
            let mut client = first.client().await;
            client.open_session(7).await;
            let versions = overwritten(&mut client, &first.env, 400).await;
            first.env.sleep(Duration::from_secs(5)).await;
            second.applied(versions[399].0).await;
            let status = first.role.status().await.unwrap();
            let floor = status.floor_lsn;
            assert_eq!(second.role.status().await.unwrap().floor_lsn, floor);
            let kept = versions.iter().filter(|(lsn, _)| *lsn >= floor).count();
            assert!((20..200).contains(&kept), "{kept} versions are kept");
            for view in [&one, &two] {
                // The rows of the file and of its directory: the row at the floor, and the rows after it.
                let rows = superseded(view);
                assert!(rows <= 2 * kept + 2, "{rows} rows for {kept} versions");
                let control = view.snapshot();
                let rows = control.scan(Keyspace::Control, &[], STAMP_KEY).count();
                assert!(rows < 5 * kept + 50, "{rows} rows of control");
            }
            // The floor continues to move, even if nothing else is written.
            let from = versions.len() - kept + 10;
            for (lsn, log_time_us) in &versions[from..] {
                for wanted in [Wanted::AtLsn(*lsn), Wanted::AtTimeUs(*log_time_us)] {
                    assert_eq!(client.stat("f", Some(wanted)).await.unwrap().lsn, *lsn);
                }
            }
        });
    }
}

/// FOLD-C2: if a planner's own clock is behind, it deletes nothing that is too young according to this clock.
#[test]
fn the_floor_waits_for_both_clocks() {
    SimWorld::run(703, |world| async move {
        let mut cluster = Cluster::new(&world);
        cluster.settings = minute();
        world.set_clock_offset_us("node 1", -100_000_000);
        let node = cluster.start(1).await;
        node.is("primary").await;
        let mut client = node.client().await;
        client.open_session(7).await;
        overwritten(&mut client, &node.env, 150).await;
        assert_eq!(node.role.status().await.unwrap().floor_lsn, 0);
        overwritten_from(&mut client, &node.env, 151, 50).await;
        assert!(node.role.status().await.unwrap().floor_lsn > 0);
        let view = cluster.start(2).await;
        view.applied(1).await;
        let snapshot = view.role.status().await.unwrap();
        assert!(snapshot.floor_lsn > 0, "a fact of the log: {snapshot:?}");
    });
}

#[test]
fn without_retention_nothing_is_let_go_of() {
    SimWorld::run(704, |world| async move {
        let mut cluster = Cluster::new(&world);
        let view = Arc::new(MemoryView::new());
        let node = cluster.start_with(1, view.clone()).await;
        node.is("primary").await;
        let mut client = node.client().await;
        client.open_session(7).await;
        let versions = overwritten(&mut client, &node.env, 100).await;
        assert_eq!(state::floor(&view.snapshot()).unwrap(), 0);
        assert!(superseded(&view) >= versions.len() - 1);
    });
}

/// FOLD-C3: log time and the node's own clock agree that ten days have passed, but no process has run during these
/// days.
#[test]
fn a_clock_that_jumps_lets_go_of_nothing_until_a_person_confirms_it() {
    const TEN_DAYS_US: i64 = 10 * 86_400_000_000;
    SimWorld::run(705, |world| async move {
        let mut cluster = Cluster::new(&world);
        cluster.settings = v1::Settings {
            retention_us: 60 * MINUTE.as_micros() as u64,
            ..settings()
        };
        let view = Arc::new(MemoryView::new());
        let node = cluster.start_with(1, view.clone()).await;
        node.is("primary").await;
        let mut client = node.client().await;
        client.open_session(7).await;
        let versions = overwritten(&mut client, &node.env, 100).await;
        for name in ["log", "node 1"] {
            world.set_clock_offset_us(name, TEN_DAYS_US);
        }
        overwritten_from(&mut client, &node.env, 101, 10).await;
        assert_eq!(node.role.status().await.unwrap().floor_lsn, 0);
        // The second start must not treat the jump that the first start saw as time that has passed.
        for nonce in [8, 9] {
            let node = cluster.start_with(1, view.clone()).await;
            node.is("primary").await;
            client = node.client().await;
            client.open_session(nonce).await;
            overwritten(&mut client, &node.env, 10).await;
            let status = node.role.status().await.unwrap();
            assert_eq!(status.floor_lsn, 0, "start {nonce}");
            assert!(status.expiry_held_us > TEN_DAYS_US as u64 - 1, "{status:?}");
            for (lsn, _) in &versions {
                let read = client.stat("f", Some(Wanted::AtLsn(*lsn))).await;
                assert_eq!(read.unwrap().lsn, *lsn);
            }
        }
        let confirm = || request(Op::ConfirmTime(v1::ConfirmTime {}));
        client.ask(confirm()).await.unwrap();
        client.env.sleep(Duration::from_secs(5)).await;
        let (last, _) = versions[99];
        assert!(state::floor(&view.snapshot()).unwrap() >= last);
        let again = client.ask(confirm()).await;
        assert_eq!(code(&again), Some(Code::State));
    });
}

/// FOLD-C1: an archive can restore only the times before its last record.
#[test]
fn an_idle_log_gets_a_record_after_an_hour() {
    SimWorld::run(706, |world| async move {
        let view = Arc::new(MemoryView::new());
        let mut cluster = Cluster::new(&world);
        let node = cluster.start_with(1, view.clone()).await;
        node.is("primary").await;
        node.env.sleep(10 * MINUTE).await;
        let before = view.snapshot().stamp.lsn;
        node.env.sleep(60 * MINUTE).await;
        assert_eq!(
            view.snapshot().stamp.lsn,
            before + 2,
            "a tick and the expiry time"
        );
    });
}
