//! Tests that a process finds the leading sequencer, even if it knows only other ones or one that is gone.
#![allow(clippy::unwrap_used, reason = "tests")]

use async_trait::async_trait;
use dfs_env::sim::SimWorld;
use dfs_env::{Env, Task};
use dfs_rpc::caller::Caller;
use dfs_rpc::connector::NodeConnector;
use dfs_rpc::leading::{Dial, Leading};
use dfs_rpc::roles::{Answers, Connector, Requests, Sequencer};
use dfs_rpc::serve::{SharedRoles, serve};
use dfs_wire::{Code, Refusal, v1};
use futures::StreamExt;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::sync::oneshot;

/// A group as all of its members describe it; the first one leads.
#[derive(Default)]
struct Group {
    cluster_id: &'static str,
    voters: Vec<String>,
    voters_index: u64,
    /// All of them follow: an election goes on.
    elects: bool,
    /// They answer nothing any more, and close no connection.
    silent: bool,
    round_trip: Duration,
    /// The address that answers without a delay.
    near: &'static str,
    /// How often it was asked for the end of the log.
    ends: u32,
    /// How often they were asked for their status.
    statuses: u32,
    /// The run of the system that answers at an address; the other voters are of the same system.
    marks: BTreeMap<String, Vec<u64>>,
}

#[derive(Clone, Default)]
struct Town {
    group: Arc<Mutex<Group>>,
}

struct Voter {
    town: Town,
    address: String,
}

impl Town {
    async fn delay(&self, address: &str, round_trips: u32) {
        let time = self.group.lock().round_trip * round_trips;
        let is_near = self.group.lock().near == address;
        if !time.is_zero() && !is_near {
            dfs_env::current().sleep(time).await;
        }
    }

    /// Replaces the group by these sequencers; all others are gone.
    fn becomes(&self, voters: &[&str]) {
        let mut group = self.group.lock();
        group.voters = voters.iter().map(|it| it.to_string()).collect();
        group.voters_index += 1;
    }
}

#[async_trait]
impl Dial for Town {
    async fn dial(&self, address: &str) -> Result<Arc<dyn Sequencer>, Refusal> {
        let voter = Voter {
            town: self.clone(),
            address: address.into(),
        };
        self.delay(address, 3).await;
        voter.here()?;
        Ok(Arc::new(voter))
    }

    fn hang_up(&self, _address: &str) {}
}

impl Voter {
    fn here(&self) -> Result<(), Refusal> {
        match self.town.group.lock().voters.contains(&self.address) {
            true => Ok(()),
            false => Err(unavailable("connection refused")),
        }
    }
}

fn unavailable(why: &str) -> Refusal {
    Refusal::new(Code::Unavailable, "sequencer", why)
}

#[async_trait]
impl Sequencer for Voter {
    async fn end(&self, _: &Caller, _: v1::EndRequest) -> Result<v1::EndAnswer, Refusal> {
        self.town.delay(&self.address, 1).await;
        self.here()?;
        self.town.group.lock().ends += 1;
        if self.town.group.lock().silent {
            return std::future::pending().await;
        }
        let voters_index = self.town.group.lock().voters_index;
        Ok(v1::EndAnswer {
            voters_index,
            ..Default::default()
        })
    }

    async fn status(&self) -> Result<v1::SequencerStatusAnswer, Refusal> {
        self.town.delay(&self.address, 1).await;
        self.here()?;
        let mut group = self.town.group.lock();
        group.statuses += 1;
        let leads = group.voters.first() == Some(&self.address) && !group.elects;
        let marks = group.marks.get(&self.address);
        let leads = leads || marks.is_some();
        Ok(v1::SequencerStatusAnswer {
            cluster_id: group.cluster_id.into(),
            lineage: marks.map(|marks| v1::Lineage {
                runs: marks.len() as u64,
                marks: marks.clone(),
            }),
            role: if leads { "leader" } else { "follower" }.into(),
            leader_address: group.voters.first().cloned().unwrap_or_default(),
            voter_addresses: group.voters.clone(),
            voters_index: group.voters_index,
            ..Default::default()
        })
    }

    async fn register(
        &self,
        _: &Caller,
        _: v1::RegisterRequest,
    ) -> Result<v1::Registered, Refusal> {
        Err(unavailable("not asked here"))
    }

    async fn keep_alive(
        &self,
        _: &Caller,
        _: Requests<v1::Beat>,
    ) -> Result<Answers<v1::Members>, Refusal> {
        Err(unavailable("not asked here"))
    }

    async fn open_lane(
        &self,
        _: &Caller,
        _: v1::OpenLaneRequest,
    ) -> Result<v1::LaneOpened, Refusal> {
        Err(unavailable("not asked here"))
    }

