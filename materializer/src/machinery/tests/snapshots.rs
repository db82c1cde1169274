//! A snapshot and the log after it give the same state as the log from LSN 1, despite damage, crashes and trims
//! (FOLD-X2, LOG.md §8).
use super::shelf::{self, Shelf};
use super::*;
use crate::view::dump;
use dfs_log::SharedLog;
use std::time::Duration;

pub(super) fn cluster(world: &SimWorld, every_records: u64) -> (Cluster, Shelf) {
    let shelf = Shelf::default();
    let mut cluster = Cluster::new(world);
    cluster.units = Some(Arc::new(shelf.clone()));
    cluster.snapshots = SnapshotPolicy {
        every_records,
        every_bytes: 0,
    };
    cluster.set_units(vec![shelf::unit()]);
    (cluster, shelf)
}

impl Client {
    pub(super) async fn snapshot(&mut self) -> Result<v1::SnapshotMade, Refusal> {
        let taken = self
            .ask(request(Op::TakeSnapshot(v1::TakeSnapshot::default())))
            .await?;
        match taken.body {
            Some(Body::Snapshot(made)) => Ok(made),
            other => panic!("{other:?}"),
        }
    }

    /// Does what a few clients may do: makes, replaces, moves and removes files.
    pub(super) async fn busy(&mut self, world: &SimWorld, first_seq: u64, count: u64) {
        for seq in first_seq..first_seq + count {
            let name = format!("f{}", world.below(20));
            let op = match world.below(4) {
                0 => remove(&name),
                1 => rename(&name, &format!("f{}", world.below(20))),
                _ => commit(&name, b"some bytes", v1::CommitMode::Replace),
            };
            let _refused = self.mutate(0, seq, op).await;
        }
    }

    async fn digest_at(&mut self, at_lsn: u64) -> Result<v1::DigestAnswer, Refusal> {
        let digest = v1::DigestRequest { at_lsn };
        match self.ask(request(Op::Digest(digest))).await?.body {
            Some(Body::Digest(digest)) => Ok(digest),
            other => panic!("{other:?}"),
        }
    }
}

/// The snapshots are taken at random moments. Then the log is trimmed to the older one, and a replica with an empty
/// store begins from it.
#[test]
fn a_snapshot_and_its_tail_are_the_log_from_its_beginning() {
    for seed in 500..508 {
        SimWorld::run(seed, |world| async move {
            let (mut cluster, _shelf) = cluster(&world, 0);
            let first = cluster.start(1).await;
            first.is("primary").await;
            let kept = Arc::new(MemoryView::new());
            let second = cluster.start_with(2, kept.clone()).await;
            let mut client = first.client().await;
            client.open_session(7).await;
            let mut lsns = Vec::new();
            for round in 0..3 {
                client.busy(&world, 1 + round * 100, world.below(60)).await;
                lsns.push(client.snapshot().await.unwrap().lsn);
            }
            client.busy(&world, 1000, world.below(60)).await;
            assert!(lsns.is_sorted() && lsns[0] > 0);
            let history = cluster.log.history().await.unwrap();
            let known: Vec<u64> = history.snapshots.iter().map(|row| row.lsn).collect();
            assert_eq!(known, lsns[1..]);
            let whole = client.digest_at(first.digest().await.0).await.unwrap();
            cluster.log.trim(lsns[1]);

            let wiped = Arc::new(MemoryView::new());
            let third = cluster.start_with(3, wiped.clone()).await;
            let (lsn, digest) = first.digest().await;
            for node in [&second, &third] {
                node.applied(lsn).await;
            }
            let same = |view: &MemoryView| (view.snapshot().stamp, dump(&view.snapshot()));
            assert_eq!(same(&wiped), same(&kept));
            assert_eq!(kept.snapshot().stamp.digest, digest);
            // The digest of the past is now proved from a snapshot, because the log before both snapshots is trimmed.
            let again = third.client().await.digest_at(whole.lsn).await.unwrap();
            assert_eq!((again.digest, again.refolded), (whole.digest, true));
            let before = client.digest_at(lsns[1] - 1).await.unwrap_err();
            assert_eq!(before.code(), Code::Trimmed);
        });
    }
}

#[test]
fn the_primary_takes_snapshots_by_itself() {
    SimWorld::run(520, |world| async move {
        let (mut cluster, shelf) = cluster(&world, 40);
        let node = cluster.start(1).await;
        node.is("primary").await;
        let mut client = node.client().await;
        client.open_session(7).await;
        for round in 0..6 {
            client.busy(&world, 1 + round * 100, 100).await;
            node.env.sleep(Duration::from_millis(500)).await; // the node has a turn every 100 ms
        }
        let status = node.role.status().await.unwrap();
        assert_eq!(status.snapshot_lsns.len(), 2);
        assert!(shelf.count() >= 6, "three snapshots with their lists");
        let sessions = status.sessions;
        assert_eq!(sessions, 1, "those of snapshots are closed");
        let known = cluster.log.history().await.unwrap().snapshots;
        let known: Vec<u64> = known.iter().map(|row| row.lsn).collect();
        assert_eq!(known, status.snapshot_lsns);
    });
}

