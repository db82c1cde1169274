//! The session of this process. The first mutation opens it, the keeper renews it, and `close` ends it (FOLD-S1).

mod fresh;
mod journal;
mod keeper;
mod mutation;
mod slots;
mod unopened;

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use dfs_rpc::trace::TraceContext;
use dfs_wire::{Code, Refusal, v1};
use tokio::sync::watch;
use tokio::time::Instant;

use crate::dialog::Dialog;
pub(crate) use fresh::Fresh;
pub use journal::{Fate, Journal, Sent, Succession};
pub(crate) use slots::Slots;
pub(crate) use unopened::Unopened;

/// By this time, the message that ends the session has left this process. The client does not need the answer.
const LEAVES_WITHIN: Duration = Duration::from_millis(1);
/// A session counts as open for this time after the primary has confirmed it.
const CONFIRMED_FOR: Duration = Duration::from_secs(2);
/// The wait for the list of members after a time-out. It is short, because the sequencer may hang together with the primary.
const LISTED_WITHIN: Duration = Duration::from_millis(200);

/// The answer of the primary of shard 0. A new `generation` means that the client has looked for the primary again.
/// The session is often the same.
#[derive(Clone)]
pub(crate) struct Grant {
    pub(crate) generation: u64,
    /// The nonce that names the session, even before it is open.
    pub(crate) nonce: u128,
    /// 0: the session is not open, and the next change opens it.
    pub(crate) session: u64,
    pub(crate) shard: u64,
    /// The term by which requests are routed.
    pub(crate) term: u64,
    pub(crate) lease_us: u64,
    pub(crate) primary: String,
    pub(crate) settings: v1::Settings,
    /// The LSN of the last change of the settings; 0: there was none.
    pub(crate) settings_lsn: u64,
    pub(crate) slots: Arc<Slots>,
    /// The counter for extent ids of this session, from 1.
    pub(crate) extents: Arc<AtomicU64>,
}

#[derive(Clone)]
struct State {
    generation: u64,
    unopened: Unopened,
    granted: Option<Result<Grant, Refusal>>,
    /// The session that is open, as far as this client knows; 0: none.
    open: u64,
    /// The reason why there is no newer grant yet.
    trouble: Option<Refusal>,
}

/// The task of the keeper: a grant of at least this generation, and the sampled request that asked for it first.
#[derive(Clone, Default)]
struct Wanted {
    generation: u64,
    asker: Option<TraceContext>,
    /// Present after a change has opened the session: then the keeper need not ask for a grant.
    opened: Option<Opened>,
}

/// The session that a change has opened, from the answer to that change.
#[derive(Clone)]
struct Opened {
    nonce: u128,
    granted: v1::SessionGranted,
    settings_lsn: u64,
    primary: String,
}

/// The handle of the session. The task in `keeper.rs` does the work.
pub(crate) struct Session {
    dialog: Arc<Dialog>,
    state: watch::Receiver<State>,
    wanted: watch::Sender<Wanted>,
    keeper: dfs_env::Task<()>,
    fresh: Arc<Fresh>,
    journal: Option<Arc<dyn Journal>>,
}

impl Session {
    pub(crate) fn new(dialog: Arc<Dialog>) -> Session {
        Session::after_others(dialog, None)
    }

    pub(crate) fn after_others(dialog: Arc<Dialog>, succession: Option<Succession>) -> Session {
        let mut unopened = Unopened::new(&dialog.env);
        let continued = succession.as_ref().filter(|it| it.session != 0).map(|it| {
            unopened.slots = Slots::above(it.floor());
            Grant {
                session: it.session,
                extents: Arc::new(AtomicU64::new(it.floor())),
                ..unopened.grant(0, String::new(), 0)
            }
        });
        let (publish, state) = watch::channel(State {
            generation: 0,
            unopened: unopened.clone(),
            granted: None,
            open: continued.as_ref().map_or(0, |grant| grant.session),
            trouble: None,
        });
        let (wanted, demand) = watch::channel(Wanted::default());
        let fresh = Arc::<Fresh>::default();
        let keep = keeper::Keeper::new(dialog.clone(), publish, demand, unopened, fresh.clone());
        let keeper = dialog.env.spawn("session", keep.run(continued));
        Session {
            dialog,
            state,
            wanted,
            keeper,
            fresh,
            journal: succession.map(|it| it.journal),
        }
    }

    /// Returns the current grant. The first call opens the session.
    pub(crate) async fn grant(&self, deadline: Instant) -> Result<Grant, Refusal> {
        let generation = match &*self.state.borrow() {
            State {
                granted: Some(Ok(grant)),
                ..
            } => return Ok(grant.clone()),
            // After a refusal, the keeper asks again, because the reason may be gone: a disk was full, for example.
            State { generation, .. } => *generation,
        };
        Box::pin(self.newer_than(generation, deadline)).await
    }

    /// Returns a grant without a request while the session is not open. `None`: the session is open, or this cluster
    /// requires an open session before the first change.
    pub(crate) fn unopened_grant(&self) -> Option<Grant> {
        let state = self.state.borrow();
        if matches!(state.granted, Some(Ok(_))) || self.wanted.is_closed() {
            return None;
        }
        let (primary, last_lsn) = self.dialog.for_unopened_session()?;
        Some(state.unopened.grant(state.generation, primary, last_lsn))
    }

    /// Notes that a change has opened the session. The keeper renews its lease from now on. `None`: the answer does
    /// not name the session, because it answered a retry, for example. Then the keeper asks for the session first.
    fn opened(&self, opened: Option<Opened>) {
        let generation = match &*self.state.borrow() {
            State {
                granted: Some(Ok(_)),
                ..
            } => return,
            State { generation, .. } => *generation,
        };
        self.wanted.send_modify(|wanted| {
            if wanted.generation <= generation {
                *wanted = Wanted {
                    generation: generation + 1,
                    ..Wanted::default()
                };
            }
            wanted.opened = opened.or(wanted.opened.take());
        });
    }