    async fn move_lane(
        &self,
        _: &Caller,
        _: v1::MoveLaneRequest,
    ) -> Result<v1::LaneMoved, Refusal> {
        Err(unavailable("not asked here"))
    }

    async fn unit(
        &self,
        _: &Caller,
        _: Requests<v1::UnitReport>,
    ) -> Result<Answers<v1::UnitOrder>, Refusal> {
        Err(unavailable("not asked here"))
    }

    async fn subscribe(
        &self,
        _: &Caller,
        _: v1::SubscribeRequest,
    ) -> Result<Answers<v1::LogEvent>, Refusal> {
        self.here().map(|()| futures::stream::pending().boxed())
    }

    async fn history(&self, _: &Caller) -> Result<v1::HistoryAnswer, Refusal> {
        self.here().map(|()| v1::HistoryAnswer::default())
    }

    async fn change_history(
        &self,
        _: &Caller,
        _: v1::HistoryChange,
    ) -> Result<v1::HistoryAnswer, Refusal> {
        Err(unavailable("not asked here"))
    }
}

/// Each change of the sequencers is known within a second, so that no configured address is needed later.
#[test]
fn all_that_were_configured_may_be_exchanged_within_seconds() {
    SimWorld::run(1, |world| async move {
        let (env, town, leading) = (world.node("client"), Town::default(), Leading::default());
        let configured = ["a:1".to_string()];
        town.becomes(&["a:1"]);
        for voters in [
            &["a:1", "b:1"][..],
            &["b:1"],
            &["b:1", "c:1", "d:1"],
            &["d:1", "e:1", "f:1"],
            &["f:1", "g:1", "h:1"],
        ] {
            let found = leading.find(&env, &town, &configured).await.unwrap();
            town.becomes(voters);
            env.sleep(Duration::from_secs(1)).await;
            let answered = found.history(Caller::own()).await;
            let again = leading.find(&env, &town, &configured).await;
            let led = again.unwrap().status().await.unwrap();
            assert_eq!(led.leader_address, voters[0], "{answered:?}");
        }
    });
}

#[test]
fn a_distant_leader_is_found_through_a_follower() {
    SimWorld::run(1, |world| async move {
        let (env, town, leading) = (world.node("client"), Town::default(), Leading::default());
        town.becomes(&["a:1", "b:1", "c:1"]);
        town.group.lock().round_trip = Duration::from_millis(600);
        let found = leading.find(&env, &town, &["b:1".into()]).await.unwrap();
        assert!(found.status().await.unwrap().is_of_leader());
        for _ in 0..5 {
            found.status().await.expect("a long link is no silence");
        }
    });
}

#[test]
fn a_distant_leader_is_found_beside_a_near_follower() {
    SimWorld::run(1, |world| async move {
        let (env, town, leading) = (world.node("client"), Town::default(), Leading::default());
        town.becomes(&["a:1", "b:1", "c:1"]);
        town.group.lock().round_trip = Duration::from_millis(150);
        town.group.lock().near = "b:1";
        let found = leading.find(&env, &town, &["b:1".into()]).await.unwrap();
        assert!(found.status().await.unwrap().is_of_leader());
    });
}

/// The question that finds a sequencer need not be repeated, unless its answer may have changed since.
#[test]
fn the_status_that_finds_a_sequencer_is_the_answer_to_the_first_question_for_it() {
    SimWorld::run(1, |world| async move {
        let (env, town) = (world.node("client"), Town::default());
        town.becomes(&["a:1"]);
        let find = async || {
            town.group.lock().statuses = 0;
            let (leading, configured) = (Leading::default(), ["a:1".to_string()]);
            leading.find(&env, &town, &configured).await.unwrap()
        };
        let asked = async |found: &Arc<dyn Sequencer>| {
            let status = found.status().await.unwrap();
            assert_eq!(status.leader_address, "a:1");
            town.group.lock().statuses
        };
        let found = find().await;
        assert_eq!((asked(&found).await, asked(&found).await), (1, 2));
        let found = find().await;
        found.history(Caller::own()).await.unwrap();
        assert_eq!(asked(&found).await, 2, "the call may have changed it");
        let found = find().await;
        env.sleep(Duration::from_millis(100)).await;
        assert_eq!(asked(&found).await, 2, "it is old");
    });
}

