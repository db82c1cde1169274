//! A line of `node list`: one role of the cluster, as the leader sees it.
use super::named::Named;
use crate::status::losses::only_copy;
use dfs_cli::answering::directory_at;
use dfs_cli::figures;
use dfs_cli::output::{Column, Item};
use dfs_wire::roles::RoleName;
use dfs_wire::v1;
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// The state of a role in the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum State {
    Leader,
    Voter,
    Learner,
    /// A materializer.
    Active,
    /// A materializer that an operator drains, or has drained.
    Draining,
    /// A process that waits to be added to the sequencers.
    Outside,
    Unit {
        word: &'static str,
        is_removed: bool,
    },
}

impl State {
    pub(super) fn word(self) -> &'static str {
        match self {
            State::Leader => "leader",
            State::Voter => "voter",
            State::Learner => "learner",
            State::Active => "active",
            State::Draining => "draining",
            State::Outside => "outside",
            State::Unit { word, .. } => word,
        }
    }

    /// Returns whether the role runs, but does not belong to the cluster.
    pub(super) fn is_outside(self) -> bool {
        matches!(
            self,
            State::Outside
                | State::Unit {
                    is_removed: true,
                    ..
                }
        )
    }
}

/// The reasons why a materializer is no working replica. JSON has both.
#[derive(Clone, Copy, Default)]
struct Idleness {
    /// The replica set has no room for it.
    is_spare: bool,
    /// Its process runs, and its role does not.
    is_failing: bool,
}

impl Idleness {
    fn word(self) -> Option<&'static str> {
        let failing = self.is_failing.then_some("failing");
        failing.or(self.is_spare.then_some("spare"))
    }
}

pub(super) struct Row {
    pub(super) name: Named,
    pub(super) node_id: u64,
    pub(super) address: String,
    /// The data directory of its process; empty if an older build does not report it.
    directory: String,
    pub(super) state: State,
    idleness: Idleness,
    /// `None`: not known. Only a leader knows which members are live.
    pub(super) live: Option<bool>,
    rack: String,
    pub(super) applied: Option<u64>,
    pub(super) matched: Option<u64>,
    pub(super) lag: Option<u64>,
    /// The number of log stripes and of file extents that no other unit has.
    alone: (u32, u64),
    /// The data that would be lost with a unit; `None` if the sequencer runs an older build.
    loss: Option<v1::Loss>,
}

pub(super) fn columns(wide: bool) -> Vec<Column> {
    let mut columns = vec![
        Column::text("NAME"),
        Column::text("STATE"),
        Column::text("LIVE"),
        Column::figure("LAG"),
        Column::figure("NODE"),
        Column::text("ONLY COPY"),
        Column::text("ADDRESS"),
    ];
    if wide {
        columns.extend([
            Column::figure("APPLIED"),
            Column::figure("MATCHED"),
            Column::text("RACK"),
        ]);
    }
    columns.push(Column::text("DIRECTORY"));
    columns
}

impl Row {
    /// Returns whether it is a materializer or a log unit whose address another process has by now.
    pub(super) fn has_successor(&self, status: &v1::GroupStatus) -> bool {
        let (Named::Materializer(_) | Named::Unit(_), Some(all)) = (&self.name, &status.members)
        else {
            return false;
        };
        let own = all.get(self.node_id);
        own.is_some_and(|own| all.successor(own).is_some())
    }

    fn only_copy(&self) -> String {
        if let Some(loss) = &self.loss {
            return only_copy(loss);
        }
        let (stripes, extents) = self.alone;
        let stripes = (stripes > 0).then(|| figures::count(stripes.into(), "stripe", "stripes"));
        let extents = (extents > 0).then(|| figures::count(extents, "extent", "extents"));
        let parts: Vec<String> = stripes.into_iter().chain(extents).collect();
        match parts.is_empty() {
            true => "-".into(),
            false => parts.join(", "),
        }
    }

    /// Null until the extents were compared with the current members.
    fn last_extents(&self) -> Value {
        match &self.loss {
            Some(loss) if loss.unjudged => Value::Null,
            _ => self.alone.1.into(),
        }
    }

