//! A cluster in memory: two materializers over one namespace, one unit, a sequencer that lists them.

mod chance;
mod namespace;
mod serving;
mod slots;
mod unit;

use std::collections::BTreeMap;
use std::sync::Arc;

use async_trait::async_trait;
use dfs_env::Env;
use dfs_fs::{Fs, FsConfig};
use dfs_rpc::caller::Caller;
use dfs_rpc::roles::{Answers, Connector, LogUnit, Materializer, Requests, Sequencer};
use dfs_wire::format::ONE_COMMIT;
use dfs_wire::{Code, Refusal, v1};
use parking_lot::Mutex;

pub(crate) use chance::{Chance, Fate};
pub(crate) use namespace::Namespace;
use serving::Serving;
use slots::Slots;
use unit::Unit;

pub(crate) const LEASE_US: u64 = 30_000_000;
pub(crate) const INLINE_MAX: u32 = 16 << 10;

/// The state that all materializers of the cluster share.
#[derive(Default)]
pub(crate) struct State {
    pub(crate) namespace: Namespace,
    pub(crate) slots: Slots,
    /// Index of the primary: 0 or 1.
    pub(crate) primary: usize,
    /// The units in the list of members.
    pub(crate) listed_units: Vec<v1::UnitRef>,
    /// The list of members names the primary.
    pub(crate) lists_primary: bool,
    pub(crate) is_sequencer_away: bool,
    pub(crate) term: u64,
    /// Where the term began.
    pub(crate) term_lsn: u64,
    /// The first change of a client opens its session.
    pub(crate) takes_newcomers: bool,
    /// A newcomer's change that was first sent before this LSN is answered with `SessionGone`.
    pub(crate) forgotten_lsn: u64,
    /// The fates of the next requests; afterwards `Fate::Serve`.
    pub(crate) fates: std::collections::VecDeque<Fate>,
    /// Decides the fates of further mutations by chance.
    pub(crate) chance: Option<Chance>,
    /// Does not answer at all.
    pub(crate) silent: [bool; 2],
    /// The fate of all requests that are not mutations; without it, they are served.
    pub(crate) fate_of_reads: Option<Fate>,
    /// Refuses every read so.
    pub(crate) ill: [Option<Code>; 2],
    /// Its reads are about a state that is so many records old.
    pub(crate) behind: [u64; 2],
    /// Moments before this LSN cannot be read.
    pub(crate) floor: u64,
    /// The log time of a record is its LSN plus this.
    pub(crate) later_us: u64,
    pub(crate) history: v1::HistoryAnswer,
    /// Refuses sessions.
    pub(crate) full: bool,
    /// The primary finds no units for new extents; the other one refers to it.
    pub(crate) no_place: bool,
    pub(crate) messages: u64,
    pub(crate) requests: BTreeMap<&'static str, u64>,
    pub(crate) mutating: usize,
    pub(crate) mutating_most: usize,
    pub(crate) mutation_takes_us: u64,
    /// The next connection to a materializer never opens.
    pub(crate) next_connection_hangs: bool,
    /// The credentials are refused, after a second.
    pub(crate) refuses_sign_in: bool,
    /// For whom each request was made.
    pub(crate) traces: Vec<Option<v1::TraceContext>>,
    /// Done before the first listing or look at an entry from now on.
    pub(crate) before_read: Option<Box<dyn FnOnce() + Send>>,
    /// The last change of a setting, which every answer names.
    pub(crate) settings_lsn: u64,
}

pub(crate) struct Cluster {
    pub(crate) env: Env,
    pub(crate) state: Arc<Mutex<State>>,
    pub(crate) unit: Arc<Unit>,
}

impl Cluster {
    pub(crate) fn new() -> Arc<Cluster> {
        let state = State {
            term: 1,
            ..State::default()
        };
        Arc::new(Cluster {
            env: Env::real(),
            state: Arc::new(Mutex::new(state)),
            unit: Arc::default(),
        })
    }

    pub(crate) async fn fs(self: &Arc<Cluster>) -> Fs {
        self.fs_with(FsConfig::default()).await
    }

    pub(crate) async fn fs_with(self: &Arc<Cluster>, config: FsConfig) -> Fs {
        Fs::connect(self.env.clone(), self.clone(), config)
            .await
            .unwrap()
    }

    pub(crate) fn fates(&self, fates: &[Fate]) {
        self.state.lock().fates.extend(fates);
    }

