//! Compares the history with the final state: every acknowledged operation happened exactly once, and no read was
//! stale.
//!
//! All times are from the clock of the clients. An operation happens at its LSN. A read happens at the LSN of its
//! answer, after the record with that LSN.
//!
//! - lost: acknowledged, but missing; - doubled: there more than once, or two operations with one LSN
//! - undead: refused, but there; - foreign: there, but never requested
//! - stale: an answer older than what another client already knew before the question
//! - torn: there, but changed, or in another order than the LSNs
//!
//! `fresh.rs`: judges reads immediately, because there are too many to keep.
pub(crate) mod fresh;
#[cfg(test)]
mod tests;

use crate::history::{Act, Operation, Outcome};
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Wrong {
    Lost,
    Doubled,
    Undead,
    Foreign,
    Stale,
    Torn,
    /// The checker for linearizability has found no order of the operations.
    Unordered,
}

/// A broken promise.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct Fault {
    pub(crate) wrong: Wrong,
    pub(crate) what: String,
}

/// The final state according to one materializer.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Found {
    /// Each name with the LSN that made it. The same for files of lines and large files.
    pub(crate) directories: BTreeMap<String, u64>,
    pub(crate) lines: BTreeMap<String, Vec<String>>,
    /// The LSN, and true if the bytes are those that were written.
    pub(crate) large: BTreeMap<String, (u64, bool)>,
    /// The value, and the LSN that wrote it.
    pub(crate) registers: BTreeMap<String, (String, u64)>,
}

/// Returns everything that contradicts all possible orders of the operations.
pub(crate) fn judge(history: &[Operation], found: &Found) -> Vec<Fault> {
    let mut faults = points(history);
    faults.extend(names(history, found));
    faults.extend(lines(history, found));
    faults.extend(registers(history, found));
    faults
}

fn fault(wrong: Wrong, what: String) -> Fault {
    Fault { wrong, what }
}

/// Checks that each LSN belongs to one record, and that an operation that began after an answer has a higher LSN.
fn points(history: &[Operation]) -> Vec<Fault> {
    let mut faults = Vec::new();
    let mut records = BTreeMap::new();
    for operation in history.iter().filter(|operation| operation.is_done()) {
        if let Some(other) = records.insert(operation.lsn(), operation) {
            let (lsn, act) = (operation.lsn(), &operation.act);
            let what = format!("{act:?} and {:?} have one LSN: {lsn:?}", other.act);
            faults.push(fault(Wrong::Doubled, what));
        }
    }
    let mut ends: Vec<(u64, u64)> = history
        .iter()
        .filter_map(|operation| Some((operation.end_us, operation.lsn()?)))
        .collect();
    ends.sort_unstable();
    let mut starts: Vec<&Operation> = history.iter().filter(|one| one.lsn().is_some()).collect();
    starts.sort_by_key(|operation| operation.start_us);
    let (mut answers, mut floor) = (ends.into_iter().peekable(), 0);
    for operation in starts {
        while let Some((_, lsn)) = answers.next_if(|(end_us, _)| *end_us < operation.start_us) {
            floor = floor.max(lsn);
        }
        let lsn = operation.lsn().unwrap_or_default();
        if lsn < floor || (lsn == floor && operation.is_done()) {
            let what = format!("LSN {floor} was known before it was asked: {operation:?}");
            faults.push(fault(Wrong::Stale, what));
        }
    }
    faults
}

/// Says if something may, must or must not be there.
enum Fate {
    There(u64),
    Absent,
    Perhaps,
}

fn fate(outcome: &Outcome) -> Fate {
    match outcome {
        Outcome::Done { lsn } | Outcome::Saw { lsn, .. } => Fate::There(*lsn),
        Outcome::Refused(_) => Fate::Absent,
        Outcome::Unknown(_) => Fate::Perhaps,
    }
}

/// Checks directories and large files: each was made once, by the acknowledged record, or not at all.
fn names(history: &[Operation], found: &Found) -> Vec<Fault> {
    let mut faults = Vec::new();
    let mut unexplained: BTreeMap<(&str, &String), u64> = BTreeMap::new();
    let directories = found.directories.iter().map(|(name, lsn)| (name, *lsn));
    unexplained.extend(directories.map(|(name, lsn)| (("mkdir", name), lsn)));
    for (name, (lsn, whole)) in &found.large {
        unexplained.insert(("put 40 KiB", name), *lsn);
        if !whole {
            let what = format!("{name}: other bytes than were written");
            faults.push(fault(Wrong::Torn, what));
        }
    }
    for operation in history {
        let (Act::MakeDirectory(name) | Act::WriteLarge(name)) = &operation.act else {
            continue;
        };
        let there = unexplained.remove(&(operation.act.kind(), name));
        match (fate(&operation.outcome), there) {
            (Fate::There(_), None) => faults.push(fault(Wrong::Lost, format!("{operation:?}"))),
            (Fate::There(lsn), Some(made)) if lsn != made => {
                let what = format!("it was made by LSN {made}: {operation:?}");
                faults.push(fault(Wrong::Doubled, what));
            }
            (Fate::Absent, Some(made)) => {
                let what = format!("it is there, made by LSN {made}: {operation:?}");
                faults.push(fault(Wrong::Undead, what));
            }
            _ => {}
        }
    }
    let foreign = unexplained.into_keys();
    faults.extend(foreign.map(|(kind, name)| fault(Wrong::Foreign, format!("{kind} {name}"))));
    faults
}

