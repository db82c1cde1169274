//! Finds the problems of a cluster: whether they stop reads or writes, and what a person can do.
//!
//! - `clocks.rs`: processes with wrong clocks
//! - `digests.rs`: materializers whose states differ
//! - `disks.rs`: full disks of sequencers
//! - `extents.rs`: extents that units lack; `groups.rs`: extents with too few copies
//! - `keys.rs`: lost key files of running processes
//! - `log.rs`: ranges of the log with too few copies
//! - `materializers.rs`: a missing primary, and materializers that cannot serve
//! - `mirror.rs`: a mirror that fails, or is behind
//! - `outdated.rs`: units that wait for a person to choose their directory
//! - `backups.rs`: scheduled backups that fail, are behind, or are damaged
//! - `pins.rs`: pins that lag, or exceed their budgets; snapshots that fill the disks; streams that fail
//! - `removal.rs`: materializers that may have the last copy of a state
//! - `room.rs`: too few members, or full ones
//! - `sequencers.rs`: a missing leader, and voters that are away
//! - `slices.rs`: slices and buckets with too few running materializers
//! - `starting.rs`: roles that will serve soon
mod backups;
pub(crate) mod clocks;
pub(crate) mod digests;
pub(crate) mod disks;
mod extents;
pub(crate) mod groups;
pub(crate) mod keys;
pub(crate) mod log;
mod materializers;
mod mirror;
mod outdated;
mod pins;
pub(crate) mod removal;
mod room;
mod sequencers;
pub(crate) mod slices;
mod starting;

use super::{Seen, drains};
use dfs_cli::figures;
use dfs_rpc::tls::is_of_certificate;
use dfs_wire::roles::RoleName;
use dfs_wire::{Refusal, v1};
pub(crate) use room::{more_space, possible_replicas, reported, unmet_settings};
use starting::{has_just_started, is_opening};

/// A problem.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Problem {
    pub(crate) what: String,
    /// The command that solves the problem; empty if no person has to act.
    pub(crate) act: String,
    /// Reads or writes wait or are refused because of it.
    pub(crate) stops: bool,
    /// Contents are lost. Who reads them is refused at once: no other command waits for it.
    pub(crate) loses: bool,
    /// It stops only the reads of some files.
    pub(crate) is_partial: bool,
}

impl Problem {
    fn of(what: impl Into<String>) -> Problem {
        Problem {
            what: what.into(),
            ..Problem::default()
        }
    }

    fn act(self, act: impl Into<String>) -> Problem {
        Problem {
            act: act.into(),
            ..self
        }
    }

    fn stops(self, stops: bool) -> Problem {
        Problem { stops, ..self }
    }

    fn stops_some(self) -> Problem {
        Problem {
            stops: true,
            is_partial: true,
            ..self
        }
    }

    fn loses(self) -> Problem {
        Problem {
            stops: true,
            loses: true,
            ..self
        }
    }
}

/// Returns the problems. Lost keys come first, because the advice for other problems may be a restart.
pub(crate) fn problems(seen: &Seen) -> Vec<Problem> {
    [keys::problems(seen), except_lost_keys(seen)].concat()
}

/// Returns first the problems that stop reads or writes, then those that need a person.
pub(crate) fn except_lost_keys(seen: &Seen) -> Vec<Problem> {
    let mut found = sequencers::problems(seen);
    // A sequencer that does not lead hears from no other member, so its list of absent members means nothing.
    if seen.is_led() {
        found.extend(clocks::problems(seen));
        found.extend(units(seen));
        found.extend(away_at_once(seen));
        found.extend(log::problems(seen));
        let mut below = stripes(seen);
        below.extend(room::full(seen));
        let is_written = !below.iter().any(|problem| problem.stops);
        found.extend(below);
        if seen.members().is_mirror {
            found.extend(mirror::problems(seen));
        } else {
            found.extend(materializers::problems(seen, is_written));
            found.extend(slices::problems(seen));
            found.extend(extents::problems(seen));
            found.extend(groups::problems(seen));
            found.extend(unmet_settings(seen));
            found.extend(room::safe_mode(seen));
            found.extend(room::paused_repair(seen));
            found.extend(pins::problems(seen));
            found.extend(backups::problems(seen));
        }
    }
    found.extend(disks::problems(seen));
    found.sort_by_key(|problem| (!problem.stops, problem.act.is_empty()));
    found
}