    /// Returns a grant whose settings are less than a second old.
    pub(crate) async fn settings(&self, deadline: Instant) -> Result<Grant, Refusal> {
        let grant = self.grant(deadline).await?;
        if self.fresh.knows(&grant, self.dialog.env.now()) {
            return Ok(grant);
        }
        Box::pin(self.newer_than(grant.generation, deadline)).await
    }

    /// Returns a grant whose session was open a moment ago. It asks ahead, so a busy caller waits for no round trip.
    pub(crate) async fn confirmed(&self, deadline: Instant) -> Result<Grant, Refusal> {
        let (grant, now) = (self.grant(deadline).await?, self.dialog.env.now());
        if !self.fresh.is_within(CONFIRMED_FOR, now) {
            return Box::pin(self.newer_than(grant.generation, deadline)).await;
        }
        if !self.fresh.is_within(CONFIRMED_FOR / 4, now) {
            self.want_newer(grant.generation, None);
        }
        Ok(grant)
    }

    /// Returns the LSN of the last change of the settings in the current grant. 0: there is no grant, or no change.
    pub(crate) fn settings_lsn(&self) -> u64 {
        match &self.state.borrow().granted {
            Some(Ok(grant)) => grant.settings_lsn,
            _ => 0,
        }
    }

    fn want_newer(&self, generation: u64, asker: Option<TraceContext>) {
        self.wanted.send_if_modified(|wanted| {
            let newer = wanted.generation <= generation;
            if newer {
                wanted.generation = generation + 1;
                wanted.asker = asker;
            }
            newer
        });
    }

    /// Returns a grant that is newer than this generation, which did not work.
    pub(crate) async fn newer_than(
        &self,
        generation: u64,
        deadline: Instant,
    ) -> Result<Grant, Refusal> {
        let span = self.dialog.step("fs.session");
        let mut state = self.state.clone();
        self.want_newer(generation, span.context());
        let granted = async {
            let found = state.wait_for(|state| state.generation > generation).await;
            found.ok().and_then(|state| state.granted.clone())
        };
        match self.dialog.within(deadline, granted).await {
            Some(Some(granted)) => granted,
            Some(None) => Err(Refusal::new(
                Code::Unavailable,
                "the session",
                "it is closed",
            )),
            None => Err(self.trouble()),
        }
    }

    /// Returns the grant for the next attempt, after a refusal that says nothing about the request.
    async fn after(
        &self,
        grant: &Grant,
        refusal: &Refusal,
        deadline: Instant,
    ) -> Result<Grant, Refusal> {
        if grant.session == 0 {
            let places = self
                .dialog
                .look_elsewhere(grant.shard, &grant.primary, refusal, deadline);
            places.await;
            if let Some(grant) = self.unopened_grant() {
                return Ok(grant);
            }
        } else if refusal.code() == Code::TimedOut
            && self.state.borrow().generation == grant.generation
        {
            // The keeper would wait for a hung primary as long again. The sequencer names one that was only slow.
            let soon = deadline.min(self.dialog.env.now() + LISTED_WITHIN);
            self.dialog
                .look_elsewhere(grant.shard, &grant.primary, refusal, soon)
                .await;
        }
        self.newer_than(grant.generation, deadline).await
    }

    fn trouble(&self) -> Refusal {
        let trouble = self.state.borrow().trouble.clone();
        trouble.unwrap_or_else(|| {
            Refusal::new(
                Code::Unavailable,
                "nothing can be written",
                "no primary materializer answered in time",
            )
        })
    }

    /// Returns the open session and the address of the primary that granted it.
    pub(crate) fn open(&self) -> Option<(u64, String)> {
        if let Some(Ok(grant)) = &self.state.borrow().granted {
            return Some((grant.session, grant.primary.clone()));
        }
        let wanted = self.wanted.borrow();
        let opened = wanted.opened.as_ref()?;
        Some((opened.granted.session, opened.primary.clone()))
    }

    /// Returns whether a session that this client was granted is known to have ended, or was closed.
    pub(crate) fn has_ended(&self, session: u64) -> bool {
        self.wanted.is_closed() || self.state.borrow().open != session
    }

    /// Waits until [`Session::has_ended`] returns true.
    pub(crate) async fn ended(&self, session: u64) {
        let mut state = self.state.clone();
        // An error means that the client was closed.
        let _ = state.wait_for(|state| state.open != session).await;
    }

    /// Asks the primary to end the session. The primary does so later, and then deletes extents that no record names.
    /// Older clusters end the session immediately, so the client waits for their answer.
    pub(crate) async fn close(&self) -> Result<(), Refusal> {
        self.keeper.abort();
        let Some((session, primary)) = self.open() else {
            return Ok(());
        };
        let close = v1::CloseSession { session };
        let is_later = self.dialog.for_unopened_session().is_some();
        let patience = match is_later {
            true => LEAVES_WITHIN,
            false => self.dialog.config.attempt_timeout,
        };
        let deadline = self.dialog.env.now() + self.dialog.config.attempt_timeout;
        let asked = self.dialog.ask_at(
            &primary,
            v1::request::Op::CloseSession(close),
            None,
            deadline,
        );
        match self.dialog.env.timeout(patience, asked).await {
            Ok(Ok(_)) => Ok(()),
            Err(_) if is_later => Ok(()),
            // The session ends when its lease expires.
            Ok(Err(failed)) => Err(failed.into_refusal()),
            Err(_) => Err(crate::dialog::silent("the primary")),
        }
    }
}