/// Checks appended lines: each is there once, in the order of their LSNs.
fn lines(history: &[Operation], found: &Found) -> Vec<Fault> {
    let mut faults = Vec::new();
    let mut places: BTreeMap<(&String, &String), Vec<usize>> = BTreeMap::new();
    for (file, lines) in &found.lines {
        for (place, line) in lines.iter().enumerate() {
            places.entry((file, line)).or_default().push(place);
        }
    }
    let mut order: BTreeMap<&String, Vec<(u64, usize)>> = BTreeMap::new();
    for operation in history {
        let Act::Append { file, line } = &operation.act else {
            continue;
        };
        let there = places.remove(&(file, line)).unwrap_or_default();
        if there.len() > 1 {
            let what = format!("lines {there:?}: {operation:?}");
            faults.push(fault(Wrong::Doubled, what));
        }
        match (fate(&operation.outcome), there.first()) {
            (Fate::There(_), None) => faults.push(fault(Wrong::Lost, format!("{operation:?}"))),
            (Fate::There(lsn), Some(place)) => order.entry(file).or_default().push((lsn, *place)),
            (Fate::Absent, Some(_)) => {
                faults.push(fault(Wrong::Undead, format!("{operation:?}")));
            }
            _ => {}
        }
    }
    for (file, places) in &mut order {
        places.sort_unstable();
        if !places.is_sorted_by_key(|(_, place)| *place) {
            let what = format!("{file}: its lines are not in the order of their LSNs");
            faults.push(fault(Wrong::Torn, what));
        }
    }
    let foreign = places.into_keys();
    faults.extend(foreign.map(|(file, line)| fault(Wrong::Foreign, format!("{file}: {line}"))));
    faults
}

/// Everything that is known about a register.
#[derive(Default)]
struct Register<'a> {
    writes: BTreeMap<&'a String, &'a Operation>,
    /// The values that were read: value, the LSN that wrote it, the LSN of the read, and the place.
    seen: Vec<(&'a String, u64, u64, String)>,
}

/// Checks that a register has the last write at or below every LSN, and that each value has one LSN.
fn registers(history: &[Operation], found: &Found) -> Vec<Fault> {
    let mut registers: BTreeMap<&String, Register<'_>> = BTreeMap::new();
    for operation in history {
        match (&operation.act, &operation.outcome) {
            (Act::Write { register, value }, _) => {
                let register = registers.entry(register).or_default();
                register.writes.insert(value, operation);
            }
            (
                Act::Read { register },
                Outcome::Saw {
                    lsn,
                    version,
                    value,
                },
            ) => {
                let seen = (value, *version, *lsn, format!("{operation:?}"));
                registers.entry(register).or_default().seen.push(seen);
            }
            _ => {}
        }
    }
    for (register, (value, version)) in &found.registers {
        let seen = (value, *version, u64::MAX, format!("{register} at the end"));
        registers.entry(register).or_default().seen.push(seen);
    }
    registers.values().flat_map(register).collect()
}

fn register(register: &Register<'_>) -> Vec<Fault> {
    let mut faults = Vec::new();
    let mut versions: BTreeMap<&String, BTreeSet<u64>> = BTreeMap::new();
    for (value, version, _, place) in &register.seen {
        let outcome = register.writes.get(value).map(|write| &write.outcome);
        match outcome {
            None if value.is_empty() => continue, // the initial content
            None => faults.push(fault(Wrong::Foreign, place.clone())),
            Some(Outcome::Refused(why)) => {
                faults.push(fault(
                    Wrong::Undead,
                    format!("{value} was refused ({why}): {place}"),
                ));
            }
            Some(_) => {}
        }
        versions.entry(value).or_default().insert(*version);
    }
    for (value, write) in &register.writes {
        let known = versions.entry(value).or_default();
        known.extend(write.lsn());
        if known.len() > 1 {
            let what = format!("it was written by LSNs {known:?}: {write:?}");
            faults.push(fault(Wrong::Doubled, what));
        }
    }
    let written: BTreeSet<u64> = versions.into_values().flatten().collect();
    for (_, version, lsn, place) in &register.seen {
        let last = written.range(..=lsn).next_back();
        if last.is_some_and(|last| last > version) {
            let what = format!("LSN {last:?} had been written: {place}");
            let wrong = match lsn {
                &u64::MAX => Wrong::Lost,
                _ => Wrong::Stale,
            };
            faults.push(fault(wrong, what));
        }
        if version > lsn {
            faults.push(fault(Wrong::Torn, format!("seen before it was: {place}")));
        }
    }
    faults
}
