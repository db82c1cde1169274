//! The rules for a materializer: a replica of the whole tree, and the primary of at most one shard. They do no I/O.
//!
//! [`Shard::step`] takes an [`Input`] with the time, and returns [`Action`]s. `machinery/` waits for events, folds
//! the log and carries out the actions. [`Shard`] consists of parts. Each part keeps one kind of facts and does not
//! use other parts:
//!
//! - `requests.rs`: all requests, from arrival to answer; `slots.rs`: the requests of sessions that are in flight
//! - `newcomers.rs`: clients without a session
//! - `records.rs`: this node's records that are appended but not folded
//! - `refusals.rs`: refusals that are not certainly true yet
//! - `node_role.rs`: replica, candidate or primary
//! - `digests.rs`: what replicas have reported about their state; `votes.rs`: decides which replica is wrong
//! - `snapshots.rs`: when a snapshot is due; `weak_snapshots.rs`: when one has to be replaced
//! - `release.rs`: when the extents of removed files are released
//! - `division.rs`: the map of shards; `rounds.rs`: locks of other shards; `load.rs`: where this one could be split
//! - `read_leases.rs`: when leases for reads are held, end and pause
//! - [`crate::control`]: the decisions for the whole cluster, if this shard contains CONTROL
//!
//! An input can change several parts. Each kind of input has a file in `events/`:
//!
//! - `arrive.rs`: admits a request; `plan.rs`: turns it into a record or a refusal; `control.rs`: does this for
//!   requests of CONTROL
//! - `append.rs`: appends a record to the lane; `fold.rs`: answers the request when the record is folded
//! - `borrow.rs`: lets a request wait for entries that other materializers store
//! - `refuse.rs`: lets a refusal wait until it is certainly true
//! - `campaign.rs`: this node takes the shard; `leave.rs`: this node leaves the shard
//! - `route.rs`: decides which primary plans a request; `shards.rs`: follows the map of shards, and changes it
//! - `read_leases.rs`: keeps changes of leased paths back
//! - `compare.rs`: compares digests; `doubt.rs`: handles a difference
//! - `pins.rs`: records what policies and schedules of pins do, and blocks writers for a pin
//! - `convert.rs`: records that extents were moved or merged; `reap.rs`: removes garbage from the state
//! - `snapshot.rs`: lets snapshots be taken and registered; `turn.rs`: the regular checks
mod action;
mod digests;
mod division;
mod events;
mod input;
mod load;
mod newcomers;
mod node_role;
mod note;
mod read_leases;
mod records;
mod refusals;
mod release;
mod requests;
mod rounds;
mod slots;
mod snapshots;
pub(crate) mod votes;
mod weak_snapshots;

#[cfg(test)]
mod tests;

pub(crate) use action::{Action, Step, Task};
pub(crate) use digests::Doubt;
pub use digests::Suspect;
pub(crate) use input::{Appended, Clocks, ExternalState, Input, Landed, StoreSpace};
pub(crate) use node_role::Standing;
pub(crate) use note::Note;
pub(crate) use records::{IN_FLIGHT_MAX, Lane};
pub(crate) use requests::{Answered, Arrival, OpId, QUEUE_FULL, Waiter, Work};
pub(crate) use snapshots::Ended;
pub use snapshots::SnapshotPolicy;

use crate::control::Control;
use crate::control::session_leases::Now;
use crate::failure::Failure;
use crate::plan::{PlanId, Planned};
use crate::slices::Borrowed;
use crate::state::{self, Term};
use crate::view::{Snapshot, ViewError};
use bytes::Bytes;
use dfs_wire::{CONTROL_SHARD, v1};
use digests::Digests;
use division::Division;
use load::Load;
use newcomers::Newcomers;
use node_role::{Candidacy, NodeRole, Primary};
use read_leases::ReadLeases;
use records::{PendingAnswer, Records};
use refusals::Refusals;
use release::Release;
use requests::Requests;
use rounds::Rounds;
use slots::Slots;
use snapshots::Snapshots;
use std::path::PathBuf;
use std::sync::Arc;

/// Facts that do not change while the role runs.
pub(crate) struct Own {
    pub(crate) shard: u64,
    pub(crate) owner: v1::Owner,
    /// The id that the first owner of a cluster writes.
    pub(crate) cluster_id: Bytes,
    pub(crate) settings: v1::Settings,
    /// True if there are log units. Without them, there are no snapshots.
    pub(crate) has_units: bool,
    pub(crate) snapshots: SnapshotPolicy,
    /// The LSN of the snapshot that the state was built from, or 0 if it was built from LSN 1.
    pub(crate) begun_lsn: u64,
    /// The directory of the store, which messages name.
    pub(crate) dir: Option<PathBuf>,
}