/// Advises to start the unit again. Its data exists as long as its disk does, even if the disk is too full to start.
fn unit_again(seen: &Seen, unit: &v1::UnitRef) -> String {
    let (address, id) = (&unit.address, unit.unit_id);
    let start = format!(
        "start its process at {address} again; if it hangs, end it first; if it does not start, see its log; if its disk is full, free some space there"
    );
    match holds_alone(seen, unit) {
        true => format!(
            "{start}; keep its directory, because no other unit that answers has all of its data"
        ),
        false if unit.drained => {
            format!("it was drained, so remove it: dfsctl node remove unit/{id}")
        }
        false => format!("{start}; only if its disk is lost: dfsctl node remove unit/{id} --lost"),
    }
}

/// A restart does not help a process whose certificate is not accepted.
fn refused_certificate<T>(name: &str, answer: &Result<T, Refusal>) -> Option<Problem> {
    let refusal = answer.as_ref().err().filter(|it| is_of_certificate(it))?;
    Some(Problem::of(format!("{name} is not trusted: {refusal}")).act(&refusal.get().advice))
}

fn units(seen: &Seen) -> Vec<Problem> {
    let mut found = Vec::new();
    for (unit, answer) in &seen.status.units {
        // Another unit has taken the place of a Dead unit, so it is not expected back.
        if unit.state() == v1::UnitState::Dead || sequencers::is_stray(seen, unit.node_id) {
            continue;
        }
        let id = unit.unit_id;
        if let Some(problem) = disks::failing(&format!("unit {id}"), &unit.address, answer) {
            found.push(problem);
            continue;
        }
        if is_opening(answer) {
            found.push(Problem::of(format!("unit {id} is opening its data")));
            continue;
        }
        if let Some(problem) = refused_certificate(&format!("unit {id}"), answer) {
            found.push(problem);
            continue;
        }
        match answer {
            answer if outdated::is_held_back(unit, answer) => {
                found.push(outdated::problem(seen, unit));
            }
            Ok(answer) if !answer.refused.is_empty() => found.push(not_taken(unit, answer)),
            _ if !unit.live => found.push(away(seen, unit, answer.is_ok())),
            _ => {}
        }
        match answer {
            Ok(answer) => found.extend(unit_answer(seen, unit, answer)),
            Err(refusal) if unit.live => {
                let what = format!("unit {id} does not report its state: {}", refusal.get().why);
                found.push(Problem::of(what).act(unit_again(seen, unit)));
            }
            Err(_) => {}
        }
    }
    found
}

/// LOG-D7: other units take the place of a unit that is away, but not if many are away at once.
fn away_at_once(seen: &Seen) -> Option<Problem> {
    let members = seen.members();
    let why = Some(members.away_at_once).filter(|why| !why.is_empty())?;
    let what = format!("{why} at once, so their files are not copied to other units by themselves");
    let act = "find out what they have in common, such as a switch or the power, and start them again; only if the disk \
               of unit N is lost: dfsctl node remove unit/N --lost";
    Some(Problem::of(what).act(act))
}

/// The sequencer refuses the unit. The unit asks again every few seconds, so a unit that was just restored is soon
/// accepted.
fn not_taken(unit: &v1::UnitRef, answer: &v1::UnitStatusAnswer) -> Problem {
    let (id, address, refused) = (unit.unit_id, &unit.address, &answer.refused);
    let what = format!("the sequencer refuses unit {id}, whose process runs: {refused}");
    let act = format!(
        "wait for ten seconds; if the problem remains, start the process at {address} with the directory of unit {id}; \
         if it has that already, its log says what to do"
    );
    Problem::of(what).act(act)
}

