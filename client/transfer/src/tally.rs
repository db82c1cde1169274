//! Collects the results of a transfer: counters, failures, and whether it makes sense to continue.

use std::path::Path;
use std::sync::Arc;

use dfs_fs::Address;
use dfs_wire::{Code, Refusal};
use parking_lot::Mutex;

use super::attributes::Unset;
use super::progress::{Failure, NotKept, Progress, Summary, add};

/// The number of failures that are kept. Further ones are only counted.
const FAILURES_MAX: usize = 1000;
/// The number of reasons why attributes could not be set. One tree has fewer on every operating system.
const NOT_KEPT_MAX: usize = 32;

pub(crate) struct Tally {
    pub(crate) progress: Arc<Progress>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    failures: Vec<Failure>,
    not_kept: Vec<NotKept>,
    stopped: Option<Refusal>,
}

impl Tally {
    pub(crate) fn new(progress: Arc<Progress>) -> Tally {
        Tally {
            progress,
            state: Mutex::default(),
        }
    }

    pub(crate) fn failed(&self, local: &Path, remote: &Address, refusal: Refusal) {
        add(&self.progress.failed, 1);
        let mut state = self.state.lock();
        if stops(&refusal) && state.stopped.is_none() {
            state.stopped = Some(refusal.clone());
        }
        if state.failures.len() < FAILURES_MAX {
            state.failures.push(Failure {
                local: local.to_owned(),
                remote: remote.clone(),
                refusal,
            });
        }
    }

    /// Notes attributes that could not be set, although the contents are there.
    pub(crate) fn unset(&self, local: &Path, remote: &Address, unset: Vec<Unset>) {
        if unset.is_empty() {
            return;
        }
        add(&self.progress.unset_attributes, unset.len() as u64);
        let mut state = self.state.lock();
        for Unset { attribute, refusal } in unset {
            // A local disk may have space for files, but not for an attribute.
            let no_cluster = [Code::Unavailable, Code::TimedOut, Code::SessionGone];
            if no_cluster.contains(&refusal.code()) && state.stopped.is_none() {
                state.stopped = Some(refusal.clone());
            }
            let first = Failure {
                local: local.to_owned(),
                remote: remote.clone(),
                refusal,
            };
            let one = NotKept {
                attribute,
                first,
                entries: 1,
            };
            join(&mut state.not_kept, one);
        }
    }

    /// Notes that a part of the transfer ended without a result: then the transfer is incomplete, even if the counters
    /// look complete.
    pub(crate) fn broken(&self, why: impl std::fmt::Display) {
        let refusal = Refusal::new(
            Code::Unavailable,
            "the transfer",
            format!("it was interrupted: {why}"),
        );
        add(&self.progress.failed, 1);
        self.state.lock().stopped.get_or_insert(refusal);
    }

    pub(crate) fn is_stopped(&self) -> bool {
        self.state.lock().stopped.is_some()
    }

    pub(crate) fn summary(&self) -> Summary {
        let counts = self.progress.counts();
        let mut state = self.state.lock();
        Summary {
            counts,
            failures: std::mem::take(&mut state.failures),
            not_kept: std::mem::take(&mut state.not_kept),
            stopped: state.stopped.take(),
        }
    }
}

impl Summary {
    /// Adds the failures of another tally of the same transfer. Both share the counters.
    pub(crate) fn join(&mut self, other: Summary) {
        self.failures.extend(other.failures);
        for one in other.not_kept {
            join(&mut self.not_kept, one);
        }
        self.stopped = self.stopped.take().or(other.stopped);
    }
}

fn join(all: &mut Vec<NotKept>, one: NotKept) {
    let reason = |kept: &NotKept| {
        let refusal = &kept.first.refusal;
        (kept.attribute, refusal.code(), refusal.get().why.clone())
    };
    match all.iter().position(|other| reason(other) == reason(&one)) {
        Some(same) => all[same].entries += one.entries,
        None if all.len() < NOT_KEPT_MAX => all.push(one),
        None => {} // the failure is counted
    }
}

/// Returns whether the next file would fail in the same way: then every one of them would wait for the whole
/// time-out.
pub(crate) fn stops(refusal: &Refusal) -> bool {
    matches!(
        refusal.code(),
        Code::Unavailable
            | Code::TimedOut
            | Code::NoSpace
            | Code::Mismatch
            | Code::SessionGone
            | Code::State
    ) || refusal.is_of_sign_in()
}