#[test]
fn a_damaged_snapshot_is_passed_over_for_the_older_one_and_the_log() {
    SimWorld::run(521, |world| async move {
        let (mut cluster, shelf) = cluster(&world, 0);
        let first = cluster.start(1).await;
        first.is("primary").await;
        let mut client = first.client().await;
        client.open_session(7).await;
        let mut rows = Vec::new();
        for round in 0..2 {
            client.busy(&world, 1 + round * 100, 30).await;
            client.snapshot().await.unwrap();
            let newest = first.role.status().await.unwrap().snapshot_lsns;
            rows.push(newest.last().copied().unwrap());
        }
        let taken = taken_of(&cluster).await;
        shelf.damage(&taken[1].extents[0].extent.unwrap());
        cluster.log.trim(rows[0]);
        let (lsn, digest) = first.digest().await;
        let second = cluster.start(2).await;
        second.applied(lsn).await;
        assert!(second.digest().await.1 == digest || second.digest().await.0 > lsn);

        // Both snapshots are damaged, one of them in its list. The trimmed records are not available any more.
        shelf.damage(&taken[0].extents.last().unwrap().extent.unwrap());
        let refused = cluster.try_start(3).await.err().unwrap();
        assert_eq!(refused.code(), Code::Lost, "{refused}");
        // As long as the log goes back to LSN 1, it is folded.
        cluster.log.trim(1);
        let third = cluster.start(3).await;
        third.applied(lsn).await;
    });
}

/// Returns the snapshots that the log contains.
async fn taken_of(cluster: &Cluster) -> Vec<v1::SnapshotTaken> {
    let end = cluster.log.end(true).await.unwrap().next_lsn;
    let mut follower = cluster.log.follow(1, Default::default()).await.unwrap();
    let (mut found, mut seen) = (Vec::new(), 0);
    while seen + 1 < end {
        for event in follower.next().await.unwrap().events {
            let dfs_log::Event::Frame(at) = event else {
                continue;
            };
            seen = at.last_lsn();
            for record in at.frame.records().unwrap() {
                let record: v1::Record = prost::Message::decode(record).unwrap();
                found.extend(record.mutations.into_iter().filter_map(|m| match m.kind {
                    Some(v1::mutation::Kind::SnapshotTaken(taken)) => Some(taken),
                    _ => None,
                }));
            }
        }
    }
    found
}

/// The primary crashes when half of a snapshot is stored. That half has no effect, and the next owner takes its own
/// snapshot.
#[test]
fn a_crash_in_the_middle_leaves_nothing_that_counts() {
    SimWorld::run(522, |world| async move {
        let (mut cluster, shelf) = cluster(&world, 0);
        let first = cluster.start(1).await;
        first.is("primary").await;
        let second = cluster.start(2).await;
        first.env.sleep(Duration::from_secs(1)).await; // the second becomes a replica
        let mut client = first.client().await;
        client.open_session(7).await;
        client.busy(&world, 1, 30).await;
        *shelf.hangs_after.lock() = Some(1); // the snapshot is stored, but not its list
        client
            .send(vec![request(Op::TakeSnapshot(v1::TakeSnapshot::default()))])
            .await;
        first.env.sleep(Duration::from_secs(1)).await;
        assert_eq!(shelf.count(), 1);
        world.crash("node 1");
        cluster.set_gone(1, true);
        *shelf.hangs_after.lock() = None;
        second.is("primary").await;
        assert!(second.role.status().await.unwrap().snapshot_lsns.is_empty());
        let made = second.client().await.snapshot().await.unwrap();
        let history = cluster.log.history().await.unwrap();
        assert_eq!(history.snapshots.last().map(|row| row.lsn), Some(made.lsn));
    });
}

