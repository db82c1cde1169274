//! Tests that transfers which share a narrow link arrive, and cross it once (EXTENTS-P1).

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use dfs_env::Env;
use dfs_extents::ExtentsConfig;
use dfs_wire::v1;
use futures::future::try_join_all;

use crate::fake::{Cluster, Fault, bytes};
use crate::storing::{load, store};

const MIB: usize = 1 << 20;
const TEN_MBIT: u64 = 1_250_000;

/// The way to all units. Transfers take turns on it.
#[derive(Default)]
pub(crate) struct Link {
    /// 0: it takes no time.
    bytes_per_s: AtomicU64,
    busy: tokio::sync::Mutex<()>,
}

impl Link {
    pub(crate) async fn carry(&self, bytes: usize) {
        let rate = self.bytes_per_s.load(Ordering::SeqCst);
        if let Some(us) = (bytes as u64 * 1_000_000).checked_div(rate) {
            let _turn = self.busy.lock().await;
            Env::real().sleep(Duration::from_micros(us)).await;
        }
    }
}

fn narrow(cluster: &Cluster) {
    let link = &cluster.units[&1].link;
    link.bytes_per_s.store(TEN_MBIT, Ordering::SeqCst);
}

/// Returns the result and the seconds.
async fn timed<T>(work: impl Future<Output = T>) -> (T, f64) {
    let begun = Env::real().now();
    (work.await, (Env::real().now() - begun).as_secs_f64())
}

#[tokio::test(start_paused = true)]
async fn files_cross_a_narrow_link_at_its_rate() {
    for (files, length) in [(1, 24 * MIB), (128, 200_000)] {
        let cluster = Cluster::new(&[&[1, 2, 3]]);
        let (extents, content) = (cluster.extents(ExtentsConfig::default()), bytes(length));
        narrow(&cluster);
        let least = (files * length) as f64 / TEN_MBIT as f64;
        let stores = (0..files).map(|_| store(&extents, &content, MIB));
        let (stored, took) = timed(try_join_all(stores)).await;
        let stored = stored.unwrap();
        assert!(took < 3.3 * least, "{files} files: {took} s for {least} s");
        let (loaded, took) = timed(try_join_all(stored.iter().map(|it| load(&extents, it)))).await;
        assert!(loaded.unwrap().iter().all(|it| *it == content));
        assert!(took < 1.5 * least, "{files} files: {took} s for {least} s");
    }
}

/// Stores one extent. Returns the time in which a new client reads it over a narrow link, as a multiple of the least.
async fn read_alone(cluster: &Arc<Cluster>, fault: (u64, Fault)) -> f64 {
    let (client, content) = (|| cluster.extents(ExtentsConfig::default()), bytes(4 * MIB));
    let stored = store(&client(), &content, MIB).await.unwrap();
    cluster.set(fault.0, fault.1);
    narrow(cluster);
    let (loaded, took) = timed(load(&client(), &stored)).await;
    assert!(loaded.unwrap() == content);
    took * TEN_MBIT as f64 / content.len() as f64
}

#[tokio::test(start_paused = true)]
async fn a_single_extent_crosses_a_narrow_link_once() {
    let faults = (1..=3).map(|unit| (unit, Fault::Hangs));
    for fault in faults.chain([(1, Fault::None)]) {
        let times = read_alone(&Cluster::new(&[&[1, 2, 3]]), fault).await;
        assert!(times < 1.4, "{fault:?}: {times}");
    }
    let encoded = Cluster::with(&[&[1, 2, 3, 4, 5]], v1::Redundancy::by_name("rs-3-2").ok());
    let times = read_alone(&encoded, (1, Fault::None)).await;
    assert!(times < 1.1, "{times}");
}

