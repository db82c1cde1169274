//! Sends requests to materializers: chooses a materializer and a stream, and retries until the deadline.

mod attempts;
mod continuity;
mod grants;
mod kinds;
mod link;
mod link_cell;
mod newest;
mod pauses;
mod pending_retries;
mod places;
mod readers;
mod reading;
mod routes;
mod silence;

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use dfs_env::Env;
use dfs_rpc::roles::Connector;
use dfs_rpc::trace::{Span, TraceContext, Who, current, is_decided, waits_for};
use dfs_wire::v1::request::Op;
use dfs_wire::{Refusal, v1};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::Instant;

pub(crate) use grants::with_opened;
pub(crate) use kinds::kind_of;
pub(crate) use link::Failed;
pub(crate) use newest::view_of;
pub(crate) use pauses::Pauses;
pub(crate) use pending_retries::Retried;
pub(crate) use places::Places;
pub(crate) use readers::SLOW_FROM;
pub(crate) use reading::{asks_again, silent};
pub(crate) use routes::Route;

use crate::config::FsConfig;
use continuity::Continuity;
use grants::{Grants, Holding};
use link::Link;
use link_cell::LinkCell;
use newest::Newest;
use pending_retries::PendingRetries;
use readers::Readers;
use routes::Routes;
use silence::Gone;

/// The members, and one request stream to each materializer that was asked. A process has one dialog.
pub(crate) struct Dialog {
    pub(crate) env: Env,
    pub(crate) connector: Arc<dyn Connector>,
    pub(crate) config: FsConfig,
    pub(crate) routes: Routes,
    pub(crate) places: Places,
    gone: watch::Sender<Gone>,
    readers: Mutex<Readers>,
    pub(crate) newest: Newest,
    pub(crate) continuity: Continuity,
    pub(crate) grants: Grants,
    pending_retries: Arc<PendingRetries>,
    /// The streams by address. A stream that ended, or did not open in time, is replaced at the next request.
    links: Mutex<BTreeMap<String, KnownLink>>,
}

/// A stream that is open, or that a request is opening.
struct KnownLink {
    cell: Arc<LinkCell>,
    since: Instant,
}

impl Dialog {
    pub(crate) fn new(env: Env, connector: Arc<dyn Connector>, config: FsConfig) -> Dialog {
        Dialog {
            routes: Routes::default(),
            places: Places::new(env.random_u64()),
            gone: watch::Sender::default(),
            readers: Mutex::default(),
            newest: Newest::default(),
            continuity: Continuity::default(),
            grants: Grants::new(),
            pending_retries: Arc::default(),
            env,
            connector,
            config,
            links: Mutex::default(),
        }
    }

    pub(crate) fn deadline(&self) -> Instant {
        self.env.now() + self.config.timeout
    }

    /// Returns a new deadline if this process was stopped, as by Ctrl-Z. No wait lasts this far beyond its deadline.
    pub(crate) fn after_stop(&self, deadline: Instant) -> Option<Instant> {
        let was_stopped = self.env.now() > deadline + 2 * self.config.attempt_timeout;
        was_stopped.then(|| self.deadline())
    }

    /// Waits until the deadline, or until a new one if this process was stopped.
    pub(crate) async fn within<F: Future>(&self, deadline: Instant, work: F) -> Option<F::Output> {
        let mut work = pin!(work);
        if let Ok(done) = self.env.timeout(self.left(deadline), &mut work).await {
            return Some(done);
        }
        let left = self.left(self.after_stop(deadline)?);
        self.env.timeout(left, work).await.ok()
    }

    pub(crate) fn left(&self, deadline: Instant) -> Duration {
        deadline.saturating_duration_since(self.env.now())
    }

    /// Begins a step of the request that the running task works for. If there is no such request, the sampling ratio
    /// decides whether the step begins a trace. Steps below it follow that decision.
    pub(crate) fn step(&self, name: &'static str) -> Span {
        match self.draws() {
            true => self.first(name),
            false => Span::here(&self.env, name, Who::CLIENT),
        }
    }

