//! A sequencer on a simulated node, and simulated processes that communicate with it.
pub(crate) mod mesh;

use bytes::Bytes;
use dfs_env::Env;
use dfs_env::sim::SimWorld;
use dfs_rpc::caller::Caller;
use dfs_rpc::roles::{Answers, Sequencer};
use dfs_sequencer::{NoPeers, SequencerConfig, SequencerRole};
use dfs_wire::format::FORMAT;
use dfs_wire::v1;
use dfs_wire::v1::log_event::Event;
use dfs_wire::{Code, Refusal};
use futures::StreamExt;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

pub(crate) const NODE: &str = "n1";
pub(crate) const DIR: &str = "sequencer-1";

/// Starts the sequencer on the node's disk. Crashes an earlier incarnation.
pub(crate) async fn start(world: &SimWorld, units: u32, quorum: u32) -> (Env, Arc<SequencerRole>) {
    let env = world.node(NODE);
    let role = try_start(&env, units, quorum).await.expect("it starts");
    (env, role)
}

pub(crate) async fn try_start(
    env: &Env,
    units: u32,
    quorum: u32,
) -> Result<Arc<SequencerRole>, Refusal> {
    let mut config = SequencerConfig::single("", units, quorum);
    // The values are small, so that every test includes snapshots, purges and new segments.
    config.snapshot_every = 40;
    config.segment_bytes = 64 << 10;
    try_start_with(env, config).await
}

pub(crate) async fn try_start_with(
    env: &Env,
    config: SequencerConfig,
) -> Result<Arc<SequencerRole>, Refusal> {
    try_start_in(env, DIR, config).await
}

pub(crate) async fn try_start_in(
    env: &Env,
    dir: &str,
    config: SequencerConfig,
) -> Result<Arc<SequencerRole>, Refusal> {
    let (inner, dir) = (env.clone(), dir.to_owned());
    env.spawn("start", async move {
        SequencerRole::start(&inner, Path::new(&dir), config, Arc::new(NoPeers)).await
    })
    .await
    .expect("it does not panic")
}

/// Repeats a request while the refusal allows a retry.
pub(crate) async fn until_done<T, F>(env: &Env, mut ask: impl FnMut() -> F) -> Result<T, Refusal>
where
    F: Future<Output = Result<T, Refusal>>,
{
    for _ in 0..1_000 {
        match ask().await {
            Err(refusal) if refusal.is_retryable() => env.sleep(Duration::from_millis(5)).await,
            done => return done,
        }
    }
    panic!("refused for five seconds");
}

/// A process with some units. Each unit has its own directory.
pub(crate) struct Process {
    pub(crate) env: Env,
    pub(crate) role: Arc<SequencerRole>,
    pub(crate) owner: v1::Owner,
    pub(crate) units: Vec<(u64, Bytes)>,
    beats: mpsc::Sender<v1::Beat>,
    pub(crate) members: Answers<v1::Members>,
}

pub(crate) fn nonce(byte: u8) -> Bytes {
    Bytes::from(vec![byte; 16])
}

pub(crate) fn registration(node: u8, incarnation: u64, units: &[u8]) -> v1::RegisterRequest {
    let slot = |(slot, byte): (usize, &u8)| v1::UnitSlot {
        slot: slot as u32,
        nonce: nonce(*byte),
    };
    v1::RegisterRequest {
        node_nonce: nonce(node),
        incarnation,
        address: format!("host-{node}:9010"),
        units: units.iter().enumerate().map(slot).collect(),
        format: FORMAT,
        ..v1::RegisterRequest::default()
    }
}

impl Process {
    pub(crate) async fn join(
        env: &Env,
        role: &Arc<SequencerRole>,
        node: u8,
        units: &[u8],
    ) -> Process {
        let request = registration(node, env.random_u64(), units);
        Process::join_with(env, role, request).await
    }

