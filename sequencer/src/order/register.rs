//! Register: gives a process and its units their permanent ids (LOG-D1).
use crate::order::command::{Register, RegisterUnit};
use crate::order::restore_unit::RESTORES_SINCE;
use crate::order::{Effects, Member, Order, Outcome, Unit};
use dfs_wire::Code;
use dfs_wire::v1::UnitState;

impl Order {
    /// Idempotent per (node nonce, slot, unit nonce). A known id with another nonce is refused. An emptied directory
    /// in the same slot is a new unit, and the former one becomes Dead.
    pub(super) fn register(&mut self, register: &Register) -> Effects {
        let known = self
            .members
            .iter()
            .find(|(_, member)| member.nonce == register.node_nonce);
        let known = known.map(|(id, _)| *id);
        if register.node_id != 0 && known != Some(register.node_id) {
            return Effects::refused(
                Code::Mismatch,
                format!("node {}", register.node_id),
                "this cluster knows that id with another nonce, or not at all",
            );
        }
        let node_id = known.unwrap_or_else(|| next_id(self.members.keys()));
        if self.is_removed(node_id) && !self.comes_back(node_id, register) {
            let what = format!("node {node_id}");
            let why = self.removed_node(node_id);
            return Effects::refused(Code::State, what, why);
        }
        if let Some(refused) = self.misplaced(node_id, &register.units) {
            return refused;
        }
        let before = self.units.clone();
        let known = self.members.get(&node_id);
        let member = Member {
            rack_set: known.and_then(|member| member.rack_set.clone()),
            draining: known.is_some_and(|member| member.draining),
            ..member_of(register)
        };
        let former = self.members.insert(node_id, member.clone());
        let unit_ids = register
            .units
            .iter()
            .map(|unit| self.register_unit(node_id, unit))
            .collect();
        Effects {
            outcome: Outcome::Registered { node_id, unit_ids },
            events: Vec::new(),
            members_changed: former != Some(member) || before != self.units,
        }
    }

    /// Refuses a unit's directory in another node or slot. Two directories cannot be the same unit.
    fn misplaced(&self, node_id: u64, units: &[RegisterUnit]) -> Option<Effects> {
        for (position, unit) in units.iter().enumerate() {
            let what = format!("unit slot {}", unit.slot);
            let twice = |other: &RegisterUnit| other.slot == unit.slot || other.nonce == unit.nonce;
            if units[..position].iter().any(twice) {
                return Some(Effects::refused(
                    Code::Invalid,
                    what,
                    "two units have the same slot or nonce",
                ));
            }
            let known = self.units.values().find(|known| known.nonce == unit.nonce);
            let moved = |known: &&Unit| {
                (known.node_id, known.slot) != (node_id, unit.slot)
                    && !self.may_move(known, node_id)
            };
            if let Some(known) = known.filter(moved) {
                let (node, slot) = (known.node_id, known.slot);
                let why = format!("its directory belongs to slot {slot} of node {node}");
                return Some(Effects::refused(Code::Mismatch, what, why));
            }
        }
        None
    }

    /// Names the units in the directory of a removed process, and how to restore them.
    fn removed_node(&self, node_id: u64) -> String {
        let own = self
            .units
            .iter()
            .filter(|(_, unit)| unit.node_id == node_id);
        let own: Vec<String> = own.map(|(id, _)| format!("unit/{id}")).collect();
        match own.is_empty() {
            true => {
                "it was removed permanently; with another data directory it joins as a new node"
                    .into()
            }
            false => format!(
                "it was removed permanently; its directory has {}; to bring it back, run `dfsctl node restore` with the profile of this cluster",
                own.join(", ")
            ),
        }
    }

    /// Makes the unit with this nonce the live one of its slot. All others in this slot become Dead.
    fn register_unit(&mut self, node_id: u64, register: &RegisterUnit) -> u64 {
        if self.format >= RESTORES_SINCE {
            return self.register_directory(node_id, register);
        }
        let mut found = None;
        for (id, unit) in &mut self.units {
            if (unit.node_id, unit.slot) != (node_id, register.slot) {
                continue;
            }
            if unit.nonce == register.nonce {
                found = Some(*id);
                if unit.state() == UnitState::Dead && !unit.removed {
                    unit.set_state(UnitState::Active);
                }
            } else {
                unit.set_state(UnitState::Dead);
            }
        }
        if let Some(id) = found {
            return id;
        }
        let id = next_id(self.units.keys());
        let mut unit = Unit {
            node_id,
            slot: register.slot,
            ..Unit::default()
        };
        unit.nonce.clone_from(&register.nonce);
        unit.set_state(UnitState::Active);
        self.units.insert(id, unit);
        id
    }
}

/// Returns the next id. Rows are never removed, so the largest id is the last one that was given.
pub(super) fn next_id<'a>(ids: impl DoubleEndedIterator<Item = &'a u64>) -> u64 {
    ids.last().copied().unwrap_or(0) + 1
}

fn member_of(register: &Register) -> Member {
    Member {
        nonce: register.node_nonce.clone(),
        incarnation: register.incarnation,
        roles: register.roles.clone(),
        address: register.address.clone(),
        rack: register.rack.clone(),
        rank: register.rank,
        removed: false,
        rack_set: None,
        draining: false,
    }
}