/// The remembered sequencer does not keep its users alive: neither the connection nor the watch lasts longer than the
/// callers.
#[test]
fn who_is_not_asked_any_more_is_let_go_of() {
    SimWorld::run(1, |world| async move {
        let (env, town, leading) = (world.node("client"), Town::default(), Leading::default());
        town.becomes(&["a:1"]);
        let found = leading.find(&env, &town, &["a:1".to_string()]).await;
        let found = found.unwrap();
        drop(leading);
        env.sleep(Duration::from_secs(1)).await;
        assert!(found.history(Caller::own()).await.is_ok());
        drop(found);
        env.sleep(Duration::from_secs(1)).await;
        assert_eq!(Arc::strong_count(&town.group), 1, "only the town's own");
    });
}

/// A stream that began at a follower stays there, also when that leads later: its silence is noticed too.
#[test]
fn a_follower_that_falls_silent_is_left() {
    SimWorld::run(1, |world| async move {
        let (env, town, leading) = (world.node("client"), Town::default(), Leading::default());
        town.becomes(&["a:1", "b:1", "c:1"]);
        town.group.lock().elects = true;
        let found = leading.find(&env, &town, &["a:1".into()]).await.unwrap();
        let request = v1::SubscribeRequest::default();
        let mut events = found.subscribe(Caller::own(), request).await.unwrap();
        let heard = env.timeout(Duration::from_secs(5), events.next()).await;
        assert!(heard.is_err(), "there is nothing to hear");
        town.group.lock().silent = true;
        let heard = env.timeout(Duration::from_secs(1), events.next()).await;
        assert!(matches!(heard, Ok(Some(Err(_)))), "{heard:?}");
    });
}

/// A hundred idle processes must not keep the leader busy. A caller that waits for the leader learns of its silence.
#[test]
fn a_leader_is_watched_closely_only_while_somebody_asks() {
    SimWorld::run(1, |world| async move {
        let (env, town, leading) = (world.node("client"), Town::default(), Leading::default());
        town.becomes(&["a:1", "b:1", "c:1"]);
        let found = leading.find(&env, &town, &["a:1".into()]).await.unwrap();
        let ends = || std::mem::take(&mut town.group.lock().ends);
        env.sleep(Duration::from_secs(10)).await;
        assert!((15..=21).contains(&ends()), "twice a second");
        for _ in 0..100 {
            found.history(Caller::own()).await.unwrap();
            env.sleep(Duration::from_millis(100)).await;
        }
        assert!(ends() >= 80, "ten times a second");
        env.sleep(Duration::from_secs(10)).await;
        town.group.lock().silent = true;
        let asked = found.end(Caller::own(), v1::EndRequest::default());
        let refused = env.timeout(Duration::from_millis(600), asked).await;
        assert!(matches!(refused, Ok(Err(_))), "{refused:?}");
    });
}

/// A copy of all data directories runs beside the original, under the same cluster id.
#[test]
fn a_copy_of_the_system_is_passed_over() {
    SimWorld::run(5, |world| async move {
        let (env, town, leading) = (world.node("client"), Town::default(), Leading::default());
        let both = ["original:1".to_string(), "copy:1".to_string()];
        let run = |marks: &[(&str, &[u64])]| {
            let mut group = town.group.lock();
            group.voters = marks.iter().map(|(at, _)| at.to_string()).collect();
            let marks = marks
                .iter()
                .map(|(at, marks)| (at.to_string(), marks.to_vec()));
            group.marks = marks.collect();
        };
        let find = async || {
            let found = leading.find(&env, &town, &both).await;
            // The sequencer that was found stops, so the next call searches again.
            let found = found.map(drop);
            town.group.lock().voters.clear();
            if let Ok(kept) = leading.find(&env, &town, &both).await {
                assert!(kept.history(Caller::own()).await.is_err());
            }
            found.map(|()| leading.run().mark)
        };
        run(&[("original:1", &[1, 2])]);
        assert_eq!(find().await.ok(), Some(2));
        // The original was not stopped: the copy, which was started later, is another system.
        run(&[("copy:1", &[1, 2, 8]), ("original:1", &[1, 2])]);
        assert_eq!(find().await.ok(), Some(2));
        run(&[("original:1", &[1, 2, 3])]);
        assert_eq!(find().await.ok(), Some(3));
        run(&[("copy:1", &[1, 2, 8])]);
        assert_eq!(
            find().await.map_err(|refusal| refusal.code()),
            Err(Code::Mismatch)
        );
    });
}