/// The unit answers, but the leader has not heard from it: it has just started, or cannot reach the sequencers.
fn not_heard(unit: &v1::UnitRef) -> Problem {
    let (id, address) = (unit.unit_id, &unit.address);
    let what = format!("unit {id} answers, but does not report to the sequencer");
    let act = format!(
        "wait for ten seconds; if the problem remains, check that the machine of {address} can reach the sequencers"
    );
    Problem::of(what).act(act)
}

/// Returns the unit of another process that answers at the address of this one. Unlike `Members::successor`, it does not
/// wait until the old process counts as gone, and it ignores a new process without a unit.
fn replaced_by(seen: &Seen, unit: &v1::UnitRef) -> Option<u64> {
    let mut others = seen.status.units.iter().map(|(other, _)| other);
    let is_it = |other: &&v1::UnitRef| {
        let is_there = !other.address.is_empty() && other.address == unit.address;
        is_there && other.live && other.node_id != unit.node_id
    };
    others.find(is_it).map(|it| it.unit_id)
}

/// Names a unit that is away, and says where it can be started.
fn where_to_start(seen: &Seen, unit: &v1::UnitRef) -> String {
    let (id, address) = (unit.unit_id, &unit.address);
    match replaced_by(seen, unit) {
        Some(by) => format!("unit {id} at a new address (unit {by} has {address})"),
        None => format!("unit {id} at {address}"),
    }
}

fn replaced(seen: &Seen, unit: &v1::UnitRef) -> Option<Problem> {
    let (id, by) = (unit.unit_id, replaced_by(seen, unit)?);
    let what = format!("unit {id} was replaced: unit {by} answers at its address");
    let act = match holds_alone(seen, unit) {
        true => "keep its directory, if it still exists: no other unit that answers has all of its data. Start a process \
                 with it at another address"
            .to_owned(),
        false => format!(
            "if its directory still exists, start a process with it at another address; if the directory is lost, the \
             cluster removes the unit after ten minutes, once other units have its data; to remove it now: dfsctl node \
             remove unit/{id} --lost"
        ),
    };
    Some(Problem::of(what).act(act))
}

fn holds_alone(seen: &Seen, unit: &v1::UnitRef) -> bool {
    log::is_needed(seen, unit.unit_id) || unit.last_copy_extents > 0
}

/// Describes a unit that is away. If its process runs without this unit, its data is there, and nothing has to be
/// given up.
fn away(seen: &Seen, unit: &v1::UnitRef, answers: bool) -> Problem {
    let (id, address, slot) = (unit.unit_id, &unit.address, unit.slot);
    if let Some(replaced) = replaced(seen, unit) {
        return replaced;
    }
    if in_its_place(seen, unit).is_none() && has_just_started(seen, address) {
        let what = format!("unit {id} is starting: its process at {address} has just started");
        return Problem::of(what);
    }
    let members = seen.members().members.into_iter();
    let mut running = members.filter(|it| it.node_id == unit.node_id && !it.gone);
    let Some(process) = running.next() else {
        return Problem::of(format!("unit {id} is away")).act(unit_again(seen, unit));
    };
    if answers {
        return not_heard(unit);
    }
    if let Some(other) = in_its_place(seen, unit) {
        let what = format!(
            "unit {id} is away: its process at {address} runs, but with the directory of unit {other} instead"
        );
        let act = "find the directory of this unit, which was moved; put it beside the other one, as unit-N with a \
                   free number N; set units = N in the configuration of that process (or dfsctl dev up --units N), \
                   and start it again";
        return Problem::of(what).act(act);
    }
    let what = format!("unit {id} is away, and its process at {address} runs without it");
    let named = match RoleName::Unit.is_in(&process.roles) {
        true => format!("units = {slot} at least"),
        false => format!("the role \"unit\", and units = {slot} at least"),
    };
    let act = format!(
        "its data still exists: set {named} in the configuration of that process, and start it again; if this is \
         set already, see the log of the process"
    );
    Problem::of(what).act(act)
}