/// A replica of the whole tree, which may lead a shard. `A` identifies who waits for an answer.
pub(crate) struct Shard<A> {
    own: Own,
    clocks: Clocks,
    external: ExternalState,
    /// The newest committed state, which is already published.
    folded: Snapshot,
    /// The entries that this state has from other stores.
    pub(crate) borrowed: Arc<Borrowed>,
    log: LogSeen,
    /// The term according to the folded log.
    term: Option<Term>,
    node_role: NodeRole,
    candidacy: Candidacy,
    /// The role that was last published.
    standing: Standing,
    requests: Requests<A>,
    slots: Slots,
    newcomers: Newcomers,
    /// Requests of new clients whose routing LSN is not folded yet.
    early: Vec<Arrival<A>>,
    records: Records,
    /// The record that the machinery is appending now.
    appending: Option<Appending>,
    refusals: Refusals,
    control: Control,
    release: Release,
    /// `None` if the shards of the cluster were never changed.
    division: Option<Division>,
    rounds: Rounds,
    load: Load,
    read_leases: ReadLeases,
    digests: Digests,
    snapshots: Snapshots,
    turned_us: u64,
    is_stopping: bool,
    actions: Vec<Action<A>>,
}

/// The part of the log that was read.
#[derive(Default)]
struct LogSeen {
    /// The end of the log when it was first requested. Everything before it is old.
    end_at_start: Option<u64>,
    /// The last renewal of the log, unless it is a restore.
    promotion: Option<v1::Renewal>,
    /// True if the log cannot be read further.
    is_unreadable: bool,
}

#[allow(
    clippy::large_enum_variant,
    reason = "there is one at a time, and a box for each record would cost more"
)]
enum Appending {
    Record {
        op: OpId,
        planned: Planned,
        pending_answer: PendingAnswer,
        /// The plan whose frame it must share (FOLD-D2).
        beside: Option<PlanId>,
    },
    TermStarted(Lane),
    Digest {
        lane: Lane,
        lsn: u64,
    },
}

impl<A> Shard<A> {
    /// Continues from `folded`. `suspect` is what this state has to prove.
    pub(crate) fn open(
        own: Own,
        folded: Snapshot,
        suspect: Option<Suspect>,
        clocks: Clocks,
    ) -> Result<Shard<A>, ViewError> {
        let term = state::term(&folded, own.shard)?;
        let digests = Digests::open(own.shard, &folded, suspect, clocks.now_us)?;
        let division = Division::read(&folded, &v1::Members::default())?;
        // The node leaves the shard to another one until its state is proved correct.
        let candidacy = Candidacy {
            stepped_down: suspect.is_some(),
            ..Candidacy::default()
        };
        Ok(Shard {
            own,
            clocks,
            external: ExternalState::default(),
            folded,
            borrowed: Arc::default(),
            log: LogSeen::default(),
            term,
            node_role: NodeRole::default(),
            candidacy,
            standing: Standing::default(),
            requests: Requests::new(),
            slots: Slots::default(),
            newcomers: Newcomers::default(),
            early: Vec::new(),
            records: Records::default(),
            appending: None,
            refusals: Refusals::default(),
            control: Control::default(),
            release: Release::default(),
            division,
            rounds: Rounds::default(),
            load: Load::default(),
            read_leases: ReadLeases::default(),
            digests,
            snapshots: Snapshots::default(),
            turned_us: clocks.now_us,
            is_stopping: false,
            actions: Vec::new(),
        })
    }

    /// Replaces the state of [`Shard::open`] by one with the same LSN that also has the borrowed entries.
    pub(crate) fn begin_with(&mut self, folded: Snapshot) {
        self.folded = folded;
    }

    /// Handles an input, and adds the resulting actions to `actions`.
    ///
    /// # Errors
    /// The role ends after the actions are carried out.
    pub(crate) fn step(
        &mut self,
        clocks: Clocks,
        input: Input<A>,
        actions: &mut Vec<Action<A>>,
    ) -> Result<(), Failure> {
        self.clocks = clocks;
        std::mem::swap(&mut self.actions, actions);
        let done = self.take(input);
        std::mem::swap(&mut self.actions, actions);
        done
    }

