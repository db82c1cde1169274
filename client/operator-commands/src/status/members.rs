//! Shows every member by role: its state, its progress, and its free space.
use super::gather::applied_lsn;
use super::spares::is_spare;
use super::{Seen, unit_state};
use dfs_cli::answering::directory_at;
use dfs_cli::disks::{Disks, usable};
use dfs_cli::figures;
use dfs_cli::output::{Column, aligned_text};
use dfs_wire::{Refusal, v1};

/// A line of the table.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Row {
    pub(super) name: String,
    pub(super) state: String,
    /// `None`: not known.
    pub(super) live: Option<bool>,
    /// The last LSN, or raft index of a sequencer, that it has.
    end: Option<u64>,
    /// The number of records, or of raft entries for a sequencer, that it lacks.
    lag: Option<u64>,
    used: Option<u64>,
    free: Option<u64>,
    address: String,
    /// The data directory of its process; empty if an older build does not report it.
    directory: String,
}

pub(super) fn to_text(seen: &Seen) -> String {
    let columns = [
        Column::text("MEMBER"),
        Column::text("STATE"),
        Column::text("LIVE"),
        Column::figure("END"),
        Column::figure("LAG"),
        Column::figure("USED"),
        Column::figure("FREE"),
        Column::text("ADDRESS"),
        Column::text("DIRECTORY"),
    ];
    let rows = rows(seen).into_iter().map(Row::cells).collect();
    aligned_text(&columns, rows)
}

impl Row {
    fn cells(self) -> Vec<String> {
        let figure = |figure: Option<u64>| figure.map_or("-".into(), figures::thousands);
        let bytes = |bytes: Option<u64>| bytes.map_or("-".into(), figures::bytes);
        let live = match self.live {
            Some(true) => "yes",
            Some(false) => "no",
            None => "-",
        };
        vec![
            self.name,
            self.state,
            live.into(),
            figure(self.end),
            figure(self.lag),
            bytes(self.used),
            bytes(self.free),
            self.address,
            self.directory,
        ]
    }
}

pub(super) fn rows(seen: &Seen) -> Vec<Row> {
    let group = &seen.group;
    let sequencers = group.group.iter().map(|member| sequencer(seen, member));
    let mut rows: Vec<Row> = sequencers.collect();
    rows.extend(units(seen).map(|(unit, answer)| {
        let live = seen.is_led().then_some(unit.live);
        of_unit(live, unit, answer.as_ref().ok())
    }));
    for (member, answer) in &seen.status.materializers {
        rows.push(materializer(seen, member, answer.as_ref().ok()));
    }
    let members = seen.members();
    for row in &mut rows {
        row.directory = directory_at(&members, &row.address);
    }
    rows
}

/// Leaves out removed units: they are no longer members, although their processes may still answer.
pub(super) fn units(
    seen: &Seen,
) -> impl Iterator<Item = &(v1::UnitRef, Result<v1::UnitStatusAnswer, Refusal>)> + Clone {
    let units = seen.status.units.iter();
    units.filter(|(unit, _)| unit.state() != v1::UnitState::Dead)
}

fn sequencer(seen: &Seen, member: &v1::GroupMember) -> Row {
    let state = match (member.leads && seen.is_led(), member.is_voter) {
        (true, _) => "leader",
        (false, true) => "follower",
        (false, false) => "learner",
    };
    // Only the leader knows the progress of the others.
    let known = |figure: u64| seen.is_led().then_some(figure);
    let matched = match member.leads {
        true => seen.group.last_index,
        false => member.matched_index,
    };
    Row {
        name: format!("sequencer/{}", member.id),
        state: state.into(),
        live: seen.is_led().then_some(member.live || member.leads),
        end: known(matched),
        lag: known(seen.group.last_index.saturating_sub(matched)),
        address: member.address.clone(),
        ..Row::default()
    }
}

/// Only a leader knows which members are live.
fn of_unit(live: Option<bool>, unit: &v1::UnitRef, answer: Option<&v1::UnitStatusAnswer>) -> Row {
    Row {
        name: format!("unit/{}", unit.unit_id),
        state: unit_state(unit).into(),
        live,
        end: None,
        lag: answer.map(|answer| answer.records_behind),
        used: answer.map(|answer| answer.log_bytes.saturating_add(answer.extent_bytes)),
        // The reserve does not count as free space.
        free: answer.map(usable),
        address: unit.address.clone(),
        directory: String::new(),
    }
}

fn materializer(
    seen: &Seen,
    member: &v1::Member,
    answer: Option<&v1::MaterializerStatusAnswer>,
) -> Row {
    let materializers = seen.staying_materializers();
    let state = match answer {
        None => "silent".to_owned(),
        Some(answer) if !answer.halted.is_empty() => "halted".to_owned(),
        Some(answer) if !answer.doubt.is_empty() => "doubted".to_owned(),
        Some(answer) if member.draining && !answer.is_primary() => "draining".to_owned(),
        Some(answer) if is_spare(member, answer, materializers) => "spare".to_owned(),
        Some(answer) => match answer.other_shard() {
            Some(shard) => format!("leads shard {shard}"),
            None => answer.role.clone(),
        },
    };
    Row {
        name: format!("materializer/{}", member.node_id),
        state,
        live: seen.is_led().then_some(!member.gone),
        end: Some(applied_lsn(member, answer)),
        lag: Some(seen.lag(member, answer)),
        free: seen
            .space_at(&member.address)
            .map(|it| it.beyond_headroom()),
        address: member.address.clone(),
        ..Row::default()
    }
}

/// The sums for all units: the data that they store, and their disks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Capacity {
    pub(super) units: u64,
    pub(super) log: u64,
    pub(super) extents: u64,
    pub(super) disks: Disks,
}

impl Capacity {
    pub(super) fn of(seen: &Seen) -> Capacity {
        let answers = units(seen).filter_map(|(_, answer)| answer.as_ref().ok());
        let kept = Capacity {
            disks: Disks::of(answers.clone()),
            ..Capacity::default()
        };
        answers.fold(kept, |sum, answer| Capacity {
            units: sum.units + 1,
            log: sum.log.saturating_add(answer.log_bytes),
            extents: sum.extents.saturating_add(answer.extent_bytes),
            ..sum
        })
    }

    pub(super) fn line(self) -> String {
        let (count, reserve) = (self.disks.count, self.disks.reserve());
        // Elsewhere it is too little to be asked about.
        let kept = match reserve > self.disks.usable {
            true => format!("; {} more are reserved", figures::bytes(reserve)),
            false => String::new(),
        };
        format!(
            "log {}, files {}; free {} of {} on {} of {}{kept}",
            figures::bytes(self.log),
            figures::bytes(self.extents),
            figures::bytes(self.disks.usable),
            figures::bytes(self.disks.total),
            if count == 1 {
                "the disk".into()
            } else {
                format!("{count} disks")
            },
            figures::count(self.units, "unit", "units")
        )
    }
}