/// Returns the unit that runs in the same slot: one that was restored, or one that has taken the slot.
fn in_its_place(seen: &Seen, unit: &v1::UnitRef) -> Option<u64> {
    let mut units = seen.status.units.iter().map(|(other, _)| other);
    let same = |other: &&v1::UnitRef| {
        let is_other = other.unit_id != unit.unit_id && other.live;
        is_other && (other.node_id, other.slot) == (unit.node_id, unit.slot)
    };
    units.find(same).map(|other| other.unit_id)
}

fn unit_answer(seen: &Seen, unit: &v1::UnitRef, answer: &v1::UnitStatusAnswer) -> Vec<Problem> {
    let (id, mut found) = (unit.unit_id, Vec::new());
    let ranges = answer.bad_ranges.iter().filter(|range| range.lane != 0);
    let ranges = ranges.count() as u64;
    if ranges > 0 && !log::is_beyond_repair(seen, answer) {
        let ranges = figures::count(ranges, "damaged range", "damaged ranges");
        // Other units send it the missing frames.
        found.push(Problem::of(format!("unit {id} has {ranges} in its log")));
    }
    // Clients do not read from a drained unit.
    if unit.drained {
        return found;
    }
    let drain = match unit.state() {
        v1::UnitState::Draining => Drain::Begun,
        _ if can_do_without(seen, id) => Drain::Possible,
        _ => Drain::NeedsAnother,
    };
    found.extend(damage(id, drain, answer));
    found.extend(disks::refusing(id, drain, answer));
    found
}

/// Says if a unit with a bad disk can be drained.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Drain {
    Possible,
    /// A drain would be refused, because there are too few other units.
    NeedsAnother,
    Begun,
}

/// Returns whether enough Active units would remain for a stripe, and for each group of this unit.
fn can_do_without(seen: &Seen, unit: u64) -> bool {
    let others = seen.status.units.iter().map(|(other, _)| other);
    let others = others.filter(|other| other.unit_id != unit);
    let active = others.filter(|other| other.state() == v1::UnitState::Active);
    let stripes = seen.status.sequencer.stripes.iter().filter(|it| !it.closed);
    let needed = stripes.map(|stripe| stripe.units.len()).max().unwrap_or(1);
    active.count() >= needed && drains::shortage(seen, unit).is_none()
}

/// Reports damaged file data on this unit. Other units of the group have the data.
pub(super) fn damage(id: u64, drain: Drain, answer: &v1::UnitStatusAnswer) -> Option<Problem> {
    let (extents, nameless) = (answer.damaged_extents, answer.nameless_damage);
    let extents =
        (extents > 0).then(|| figures::count(extents, "damaged extent", "damaged extents"));
    let nameless = (nameless > 0).then(|| {
        figures::count(nameless, "damaged place", "damaged places") + " that may hold extents"
    });
    let damage: Vec<String> = extents.into_iter().chain(nameless.clone()).collect();
    let what = format!("unit {id} has {}", damage.join(" and "));
    if damage.is_empty() {
        return None;
    }
    // Disks lose single bits. `disks.rs` reports one that refuses to read, and `extents.rs` what cannot be fetched.
    if answer.extent_scrub.is_some() && nameless.is_none() {
        return Some(Problem::of(what));
    }
    Some(drain.advise(id, what))
}

