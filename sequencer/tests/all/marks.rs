//! Tests the marks that distinguish the runs of a system from those of its copies.

use dfs_env::Disk;
use dfs_env::sim::SimWorld;
use dfs_rpc::roles::Sequencer;
use dfs_sequencer::{NoPeers, SequencerConfig, SequencerRole};
use std::sync::Arc;
use std::time::Duration;

/// Starts and stops the system, and returns its marks.
async fn run(world: &SimWorld, node: &str, disk: Arc<dyn Disk>) -> Vec<u64> {
    let env = world.node(node);
    let config = SequencerConfig::single("", 1, 1);
    let group = env.group("sequencer");
    let role = SequencerRole::start_on(group, disk, config, Arc::new(NoPeers)).await;
    let role = role.expect("it starts");
    while !role.leads() {
        env.sleep(Duration::from_millis(5)).await;
    }
    let lineage = role.status().await.expect("always").lineage;
    role.stop().await;
    lineage.map(|lineage| lineage.marks).unwrap_or_default()
}

#[test]
fn a_copy_that_is_started_has_another_mark() {
    SimWorld::run(1, |world| async move {
        let original = world.disk("original", "sequencer-1");
        let first = run(&world, "original", original.open_disk()).await;
        assert_eq!(first.len(), 1, "also the first run has a mark");
        let copy = original.copy(2);
        let second = run(&world, "original", original.open_disk()).await;
        let of_copy = run(&world, "copy", copy.open_disk()).await;
        assert_eq!((second.len(), of_copy.len()), (2, 2));
        assert_eq!((second[0], of_copy[0]), (first[0], first[0]));
        assert_ne!(second[1], of_copy[1]);
    });
}
