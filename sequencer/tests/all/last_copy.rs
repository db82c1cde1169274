//! Tests that a unit with the last copy of any data cannot be removed unless the request names the data that would be
//! lost.

use crate::world::mesh::{Mesh, VOTERS};
use crate::world::{Process, end, next_cut, refused_as, start, subscribe};
use dfs_env::Env;
use dfs_env::sim::SimWorld;
use dfs_rpc::caller::Caller;
use dfs_rpc::roles::Sequencer;
use dfs_sequencer::SequencerRole;
use dfs_wire::v1::UnitState;
use dfs_wire::v1::admin_answer::Answer;
use dfs_wire::v1::admin_request::Op;
use dfs_wire::{Code, Refusal, v1};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

const MS: fn(u64) -> Duration = Duration::from_millis;

async fn lose(role: &SequencerRole, unit_id: u64, give_up: &str) -> Result<String, Refusal> {
    let asked = v1::RemoveUnitRequest {
        unit_id,
        lost: true,
        give_up: give_up.into(),
    };
    Ok(role.remove_unit(Caller::own(), asked).await?.given_up)
}

async fn units(role: &SequencerRole) -> Vec<v1::UnitRef> {
    let status = role.status().await.expect("it answers");
    status.members.expect("members").units
}

async fn states(role: &SequencerRole) -> Vec<UnitState> {
    units(role).await.iter().map(v1::UnitRef::state).collect()
}

async fn loss(role: &SequencerRole, unit_id: u64) -> v1::Loss {
    let op = Some(Op::UnitLoss(v1::UnitLossRequest { unit_id }));
    let answer = role
        .administer(Caller::own(), v1::AdminRequest { op })
        .await;
    match answer.expect("it leads").answer {
        Some(Answer::UnitLoss(loss)) => loss,
        other => panic!("{other:?}"),
    }
}

/// Expects that nothing would be lost, but that the unit has to stay for another reason.
fn nothing_but(told: &str) -> v1::Loss {
    v1::Loss {
        told: told.into(),
        obstacle: told.into(),
        advice: "Drain it, and wait until it is drained: dfsctl node drain unit/1".into(),
        ..v1::Loss::default()
    }
}

/// Three of six units have an old range of the log, and are stopped.
#[test]
fn units_that_alone_have_a_range_of_the_log_stay() {
    SimWorld::run(11, |world| async move {
        let (env, role) = start(&world, 3, 2).await;
        let process = Process::join(&env, &role, 1, &[11, 12, 13, 14, 15, 16]).await;
        process.keep_beating();
        let mut all = Vec::new();
        for position in 0..6 {
            all.push(process.unit(position, vec![]).await);
        }
        process.open_lane(1).await.expect("six live");
        let (_, mut events) = subscribe(&role).await;
        all[0].durable(vec![end(1, 4)], 0).await;
        all[1].durable(vec![end(1, 4)], 0).await;
        let cut = next_cut(&mut events).await;
        for unit in &all {
            unit.durable(vec![], cut.cut_seq).await;
        }
        env.sleep(MS(10)).await;
        let told = role.status().await.expect("it leads").stripes.remove(0);
        assert_eq!(told.reach(), v1::StripeReach::Readable);
        assert_eq!(
            (told.holders, told.live_holders),
            (vec![1, 2, 3], vec![1, 2, 3])
        );
        let drained_first =
            "it has 1 open stripe, and 0 closed stripes that others have to copy first";
        assert_eq!(loss(&role, 1).await, nothing_but(drained_first));

        let others = all.split_off(3);
        drop(all);
        env.sleep(MS(10)).await;
        let told = role.status().await.expect("it leads").stripes.remove(0);
        assert_eq!(
            (told.reach(), told.awaited),
            (v1::StripeReach::Away, vec![1, 2, 3])
        );
        for unit in 1..=3 {
            let refused = lose(&role, unit, "").await.expect_err("the last copy");
            let text = refused.to_string();
            assert_eq!(refused.code(), Code::State);
            assert!(
                text.contains("LSNs 1 to 4") && text.contains("lsn:1-4"),
                "{text}"
            );
            for way in ["Start a unit that has a copy, too", "node remove --help"] {
                assert!(refused.get().advice.contains(way), "{refused:?}");
            }
            refused_as(lose(&role, unit, "lsn:1-3").await, Code::State);
        }
        // The refused removals must not leave any unit marked as leaving.
        assert_eq!(states(&role).await, [UnitState::Active; 6]);
        assert_eq!(loss(&role, 2).await.name, "lsn:1-4");
        // A unit returns. Because of its copy, the others can be removed.
        let back = process.unit(0, vec![]).await;
        back.durable(vec![], cut.cut_seq).await;
        let whole = v1::Durable {
            whole_stripes: vec![1],
            stamped_through: cut.cut_seq,
            ..v1::Durable::default()
        };
        back.report(whole).await;
        env.sleep(MS(10)).await;
        assert_eq!(lose(&role, 2, "").await, Ok(String::new()));
        drop(back);
        env.sleep(MS(10)).await;
        assert_eq!(lose(&role, 1, "lsn:1-4").await, Ok("lsn:1-4".into()));
        assert_eq!(lose(&role, 1, "").await, Ok(String::new()), "asked again");
        drop(others);
    });
}