    fn take(&mut self, input: Input<A>) -> Result<(), Failure> {
        let is_outcome = matches!(input, Input::Appended(_));
        assert_eq!(
            is_outcome,
            self.appending.is_some(),
            "an append has an outcome"
        );
        match input {
            Input::ExternalState(external) => self.external = external,
            Input::Followed {
                next_lsn,
                promotion,
            } => {
                self.log = LogSeen {
                    end_at_start: Some(next_lsn),
                    promotion,
                    is_unreadable: false,
                };
            }
            Input::Unreadable => self.stand_still(),
            Input::Arrived(arrival) => self.admit(arrival)?,
            Input::Plan => self.plan_next()?,
            Input::Folded { newest, frames } => self.fold(newest, frames)?,
            Input::Turn { lost } => self.turn(lost)?,
            Input::Appended(outcome) => self.appended(outcome)?,
            Input::Claimed { claim, lane } => self.campaign(claim, lane)?,
            Input::End { round, next_lsn } => self.heard_end(round, next_lsn),
            Input::Probed { ticket, answers } => self.probed(ticket, answers),
            Input::DigestLane(lane) => self.take_digest_lane(lane)?,
            Input::Refolded { lsn, outcome } => self.refolded(lsn, outcome)?,
            Input::SnapshotEnded(outcome) => self.snapshot_ended(outcome)?,
            Input::Fetched(fetch, outcome) => self.fetched(&fetch, outcome),
            Input::Rested => self.rounds.rested(),
            Input::Stop => self.is_stopping = true,
        }
        self.continue_round();
        Ok(())
    }

    fn act(&mut self, action: Action<A>) {
        self.actions.push(action);
    }

    fn begin(&mut self, task: Task) {
        self.act(Action::Begin(task));
    }

    fn say(&mut self, note: Note) {
        self.act(Action::Say(note));
    }

    /// Returns whether there are requests to plan, and whether they can be planned now.
    pub(crate) fn has_plans(&self) -> bool {
        let waits = |primary: &Primary| primary.lock.is_awaited(self.clocks.now_us);
        self.requests.queued() > 0
            && !self.records.is_held
            && !self.is_in_doubt()
            && !self.node_role.primary().is_some_and(waits)
    }

    pub(crate) fn takes_requests(&self) -> bool {
        let doubted = self.digests.doubted.as_ref();
        // If a verdict is expected soon, requests wait for it.
        let is_judged = doubted.is_some_and(|doubted| doubted.is_young(self.clocks.now_us));
        self.requests.queued() < QUEUE_FULL && !is_judged
    }

    pub(crate) fn queued(&self) -> usize {
        self.requests.queued()
    }

    /// Returns the number of records of this node's term that are in flight.
    pub(crate) fn in_flight(&self) -> usize {
        self.records.in_flight()
    }

    /// Returns whether the role is stopping and nothing is in flight any more.
    pub(crate) fn has_stopped(&self) -> bool {
        self.is_stopping && self.in_flight() == 0
    }

    /// Returns the lane that the next records are appended to.
    pub(crate) fn lane(&self) -> Option<Lane> {
        self.node_role.lane()
    }

    pub(crate) fn has_caught_up(&self) -> bool {
        self.folded.stamp.lsn + 1 >= self.log.end_at_start.unwrap_or(u64::MAX)
    }

    /// Returns whether the log contains a cluster.
    pub(crate) fn has_term(&self) -> bool {
        self.term.is_some()
    }

    /// Returns whether this node is the primary of the shard of which it is a replica.
    fn is_primary(&self) -> bool {
        let primary = self.node_role.primary();
        primary.is_some_and(|primary| primary.shard == self.own.shard)
    }

    /// Returns whether this node is the primary of a shard that was split off (FOLD-L6).
    fn leads_other_shard(&self) -> bool {
        self.leads_any_shard() && !self.is_primary()
    }

    fn leads_any_shard(&self) -> bool {
        self.node_role.primary().is_some()
    }

    /// Returns whether the state is in doubt. Then nothing is answered, planned or claimed (FOLD-X4b).
    fn is_in_doubt(&self) -> bool {
        self.digests.doubted.is_some()
    }

    /// Returns whether this shard plans for the whole cluster. Only this function decides that for the rules (FOLD-L4).
    fn has_control(&self) -> bool {
        self.own.shard == CONTROL_SHARD
    }

    fn now(&self) -> Now {
        Now {
            own_us: self.clocks.now_us,
            log_time_us: self.folded.stamp.log_time_us,
        }
    }

    /// Returns the name of this node for refusals.
    fn name(&self) -> String {
        format!("shard {}", self.own.shard)
    }
}
