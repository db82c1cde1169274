//! The inputs for the rules of a shard.
use super::records::Lane;
use super::requests::Arrival;
use super::snapshots::Ended;
use crate::control::ExpiryTime;
use crate::control::balancing::Step;
use crate::control::repairs::Findings;
use crate::control::terms::Claim;
use crate::fold::Folded;
use crate::plan::PlanId;
use crate::slices::Fetch;
use crate::state::ExtentKey;
use crate::view::Snapshot;
use dfs_wire::{Refusal, v1};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The clocks of this process when an input arrives, in µs.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Clocks {
    /// The time of the monotonic clock. Only differences are meaningful.
    pub(crate) now_us: u64,
    pub(crate) wall_us: u64,
    /// The time of the sequencer, by which credentials expire; `None` if the process has no gate.
    pub(crate) sequencer_us: Option<u64>,
}

pub(crate) enum Input<A> {
    /// Facts outside the log may have changed.
    ExternalState(ExternalState),
    /// The log is read from here on. Everything before its current end is old.
    Followed {
        next_lsn: u64,
        /// The last renewal of the log, unless it is a restore.
        promotion: Option<v1::Renewal>,
    },
    /// The log cannot be read further, until an input says that it is followed again.
    Unreadable,
    Arrived(Arrival<A>),
    /// There is time for the next request of the queue.
    Plan,
    /// Frames are folded, and the new state is published.
    Folded {
        newest: Snapshot,
        frames: Vec<Landed>,
    },
    /// A regular turn. `lost` names a lane of this node that accepts no more records, and the reason.
    Turn {
        lost: Option<(Lane, Refusal)>,
    },
    /// The result of the last [`super::Action::Append`]. It arrives before any other input.
    Appended(Appended),
    /// The lane for a claim. `None` if no lane was available.
    Claimed {
        claim: Claim,
        lane: Option<Lane>,
    },
    /// The answer to an `End` that was requested in this round (FOLD-P3).
    End {
        round: u64,
        next_lsn: u64,
    },
    /// The result of a probe: `answers` is true if the sequencer answered while this plan was delayed (FOLD-T4).
    Probed {
        ticket: PlanId,
        answers: bool,
    },
    /// The answer to a [`super::Task::Fetch`].
    Fetched(Fetch, Result<Vec<v1::RowsPage>, Refusal>),
    /// The time of a [`super::Task::Rest`] is over.
    Rested,
    /// The lane for digests. `None` if no lane was available.
    DigestLane(Option<Lane>),
    /// FOLD-X4b: the digest that folding the log again has produced.
    Refolded {
        lsn: u64,
        outcome: Result<u64, Refusal>,
    },
    SnapshotEnded(Result<Ended, Refusal>),
    /// The role stops. New requests are not accepted, and requests in flight are completed.
    Stop,
}

/// A folded frame.
pub(crate) struct Landed {
    /// If a lane of this node contains the first record of the frame: this lane, and the number of the record in it.
    pub(crate) own: Option<(Lane, u64)>,
    pub(crate) bytes: u64,
    pub(crate) folded: Folded,
}

#[derive(Debug)]
pub(crate) enum Appended {
    /// The record has this number in the lane.
    Taken { nth: u64 },
    /// The window is full, or the record cannot join the frame that it must share (LOG-A7).
    Full,
    /// The lane is lost (STATE).
    Refused(Refusal),
}

/// The facts outside the log that the shard needs.
#[derive(Clone, Default)]
pub(crate) struct ExternalState {
    pub(crate) members: Arc<v1::Members>,
    /// The state of the repairs, for each group whose units are to change.
    pub(crate) findings: Arc<Findings>,
    /// The changes that keep the disks of units about equally full.
    pub(crate) steps: Arc<Vec<Step>>,
    /// The extents of snapshots that no unit has.
    pub(crate) lost_of_snapshots: Arc<BTreeSet<ExtentKey>>,
    /// FOLD-B6b: the cluster waits for its units after a cold start.
    pub(crate) is_starting: bool,
    /// It is known that the cluster is starting. A new primary finds out within a moment.
    pub(crate) awaits_units: bool,
    pub(crate) expiry: ExpiryTime,
    /// Why no newer records are folded, if this is the case.
    pub(crate) stuck: Option<Refusal>,
    /// FOLD-P0: too few log units accept ordinary records of this node's lane.
    pub(crate) lane_is_full: bool,
    pub(crate) store: StoreSpace,
}

/// The facts about the disk of the store that the shard needs.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct StoreSpace {
    /// FOLD-P0: the disk has no more space than the reserve.
    pub(crate) is_full: bool,
    /// The disk became full so recently that another replica may still take the shard.
    pub(crate) is_newly_full: bool,
    /// FOLD-T6: the disk has little space in addition to the reserve.
    pub(crate) is_short: bool,
    /// The store has failed, and has not accepted a write since.
    pub(crate) is_unproven: bool,
}