    /// Registers a process without units.
    pub(crate) async fn join_as(
        env: &Env,
        role: &Arc<SequencerRole>,
        node: u8,
        roles: &[&str],
    ) -> Process {
        let request = v1::RegisterRequest {
            roles: roles.iter().map(|role| (*role).to_owned()).collect(),
            ..registration(node, env.random_u64(), &[])
        };
        Process::join_with(env, role, request).await
    }

    pub(crate) async fn join_with(
        env: &Env,
        role: &Arc<SequencerRole>,
        request: v1::RegisterRequest,
    ) -> Process {
        let registered = until_done(env, || role.register(Caller::own(), request.clone()))
            .await
            .expect("known");
        let owner = v1::Owner {
            node_id: registered.node_id,
            incarnation: request.incarnation,
        };
        let (beats, stream) = mpsc::channel(4);
        beats.send(beat_of(&owner)).await.expect("there is room");
        let stream = ReceiverStream::new(stream).boxed();
        let members = role
            .keep_alive(Caller::own(), stream)
            .await
            .expect("it is registered");
        let nonces = request.units.into_iter().map(|unit| unit.nonce);
        let units = registered.unit_ids.into_iter().zip(nonces).collect();
        Process {
            env: env.clone(),
            role: role.clone(),
            owner,
            units,
            beats,
            members,
        }
    }

    pub(crate) async fn beat(&self) -> bool {
        self.beats.send(beat_of(&self.owner)).await.is_ok()
    }

    pub(crate) async fn beat_with(&self, beat: v1::Beat) -> bool {
        let owner = beat_of(&self.owner);
        let beat = v1::Beat {
            node_id: owner.node_id,
            incarnation: owner.incarnation,
            format: FORMAT,
            ..beat
        };
        self.beats.send(beat).await.is_ok()
    }

    /// Lets the unit at this position say Hello. Its first order is a Base.
    pub(crate) async fn unit(&self, position: usize, ends: Vec<v1::FrameEnd>) -> Unit {
        self.try_unit(position, ends)
            .await
            .expect("it is registered")
    }

    pub(crate) async fn try_unit(
        &self,
        at: usize,
        ends: Vec<v1::FrameEnd>,
    ) -> Result<Unit, Refusal> {
        let (unit_id, nonce) = self.units[at].clone();
        let node = Some(self.owner);
        let hello = v1::UnitHello {
            unit_id,
            nonce,
            node,
            ends,
            ..v1::UnitHello::default()
        };
        Unit::converse(&self.role, hello).await
    }

    pub(crate) async fn open_lane(&self, request: u8) -> Result<v1::LaneOpened, Refusal> {
        let request_id = nonce(request);
        let request = v1::OpenLaneRequest {
            request_id,
            owner: Some(self.owner),
        };
        self.role.open_lane(Caller::own(), request).await
    }

    pub(crate) async fn move_lane(
        &self,
        lane: u64,
        avoid: &[u64],
    ) -> Result<v1::LaneMoved, Refusal> {
        let request = v1::MoveLaneRequest {
            lane,
            owner: Some(self.owner),
            avoid_units: avoid.to_vec(),
        };
        self.role.move_lane(Caller::own(), request).await
    }

    /// Sends beats in the background from now on.
    pub(crate) fn keep_beating(&self) {
        let (env, beats, owner) = (self.env.clone(), self.beats.clone(), self.owner);
        self.env.spawn("beats", async move {
            while beats.send(beat_of(&owner)).await.is_ok() {
                env.sleep(Duration::from_millis(50)).await;
            }
        });
    }

    /// Does the same. `tells` makes each beat from the latest list of members.
    pub(crate) fn keep_telling(self, tells: impl Fn(&v1::Members) -> v1::Beat + Send + 'static) {
        let (env, beats, owner) = (self.env.clone(), self.beats, self.owner);
        let mut told = self.members;
        self.env.spawn("beats", async move {
            let mut members = v1::Members::default();
            loop {
                let heard = env.timeout(Duration::from_millis(50), told.next()).await;
                if let Ok(Some(Ok(heard))) = heard {
                    members = heard;
                }
                let beat = v1::Beat {
                    node_id: owner.node_id,
                    incarnation: owner.incarnation,
                    format: FORMAT,
                    ..tells(&members)
                };
                if beats.send(beat).await.is_err() {
                    return;
                }
            }
        });
    }