/// LOG-I10: the questions share a stream, but none gets the answer to an earlier one.
#[tokio::test]
async fn an_end_over_tcp_is_new_after_an_abandoned_question_and_after_a_refusal() {
    let (env, town, roles) = (Env::real(), Town::default(), SharedRoles::default());
    town.becomes(&["a"]);
    roles.write().sequencer = Some(town.dial("a").await.unwrap());
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    env.spawn("serve", serve(listener, roles, std::future::pending()));
    let connector = NodeConnector::new(env.clone(), SharedRoles::default(), Vec::new());
    let sequencer = connector.dial(&address).await.unwrap();
    let request = v1::EndRequest {
        linearizable: true,
        witness: None,
    };
    let end = || sequencer.end(Caller::own(), request);
    assert_eq!(end().await.unwrap().voters_index, 1);
    let mut abandoned = end();
    assert!(futures::poll!(&mut abandoned).is_pending());
    let arrived = async {
        while town.group.lock().ends < 2 {
            env.sleep(Duration::from_millis(1)).await;
        }
    };
    env.timeout(Duration::from_secs(10), arrived).await.unwrap();
    drop(abandoned);
    town.becomes(&["a"]);
    assert_eq!(end().await.unwrap().voters_index, 2);
    town.becomes(&["b"]);
    assert_eq!(end().await, Err(unavailable("connection refused")));
    town.becomes(&["a"]);
    assert_eq!(end().await.unwrap().voters_index, 4);
}

/// A process with the only sequencer of a cluster. It has not registered yet, so its handshake names no cluster.
struct Process {
    address: String,
    roles: SharedRoles,
    stop: oneshot::Sender<()>,
    serving: Task<()>,
}

impl Process {
    async fn start(address: &str, cluster_id: &'static str) -> Process {
        let listener = TcpListener::bind(address).await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let (town, roles) = (Town::default(), SharedRoles::default());
        town.becomes(&[&address]);
        town.group.lock().cluster_id = cluster_id;
        roles.write().sequencer = Some(town.dial(&address).await.unwrap());
        let (stop, stopped) = oneshot::channel();
        let serving = serve(listener, roles.clone(), async {
            stopped.await.unwrap_or_default()
        });
        let serving = Env::real().spawn("serve", async { serving.await.unwrap() });
        Process {
            address,
            roles,
            stop,
            serving,
        }
    }

    fn register(&self, cluster_id: &'static str) {
        self.roles.write().identity.cluster_id = cluster_id.into();
    }

    async fn replaced_by(self, cluster_id: &'static str) -> Process {
        drop(self.stop);
        let _ = self.serving.await;
        let next = Process::start(&self.address, cluster_id).await;
        next.register(cluster_id);
        next
    }

    fn client_of(&self, cluster_id: &'static str) -> Arc<NodeConnector> {
        let sequencers = vec![self.address.clone()];
        let connector = NodeConnector::new(Env::real(), SharedRoles::default(), sequencers);
        connector.identify(cluster_id.into(), 0, 0, "client");
        connector
    }
}

const ANY_PORT: &str = "127.0.0.1:0";

fn code<T>(result: Result<T, Refusal>) -> Option<Code> {
    result.err().map(|refusal| refusal.code())
}

#[tokio::test]
async fn a_sequencer_of_another_cluster_is_refused_before_its_process_has_registered() {
    let process = Process::start(ANY_PORT, "two").await;
    for (expected, refusal) in [("one", Some(Code::Mismatch)), ("two", None), ("", None)] {
        assert_eq!(code(process.client_of(expected).sequencer().await), refusal);
    }
}

#[tokio::test]
async fn a_connection_ends_when_its_process_joins_another_cluster() {
    let process = Process::start(ANY_PORT, "").await;
    let connector = process.client_of("one");
    let sequencer = connector.sequencer().await.unwrap();
    process.register("two");
    let end = sequencer.end(Caller::own(), v1::EndRequest::default());
    assert_eq!(code(end.await), Some(Code::Unavailable));
    assert_eq!(code(connector.sequencer().await), Some(Code::Mismatch));
}

#[tokio::test]
async fn a_socket_that_is_opened_again_does_not_reach_another_cluster() {
    for (expected, next) in [("one", "two"), ("", "two"), ("one", "one")] {
        let process = Process::start(ANY_PORT, "one").await;
        process.register("one");
        let connector = process.client_of(expected);
        let sequencer = connector.dial(&process.address).await.unwrap();
        let _next = process.replaced_by(next).await;
        let _ = sequencer.status().await; // this one may still use the closed socket
        assert_eq!(sequencer.status().await.is_ok(), next == "one");
    }
}

#[tokio::test]
async fn a_client_that_has_learned_its_cluster_refuses_members_of_another_cluster() {
    let own = Process::start(ANY_PORT, "one").await;
    let other = Process::start(ANY_PORT, "two").await;
    other.register("two");
    let (connector, refusal) = (own.client_of(""), Some(Code::Mismatch));
    connector.sequencer().await.unwrap();
    assert_eq!(code(connector.unit(1, &other.address).await), refusal);
    assert_eq!(code(connector.materializer(&other.address).await), refusal);
}