/// Returns the beat of a primary that knows one file on these units. Only live Active units count as holders.
fn judged(members: &v1::Members, holders: &[u64]) -> v1::Beat {
    let counted = members.units.iter();
    let counted = counted.filter(|unit| unit.live && unit.state() == UnitState::Active);
    let counted: BTreeSet<u64> = counted.map(|unit| unit.unit_id).collect();
    let is_only = |unit: &u64| {
        let mut others = holders.iter().filter(|other| *other != unit);
        !others.any(|other| counted.contains(other))
    };
    let last = holders.iter().copied().filter(is_only);
    let last_copies = last.map(|unit_id| v1::LastCopies {
        unit_id,
        extents: 1,
        bytes: 9,
    });
    v1::Beat {
        wall_us: 1,
        last_copies: last_copies.collect(),
        last_copies_index: members.raft_index,
        ..v1::Beat::default()
    }
}

/// Starts a sequencer, two units with the same file, and the primary that knows the file.
async fn with_a_file(world: &SimWorld) -> (Env, Arc<SequencerRole>, Process) {
    let (env, role) = start(world, 1, 1).await;
    let process = Process::join(&env, &role, 1, &[11, 12]).await;
    process.keep_beating();
    let primary = Process::join_as(&env, &role, 2, &["materializer"]).await;
    primary.keep_telling(|members| judged(members, &[1, 2]));
    env.sleep(MS(600)).await;
    (env, role, process)
}

#[test]
fn a_file_stays_on_the_last_unit_that_has_it() {
    SimWorld::run(20, |world| async move {
        let (env, role, process) = with_a_file(&world).await;
        // Both units are away, so neither counts as a holder for the other.
        for unit in [1, 2] {
            let refused = lose(&role, unit, "").await.expect_err("the last copy");
            let expected = "no other unit has 1 extent of files, 9 bytes";
            assert!(refused.to_string().contains(expected), "{refused}");
            let fsck = "dfsctl fsck --unreadable";
            assert!(refused.get().advice.contains(fsck), "{refused:?}");
        }
        assert_eq!(states(&role).await, [UnitState::Active; 2]);
        let other = process.unit(1, vec![]).await;
        lose(&role, 1, "")
            .await
            .expect("unit 2 is there and has it");
        drop(other);
        env.sleep(MS(10)).await;
        refused_as(lose(&role, 2, "").await, Code::State);
        let given_up = lose(&role, 2, "extents:1").await;
        assert_eq!(given_up, Ok("extents:1".into()), "said by its name");
    });
}

/// Each unit is live while the other is checked, and away when it is removed.
#[test]
fn two_removals_at_once_do_not_count_on_each_other() {
    let mut removed = 0;
    for seed in 20..60 {
        removed += SimWorld::run(seed, |world| async move {
            let (env, role, process) = with_a_file(&world).await;
            let two = process.unit(1, vec![]).await;
            let first = lose(&role, 1, "");
            let second = async {
                env.sleep(Duration::from_micros(world.below(300_000))).await;
                drop(two);
                let one = process.try_unit(0, vec![]).await;
                env.sleep(MS(1)).await;
                let done = lose(&role, 2, "").await;
                drop(one);
                done
            };
            let (first, second) = futures::join!(first, second);
            assert!(first.is_err() || second.is_err(), "both are gone");
            usize::from(first.is_ok() || second.is_ok())
        });
    }
    assert!(removed > 0, "none was ever removed");
}

