//! Finds roles that will serve without a person, because their process has just started or they are opening their data.
//! Pure.
use super::clocks;
use crate::status::Seen;
use dfs_wire::v1::StateCause;
use dfs_wire::{Code, Refusal};

/// A process opens its units one after the other. Small ones report to the sequencer within this time.
const STARTS_WITHIN_US: u64 = 10_000_000;

pub(super) fn has_just_started(seen: &Seen, address: &str) -> bool {
    let mut processes = seen.processes.iter();
    let own = processes.find(|reply| reply.address == address);
    let up_us = own.and_then(clocks::uptime_us);
    up_us.is_some_and(|up_us| up_us < STARTS_WITHIN_US)
}

/// Returns whether the role answers that it is opening its data. This takes long if there is much.
pub(super) fn is_opening<T>(answer: &Result<T, Refusal>) -> bool {
    let refusal = answer.as_ref().err();
    refusal
        .is_some_and(|it| it.code() == Code::NotYet && it.state_cause() != StateCause::IssuerAway)
}

/// Returns whether one of these units is opening its data.
pub(super) fn opens_any(seen: &Seen, units: &[u64]) -> bool {
    let mut answers = seen.status.units.iter();
    answers.any(|(unit, answer)| units.contains(&unit.unit_id) && is_opening(answer))
}