    /// Begins a span for an operation that consists of several steps, so that all of them are in one trace, or none.
    /// A request that is already sampled does not need it.
    pub(crate) fn operation(&self, kind: &'static str) -> Span {
        match self.draws() {
            true => self.first("fs.operation").with("kind", kind),
            false => Span::default(),
        }
    }

    fn draws(&self) -> bool {
        self.config.trace_ratio > 0.0 && !is_decided()
    }

    fn first(&self, name: &'static str) -> Span {
        match (self.env.random_u64() as f64) < self.config.trace_ratio * u64::MAX as f64 {
            true => Span::root(&self.env, self.env.random_u128().max(1), name, Who::CLIENT),
            false => Span::left_out(),
        }
    }

    /// Returns why a request has been retried for a while.
    pub(crate) fn held_up(&self) -> Option<Refusal> {
        self.pending_retries.longest(self.env.now())
    }

    /// Sends one request to one materializer, once. Drop the future to stop waiting.
    pub(crate) async fn ask_at(
        &self,
        address: &str,
        op: Op,
        slot: Option<v1::SlotUse>,
        deadline: Instant,
    ) -> Result<v1::Answer, Failed> {
        let cell = self.link_cell(address);
        self.ask_on(&cell, address, op, slot, deadline).await
    }

    async fn ask_on(
        &self,
        cell: &LinkCell,
        address: &str,
        op: Op,
        slot: Option<v1::SlotUse>,
        deadline: Instant,
    ) -> Result<v1::Answer, Failed> {
        waits_for(|| format!("the materializer at {address}"));
        let link = match cell.get() {
            Some(link) => link,
            None => {
                let opened = Box::pin(cell.get_or_open(|| self.open_link(address)));
                opened.await.map_err(Failed::NotSent)?
            }
        };
        if !link.is_checked() {
            let checked = Box::pin(self.check_continuity(link, &op, deadline));
            checked.await.map_err(Failed::NotSent)?;
        }
        let holding = Holding::of(&op);
        let request = self.request(op, slot, deadline);
        let mut answer = link.ask(request).await?;
        self.grants.hear(&mut answer, holding);
        self.newest.see(answer.lsn);
        if link.is_checked() {
            self.continuity.see(answer.lsn, answer.log_time_us);
        }
        Ok(answer)
    }

    fn request(
        &self,
        mut op: Op,
        slot: Option<v1::SlotUse>,
        deadline: Instant,
    ) -> Box<v1::Request> {
        Box::new(v1::Request {
            id: 0,
            deadline_us: self.left(deadline).as_micros() as u64,
            actor: self.config.actor.clone(),
            uid: self.config.uid,
            gid: self.config.gid,
            slot,
            grants: self.grants.carried(&mut op),
            acting_for: crate::acting::named_in(&op),
            op: Some(op),
            trace: current().map(TraceContext::to_wire),
        })
    }

    fn link_cell(&self, address: &str) -> Arc<LinkCell> {
        let mut links = self.links.lock();
        let is_usable = |known: &&KnownLink| match known.cell.get() {
            Some(link) => !link.is_ended(),
            None if known.cell.is_denied() => false,
            // A mutation does not poll its silent attempt while it waits for the keeper, so the keeper must not wait for that.
            None => self.env.now() - known.since < self.config.attempt_timeout,
        };
        if let Some(known) = links.get(address).filter(is_usable) {
            return known.cell.clone();
        }
        let cell = Arc::<LinkCell>::default();
        let known = KnownLink {
            cell: cell.clone(),
            since: self.env.now(),
        };
        links.insert(address.to_owned(), known);
        cell
    }

    async fn open_link(&self, address: &str) -> Result<Arc<Link>, Refusal> {
        let materializer = self.connector.materializer(address).await?;
        let link = Link::open(&self.env, materializer, &self.config.caller()).await?;
        Ok(Arc::new(link))
    }
}