    /// Sends beats for this time. A process without beats counts as gone.
    pub(crate) async fn live(&self, time: Duration) {
        let until = self.env.now() + time;
        while self.env.now() < until {
            assert!(self.beat().await, "the sequencer listens");
            self.env.sleep(Duration::from_millis(50)).await;
        }
    }
}

fn beat_of(owner: &v1::Owner) -> v1::Beat {
    let v1::Owner {
        node_id,
        incarnation,
    } = *owner;
    v1::Beat {
        node_id,
        incarnation,
        wall_us: 1,
        format: FORMAT,
        ..v1::Beat::default()
    }
}

/// A conversation of a unit.
pub(crate) struct Unit {
    reports: mpsc::Sender<v1::UnitReport>,
    pub(crate) orders: Answers<v1::UnitOrder>,
    pub(crate) base: v1::Base,
}

impl Unit {
    pub(crate) async fn converse(
        role: &SequencerRole,
        hello: v1::UnitHello,
    ) -> Result<Unit, Refusal> {
        let (reports, stream) = mpsc::channel(16);
        let hello = v1::unit_report::Report::Hello(hello);
        reports
            .send(v1::UnitReport {
                report: Some(hello),
            })
            .await
            .expect("there is room");
        let mut orders = role
            .unit(Caller::own(), ReceiverStream::new(stream).boxed())
            .await?;
        let first = orders.next().await.expect("a Base comes first")?;
        let Some(v1::unit_order::Order::Base(base)) = first.order else {
            panic!("not a Base: {first:?}")
        };
        Ok(Unit {
            reports,
            orders,
            base,
        })
    }

    /// Reports durable ends. Returns false if the conversation is over.
    pub(crate) async fn durable(&self, ends: Vec<v1::FrameEnd>, stamped_through: u64) -> bool {
        let durable = v1::Durable {
            ends,
            stamped_through,
            full: false,
            ..Default::default()
        };
        self.report(durable).await
    }

    pub(crate) async fn report(&self, durable: v1::Durable) -> bool {
        let report = Some(v1::unit_report::Report::Durable(durable));
        self.reports.send(v1::UnitReport { report }).await.is_ok()
    }
}

/// Returns the end of a frame. Its chain depends on its position.
pub(crate) fn end(lane: u64, end_idx: u64) -> v1::FrameEnd {
    v1::FrameEnd {
        lane,
        end_idx,
        chain_high: lane,
        chain_low: end_idx,
    }
}

/// Subscribes to the log. Returns Base and the stream of later events.
pub(crate) async fn subscribe(role: &SequencerRole) -> (v1::Base, Answers<v1::LogEvent>) {
    let mut events = role
        .subscribe(Caller::own(), v1::SubscribeRequest::default())
        .await
        .expect("anyone may");
    match next_event(&mut events).await {
        Event::Base(base) => (base, events),
        other => panic!("not a Base: {other:?}"),
    }
}

pub(crate) async fn next_event(events: &mut Answers<v1::LogEvent>) -> Event {
    let event = events.next().await.expect("a refusal comes before the end");
    event.expect("not refused").event.expect("a known kind")
}

pub(crate) async fn next_cut(events: &mut Answers<v1::LogEvent>) -> v1::Cut {
    loop {
        if let Event::Cut(cut) = next_event(events).await {
            return cut;
        }
    }
}

pub(crate) async fn linear_end(env: &Env, role: &SequencerRole) -> v1::EndAnswer {
    let request = v1::EndRequest {
        linearizable: true,
        witness: None,
    };
    until_done(env, || role.end(Caller::own(), request))
        .await
        .expect("it leads")
}

#[track_caller]
pub(crate) fn refused_as<T: std::fmt::Debug>(result: Result<T, Refusal>, code: Code) {
    assert_eq!(result.expect_err("it must be refused").code(), code);
}
