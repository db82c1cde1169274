//! The loop of a shard folds the log, publishes the state, and carries out the actions of the rules in `shard/`. It
//! is one task on its own thread, because its store may block.
use std::collections::BTreeMap;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use dfs_log::{Appender, Batch, Event, Follow, Follower};
use dfs_rpc::trace::Who;
use dfs_wire::v1::mutation::Kind;
use dfs_wire::{Code, Refusal};
use tokio::sync::mpsc;
use tokio::time::Instant;

use super::access;
use super::config::{PLANNING_MAX, PLANS_PER_TURN, TURN};
use super::expiry::Expiry;
use super::hub::{Command, RoleHub};
use super::ignored_settings::ConfiguredSettings;
use super::lanes::Lanes;
use super::leased;
use super::metrics::CommittedBatch;
use super::open::view_failed;
use super::other_history;
use super::own_part::sets_slices;
use super::promoted_log;
use super::refold::halted;
use super::requester::{Arrival, Requester};
use super::saved_expiry::SavedExpiry;
use super::slices::reading;
use super::traced::Traces;
use crate::failure::stopped;
use crate::fold::{FoldFrame, Folder};
use crate::shard::{Action, Clocks, ExternalState, Input, Landed, Own, Shard, StoreSpace};
use crate::state;
use crate::view::View;

pub(crate) struct ShardLoop {
    pub(super) hub: Arc<RoleHub>,
    pub(super) folder: Folder,
    pub(super) view: Arc<dyn View>,
    pub(super) shard: Shard<Requester>,
    pub(super) lanes: Lanes,
    pub(super) traces: Traces,
    pub(super) expiry: Expiry,
    pub(super) written: ConfiguredSettings,
    /// Why no newer records are folded. Clients get this refusal.
    pub(super) stuck: Option<Refusal>,
    /// The order of campaigns (FOLD-T3).
    pub(super) rank: u32,
    pub(super) arriving: mpsc::Receiver<Vec<Arrival>>,
    pub(super) commanded: mpsc::Receiver<Command>,
    /// Frames that are folded but not committed.
    frames: Vec<Landed>,
    /// When the loop received what it is folding now.
    pub(super) heard: Instant,
    /// The actions of one step. The vector is kept, so that requests do not allocate a new one each time.
    actions: Vec<Action<Requester>>,
    /// FOLD-X4b: whether the shard has given up its state because it is wrong.
    pub(super) gave_up: bool,
    is_history_checked: bool,
    pub(super) starts_over: Option<Refusal>,
}

/// The next event that the loop handles.
enum Next {
    Command(Command),
    Log(Result<Batch, Refusal>),
    Arrived(Vec<Arrival>),
    Turn,
    /// There are more requests to plan.
    Plan,
    End,
}

/// The inputs of the loop besides the state.
pub(crate) struct Inputs {
    pub(crate) rank: u32,
    pub(crate) written: ConfiguredSettings,
    pub(crate) arriving: mpsc::Receiver<Vec<Arrival>>,
    pub(crate) commanded: mpsc::Receiver<Command>,
}

impl ShardLoop {
    pub(crate) fn open(
        hub: Arc<RoleHub>,
        view: Arc<dyn View>,
        own: Own,
        inputs: Inputs,
    ) -> Result<ShardLoop, Refusal> {
        let folder = Folder::new(view.clone()).map_err(view_failed)?;
        let folded = folder.snapshot().clone();
        let settings_lsn = state::settings_lsn(&folded).map_err(view_failed)?;
        hub.settings_lsn.store(settings_lsn, Ordering::Relaxed);
        access::tell_gate(&hub, &folded)?;
        leased::note(&hub, &folded)?;
        hub.watched.add(folded.stamp.lsn, None);
        hub.slices
            .swept_lsn
            .store(folded.stamp.lsn, Ordering::SeqCst);
        hub.published.publish(reading::whole(&hub, folder.part()));
        hub.note_replica(&folded)?;
        let shard = Shard::open(own, folded, hub.suspect(), hub.clocks()).map_err(view_failed)?;
        let mut opened = ShardLoop {
            heard: hub.env.now(),
            folder,
            view,
            shard,
            lanes: Lanes::default(),
            traces: Traces {
                env: hub.env.clone(),
                who: Who::materializer(hub.owner.node_id),
                shard: hub.shard,
                current: BTreeMap::new(),
            },
            expiry: Expiry::new(
                hub.expiry.clone(),
                hub.dir().and_then(|dir| SavedExpiry::read(&dir)),
            ),
            written: inputs.written,
            stuck: None,
            rank: inputs.rank,
            arriving: inputs.arriving,
            commanded: inputs.commanded,
            frames: Vec::new(),
            actions: Vec::new(),
            gave_up: false,
            is_history_checked: false,
            starts_over: None,
            hub,
        };
        opened.note_slices()?;
        opened.shard.begin_with(opened.for_plans());
        Ok(opened)
    }