/// A replica that was away while the log was trimmed begins again from a snapshot.
#[test]
fn a_replica_behind_trim_begins_anew() {
    SimWorld::run(523, |world| async move {
        let (mut cluster, _shelf) = cluster(&world, 0);
        let first = cluster.start(1).await;
        first.is("primary").await;
        let view = Arc::new(MemoryView::new());
        let second = cluster.start_with(2, view.clone()).await;
        second.applied(1).await;
        world.crash("node 2");
        let mut client = first.client().await;
        client.open_session(7).await;
        for round in 0..2 {
            client.busy(&world, 1 + round * 100, 30).await;
            client.snapshot().await.unwrap();
        }
        let oldest = cluster.log.history().await.unwrap().snapshots[0].lsn;
        cluster.log.trim(oldest);
        assert!(view.snapshot().stamp.lsn < oldest);
        let behind = cluster.start_with(2, view.clone()).await;
        assert_eq!(behind.role.failed().await.code(), Code::Trimmed);
        behind.role.stop().await;
        let again = cluster.start_with(2, view).await;
        again.applied(first.digest().await.0).await;
        assert_eq!(again.digest().await, first.digest().await);
    });
}

/// Both logs have records at the same LSNs, and the records of the second log were ordered later.
#[test]
fn a_state_from_before_the_log_was_promoted_begins_anew() {
    SimWorld::run(525, |world| async move {
        let view = Arc::new(MemoryView::new());
        let mut before = Cluster::new(&world);
        let node = before.start_with(1, view.clone()).await;
        node.is("primary").await;
        let mut client = node.client().await;
        client.open_session(7).await;
        client.busy(&world, 1, 30).await;
        world.crash("node 1");
        node.role.stop().await;

        let mut after = Cluster::new(&world);
        let first = after.start(2).await;
        first.is("primary").await;
        let mut client = first.client().await;
        client.open_session(7).await;
        client.busy(&world, 1, 40).await;
        let log_time_us = world.node("log").wall_us();
        let from_lsn = view.snapshot().stamp.lsn;
        after.log.renew(v1::Renewal {
            from_lsn: from_lsn + 1,
            log_time_us,
            ..v1::Renewal::default()
        });
        first.env.sleep(Duration::from_secs(60)).await;
        assert!(
            first.role.status().await.is_ok(),
            "its own state is of this log"
        );
        after.log.renew(v1::Renewal {
            from_lsn,
            log_time_us: 1 + view.snapshot().stamp.log_time_us,
            ..v1::Renewal::default()
        });
        let old = after.start_with(3, view.clone()).await;
        assert_eq!(old.role.failed().await.code(), Code::Trimmed);
        old.role.stop().await;
        let again = after.start_with(3, view).await;
        again.applied(first.digest().await.0).await;
        assert_eq!(again.digest().await, first.digest().await);
    });
}

#[test]
fn without_units_a_snapshot_is_refused() {
    SimWorld::run(524, |world| async move {
        let node = Cluster::new(&world).start(1).await;
        node.is("primary").await;
        let refused = node.client().await.snapshot().await.unwrap_err();
        assert_eq!(refused.code(), Code::State);
    });
}

/// There are no files to restore in such a group, and a new snapshot replaces the lost one.
#[test]
fn a_group_with_nothing_but_a_snapshot_is_told_apart() {
    SimWorld::run(740, |world| async move {
        let (mut cluster, _shelf) = cluster(&world, 0);
        let node = cluster.start(1).await;
        node.is("primary").await;
        let mut client = node.client().await;
        client.open_session(7).await;
        client.snapshot().await.unwrap();
        let dead = v1::UnitRef {
            live: false,
            state: v1::UnitState::Dead as i32,
            ..shelf::unit()
        };
        cluster.set_units(vec![dead]);
        node.env.sleep(Duration::from_secs(10)).await;
        let status = node.role.status().await.unwrap();
        assert!(!status.snapshot_groups.is_empty(), "{status:?}");
        assert!(status.past_groups.is_empty());
        for group in &status.snapshot_groups {
            assert!(!status.empty_groups.contains(group));
        }
    });
}

/// Otherwise the next lost materializer would take the whole tree with it.
#[test]
fn snapshots_whose_units_are_lost_are_replaced() {
    SimWorld::run(741, |world| async move {
        let (mut cluster, _shelf) = cluster(&world, 0);
        let node = cluster.start(1).await;
        node.is("primary").await;
        let mut client = node.client().await;
        client.snapshot().await.unwrap();
        let last = client.snapshot().await.unwrap().lsn;
        let dead = v1::UnitRef {
            live: false,
            state: v1::UnitState::Dead as i32,
            ..shelf::unit()
        };
        let other = v1::UnitRef {
            unit_id: dead.unit_id + 1,
            ..shelf::unit()
        };
        cluster.set_units(vec![dead, other]);
        let mut known = Vec::new();
        for _ in 0..2 {
            node.env.sleep(Duration::from_secs(20)).await;
            let rows = cluster.log.history().await.unwrap().snapshots;
            known.push(Vec::from_iter(rows.iter().map(|row| row.lsn)));
        }
        assert!(known[0].len() == 2 && known[0][0] > last, "{known:?}");
        assert_eq!(known[0], known[1], "two new ones are enough");
    });
}