    pub(super) fn item(&self, wide: bool) -> Item {
        let figure = |figure: Option<u64>| figure.map_or("-".into(), |figure| figure.to_string());
        let mut cells = vec![
            self.name.to_string(),
            self.idleness.word().unwrap_or(self.state.word()).into(),
            match self.live {
                Some(true) => "yes",
                Some(false) => "no",
                None => "-",
            }
            .into(),
            figure(self.lag),
            if self.node_id == 0 {
                "-".into()
            } else {
                self.node_id.to_string()
            },
            self.only_copy(),
            self.address.clone(),
        ];
        if wide {
            cells.extend([
                figure(self.applied),
                figure(self.matched),
                self.rack.clone(),
            ]);
        }
        cells.push(self.directory.clone());
        Item {
            json: json!({
                "name": self.name.to_string(), "state": self.state.word(), "live": self.live,
                "spare": self.idleness.is_spare, "failing": self.idleness.is_failing,
                "node_id": self.node_id, "address": self.address, "rack": self.rack, "directory": self.directory,
                "applied": self.applied, "matched": self.matched, "lag": self.lag,
                "last_copy_stripes": self.alone.0, "last_copy_extents": self.last_extents(),
                "only_copy": self.loss.as_ref().map(only_copy),
            }),
            name: self.name.to_string().into_bytes(),
            cells,
        }
    }
}

/// Returns sequencers, then units, then materializers, then processes that wait to be added.
pub(super) fn rows(status: &v1::GroupStatus) -> Vec<Row> {
    let members = status.members.clone().unwrap_or_default();
    let mut rows: Vec<Row> = status
        .group
        .iter()
        .map(|member| sequencer(status, &members, member))
        .collect();
    let units = members.units.iter();
    // A removed unit that has returned can be restored.
    let units = units.filter(|unit| unit.state() != v1::UnitState::Dead || unit.returned);
    rows.extend(units.map(unit));
    let materializers = members.members.iter();
    let materializers = materializers.filter(|member| member.is_materializer());
    rows.extend(materializers.map(|member| materializer(status, member)));
    let known = |member: &&v1::Member| {
        let mut group = status.group.iter();
        !group.any(|at| at.address == member.address)
    };
    let sequences = |member: &&v1::Member| member.runs(RoleName::Sequencer);
    let waiting = members.members.iter().filter(sequences);
    let waiting = waiting.filter(|member| known(member));
    rows.extend(waiting.map(|member| Row {
        state: State::Outside,
        ..process(Named::Node(member.node_id), member)
    }));
    if !status.is_of_leader() {
        rows.iter_mut().for_each(|row| row.live = None);
    }
    for row in &mut rows {
        row.directory = directory_at(&members, &row.address);
    }
    rows
}

/// Adds the data that would be lost with each unit.
pub(super) fn with_losses(mut rows: Vec<Row>, losses: &BTreeMap<u64, v1::Loss>) -> Vec<Row> {
    for row in &mut rows {
        if let Named::Unit(unit) = row.name {
            row.loss = losses.get(&unit).cloned();
        }
    }
    rows
}

/// Marks the materializers of these nodes as spares.
pub(super) fn with_spares(mut rows: Vec<Row>, spares: &[u64]) -> Vec<Row> {
    for row in &mut rows {
        if let Named::Materializer(id) = row.name {
            row.idleness.is_spare = spares.contains(&id);
        }
    }
    rows
}

fn process(name: Named, member: &v1::Member) -> Row {
    Row {
        name,
        node_id: member.node_id,
        address: member.address.clone(),
        directory: String::new(),
        state: State::Active,
        idleness: Idleness::default(),
        live: Some(!member.gone),
        rack: member.rack.clone(),
        applied: None,
        matched: None,
        lag: None,
        alone: (0, 0),
        loss: None,
    }
}

fn sequencer(status: &v1::GroupStatus, all: &v1::Members, member: &v1::GroupMember) -> Row {
    let state = match (member.leads && status.is_of_leader(), member.is_voter) {
        (true, _) => State::Leader,
        (false, true) => State::Voter,
        (false, false) => State::Learner,
    };
    let mut processes = all.members.iter();
    let process = processes.find(|process| process.node_id == member.node_id);
    Row {
        name: Named::Sequencer(member.id),
        node_id: member.node_id,
        address: member.address.clone(),
        directory: String::new(),
        state,
        idleness: Idleness::default(),
        live: Some(member.live),
        rack: process
            .map(|process| process.rack.clone())
            .unwrap_or_default(),
        applied: Some(member.applied_index),
        matched: Some(member.matched_index),
        lag: Some(status.committed_index.saturating_sub(member.applied_index)),
        alone: (0, 0),
        loss: None,
    }
}

fn unit(unit: &v1::UnitRef) -> Row {
    Row {
        name: Named::Unit(unit.unit_id),
        node_id: unit.node_id,
        address: unit.address.clone(),
        directory: String::new(),
        state: State::Unit {
            word: crate::status::unit_state(unit),
            is_removed: unit.returned,
        },
        idleness: Idleness::default(),
        live: Some(unit.live),
        rack: unit.rack.clone(),
        applied: None,
        matched: None,
        lag: None,
        alone: (unit.last_copy_stripes, unit.last_copy_extents),
        loss: None,
    }
}

