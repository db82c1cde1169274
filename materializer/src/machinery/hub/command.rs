//! The commands that the tasks of a role send to the shard loop.
use dfs_log::Appender;
use dfs_wire::{Refusal, v1};
use tokio::sync::oneshot;

use crate::control::terms::Claim;
use crate::fold::PartChange;
use crate::plan::PlanId;
use crate::shard::Ended;
use crate::slices::Fetch;

/// Commands to the loop from its tasks and its role.
pub(crate) enum Command {
    /// The lane for a claim. `None` if no lane was available.
    Lane(Claim, Option<Box<Appender>>),
    /// The answer to an `End` that was requested in this round (FOLD-P3).
    Ended {
        round: u64,
        next_lsn: u64,
    },
    /// The result of a probe: true if the sequencer answered while this plan was delayed (FOLD-T4).
    Probed(PlanId, bool),
    /// The pause between two rounds of locks is over (FOLD-L5).
    Rested,
    /// The lane for a replica's digests.
    DigestLane(Option<Box<Appender>>),
    /// FOLD-X4b: the digest that folding the log again has produced.
    Refolded {
        lsn: u64,
        outcome: Result<u64, Refusal>,
    },
    SnapshotEnded(Result<Ended, Refusal>),
    /// A snapshot has found what the sum of the rows lacks (FOLD-X4c).
    RowsSummed(u64),
    /// A snapshot contains the state after the unreadable part of the log. The role is opened again and begins from
    /// the snapshot.
    StartOver(Refusal),
    /// The entries that a plan has lacked (FOLD-D4).
    Fetched(Fetch, Result<Vec<v1::RowsPage>, Refusal>),
    /// Changes which rows the store has, unless the basis is outdated (FOLD-D5, FOLD-H4). The answer is the folded LSN.
    ChangePart {
        change: PartChange,
        basis: Basis,
        tell: oneshot::Sender<Result<u64, Refusal>>,
    },
    Stop,
}

/// The facts on which a change of the store's part relies.
pub(crate) enum Basis {
    Any,
    /// The map of slices with this LSN is the current one.
    Map(u64),
    /// The same for the map of buckets.
    BucketMap(u64),
    /// The store has all versions that were replaced after this LSN.
    State(u64),
}