/// The unit's stripes stay open. A drain that an operator requests in the meantime stays in force.
#[test]
fn a_refused_removal_leaves_no_trace() {
    SimWorld::run(21, |world| async move {
        let (env, role) = start(&world, 3, 2).await;
        let process = Process::join(&env, &role, 1, &[11, 12, 13, 14, 15, 16]).await;
        process.keep_beating();
        let mut units = Vec::new();
        for position in 0..6 {
            units.push(process.unit(position, vec![]).await);
        }
        process.open_lane(1).await.expect("six live");
        let primary = Process::join_as(&env, &role, 2, &["materializer"]).await;
        primary.keep_telling(|members| judged(members, &[1]));
        env.sleep(MS(2_000)).await;
        drop(units.remove(0));
        env.sleep(MS(10)).await;
        refused_as(lose(&role, 1, "").await, Code::State);
        env.sleep(MS(1_000)).await;
        let stripes = role.status().await.expect("it leads").stripes;
        assert_eq!((stripes.len(), stripes[0].closed), (1, false));
        assert_eq!(states(&role).await, [UnitState::Active; 6]);

        let drain = async {
            env.sleep(MS(500)).await;
            let (unit_id, undo) = (1, false);
            let asked = v1::DrainUnitRequest {
                unit_id,
                undo,
                ..v1::DrainUnitRequest::default()
            };
            role.drain_unit(Caller::own(), asked)
                .await
                .expect("five others")
        };
        let (refused, told) = futures::join!(lose(&role, 1, ""), drain);
        refused_as(refused, Code::State);
        assert_eq!(told.state(), UnitState::Draining);
        assert_eq!(states(&role).await[0], UnitState::Draining);
    });
}

/// The next leader does not know of the removal, and nothing has to be undone.
#[test]
fn a_removal_ends_with_its_leader() {
    for seed in 0..10 {
        SimWorld::run(seed, |world| async move {
            let (env, mesh) = (world.node("judge"), Mesh::start(&world).await);
            let leader = mesh.leader(&env).await;
            let process = mesh.join(&env, leader, 1, &[11]).await;
            let (leader_env, role) = mesh.role(leader);
            let primary = Process::join_as(&leader_env, &role, 2, &["materializer"]).await;
            primary.keep_beating();
            drop(process);
            env.sleep(MS(600)).await;
            let others = VOTERS.into_iter().find(|voter| *voter != leader);
            let to = others.expect("three");
            let moved = async {
                env.sleep(Duration::from_micros(world.below(1_000_000)))
                    .await;
                let op = Some(Op::MoveLeadership(v1::MoveLeadership { to }));
                role.administer(Caller::own(), v1::AdminRequest { op })
                    .await
                    .expect("it lives");
                mesh.leader_of(&env, &[to]).await
            };
            let (refused, next) = futures::join!(lose(&role, 1, ""), moved);
            assert!(refused.expect_err("another one leads").is_retryable());
            let (_, next) = mesh.role(next);
            assert_eq!(states(&next).await, [UnitState::Active]);
            let given_up = lose(&next, 1, "extents:unknown").await;
            assert_eq!(given_up, Ok("extents:unknown".into()));
        });
    }
}

/// A new primary that is still comparing has not judged the extents yet, but will do so soon.
#[test]
fn a_removal_waits_for_a_primary_that_is_comparing() {
    SimWorld::run(22, |world| async move {
        let (env, role) = start(&world, 1, 1).await;
        drop(Process::join(&env, &role, 1, &[11]).await);
        let primary = Process::join_as(&env, &role, 2, &["materializer"]).await;
        let ready = env.now() + MS(6_000);
        let clock = env.clone();
        primary.keep_telling(move |members| match clock.now() < ready {
            true => v1::Beat::default(),
            false => judged(members, &[]),
        });
        env.sleep(MS(600)).await;
        assert_eq!(lose(&role, 1, "").await, Ok(String::new()));
    });
}

/// The only materializer is away.
#[test]
fn what_nobody_has_judged_is_not_given_up() {
    SimWorld::run(31, |world| async move {
        let (env, role) = start(&world, 1, 1).await;
        drop(Process::join(&env, &role, 1, &[11]).await);
        drop(Process::join_as(&env, &role, 2, &["materializer"]).await);
        env.sleep(MS(600)).await;
        let refused = lose(&role, 1, "").await.expect_err("nobody knows");
        assert!(refused.to_string().contains("extents:unknown"), "{refused}");
        let told = loss(&role, 1).await;
        assert_eq!(
            (told.unjudged, told.name.as_str()),
            (true, "extents:unknown")
        );
        lose(&role, 1, "extents:unknown")
            .await
            .expect("said by its name");
    });
}
