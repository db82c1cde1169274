//! Tests that a client which runs for long stores its extents in sessions that end (FOLD-S1).

use std::time::Duration;

use dfs_fs::{Address, AppendOptions, Fs, Part, WriteOptions};
use futures::stream::{self, StreamExt};

use crate::fake::{Cluster, LEASE_US};

const HOUR: Duration = Duration::from_secs(3600);

/// Writes a file whose source pauses before its end, and returns the session of its extent.
async fn upload(cluster: &Cluster, fs: &Fs, pause: Duration) -> u64 {
    let env = fs.env().clone();
    let source = stream::once(async move {
        env.sleep(pause).await;
        Ok(Part::Bytes(vec![7; 100_000].into()))
    });
    let at = Address::new("/f").unwrap();
    let written = fs.write(&at, source.boxed(), WriteOptions::default());
    written.await.unwrap();
    let mut session = 0;
    cluster.state.lock().namespace.falsify(b"f", |content| {
        session = content.extents[0].extent.unwrap().session;
    });
    session
}

/// Returns how many sessions are still renewed: each three times in a lease.
async fn renewed(cluster: &Cluster, fs: &Fs) -> u64 {
    let before = cluster.state.lock().slots.kept;
    fs.env().sleep(Duration::from_micros(2 * LEASE_US)).await;
    let after = cluster.state.lock().slots.kept;
    (after - before + 3) / 6
}

#[tokio::test(start_paused = true)]
async fn uploads_get_a_new_session_every_hour_and_the_client_keeps_its_own() {
    let cluster = Cluster::new();
    let fs = cluster.fs().await;
    let own = upload(&cluster, &fs, Duration::ZERO).await;
    assert_eq!(fs.session().await.unwrap(), own);
    fs.env().sleep(HOUR).await;
    let first = upload(&cluster, &fs, Duration::ZERO).await;
    assert_ne!(first, own);
    assert_eq!(renewed(&cluster, &fs).await, 2);
    // An upload keeps its session beyond the hour.
    assert_eq!(upload(&cluster, &fs, HOUR).await, first);
    assert_eq!(renewed(&cluster, &fs).await, 1);
    assert!(upload(&cluster, &fs, Duration::ZERO).await > first);
    assert!(!fs.has_session_ended(own));
}

#[tokio::test(start_paused = true)]
async fn a_client_that_will_run_for_long_stores_nothing_in_its_own_session() {
    let cluster = Cluster::new();
    let fs = cluster.fs().await;
    fs.will_run_for_long();
    let first = upload(&cluster, &fs, Duration::ZERO).await;
    assert_ne!(first, fs.session().await.unwrap());
    cluster.state.lock().slots.open.remove(&first);
    fs.env().sleep(Duration::from_secs(3)).await;
    assert!(upload(&cluster, &fs, Duration::ZERO).await > first);
    fs.close().await.unwrap();
    assert!(cluster.state.lock().slots.open.is_empty());
}

#[tokio::test(start_paused = true)]
async fn the_session_of_an_abandoned_upload_ends_soon() {
    let cluster = Cluster::new();
    let (fs, minute) = (cluster.fs().await, HOUR / 60);
    fs.will_run_for_long();
    let first = upload(&cluster, &fs, Duration::ZERO).await;
    fs.env().sleep(minute).await;
    assert_eq!(upload(&cluster, &fs, Duration::ZERO).await, first);

    let nowhere = Address::new("/f/below").unwrap();
    let source = stream::iter([Ok(Part::Bytes(vec![7; 100_000].into()))]);
    let refused = fs.write(&nowhere, source.boxed(), WriteOptions::default());
    refused.await.unwrap_err();
    // A running upload keeps its session open.
    assert_eq!(upload(&cluster, &fs, minute).await, first);
    assert_eq!(renewed(&cluster, &fs).await, 1);
    assert!(upload(&cluster, &fs, Duration::ZERO).await > first);
}

#[tokio::test(start_paused = true)]
async fn a_later_success_of_an_upload_does_not_hide_its_failed_part() {
    let cluster = Cluster::new();
    let fs = cluster.fs().await;
    fs.will_run_for_long();
    let parts = fs.clone().for_upload();
    let nowhere = Address::new("/missing/below").unwrap();
    let source = stream::iter([Ok(Part::Bytes(vec![7; 100_000].into()))]);
    let refused = parts.append(&nowhere, source.boxed(), AppendOptions::default());
    refused.await.unwrap_err();
    let first = upload(&cluster, &parts, Duration::ZERO).await;
    drop(parts);
    fs.env().sleep(HOUR / 60).await;
    assert!(upload(&cluster, &fs, Duration::ZERO).await > first);
}