    /// Runs until the role ends, and returns the reason.
    pub(crate) async fn run(mut self) -> Refusal {
        loop {
            if let Some(why) = self.starts_over.take() {
                return why;
            }
            let follower = match self.connect().await {
                Ok(follower) => follower,
                Err(refusal) => return refusal,
            };
            match self.turns(follower).await {
                Ok(None) => return stopped(),
                Ok(Some(trimmed)) if trimmed.code() == Code::Trimmed => return trimmed,
                Ok(Some(unreadable)) => {
                    if !self.stand_still(unreadable).await {
                        return stopped();
                    }
                }
                Err(refusal) => {
                    tracing::error!(%refusal, "stop folding");
                    let is_odd = std::mem::take(&mut self.gave_up);
                    if refusal.code() == Code::Corrupt && !is_odd {
                        self.hub.suspect_store();
                    }
                    return refusal;
                }
            }
        }
    }

    /// LOG-U9: if the log ends before the folded LSN, it went back. Only a linearizable End may prove this.
    async fn connect(&mut self) -> Result<Follower, Refusal> {
        let applied = self.folder.stamp().lsn;
        let env = self.hub.env.clone();
        let promotion = promoted_log::check(&self.hub, self.folder.snapshot()).await?;
        loop {
            let next_lsn = match self.hub.end().await {
                Ok(end) if end.next_lsn <= applied => {
                    let why = format!(
                        "LSN {applied} is folded, and the log ends before {}",
                        end.next_lsn
                    );
                    return Err(Refusal::new(
                        Code::LogWentBack,
                        "the log has gone back",
                        why,
                    ));
                }
                Ok(end) => end.next_lsn,
                Err(refusal) if refusal.is_retryable() => {
                    env.sleep(TURN).await;
                    continue;
                }
                Err(refusal) => return Err(refusal),
            };
            self.check_history().await?;
            let everything = Follow {
                tags: Vec::new(),
                own: true,
            };
            match self.hub.log.follow(applied + 1, everything).await {
                Err(refusal) if refusal.is_retryable() => env.sleep(TURN).await,
                Err(refusal) => return Err(refusal),
                Ok(follower) => {
                    self.step(Input::Followed {
                        next_lsn,
                        promotion,
                    })?;
                    return Ok(follower);
                }
            }
        }
    }

    async fn check_history(&mut self) -> Result<(), Refusal> {
        if !self.is_history_checked {
            let checked = Box::pin(other_history::check(&self.hub, self.folder.snapshot()));
            self.is_history_checked = checked.await?;
        }
        Ok(())
    }

    /// The units may have started after this role. Once a frame is folded, the state no longer shows its origin.
    async fn check_history_last(&mut self) -> Result<(), Refusal> {
        self.check_history().await?;
        if !std::mem::replace(&mut self.is_history_checked, true) {
            tracing::warn!(
                "the last folded record cannot be read, so the store is not compared with it"
            );
        }
        Ok(())
    }

    /// Returns `None` if the role was stopped. Otherwise returns why the log cannot be read further.
    async fn turns(&mut self, mut follower: Follower) -> Result<Option<Refusal>, Refusal> {
        let env = self.hub.env.clone();
        let mut members = self.hub.members.clone();
        let turn = || -> Pin<Box<dyn Future<Output = ()> + Send>> {
            let env = env.clone();
            Box::pin(async move { env.sleep(TURN).await })
        };
        let mut next_turn = turn();
        self.turn()?;
        loop {
            self.rest();
            let next = tokio::select! {
                biased;
                command = self.commanded.recv() => command.map_or(Next::End, Next::Command),
                () = &mut next_turn => Next::Turn,
                batch = follower.next() => Next::Log(batch),
                Ok(()) = members.changed() => Next::Turn,
                arrived = self.arriving.recv(), if self.shard.takes_requests() => {
                    arrived.map_or(Next::End, Next::Arrived)
                }
                () = tokio::task::yield_now(), if self.shard.has_plans() => Next::Plan,
            };
            self.hub.turns.work();
            match next {
                Next::Command(command) => self.obey(command)?,
                Next::Log(Err(unreadable)) => return Ok(Some(unreadable)),
                Next::Log(Ok(batch)) => {
                    self.say_unreadable(None);
                    self.fold(batch).await?;
                    self.arrive_waiting()?;
                }
                Next::Arrived(arrivals) => {
                    self.arrive(arrivals)?;
                    self.arrive_waiting()?;
                }
                Next::Turn => {
                    next_turn = turn();
                    self.say_waits(follower.waits_for());
                    self.turn()?;
                }
                Next::Plan => {}
                Next::End => return Ok(None),
            }
            self.plan()?;
            self.hub.metrics.queued.set(self.shard.queued() as u64);
            let in_flight = self.shard.in_flight() as u64;
            self.hub.metrics.in_flight.set(in_flight);
            if self.shard.has_stopped() {
                return Ok(None);
            }
        }
    }

