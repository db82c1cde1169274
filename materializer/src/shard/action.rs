//! The actions that the rules of a shard request. The machinery carries them out in this order.
use super::digests::{Doubt, Suspect};
use super::node_role::Standing;
use super::note::Note;
use super::records::Lane;
use super::requests::{Answered, OpId};
use crate::control::terms::Claim;
use crate::plan::PlanId;
use crate::slices::Fetch;
use crate::state::values::AgreedValue;
use crate::view::Snapshot;
use dfs_log::Draft;
use dfs_rpc::trace::TraceContext;
use dfs_wire::{Refusal, v1};

pub(crate) enum Action<A> {
    Answer(A, Result<Answered, Refusal>),
    /// Appends a record. The result is the next input ([`super::Input::Appended`]).
    Append {
        lane: Lane,
        /// The number of an earlier record whose frame it must share (LOG-A7).
        beside: Option<u64>,
        op: Option<(OpId, Option<TraceContext>)>,
        /// Makes the machinery report in the next turn if the lane is lost.
        is_awaited: bool,
        draft: Draft,
    },
    /// Closes a lane for new records. The machinery still reports the positions of its existing records.
    CloseLane(Lane),
    /// Forgets a lane, because nobody waits for its records any more.
    ForgetLane(Lane),
    Begin(Task),
    /// Publishes the current role of this node.
    Stand(Standing),
    /// FOLD-T4: the keep-alive reports this.
    StepDown(bool),
    /// No other node can take the shard, so a store that has failed is used anyway.
    TrustStore,
    /// Tells all clients that settings have changed.
    SettingsChanged {
        lsn: u64,
    },
    /// FOLD-X4b: stops all answers from the state. `None` allows them again.
    Doubt(Option<Doubt>),
    /// The state is moved to another place when the role ends.
    GiveUp(Suspect),
    /// The state that replaced a wrong one agrees with that of the other replicas.
    Proved,
    Trace(OpId, Step),
    /// Writes a note for people.
    Say(Note),
}

/// Work that takes time. Its result arrives as an input.
pub(crate) enum Task {
    /// Waits until this node may campaign, and then opens a lane.
    OpenLane(Claim),
    OpenDigestLane,
    AskEnd {
        round: u64,
    },
    /// FOLD-D4: gets entries from the materializers that store them.
    Fetch(Fetch),
    /// FOLD-L5: waits for this time.
    Rest {
        us: u64,
    },
    /// FOLD-T4: finds out whether the sequencer answers while this plan is delayed.
    Probe(PlanId),
    /// FOLD-X4b: folds the log up to this LSN, in a separate store.
    Refold {
        lsn: u64,
        agreed: AgreedValue,
    },
    TakeSnapshot {
        folded: Snapshot,
        /// If the units are full: how many bytes of the log can be trimmed after it.
        frees: Option<u64>,
        /// The trim waits for the floor (FOLD-X9).
        keeps_log: bool,
    },
    RegisterSnapshot {
        taken: v1::SnapshotTaken,
        keeps_log: bool,
    },
}

/// A step of a sampled request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    /// The request waits to be planned.
    Queued(TraceContext),
    /// The record of the request is folded at this LSN.
    Folded {
        trace: TraceContext,
        lsn: u64,
    },
    Ended,
}