impl Drain {
    /// Advises to drain a unit with a bad disk.
    fn advise(self, id: u64, what: String) -> Problem {
        let drained = format!("dfsctl node drain unit/{id}");
        match self {
            Drain::Possible => {
                let act = format!(
                    "its disk may fail, so drain the unit: {drained}; keep it running until the end"
                );
                Problem::of(what).act(act)
            }
            Drain::NeedsAnother => {
                let act = format!(
                    "its disk may fail, so start a log unit on another disk: dfsctl serve unit --config FILE; then {drained}"
                );
                Problem::of(what).act(act)
            }
            // Files are read from the other units of their groups, and from the intact parts of this one.
            Drain::Begun => Problem::of(format!("{what}; it is being drained, so keep it running")),
        }
    }
}

/// LOG-D6: while there are no other units, the lanes of a weak stripe wait.
fn stripes(seen: &Seen) -> Vec<Problem> {
    let sequencer = &seen.status.sequencer;
    let mut found: Vec<Problem> = sequencer.lagging.iter().map(lagging).collect();
    let is_live = |id: u64| {
        let mut units = seen.status.units.iter();
        units.any(|(unit, _)| unit.unit_id == id && unit.live)
    };
    let open: Vec<_> = sequencer.stripes.iter().filter(|it| !it.closed).collect();
    let live = |stripe: &v1::StripeState| {
        let units = stripe.units.iter();
        units.filter(|unit| is_live(unit.unit_id)).count()
    };
    let is_weak = |stripe: &v1::StripeState| live(stripe) < stripe.write_quorum as usize;
    let all_weak = open.iter().all(|stripe| is_weak(stripe));
    found.extend(open.iter().filter(|stripe| is_weak(stripe)).map(|stripe| {
        let (id, live, w) = (stripe.stripe, live(stripe), stripe.write_quorum);
        let what = format!(
            "stripe {id} of the log has {live} live units and needs {w}: writes wait until other units are available"
        );
        let problem = Problem::of(what).stops(all_weak);
        match all_weak {
            true => problem.act(disks::advice(seen, stripe.units.iter().map(|unit| unit.unit_id)).unwrap_or_else(|| {
                "start the log units that are away, or new ones: dfsctl serve unit --config FILE".into()
            })),
            false => problem,
        }
    }));
    found.extend(open.is_empty().then(|| unopened(seen)).flatten());
    found
}

/// Reports that units are missing. While no materializer is primary, none of them could open a stripe.
fn unopened(seen: &Seen) -> Option<Problem> {
    let live = seen
        .status
        .units
        .iter()
        .filter(|(unit, _)| unit.live)
        .count() as u64;
    let answers = seen.status.materializers.iter();
    let answers = answers.filter_map(|(_, reply)| reply.as_ref().ok());
    let leads: Vec<bool> = answers
        .map(v1::MaterializerStatusAnswer::is_primary)
        .collect();
    let needed = seen.status.sequencer.units_of_stripe();
    let suffice = needed.is_some_and(|needed| live >= needed as u64);
    let wanted = !suffice && !leads.is_empty() && !leads.contains(&true);
    let units = seen.status.units.iter().map(|(unit, _)| unit.unit_id);
    let units: Vec<u64> = units.collect();
    let (what, act) = match live {
        0 if starting::opens_any(seen, &units) => {
            ("no log unit runs yet: nothing can be written".into(), "")
        }
        0 => (
            "no log unit runs: nothing can be written".into(),
            "start one: dfsctl serve unit --config FILE",
        ),
        live if wanted => (
            format!(
                "nothing can be written yet: {}, and cluster.log_replicas requires more",
                figures::count(live, "log unit runs", "log units run")
            ),
            "start more log units: dfsctl serve unit --config FILE, or raise units = N of a process",
        ),
        _ => return None,
    };
    Some(Problem::of(what).act(act).stops(true))
}

fn lagging(lag: &v1::UnitLag) -> Problem {
    let missed = lag.cut_idx.saturating_sub(lag.durable_idx);
    let (unit, lane) = (lag.unit_id, lag.lane);
    Problem::of(format!(
        "unit {unit} has missed {missed} records of lane {lane}, and gets no new ones of this lane until it has them"
    ))
}
