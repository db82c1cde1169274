//! The state of the model of shards: the log, how far each host has folded it, locks, requests and pins.

use crate::shards::fold::{Frame, Guards, Lsn};
use crate::shards::names::{HOSTS, Key};
use crate::shards::scenario::Scenario;
use crate::shards::split::Splitting;

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct State {
    pub(crate) log: Vec<Frame>,
    pub(crate) applied: [Lsn; HOSTS],
    /// Sorted by key. Each lock is in the memory of the host that has its key.
    pub(crate) locks: Vec<Lock>,
    pub(crate) requests: Vec<Request>,
    pub(crate) splitting: Splitting,
    /// The number of terms that may still be started.
    pub(crate) terms_left: u8,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Lock {
    pub(crate) key: Key,
    pub(crate) request: usize,
    /// The terms of this participant and of those before it.
    pub(crate) guards: Guards,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Request {
    pub(crate) phase: Phase,
    /// The number of keys that are prepared.
    pub(crate) prepared: usize,
    pub(crate) guards: Guards,
    /// The largest `at` of the answers.
    pub(crate) at: Lsn,
    /// The coordinator has sent `Unlock` to all participants.
    pub(crate) has_unlocked: bool,
    /// The result of a check for cycles that was made too early. Only a mutant sets it.
    pub(crate) early_cycle: Option<bool>,
}

/// The progress of a request. The first three phases repeat for each key.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) enum Phase {
    #[default]
    Sent,
    /// The participant has the request, which waits for the lock.
    Queued,
    Locked,
    /// All keys are prepared.
    Ready,
    /// The frame is appended, and has no LSN yet.
    InFlight,
    Cut,
    Refused,
    Abandoned,
}

impl State {
    pub(crate) fn at_start(scenario: &Scenario) -> State {
        State {
            log: Vec::new(),
            applied: [0; HOSTS],
            locks: Vec::new(),
            requests: vec![Request::default(); scenario.operations.len()],
            splitting: Splitting::default(),
            terms_left: scenario.terms,
        }
    }

    /// Returns the last LSN.
    pub(crate) fn end(&self) -> Lsn {
        self.log.len() as Lsn
    }

    /// Returns the request that has locked this key.
    pub(crate) fn holder(&self, key: Key) -> Option<usize> {
        let lock = self.locks.iter().find(|lock| lock.key == key)?;
        Some(lock.request)
    }
}

impl Request {
    pub(crate) fn is_preparing(&self) -> bool {
        matches!(
            self.phase,
            Phase::Sent | Phase::Queued | Phase::Locked | Phase::Ready
        )
    }

    /// Ends a request that has no frame. It forgets its progress, so that equal states are recognized.
    pub(crate) fn end(&mut self, phase: Phase) {
        *self = Request {
            phase,
            has_unlocked: self.has_unlocked,
            ..Request::default()
        };
    }
}
