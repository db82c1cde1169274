//! Tests that voters find each other after their addresses have changed.

use crate::world::mesh::{Mesh, VOTERS, config, directory};
use dfs_env::Env;
use dfs_env::sim::SimWorld;
use dfs_rpc::roles::Sequencer;
use dfs_sequencer::SequencerConfig;
use std::time::Duration;

/// Returns the configuration of a voter whose directory knows its id. It has only addresses.
fn at(voter: u64, network: &str, order: [u64; 3]) -> SequencerConfig {
    let address = |voter: u64| format!("{network}-{voter}:1");
    let mut config = config(voter);
    config.joining(voter);
    config.address = address(voter);
    config.places = order.map(address).into();
    config
}

async fn start_all(mesh: &Mesh, network: &str, order: [u64; 3]) {
    let places = VOTERS.map(|voter| (format!("{network}-{voter}:1"), voter));
    mesh.place(places);
    for voter in VOTERS {
        let (dir, config) = (directory(voter), at(voter, network, order));
        let started = mesh.start_in(&dir, config).await;
        started.expect("it starts");
    }
}

/// Waits until the membership has the new addresses.
async fn told_addresses(env: &Env, mesh: &Mesh, network: &str) {
    let expected = VOTERS.map(|voter| format!("{network}-{voter}:1"));
    for _ in 0..400 {
        let leader = mesh.leader(env).await;
        let status = mesh.role(leader).1.status().await.expect("always");
        if status.voter_addresses == expected {
            return;
        }
        env.sleep(Duration::from_millis(25)).await;
    }
    panic!("the group does not learn the addresses of {network}");
}

#[test]
fn a_group_whose_addresses_all_changed_elects_a_leader() {
    for seed in 0..10 {
        SimWorld::run(seed, |world| async move {
            let (env, mesh) = (world.node("judge"), Mesh::start(&world).await);
            mesh.leader(&env).await;
            for (network, order) in [("new", [1, 2, 3]), ("newer", [3, 1, 2])] {
                VOTERS.into_iter().for_each(|voter| mesh.power_loss(voter));
                start_all(&mesh, network, order).await;
                let begun = env.now();
                mesh.leader(&env).await;
                let took = env.now() - begun;
                assert!(took < Duration::from_secs(5), "seed {seed}: {took:?}");
                told_addresses(&env, &mesh, network).await;
            }
        });
    }
}

/// Each voter answers at the former address of another one.
#[test]
fn voters_that_exchanged_their_addresses_find_each_other() {
    SimWorld::run(1, |world| async move {
        let (env, mesh) = (world.node("judge"), Mesh::start(&world).await);
        mesh.leader(&env).await;
        VOTERS.into_iter().for_each(|voter| mesh.power_loss(voter));
        start_all(&mesh, "host", VOTERS).await;
        told_addresses(&env, &mesh, "host").await;
        VOTERS.into_iter().for_each(|voter| mesh.power_loss(voter));
        let address = |voter: u64| format!("host-{}:1", voter % 3 + 1);
        mesh.place(VOTERS.map(|voter| (address(voter), voter)));
        for voter in VOTERS {
            let mut config = at(voter, "host", VOTERS);
            config.address = address(voter);
            let started = mesh.start_in(&directory(voter), config).await;
            started.expect("it starts");
        }
        mesh.leader(&env).await;
    });
}

#[test]
fn a_founder_that_is_still_alone_names_all_founders() {
    SimWorld::run(1, |world| async move {
        let mesh = Mesh::empty(&world);
        mesh.start_in(&directory(1), config(1))
            .await
            .expect("it starts");
        let status = mesh.role(1).1.status().await.expect("always");
        assert_eq!((status.voter_addresses.len(), status.voters_index), (3, 0));
    });
}
