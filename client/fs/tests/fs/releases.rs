//! Tests the release of held files.

use dfs_fs::MAIN_TREE;
use dfs_wire::limits::RELEASED_FILES_MAX;

use crate::fake::Cluster;

#[tokio::test(start_paused = true)]
async fn each_file_is_released_once_even_by_a_primary_that_knows_no_groups() {
    let inodes: Vec<u64> = (100..).take(2 * RELEASED_FILES_MAX + 1).collect();
    for (releases_only_first, records) in [(false, 3), (true, inodes.len() as u64)] {
        let cluster = Cluster::new();
        cluster.state.lock().namespace.releases_only_first = releases_only_first;
        let fs = cluster.fs().await;
        fs.release_all(MAIN_TREE, &inodes).await.unwrap();
        let mut state = cluster.state.lock();
        state.namespace.released.sort_unstable();
        assert_eq!(state.namespace.released, inodes);
        assert_eq!(state.namespace.mutations, records);
    }
}

#[tokio::test(start_paused = true)]
async fn a_release_in_the_background_outlasts_an_outage() {
    let cluster = Cluster::new();
    let fs = cluster.fs().await;
    let fs = fs.in_session(fs.session().await.unwrap());
    cluster.state.lock().silent = [true; 2];
    fs.release_later(MAIN_TREE, 100);
    fs.env().sleep(2 * fs.config().timeout).await;
    cluster.state.lock().silent = [false; 2];
    fs.env().sleep(2 * fs.config().timeout).await;
    assert_eq!(cluster.state.lock().namespace.released, [100]);
}

#[tokio::test(start_paused = true)]
async fn a_release_in_the_background_does_not_keep_a_dropped_client_alive() {
    let cluster = Cluster::new();
    let fs = cluster.fs().await;
    fs.session().await.unwrap();
    let outage = 2 * fs.config().timeout;
    cluster.state.lock().silent = [true; 2];
    fs.release_later(MAIN_TREE, 100);
    drop(fs);
    cluster.env.sleep(outage).await;
    let messages = cluster.state.lock().messages;
    cluster.state.lock().silent = [false; 2];
    cluster.env.sleep(outage).await;
    assert_eq!(cluster.state.lock().messages, messages);
}

#[tokio::test(start_paused = true)]
async fn a_release_in_the_background_is_sent_even_if_the_client_is_dropped() {
    let cluster = Cluster::new();
    let fs = cluster.fs().await;
    fs.session().await.unwrap();
    let timeout = fs.config().timeout;
    fs.release_later(MAIN_TREE, 100);
    drop(fs);
    cluster.env.sleep(timeout).await;
    assert_eq!(cluster.state.lock().namespace.released, [100]);
}