#[tokio::test(start_paused = true)]
async fn shards_that_wait_for_their_turn_are_not_late() {
    let cluster = Cluster::with(&[&[1, 2, 3, 4, 5]], v1::Redundancy::by_name("rs-3-2").ok());
    let (client, content) = (|| cluster.extents(ExtentsConfig::default()), bytes(3 * MIB));
    let (writer, reader) = (client(), client());
    let stored = try_join_all((0..4).map(|_| store(&writer, &content, MIB))).await;
    let stored = stored.unwrap();
    narrow(&cluster);
    let (loaded, took) = timed(try_join_all(stored.iter().map(|it| load(&reader, it)))).await;
    assert!(loaded.unwrap().iter().all(|it| *it == content));
    let times = took * TEN_MBIT as f64 / (4 * content.len()) as f64;
    assert!(times < 1.05, "{times}");
}

#[tokio::test(start_paused = true)]
async fn a_unit_whose_load_was_cancelled_serves_if_the_faster_one_fails() {
    for unit in [1, 2] {
        let damaged = (unit, Fault::FlipsBit(8 * 2 * MIB));
        let times = read_alone(&Cluster::new(&[&[1, 2]]), damaged).await;
        assert!(times < 1.9, "unit {unit}: {times}");
    }
}

#[tokio::test(start_paused = true)]
async fn stores_that_wait_for_a_silent_unit_leave_it_together() {
    for (files, length) in [(6, 3 * MIB), (40, 400_000)] {
        let cluster = Cluster::new(&[&[1], &[2]]);
        cluster.set(1, Fault::Hangs);
        let (extents, content) = (cluster.extents(ExtentsConfig::default()), bytes(length));
        let stores = (0..files).map(|_| store(&extents, &content, MIB));
        let (stored, took) = timed(try_join_all(stores)).await;
        assert!(stored.is_ok() && took < 11.0, "{files} files: {took} s");
    }
}

/// Ctrl-Z stops a client, and so does a reader such as `less`.
#[tokio::test(start_paused = true)]
async fn transfers_go_on_after_a_long_pause_of_the_client() {
    let cluster = Cluster::new(&[&[1]]);
    let (extents, content) = (cluster.extents(ExtentsConfig::default()), bytes(MIB));
    // The requests from before the pause are never answered.
    let pause = async || {
        cluster.set(1, Fault::Hangs);
        Env::real().sleep(Duration::from_millis(10)).await;
        tokio::time::advance(Duration::from_secs(100)).await;
        cluster.set(1, Fault::None);
    };
    let ((), stored) = tokio::join!(pause(), store(&extents, &content, MIB));
    let stored = stored.unwrap();
    let ((), loaded) = tokio::join!(pause(), load(&extents, &stored));
    assert!(loaded.unwrap() == content);
}

#[tokio::test(start_paused = true)]
async fn long_extents_still_share_the_syncs_of_a_slow_disk() {
    let cluster = Cluster::new(&[&[1]]);
    let sync = Duration::from_secs(4);
    cluster.set_times(sync..sync, (0, Duration::ZERO));
    let extents = cluster.extents(ExtentsConfig::default());
    let (stored, took) = timed(store(&extents, &bytes(32 * MIB), MIB)).await;
    assert!(stored.is_ok() && took < 9.0, "{took} s");
}

#[tokio::test(start_paused = true)]
async fn a_wide_link_is_used_after_the_first_answers() {
    let cluster = Cluster::new(&[&[1]]);
    let answer = Duration::from_millis(100);
    cluster.set_times(answer..answer, (0, Duration::ZERO));
    let (extents, content) = (cluster.extents(ExtentsConfig::default()), bytes(250_000));
    let of_next_session = extents.with_placer(cluster);
    for (extents, rounds) in [(extents, 2.0), (of_next_session, 1.0)] {
        let stores = (0..32).map(|_| store(&extents, &content, MIB));
        let (stored, took) = timed(try_join_all(stores)).await;
        assert!(stored.is_ok() && took < 0.11 * rounds, "{took} s");
    }
}
