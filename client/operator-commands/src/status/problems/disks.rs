//! Finds disks that keep a role from running, disks that refuse reads, and full disks of processes that run only
//! sequencers. Units and materializers report full disks themselves, and `room.rs` judges those. Pure.
use super::starting::opens_any;
use super::{Drain, Problem};
use crate::status::Seen;
use dfs_cli::figures;
use dfs_env::Space;
use dfs_wire::roles::RoleName;
use dfs_wire::{Code, Refusal, v1};

/// New log units do not help a sequencer or a materializer whose disk is full.
pub(crate) const FREE_OWN_SPACE: &str =
    "make its disk larger, or delete files of other programs there";

/// Returns whether only the reserve is left. `status`, `doctor` and units all use this limit for a full disk.
pub(crate) fn is_full(total: u64, available: u64) -> bool {
    Space::reported(total, available).is_full()
}

/// Returns whether the data directory of a process is on a full disk.
pub(super) fn is_full_at(seen: &Seen, address: &str) -> bool {
    seen.space_at(address).is_some_and(|it| it.is_full())
}

/// Returns the refusal of a process that answers for a role that does not run.
pub(super) fn cause<T>(answer: &Result<T, Refusal>) -> Option<&Refusal> {
    answer.as_ref().err().filter(|it| it.code() == Code::State)
}

/// The process answers for a role that does not run, and says why. Reports the directory and the error of the
/// operating system.
pub(super) fn failing<T>(
    name: &str,
    address: &str,
    answer: &Result<T, Refusal>,
) -> Option<Problem> {
    let refusal = cause(answer)?;
    let what = format!("{name} at {address} does not run: {refusal}");
    Some(Problem::of(what).act(&refusal.get().advice))
}

/// Reports a disk that refuses reads. The unit fetches what lay there from other units again, and stores it in
/// other places then, but such a disk seldom gets better.
pub(super) fn refusing(id: u64, drain: Drain, answer: &v1::UnitStatusAnswer) -> Option<Problem> {
    let scrub = answer.extent_scrub.as_ref()?;
    let times = match scrub.refused_reads {
        0 => return None,
        1 => "once".into(),
        times => format!("{} times", figures::thousands(times)),
    };
    let (directory, last) = (&answer.extents_directory, &scrub.last_refused_read);
    let what = format!(
        "the disk of unit {id} has failed to read {times} since the last complete scrub without such an error; the last time in {directory}: {last}"
    );
    Some(drain.advise(id, what))
}

/// Advises what to do about units whose processes need no restart: about the first one that does not run because of its
/// disk, or nothing while one of them is opening its data.
pub(super) fn advice(seen: &Seen, units: impl IntoIterator<Item = u64>) -> Option<String> {
    let units: Vec<u64> = units.into_iter().collect();
    let failing = units.iter().find_map(|id| {
        let (_, answer) = seen.status.units.iter().find(|(it, _)| it.unit_id == *id)?;
        cause(answer).map(|it| it.get().advice.clone())
    });
    failing.or_else(|| opens_any(seen, &units).then(String::new))
}

pub(super) fn problems(seen: &Seen) -> Vec<Problem> {
    let answers = seen.processes.iter();
    let answers = answers.filter_map(|reply| Some((&reply.address, reply.answer.as_ref().ok()?)));
    let sequencers = answers.filter(|(_, answer)| answer.roles == [RoleName::Sequencer.as_str()]);
    let problem = |address: &String| {
        let space = seen.space_at(address)?;
        let what = format!(
            "the disk of the sequencer at {address} is full, or nearly: {} of {} are free",
            figures::bytes(space.available),
            figures::bytes(space.total)
        );
        space
            .is_full()
            .then(|| Problem::of(what).act(FREE_OWN_SPACE))
    };
    sequencers
        .filter_map(|(address, _)| problem(address))
        .collect()
}