    pub(crate) fn count(&self, request: &'static str) -> u64 {
        self.state
            .lock()
            .requests
            .get(request)
            .copied()
            .unwrap_or(0)
    }

    /// The other one takes over; what is routed by the old term is answered `Moved`.
    pub(crate) fn fail_over(&self) {
        let mut state = self.state.lock();
        state.primary = 1 - state.primary;
        state.term += 1;
        state.namespace.lsn += 1;
        state.term_lsn = state.namespace.lsn;
    }
}

pub(crate) fn address(index: usize) -> String {
    format!("m{index}")
}

#[async_trait]
impl Connector for Cluster {
    async fn sequencer(&self) -> Result<Arc<dyn Sequencer>, Refusal> {
        Ok(Arc::new(Lister(self.state.clone())))
    }

    async fn unit(&self, _: u64, _: &str) -> Result<Arc<dyn LogUnit>, Refusal> {
        Ok(self.unit.clone())
    }

    async fn materializer(&self, at: &str) -> Result<Arc<dyn Materializer>, Refusal> {
        let hangs = std::mem::take(&mut self.state.lock().next_connection_hangs);
        if hangs {
            std::future::pending::<()>().await;
        }
        if self.state.lock().refuses_sign_in {
            self.env.sleep(std::time::Duration::from_secs(1)).await;
            let refusal = Refusal::new(Code::Denied, "the credentials", "they have expired");
            return Err(refusal.because(v1::StateCause::SignIn));
        }
        let index = usize::from(at == address(1));
        let (env, state) = (self.env.clone(), self.state.clone());
        Ok(Arc::new(Serving { env, state, index }))
    }
}

/// A sequencer of which only the list of members is asked.
struct Lister(Arc<Mutex<State>>);

fn absent<T>() -> Result<T, Refusal> {
    Err(Refusal::new(
        Code::Unavailable,
        "a fake",
        "it cannot do this",
    ))
}

#[async_trait]
impl Sequencer for Lister {
    async fn register(
        &self,
        _: &Caller,
        _: v1::RegisterRequest,
    ) -> Result<v1::Registered, Refusal> {
        absent()
    }

    async fn keep_alive(
        &self,
        _: &Caller,
        _: Requests<v1::Beat>,
    ) -> Result<Answers<v1::Members>, Refusal> {
        absent()
    }

    async fn open_lane(
        &self,
        _: &Caller,
        _: v1::OpenLaneRequest,
    ) -> Result<v1::LaneOpened, Refusal> {
        absent()
    }

    async fn move_lane(
        &self,
        _: &Caller,
        _: v1::MoveLaneRequest,
    ) -> Result<v1::LaneMoved, Refusal> {
        absent()
    }

    async fn unit(
        &self,
        _: &Caller,
        _: Requests<v1::UnitReport>,
    ) -> Result<Answers<v1::UnitOrder>, Refusal> {
        absent()
    }

    async fn subscribe(
        &self,
        _: &Caller,
        _: v1::SubscribeRequest,
    ) -> Result<Answers<v1::LogEvent>, Refusal> {
        absent()
    }

    async fn end(&self, _: &Caller, _: v1::EndRequest) -> Result<v1::EndAnswer, Refusal> {
        absent()
    }

    async fn history(&self, _: &Caller) -> Result<v1::HistoryAnswer, Refusal> {
        absent()
    }

    async fn change_history(
        &self,
        _: &Caller,
        _: v1::HistoryChange,
    ) -> Result<v1::HistoryAnswer, Refusal> {
        absent()
    }

    async fn status(&self) -> Result<v1::SequencerStatusAnswer, Refusal> {
        let state = self.0.lock();
        if state.is_sequencer_away {
            return absent();
        }
        let leads = |index| state.lists_primary && index == state.primary;
        let member = |index| v1::Member {
            primary_of: if leads(index) { vec![0] } else { Vec::new() },
            node_id: index as u64 + 1,
            roles: vec!["materializer".into()],
            address: address(index),
            ..v1::Member::default()
        };
        let members = v1::Members {
            members: vec![member(0), member(1)],
            units: state.listed_units.clone(),
            format: if state.takes_newcomers { ONE_COMMIT } else { 0 },
            ..v1::Members::default()
        };
        Ok(v1::SequencerStatusAnswer {
            members: Some(members),
            history: Some(state.history.clone()),
            next_lsn: state.namespace.lsn + 1,
            ..v1::SequencerStatusAnswer::default()
        })
    }
}
