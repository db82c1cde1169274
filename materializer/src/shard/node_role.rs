//! The role of this node in the shard, and the data that only a primary has.
use super::records::Lane;
use crate::plan::{Ids, Overlay};
use crate::state::Term;
use bytes::Bytes;
use dfs_wire::roles::ShardRole;

/// Requests wait this long for the end of a lock. Then their clients are sent to the primary of the cluster.
const LOCK_WAIT_US: u64 = 300_000;

#[derive(Default)]
pub(crate) enum NodeRole {
    #[default]
    Replica,
    /// The node's own `TermStarted` is in flight in this lane.
    Candidate(Lane),
    Primary(Box<Primary>),
}

/// FOLD-T2: exists only after the node's own `TermStarted` is folded.
pub(crate) struct Primary {
    pub(crate) shard: u64,
    pub(crate) term: u64,
    pub(crate) lane: Lane,
    pub(crate) lock: Lock,
    pub(crate) overlay: Overlay,
    pub(crate) ids: Ids,
}

/// Says whether the primary of the cluster plans in place of this one (FOLD-L3).
pub(crate) enum Lock {
    /// This is the primary of the cluster.
    Never,
    Locked {
        since_us: u64,
    },
    /// All frames get this encoded guard.
    Unlocked {
        lsn: u64,
        guard: Bytes,
    },
}

impl Lock {
    pub(crate) fn is_awaited(&self, now_us: u64) -> bool {
        matches!(self, Lock::Locked { since_us } if now_us < since_us + LOCK_WAIT_US)
    }
}

/// The published role of this node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Standing {
    pub(crate) role: ShardRole,
    pub(crate) term: Option<Term>,
}

/// The steps towards another role that have already started. They are recorded so that no step starts twice.
#[derive(Default)]
pub(crate) struct Candidacy {
    /// True if a lane for a campaign is being opened.
    pub(crate) is_claiming: bool,
    /// True if the node is finding out if the sequencer answers.
    pub(crate) is_probing: bool,
    pub(crate) outage: Outage,
    /// FOLD-T4: the keep-alive reports this.
    pub(crate) stepped_down: bool,
}

/// FOLD-T4: the last run of probes that the sequencer has not answered.
#[derive(Default)]
pub(crate) struct Outage {
    /// When the last of them failed.
    last_us: u64,
    has_ended: bool,
}

impl Outage {
    /// Notes a failed probe for a record that is in flight since `since_us`. Only one outage counts for each record, so
    /// that a link which loses some probes does not protect a stuck primary for ever.
    pub(crate) fn prolong(&mut self, now_us: u64, since_us: u64) {
        if !(self.has_ended && self.last_us > since_us) {
            (self.last_us, self.has_ended) = (now_us, false);
        }
    }

    pub(crate) fn end(&mut self) {
        self.has_ended = true;
    }

    /// Returns how long such a record has waited since the outage.
    pub(crate) fn delay_us(&self, now_us: u64, since_us: u64) -> u64 {
        now_us.saturating_sub(since_us.max(self.last_us))
    }
}

impl NodeRole {
    pub(crate) fn primary(&self) -> Option<&Primary> {
        match self {
            NodeRole::Primary(primary) => Some(primary),
            NodeRole::Candidate(_) | NodeRole::Replica => None,
        }
    }

    /// Returns the lane that a node in this role writes to.
    pub(crate) fn lane(&self) -> Option<Lane> {
        match self {
            NodeRole::Replica => None,
            NodeRole::Candidate(lane) => Some(*lane),
            NodeRole::Primary(primary) => Some(primary.lane),
        }
    }
}