    /// Lets the shard do what is due without a request.
    fn turn(&mut self) -> Result<(), Refusal> {
        self.look_around()?;
        let lane = self.shard.lane();
        let lost = lane.and_then(|lane| Some((lane, self.lanes.lost(lane)?)));
        self.step(Input::Turn { lost })?;
        if self.shard.has_caught_up() {
            let folded = self.folder.snapshot();
            self.expiry.follow_clocks(&self.hub.env, folded)?;
            if self.shard.has_term() {
                self.written.warn_of_ignored(folded)?;
            }
        }
        Ok(())
    }

    /// Gives the shard the facts that it needs for its decisions and that are not in the log.
    pub(super) fn look_around(&mut self) -> Result<(), Refusal> {
        let (hub, handover) = (&self.hub, &self.hub.handover);
        let is_full = hub.store_full.load(Ordering::Relaxed);
        let lane = self.shard.lane();
        let start_up = hub.start_up.borrow().clone();
        let external = ExternalState {
            members: hub.members(),
            findings: hub.reports.findings.load_full(),
            steps: hub.reports.steps.load_full(),
            lost_of_snapshots: hub.reports.inventory.load().lost_of_snapshots.clone(),
            is_starting: start_up.holds_back,
            awaits_units: start_up.waits_for.is_some(),
            expiry: self.expiry.time(&hub.env, self.folder.snapshot()),
            stuck: self.stuck.clone(),
            lane_is_full: lane.is_some_and(|lane| self.lanes.is_full(lane)),
            store: StoreSpace {
                is_full,
                is_newly_full: is_full && handover.is_newly_full(hub.env.now()),
                is_short: !handover.has_room(),
                is_unproven: handover.is_unproven(),
            },
        };
        self.step(Input::ExternalState(external))
    }

    /// Accepts waiting requests, so that a busy log does not delay them.
    fn arrive_waiting(&mut self) -> Result<(), Refusal> {
        while self.shard.takes_requests() {
            let Ok(arrivals) = self.arriving.try_recv() else {
                break;
            };
            self.arrive(arrivals)?;
        }
        Ok(())
    }

    pub(super) fn arrive(&mut self, arrivals: Vec<Arrival>) -> Result<(), Refusal> {
        let clocks = self.hub.clocks();
        for arrival in arrivals {
            self.step_at(clocks, Input::Arrived(arrival))?;
        }
        Ok(())
    }

    /// Plans the queued requests, as far as the window allows and for no longer than the fold can wait.
    fn plan(&mut self) -> Result<(), Refusal> {
        if !self.shard.has_plans() {
            return Ok(());
        }
        self.look_around()?;
        let mut clocks = self.hub.clocks();
        let end_us = clocks.now_us + PLANNING_MAX.as_micros() as u64;
        for _ in 0..PLANS_PER_TURN {
            if clocks.now_us > end_us || !self.shard.has_plans() {
                break;
            }
            self.step_at(clocks, Input::Plan)?;
            clocks = self.hub.clocks();
        }
        Ok(())
    }

    pub(super) fn obey(&mut self, command: Command) -> Result<(), Refusal> {
        self.look_around()?;
        let lanes = &mut self.lanes;
        let mut lane_of = |appender: Option<Box<Appender>>| Some(lanes.add(*appender?));
        let input = match command {
            Command::Lane(claim, appender) => Input::Claimed {
                claim,
                lane: lane_of(appender),
            },
            Command::Ended { round, next_lsn } => Input::End { round, next_lsn },
            Command::Probed(ticket, answers) => Input::Probed { ticket, answers },
            Command::DigestLane(appender) => Input::DigestLane(lane_of(appender)),
            Command::Refolded { lsn, outcome } => Input::Refolded { lsn, outcome },
            Command::SnapshotEnded(outcome) => {
                if let Ok(ended) = &outcome {
                    let registered = &self.hub.reports.registered_lsn;
                    registered.fetch_max(ended.lsn(), Ordering::Relaxed);
                }
                Input::SnapshotEnded(outcome)
            }
            Command::RowsSummed(lacking) => {
                self.folder.complete_row_sum(lacking);
                return Ok(());
            }
            Command::StartOver(why) => {
                self.starts_over = Some(why.clone());
                return Err(why);
            }
            Command::Fetched(fetch, outcome) => Input::Fetched(fetch, outcome),
            Command::ChangePart {
                change,
                basis,
                tell,
            } => {
                let _ = tell.send(self.change_part(change, &basis)?); // the role ends
                return Ok(());
            }
            Command::Rested => Input::Rested,
            Command::Stop => Input::Stop,
        };
        self.step(input)
    }