fn materializer(status: &v1::GroupStatus, member: &v1::Member) -> Row {
    let last = status.next_lsn.saturating_sub(1);
    let is_unable = !member.stepped_down.is_empty() && member.ready_for.is_empty();
    // In a mirror, one that still serves a state may only have lost the link to the source.
    let is_mirror = status.members.as_ref().is_some_and(|it| it.is_mirror);
    let serves = is_mirror && member.applied_lsn > 0;
    Row {
        state: if member.draining {
            State::Draining
        } else {
            State::Active
        },
        idleness: Idleness {
            is_spare: false,
            is_failing: is_unable && !member.gone && !serves,
        },
        applied: Some(member.applied_lsn),
        lag: Some(last.saturating_sub(member.applied_lsn)),
        ..process(Named::Materializer(member.node_id), member)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_running_materializer_that_cannot_serve_is_failing() {
        let word = |is_mirror, gone, applied_lsn, spares: &[u64]| {
            let member = v1::Member {
                node_id: 4,
                roles: vec!["materializer".into()],
                stepped_down: vec![dfs_wire::CONTROL_SHARD],
                gone,
                applied_lsn,
                ..v1::Member::default()
            };
            let status = v1::GroupStatus {
                members: Some(v1::Members {
                    members: vec![member],
                    is_mirror,
                    ..v1::Members::default()
                }),
                ..v1::GroupStatus::default()
            };
            let mut item = with_spares(rows(&status), spares)[0].item(false);
            assert_eq!(item.json["spare"], !spares.is_empty());
            item.cells.remove(1)
        };
        assert_eq!(word(false, false, 5, &[]), "failing");
        assert_eq!(word(false, false, 5, &[4]), "failing");
        assert_eq!(word(false, true, 5, &[]), "active");
        assert_eq!(word(false, true, 5, &[4]), "spare");
        assert_eq!(word(true, false, 0, &[]), "failing");
        // It may only have lost the link to the source.
        assert_eq!(word(true, false, 5, &[]), "active");
    }

    #[test]
    fn every_role_has_a_row_and_a_process_that_waits_too() {
        let member = |node_id: u64, role: &str| v1::Member {
            node_id,
            roles: vec![role.into()],
            address: format!("h{node_id}:1"),
            applied_lsn: 5,
            ..v1::Member::default()
        };
        let unit = v1::UnitRef {
            unit_id: 3,
            node_id: 2,
            ..v1::UnitRef::default()
        };
        let leader = v1::GroupMember {
            id: 1,
            address: "h1:1".into(),
            is_voter: true,
            leads: true,
            applied_index: 7,
            ..v1::GroupMember::default()
        };
        let status = v1::GroupStatus {
            committed_index: 9,
            next_lsn: 8,
            role: "leader".into(),
            group: vec![leader],
            members: Some(v1::Members {
                members: vec![
                    member(1, "sequencer"),
                    member(4, "materializer"),
                    member(5, "sequencer"),
                ],
                units: vec![unit],
                ..v1::Members::default()
            }),
            ..v1::GroupStatus::default()
        };
        let listed: Vec<_> = rows(&status)
            .iter()
            .map(|row| (row.name.to_string(), row.state.word(), row.lag))
            .collect();
        let row = |name: &str, state, lag| (name.to_string(), state, lag);
        assert_eq!(
            listed,
            [
                row("sequencer/1", "leader", Some(2)),
                row("unit/3", "unknown", None),
                row("materializer/4", "active", Some(2)),
                row("node/5", "outside", None),
            ]
        );
        assert!(rows(&status).iter().all(|row| row.live.is_some()));
        // The last copy of a part of the log has the name that `node remove` uses.
        let loss = v1::Loss {
            name: "lsn:1-527,extents:15".into(),
            ..v1::Loss::default()
        };
        let listed = with_losses(rows(&status), &[(3, loss)].into());
        let cells: Vec<String> = listed.iter().map(Row::only_copy).collect();
        assert_eq!(cells, ["-", "lsn:1-527,extents:15", "-", "-"]);
        // A sequencer that does not lead gets no heartbeats, so it would report all members as away.
        let alone = v1::GroupStatus {
            role: "candidate".into(),
            ..status
        };
        assert!(rows(&alone).iter().all(|row| row.live.is_none()));
        assert_eq!(rows(&alone)[0].state, State::Voter);
    }
}
