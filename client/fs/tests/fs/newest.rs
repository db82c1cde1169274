//! Tests that a client never gets an older state than one that it has seen.

use std::time::Duration;

use dfs_fs::{Address, Code, Consistency, Fs, FsConfig, When};
use dfs_wire::v1;

use crate::fake::{Cluster, Fate};

const BOUNDED: Consistency = Consistency::BoundedUs(60_000_000);

async fn after_some_changes(cluster: &std::sync::Arc<Cluster>, timeout: Duration) -> Fs {
    let config = FsConfig {
        timeout,
        ..FsConfig::default()
    };
    let fs = cluster.fs_with(config).await;
    for name in ["/a", "/b", "/c"] {
        let address = Address::new(name).unwrap();
        fs.mkdir(&address, None, false).await.unwrap();
    }
    fs
}

#[tokio::test(start_paused = true)]
async fn an_older_answer_is_counted_and_another_replica_asked() {
    for consistency in [Consistency::Linearizable, Consistency::AtLeast(1), BOUNDED] {
        let cluster = Cluster::new();
        let fs = after_some_changes(&cluster, Duration::from_secs(30)).await;
        let fs = fs.with_consistency(consistency);
        let newest = cluster.state.lock().namespace.lsn;
        cluster.state.lock().behind = [2, 0]; // the primary, which is asked first
        let root = Address::root(0);
        let read = fs.stat(&root, When::Head).await.unwrap();
        assert_eq!(read.lsn, newest, "{consistency:?}");
        let counted = fs.older_answers();
        assert!(counted > 0, "{consistency:?}");
        // The past is older by intent.
        cluster.state.lock().behind = [2; 2];
        fs.stat(&root, When::Lsn(1)).await.unwrap();
        assert_eq!(fs.older_answers(), counted);
    }
}

#[tokio::test(start_paused = true)]
async fn where_nobody_has_a_newer_state_only_a_read_that_may_be_stale_is_answered() {
    let cluster = Cluster::new();
    let fs = after_some_changes(&cluster, Duration::from_secs(3)).await;
    let newest = cluster.state.lock().namespace.lsn;
    cluster.state.lock().behind = [1; 2];
    let root = Address::root(0);
    let stale = fs.with_consistency(BOUNDED);
    let read = stale.stat(&root, When::Head).await.unwrap();
    assert_eq!(read.lsn, newest - 1);
    let refusal = fs.stat(&root, When::Head).await.unwrap_err();
    assert_eq!(refusal.code(), Code::Unavailable);
    assert!(
        refusal.get().why.contains("of an earlier answer"),
        "{refusal}"
    );
}

/// FOLD-S6. The session stays open, as if another client had got its id.
#[tokio::test(start_paused = true)]
async fn a_log_with_other_records_is_not_used_unless_it_was_promoted() {
    for is_promoted in [false, true] {
        let cluster = Cluster::new();
        cluster.state.lock().lists_primary = true; // so the client has only one stream
        let fs = after_some_changes(&cluster, Duration::from_secs(10)).await;
        let seen = cluster.state.lock().namespace.lsn;
        let (root, new) = (Address::root(0), Address::new("/new").unwrap());
        cluster.state.lock().later_us = 1000;
        cluster.fates(&[Fate::Break]);
        // The log is shorter, then longer, and at last its history begins after that record.
        for (lsn, floor) in [(seen - 1, 0), (seen + 1, 0), (seen + 1, seen + 1)] {
            cluster.state.lock().namespace.lsn = lsn;
            cluster.state.lock().floor = floor;
            fs.mkdir(&new, None, false).await.unwrap_err();
            assert_eq!(cluster.state.lock().namespace.lsn, lsn);
            let refusal = fs.stat(&root, When::Head).await.unwrap_err();
            assert_eq!(refusal.code(), Code::Unavailable);
        }
        cluster.state.lock().floor = 0;
        if is_promoted {
            cluster.state.lock().history.renewals.push(v1::Renewal {
                from_lsn: 1,
                log_time_us: 1000,
                ..v1::Renewal::default()
            });
        } else {
            cluster.state.lock().later_us = 0; // the newest disks are back
        }
        fs.mkdir(&new, None, false).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn requests_reach_a_cluster_that_has_become_a_mirror() {
    for stage in ["copying", "following", "promoted"] {
        let cluster = Cluster::new();
        let fs = after_some_changes(&cluster, Duration::from_secs(10)).await;
        cluster.state.lock().later_us = 1000;
        cluster.state.lock().namespace.lsn -= u64::from(stage == "copying");
        if stage == "promoted" {
            cluster.state.lock().history.renewals.push(v1::Renewal {
                from_lsn: 100,
                log_time_us: 1100,
                former_cluster_id: "source".into(),
                ..v1::Renewal::default()
            });
        } else {
            cluster.state.lock().history.mirror = Some(Default::default());
        }
        cluster.fates(&[Fate::Break, Fate::Refuse(Code::State)]);
        let new = Address::new("/new").unwrap();
        fs.mkdir(&new, None, false).await.unwrap_err();
        assert!(cluster.state.lock().fates.is_empty(), "{stage}");
    }
}

/// Returns a client whose only stream has broken, so its next request checks the log.
async fn with_broken_stream(cluster: &std::sync::Arc<Cluster>) -> Fs {
    cluster.state.lock().lists_primary = true;
    let fs = after_some_changes(cluster, Duration::from_secs(60)).await;
    cluster.state.lock().fate_of_reads = Some(Fate::Break);
    let (env, root, ms) = (&cluster.env, Address::root(0), Duration::from_millis);
    let stat = Box::pin(fs.stat(&root, When::Head));
    assert!(env.timeout(ms(1), stat).await.is_err());
    env.sleep(ms(10)).await;
    fs
}

/// FOLD-S6. The other requests get their answers even if the first one is dropped.
#[tokio::test(start_paused = true)]
async fn concurrent_requests_share_the_check_of_a_new_stream() {
    for is_first_dropped in [false, true] {
        let cluster = Cluster::new();
        let fs = with_broken_stream(&cluster).await;
        let (env, root, ms) = (&cluster.env, Address::root(0), Duration::from_millis);
        let stat = || Box::pin(fs.stat(&root, When::Head));

        cluster.state.lock().fate_of_reads = Some(Fate::Delay(100));
        let before = cluster.count("resolve");
        let mut first = stat();
        assert!(env.timeout(ms(10), &mut first).await.is_err());
        let mut others = Box::pin(futures::future::join_all((0..8).map(|_| stat())));
        assert!(env.timeout(ms(10), &mut others).await.is_err());
        if is_first_dropped {
            drop(first);
        }
        let answers = env.timeout(ms(500), others).await.unwrap();
        assert!(answers.iter().all(Result::is_ok));
        assert_eq!(cluster.count("resolve"), before + 1);
    }
}

#[tokio::test(start_paused = true)]
async fn a_check_without_an_answer_is_not_shared_for_long() {
    let cluster = Cluster::new();
    let fs = with_broken_stream(&cluster).await;
    let (env, root, ms) = (&cluster.env, Address::root(0), Duration::from_millis);
    let stat = || Box::pin(fs.stat(&root, When::Head));

    cluster.state.lock().fate_of_reads = Some(Fate::Drop);
    let mut unanswered = stat();
    assert!(env.timeout(ms(10), &mut unanswered).await.is_err());
    cluster.state.lock().fate_of_reads = None;
    env.sleep(ms(5000)).await;
    env.timeout(ms(100), stat()).await.unwrap().unwrap();
}
