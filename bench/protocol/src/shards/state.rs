//! The state of the model of shards: the log, the lanes, and how far each host has folded.

use crate::shards::names::{SHARDS, Shards};
use crate::shards::only_if;
use crate::shards::scenario::Scenario;

/// The first frame has LSN 1. The first terms and the first unlocks have LSN 0.
pub(crate) type Lsn = u8;

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct State {
    pub(crate) log: Vec<Frame>,
    /// The frames of each host that have no LSN yet.
    pub(crate) lanes: [Vec<Frame>; SHARDS],
    /// The number of frames that each host has folded.
    pub(crate) applied: [usize; SHARDS],
    /// How often each request may still be planned.
    pub(crate) attempts_left: Vec<u8>,
    pub(crate) locks_left: u8,
    terms_left: u8,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Frame {
    pub(crate) host: usize,
    /// The guard `Term`.
    pub(crate) term: Lsn,
    /// The guard `Unlocked`. Host 0 has none.
    pub(crate) unlocked: Option<Lsn>,
    pub(crate) record: Record,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Record {
    Change {
        request: usize,
        /// For a release: the row that the overlay has.
        saw_target: bool,
    },
    ShardsLocked(Shards),
    ShardsUnlocked(Shards),
    TermStarted,
}

impl State {
    pub(crate) fn at_start(scenario: &Scenario) -> State {
        State {
            log: Vec::new(),
            lanes: Default::default(),
            applied: [0; SHARDS],
            attempts_left: vec![scenario.attempts; scenario.operations.len()],
            locks_left: scenario.locks,
            terms_left: scenario.terms,
        }
    }

    /// Gives the oldest frame of a lane its LSN. Frames of different lanes are cut in any order, however late.
    pub(crate) fn cut(&mut self, host: usize) -> Option<()> {
        only_if(!self.lanes[host].is_empty())?;
        self.log.push(self.lanes[host].remove(0));
        Some(())
    }

    pub(crate) fn fold_next(&mut self, host: usize) -> Option<()> {
        only_if(self.applied[host] < self.log.len())?;
        self.applied[host] += 1;
        Some(())
    }

    /// Another process takes the shard. This does not change whether the shard is locked (FOLD-L6).
    pub(crate) fn start_term(&mut self, host: usize) -> Option<()> {
        self.terms_left = self.terms_left.checked_sub(1)?;
        self.log.push(Frame {
            host,
            term: 0,
            unlocked: None,
            record: Record::TermStarted,
        });
        Some(())
    }
}
