//! Tests how long commands wait for a leader.
#![allow(clippy::unwrap_used, reason = "tests")]
use super::{gather, gather_from_leader, losses};
use async_trait::async_trait;
use dfs_env::Env;
use dfs_env::sim::SimWorld;
use dfs_rpc::caller::Caller;
use dfs_rpc::connector::NodeConnector;
use dfs_rpc::roles::{Answers, Requests, Sequencer};
use dfs_rpc::serve::SharedRoles;
use dfs_wire::v1::admin_answer::Answer;
use dfs_wire::v1::admin_request::Op;
use dfs_wire::{Code, Refusal, v1};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

const HERE: &str = "a:1";
/// How long the leader looks for the loss of one unit.
const LOSS_TOOK: Duration = Duration::from_secs(1);

/// A voter that follows until an election is over.
struct Voter {
    env: Env,
    elected_at: Instant,
    /// Voters of its group; the others do not answer.
    voters: u64,
}

fn not_asked<T>() -> Result<T, Refusal> {
    Err(Refusal::new(
        Code::Unavailable,
        "sequencer",
        "not asked here",
    ))
}

#[async_trait]
impl Sequencer for Voter {
    async fn status(&self) -> Result<v1::SequencerStatusAnswer, Refusal> {
        let leads = self.env.now() >= self.elected_at;
        Ok(v1::SequencerStatusAnswer {
            role: if leads { "leader" } else { "follower" }.into(),
            ..Default::default()
        })
    }

    async fn administer(
        &self,
        _: &Caller,
        request: v1::AdminRequest,
    ) -> Result<v1::AdminAnswer, Refusal> {
        if let Some(Op::UnitLoss(_)) = request.op {
            self.env.sleep(LOSS_TOOK).await;
            let answer = Some(Answer::UnitLoss(v1::Loss::default()));
            return Ok(v1::AdminAnswer { answer });
        }
        let voter = |id: u64| v1::GroupMember {
            id,
            address: if id == 1 { HERE.into() } else { String::new() },
            is_voter: true,
            ..Default::default()
        };
        let group = v1::GroupStatus {
            group: (1..=self.voters).map(voter).collect(),
            ..Default::default()
        };
        let answer = Some(Answer::GroupStatus(group));
        Ok(v1::AdminAnswer { answer })
    }

    async fn register(
        &self,
        _: &Caller,
        _: v1::RegisterRequest,
    ) -> Result<v1::Registered, Refusal> {
        not_asked()
    }

    async fn keep_alive(
        &self,
        _: &Caller,
        _: Requests<v1::Beat>,
    ) -> Result<Answers<v1::Members>, Refusal> {
        not_asked()
    }

    async fn open_lane(
        &self,
        _: &Caller,
        _: v1::OpenLaneRequest,
    ) -> Result<v1::LaneOpened, Refusal> {
        not_asked()
    }

    async fn move_lane(
        &self,
        _: &Caller,
        _: v1::MoveLaneRequest,
    ) -> Result<v1::LaneMoved, Refusal> {
        not_asked()
    }

    async fn unit(
        &self,
        _: &Caller,
        _: Requests<v1::UnitReport>,
    ) -> Result<Answers<v1::UnitOrder>, Refusal> {
        not_asked()
    }

    async fn subscribe(
        &self,
        _: &Caller,
        _: v1::SubscribeRequest,
    ) -> Result<Answers<v1::LogEvent>, Refusal> {
        not_asked()
    }

    async fn end(&self, _: &Caller, _: v1::EndRequest) -> Result<v1::EndAnswer, Refusal> {
        not_asked()
    }

    async fn history(&self, _: &Caller) -> Result<v1::HistoryAnswer, Refusal> {
        not_asked()
    }

    async fn change_history(
        &self,
        _: &Caller,
        _: v1::HistoryChange,
    ) -> Result<v1::HistoryAnswer, Refusal> {
        not_asked()
    }
}

/// Returns if a leader was found, and after how many tenths of a second.
fn found(voters: u64, elected_within: Duration) -> (bool, u128) {
    let (reply, mut tells) = tokio::sync::oneshot::channel();
    SimWorld::run(1, move |world| async move {
        let env = world.node("client");
        let begun = env.now();
        let roles = SharedRoles::default();
        roles.write().sequencer = Some(Arc::new(Voter {
            env: env.clone(),
            elected_at: begun + elected_within,
            voters,
        }));
        let connector = NodeConnector::new(env.clone(), roles, Vec::new());
        connector.answer_at(HERE);
        let seen = gather(&env, &connector).await.unwrap();
        let took = env.now() - begun;
        // A check before a removal waits longer, and never accepts the answer of a follower.
        let within = Duration::from_secs(10);
        let checked = gather_from_leader(&env, &connector, within).await;
        assert_eq!(checked.is_ok(), elected_within < within);
        reply.send((seen.is_led(), took.as_millis() / 100)).unwrap();
    });
    tells.try_recv().unwrap()
}

#[test]
fn an_election_on_slow_disks_is_waited_for_while_a_majority_answers() {
    let (is_led, tenths) = found(1, Duration::from_secs(4));
    assert!(is_led && (40..45).contains(&tenths), "{tenths}");
    // Two of three are away: they elect nobody.
    let (is_led, tenths) = found(3, Duration::from_secs(4));
    assert!(!is_led && tenths < 30, "{tenths}");
    let (is_led, _) = found(1, Duration::from_secs(60));
    assert!(!is_led);
}

#[test]
fn the_losses_of_all_units_are_asked_for_at_the_same_time() {
    let (reply, mut tells) = tokio::sync::oneshot::channel();
    SimWorld::run(1, move |world| async move {
        let env = world.node("client");
        let begun = env.now();
        let voter: Arc<dyn Sequencer> = Arc::new(Voter {
            env: env.clone(),
            elected_at: begun,
            voters: 1,
        });
        let unit = |unit_id| v1::UnitRef {
            unit_id,
            ..Default::default()
        };
        let units: Vec<v1::UnitRef> = (1..=100).map(unit).collect();
        let found = losses::ask(&env, &voter, &units).await;
        reply.send((found.len(), env.now() - begun)).unwrap();
    });
    let (found, took) = tells.try_recv().unwrap();
    assert_eq!(found, 100);
    assert!(took < LOSS_TOOK * 2, "{took:?}");
}
