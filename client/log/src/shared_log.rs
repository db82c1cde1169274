//! The contract of the shared log: the operations, and the types that they take and return.
use async_trait::async_trait;
use bytes::Bytes;
use dfs_rpc::trace::TraceContext;
use dfs_wire::frame::Frame;
use dfs_wire::{Refusal, Tag, v1};

use crate::appender::Appender;
use crate::follower::Follower;

/// The address of a record. LSNs begin at 1 and have no gaps.
pub type Lsn = u64;

/// A totally ordered log. `ClusterLog` and [`MemoryLog`](crate::MemoryLog) pass the same tests (`testing`).
#[async_trait]
pub trait SharedLog: Send + Sync {
    /// Opens a new lane, which is never reopened (LOG-A1).
    async fn appender(&self, owner: v1::Owner) -> Result<Appender, Refusal>;

    /// Follows the log from `from` on, without an end. If `from` is inside a frame, the whole frame is returned.
    async fn follow(&self, from: Lsn, what: Follow) -> Result<Follower, Refusal>;

    /// Does the same for a reader that needs all frames with records in `from..=last`, and nothing else. The follower reads
    /// little ahead, and must not be used beyond `last`.
    async fn follow_until(&self, from: Lsn, _last: Lsn) -> Result<Follower, Refusal> {
        self.follow(from, Follow::default()).await
    }

    /// Returns the first LSN that is not assigned yet. Callers share one call to the sequencer. For a linearizable
    /// answer, that call begins after the caller asked.
    async fn end(&self, linearizable: bool) -> Result<v1::EndAnswer, Refusal>;

    /// Returns how far back the log goes, which pins hold it back, and the snapshots from which a replica can begin
    /// (LOG.md §8).
    async fn history(&self) -> Result<v1::HistoryAnswer, Refusal>;

    /// Moves a pin, or registers a snapshot. Repeating a change is not an error (LOG-I16).
    async fn change_history(&self, change: v1::HistoryChange)
    -> Result<v1::HistoryAnswer, Refusal>;
}

/// A record to append, and the fields that its frame must have.
#[derive(Clone, Debug, Default)]
pub struct Draft {
    pub tags: Vec<Tag>,
    /// Encoded `v1::Guards`.
    pub guards: Bytes,
    /// (shard, term). The frame carries its number among the frames of that term, from 1 (FOLD-X5).
    pub order: Option<(u64, u64)>,
    /// Encoded `v1::Record`, at most 1 MiB.
    pub record: Bytes,
    /// Units accept the record even if their disks are full (LOG-U8).
    pub privileged: bool,
    /// The request that caused the record, if it is sampled. Units and the sequencer then trace it too.
    pub trace: Option<TraceContext>,
}

/// Selects the frames that a follower receives.
#[derive(Clone, Debug, Default)]
pub struct Follow {
    /// Only frames with any of these tags; empty: every frame.
    pub tags: Vec<Tag>,
    /// Frames of this process come from its memory as soon as they are cut.
    pub own: bool,
}

/// The permanent place of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Committed {
    pub lsn: Lsn,
    pub log_time_us: u64,
    pub cut_seq: u64,
}

/// An event for a follower. Events come in order.
#[expect(clippy::large_enum_variant, reason = "nearly all events are frames")]
#[derive(Clone, Debug)]
pub enum Event {
    Frame(FrameAt),
    /// The follower has received every matching record with an LSN ≤ `lsn`. `log_time_us` is a lower bound of the log
    /// time there. It is exact if `lsn` is the last LSN of a cut that this process received. This is the last event
    /// of a batch.
    Through {
        lsn: Lsn,
        log_time_us: u64,
    },
}

/// A frame and its place. Its records have consecutive LSNs from `first_lsn` on.
#[derive(Clone, Debug)]
pub struct FrameAt {
    pub first_lsn: Lsn,
    pub cut_seq: u64,
    pub log_time_us: u64,
    pub frame: Frame,
}

impl FrameAt {
    /// Inclusive.
    pub fn last_lsn(&self) -> Lsn {
        self.first_lsn + u64::from(self.frame.header.count) - 1
    }
}

/// Events that became known together. A batch is never empty, and its size is bounded.
#[derive(Clone, Debug, Default)]
pub struct Batch {
    pub events: Vec<Event>,
}

/// Returns true if a reader of `wanted` needs a frame with `tags`.
pub(crate) fn wants(wanted: &[Tag], tags: &[Tag]) -> bool {
    wanted.is_empty() || tags.iter().any(|tag| wanted.contains(tag))
}
