//! Tests LOG-U9: if a log unit has stamped LSNs beyond the end of the leader's log, the leader has an older journal. It
//! makes no more cuts, and says why.

use crate::world::mesh::Mesh;
use crate::world::{Process, Unit, end, linear_end, next_cut, refused_as, start, subscribe};
use dfs_env::Env;
use dfs_env::sim::SimWorld;
use dfs_rpc::caller::Caller;
use dfs_rpc::roles::Sequencer;
use dfs_sequencer::SequencerRole;
use dfs_wire::{Code, v1};
use futures::StreamExt;
use std::time::Duration;

fn hello(process: &Process, last_lsn: u64) -> v1::UnitHello {
    let (unit_id, nonce) = process.units[0].clone();
    v1::UnitHello {
        unit_id,
        nonce,
        node: Some(process.owner),
        ends: vec![end(1, 9)],
        last_stamp: Some(v1::Stamp {
            lsn: last_lsn,
            cut_seq: 1,
            raft_index: 8,
        }),
        ..Default::default()
    }
}

#[test]
fn a_leader_stops_when_a_unit_knows_a_later_end() {
    SimWorld::run(1, |world| async move {
        let (env, role) = start(&world, 1, 1).await;
        let process = Process::join(&env, &role, 1, &[11]).await;
        let unit = process.unit(0, vec![]).await;
        process.open_lane(1).await.expect("the unit lives");
        let (_, mut events) = subscribe(&role).await;
        unit.durable(vec![end(1, 5)], 0).await;
        assert_eq!(next_cut(&mut events).await.lanes[0].to_idx, 5);

        // In the normal case, the last stamp is that of the last LSN.
        let unit = Unit::converse(&role, hello(&process, 5)).await;
        let mut unit = unit.expect("the log knows what it has stamped");
        assert_eq!(next_cut(&mut events).await.lanes[0].to_idx, 9);
        assert_eq!(linear_end(&env, &role).await.next_lsn, 10);

        // The journal was restored from an older copy. It ends at 9, but 10 was stamped.
        let refused = Unit::converse(&role, hello(&process, 10)).await;
        let why = refused.as_ref().err().map(ToString::to_string);
        assert!(
            why.is_some_and(|why| why.contains("it ends at LSN 9, but unit 1 has stamped LSN 10"))
        );
        refused_as(refused.map(|_| ()), Code::LogWentBack);
        let linearizable = true;
        refused_as(
            role.end(
                Caller::own(),
                v1::EndRequest {
                    linearizable,
                    witness: None,
                },
            )
            .await,
            Code::LogWentBack,
        );
        refused_as(process.open_lane(2).await, Code::LogWentBack);
        // The leader disconnects its listeners, and makes no more cuts.
        while let Some(order) = unit.orders.next().await {
            if order.is_err() {
                break;
            }
        }
        let ends = events.next().await;
        assert!(ends.is_none_or(|event| event.is_err()), "no cut follows");
        let status = role.status().await.expect("a status");
        assert!(status.next_lsn == 10 && status.halted.contains("unit 1 has stamped LSN 10"));
    });
}

/// Another voter may lead by now, and the unit may have stamped its cuts.
#[test]
fn a_leader_that_is_cut_off_does_not_stop_at_a_later_end() {
    SimWorld::run(3, |world| async move {
        let (env, mesh) = (world.node("judge"), Mesh::start(&world).await);
        let leader = mesh.leader(&env).await;
        let process = mesh.join(&env, leader, 1, &[11]).await;
        let (_, role) = mesh.role(leader);
        mesh.cut_off(leader);
        let refused = Unit::converse(&role, hello(&process, 10)).await;
        refused_as(refused.map(|_| ()), Code::Unavailable);
        assert_eq!(role.status().await.expect("a status").halted, "");
    });
}

/// The unit does not say Hello again, so the leader has to remember what it has seen.
#[test]
fn a_leader_of_several_voters_stops_although_the_first_confirmation_fails() {
    SimWorld::run(3, |world| async move {
        let (env, mesh) = (world.node("judge"), Mesh::start(&world).await);
        let leader = mesh.leader(&env).await;
        let process = mesh.join(&env, leader, 1, &[11]).await;
        let (_, role) = mesh.role(leader);
        mesh.cut_off(leader);
        let said = Unit::converse(&role, hello(&process, 10));
        let _ = env.timeout(Duration::from_millis(100), said).await;
        mesh.heal();
        env.sleep(Duration::from_secs(1)).await;
        let halted = role.status().await.expect("a status").halted;
        assert!(halted.contains("has stamped LSN 10"), "{halted}");
    });
}

/// Tells the sequencer that the process has followed a run which is not in the log, and waits for its judgement.
async fn report(env: &Env, role: &SequencerRole, process: &Process) {
    let run = v1::ReportRun {
        number: 99,
        mark: 1,
    };
    let op = Some(v1::admin_request::Op::ReportRun(run));
    let caller = Caller::member(process.owner.node_id);
    let reported = role.administer(&caller, v1::AdminRequest { op });
    reported.await.expect("it leads");
    env.sleep(Duration::from_secs(3)).await;
}

/// Units may need minutes to open after a power cut, so their absence proves nothing.
#[test]
fn one_member_that_followed_a_copy_is_named_and_stops_nothing() {
    SimWorld::run(2, |world| async move {
        let (env, role) = start(&world, 1, 1).await;
        let one = Process::join(&env, &role, 1, &[11, 12]).await;
        for _ in 0..3 {
            report(&env, &role, &one).await;
        }
        assert!(
            role.leads(),
            "it has all units, and may be wrong all the same"
        );
        let two = Process::join(&env, &role, 2, &[21]).await;
        two.keep_beating();
        for _ in 0..3 {
            report(&env, &role, &one).await;
        }
        let status = role.status().await.expect("it answers");
        let strays = status.strays.iter().map(|stray| (stray.node_id, stray.run));
        assert!(strays.eq([(one.owner.node_id, 99)]), "{:?}", status.strays);
        assert!(role.leads() && status.halted.is_empty());
        let _unit = two.unit(0, vec![]).await;
        two.open_lane(1).await.expect("the other unit is enough");
    });
}

#[test]
fn a_run_that_all_units_have_followed_stops_a_sequencer_that_lacks_it() {
    SimWorld::run(3, |world| async move {
        let (env, role) = start(&world, 1, 1).await;
        let one = Process::join(&env, &role, 1, &[11]).await;
        let two = Process::join(&env, &role, 2, &[21]).await;
        for process in [&one, &two] {
            assert!(role.leads());
            report(&env, &role, process).await;
        }
        refused_as(one.open_lane(2).await.map(|_| ()), Code::LogWentBack);
        let status = role.status().await.expect("it answers");
        assert!(status.units_hold_more && status.halted.contains("run 99"));
    });
}

/// During a network fault, processes may find a copy of the system.
#[test]
fn a_sequencer_that_a_unit_has_followed_is_never_stopped_by_reports() {
    SimWorld::run(4, |world| async move {
        let (env, role) = start(&world, 1, 1).await;
        let one = Process::join(&env, &role, 1, &[11]).await;
        let two = Process::join(&env, &role, 2, &[21]).await;
        drop(one.unit(0, vec![]).await);
        for process in [&one, &two, &one] {
            report(&env, &role, process).await;
        }
        assert!(role.leads());
        assert_eq!(role.status().await.expect("it answers").strays.len(), 2);
    });
}