    pub(super) fn step(&mut self, input: Input<Requester>) -> Result<(), Refusal> {
        self.step_at(self.hub.clocks(), input)
    }

    fn step_at(&mut self, clocks: Clocks, input: Input<Requester>) -> Result<(), Refusal> {
        let (mut next, mut done) = (Some(input), Ok(()));
        while let Some(input) = next.take() {
            let mut actions = std::mem::take(&mut self.actions);
            done = done.and(self.shard.step(clocks, input, &mut actions));
            for action in actions.drain(..) {
                next = self.carry_out(action).or(next);
            }
            self.actions = actions;
        }
        Ok(done?)
    }

    async fn fold(&mut self, batch: Batch) -> Result<(), Refusal> {
        self.heard = self.hub.env.now();
        for event in batch.events {
            let Event::Frame(at) = event else { continue };
            if !self.is_history_checked {
                self.check_history_last().await?;
            }
            let header = &at.frame.header;
            let (lane, first_idx) = (header.lane, header.first_idx);
            let own = self.lanes.place(lane, first_idx, u64::from(header.count));
            let bytes = at.frame.bytes().len() as u64;
            self.hub.metrics.bytes.add(bytes);
            let frame = FoldFrame {
                first_lsn: at.first_lsn,
                log_time_us: at.log_time_us,
                cut_seq: at.cut_seq,
                frame: at.frame,
            };
            if self.hub.watched.has_streams() {
                self.folder.note_changes();
            }
            let folded = self.folder.fold(&frame).map_err(|halt| halted(&halt))?;
            self.hub.digests.add(self.folder.stamp());
            self.frames.push(Landed { own, bytes, folded });
            if self.folder.is_full() {
                self.commit()?;
                self.breathe();
                tokio::task::yield_now().await; // catching up with a long log must not block this thread
            }
        }
        self.commit()
    }

    /// LOG-I14: a batch is committed completely, then published, and only then answered (LOG-I9).
    fn commit(&mut self) -> Result<(), Refusal> {
        if !self.folder.is_dirty() {
            return Ok(());
        }
        let (began, before) = (self.hub.env.now(), self.folder.snapshot().stamp.lsn);
        self.follow_batch(self.hub.us_at(began))?;
        let newest = self.folder.commit().map_err(view_failed)?;
        let control = self.frames.iter().flat_map(|it| &it.folded.control);
        if control.clone().next().is_some() {
            self.hub.note_replica(&newest)?;
            access::tell_gate(&self.hub, &newest)?;
            leased::note(&self.hub, &newest)?;
            let all = control.clone();
            let locks = all.filter(|(_, it)| matches!(it.kind, Some(Kind::ShardsLocked(_))));
            self.hub.metrics.shard_locks.add(locks.count() as u64);
        }
        if control.clone().any(|(_, it)| sets_slices(it)) {
            self.note_slices()?;
        }
        let mut kinds = control.map(|(_, mutation)| &mutation.kind);
        let is_setting = kinds.any(|kind| matches!(kind, Some(Kind::SettingChanged(_))));
        let took = self.hub.env.now().saturating_duration_since(began);
        let records = newest.stamp.lsn.saturating_sub(before);
        let void = self.frames.iter().filter(|it| it.folded.void.is_some());
        let metrics = &self.hub.metrics;
        metrics.committed(CommittedBatch {
            took,
            records,
            frames: self.frames.len(),
            void_frames: void.count(),
        });
        let digests = self.frames.iter().flat_map(|it| &it.folded.digests);
        for (taken, held) in digests.filter(|(taken, _)| taken.shard == self.hub.shard) {
            held.inspect(|held| metrics.compared(*held == taken.digest));
        }
        let changes = self.folder.take_changes();
        self.hub.watched.add(newest.stamp.lsn, changes);
        self.publish();
        if is_setting {
            self.expiry.read(&self.hub.env, self.folder.snapshot())?;
        }
        let (newest, frames) = (self.for_plans(), std::mem::take(&mut self.frames));
        self.step(Input::Folded { newest, frames })
    }

    /// Must be called between two parts of long work, to show that the loop still runs.
    pub(super) fn breathe(&self) {
        self.rest();
        self.hub.turns.work();
    }

    /// Must be called before the loop waits for other tasks, which can run now.
    pub(super) fn rest(&self) {
        self.hub.turns.rest();
        dfs_env::wake_kept();
    }
}
