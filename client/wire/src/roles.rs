//! The roles that a process can run, and those of a materializer in its shard, with their names in messages and
//! configurations.
use crate::format::{DRAINS_MATERIALIZERS, FIRST_FORMAT};
use crate::{Code, Refusal, v1};
use std::str::FromStr;

/// A role that a process can run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum RoleName {
    /// Gives every record its place in the log.
    Sequencer,
    /// Keeps the log and the contents of files.
    Unit,
    /// Folds the log into the tree, and answers requests.
    Materializer,
}

impl RoleName {
    pub const ALL: [RoleName; 3] = [RoleName::Sequencer, RoleName::Unit, RoleName::Materializer];

    /// The name in configurations, messages and metrics.
    pub fn as_str(self) -> &'static str {
        match self {
            RoleName::Sequencer => "sequencer",
            RoleName::Unit => "unit",
            RoleName::Materializer => "materializer",
        }
    }

    /// Returns whether this role is one of those that a message lists. A newer build may list more than are known here.
    pub fn is_in(self, names: &[String]) -> bool {
        names.iter().any(|name| name == self.as_str())
    }
}

impl FromStr for RoleName {
    type Err = String;

    fn from_str(name: &str) -> Result<RoleName, String> {
        let found = RoleName::ALL.into_iter().find(|role| role.as_str() == name);
        found.ok_or_else(|| format!("{name} is not a role: use sequencer, unit or materializer"))
    }
}

/// The role of a materializer for its shard.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ShardRole {
    /// Accepts changes, and answers reads.
    Primary,
    /// Answers reads, and can become the primary.
    Replica,
    /// Still folds the log, or has doubts about its state.
    #[default]
    CatchingUp,
}

impl ShardRole {
    pub const ALL: [ShardRole; 3] = [
        ShardRole::Primary,
        ShardRole::Replica,
        ShardRole::CatchingUp,
    ];

    /// The name in messages and metrics.
    pub fn as_str(self) -> &'static str {
        match self {
            ShardRole::Primary => "primary",
            ShardRole::Replica => "replica",
            ShardRole::CatchingUp => "catching up",
        }
    }
}

impl v1::MaterializerStatusAnswer {
    /// Returns the role in the shard. `None`: there was no answer, or this build does not know the role.
    pub fn shard_role(&self) -> Option<ShardRole> {
        let mut all = ShardRole::ALL.into_iter();
        all.find(|role| role.as_str() == self.role)
    }

    pub fn is_primary(&self) -> bool {
        self.shard_role() == Some(ShardRole::Primary)
    }

    /// Returns whether this is a primary that still folds the log and does not doubt its state.
    pub fn is_sound_primary(&self) -> bool {
        self.is_primary() && self.halted.is_empty() && self.doubt.is_empty()
    }
}

impl v1::Member {
    /// Returns whether this process runs the role and still belongs to the cluster. It may be gone for now.
    pub fn runs(&self, role: RoleName) -> bool {
        !self.removed && role.is_in(&self.roles)
    }

    /// Returns whether this is a materializer that still belongs to the cluster. It may be gone for now.
    pub fn is_materializer(&self) -> bool {
        self.runs(RoleName::Materializer)
    }

    /// Returns whether it is a materializer that is neither removed nor draining.
    pub fn may_be_replica(&self) -> bool {
        self.is_materializer() && !self.draining
    }
}

impl v1::Members {
    pub fn get(&self, node_id: u64) -> Option<&v1::Member> {
        self.members.iter().find(|it| it.node_id == node_id)
    }

    pub fn is_draining(&self, node_id: u64) -> bool {
        self.get(node_id).is_some_and(|it| it.draining)
    }

    /// Makes the checks of a drain of a materializer, for the sequencer and for a dry run (FOLD-T7).
    ///
    /// # Errors
    /// `NotFound`: there is no such materializer. `State`: the cluster cannot drain it now.
    pub fn check_drain(&self, asked: v1::DrainMaterializer) -> Result<(), Refusal> {
        let name = format!("materializer/{}", asked.node_id);
        let Some(own) = self.get(asked.node_id).filter(|it| it.is_materializer()) else {
            return Err(Refusal::new(
                Code::NotFound,
                name,
                "there is no such materializer",
            ));
        };
        let is_heir =
            |it: &v1::Member| it.may_be_replica() && !it.gone && it.node_id != own.node_id;
        let removal = format!("dfsctl node remove {name}");
        let (why, advice) = match () {
            () if asked.undo => return Ok(()),
            () if self.is_mirror => (
                "each materializer of a mirror has the whole tree, so it needs no drain".to_owned(),
                format!("Start its successor, and then run: {removal}"),
            ),
            () if self.format < DRAINS_MATERIALIZERS => (
                format!(
                    "a drain needs data format {DRAINS_MATERIALIZERS}, and the cluster has format {}",
                    self.format.max(FIRST_FORMAT)
                ),
                "Run the new build on all processes, also on the sequencers; dfsctl status then names those that are left".to_owned(),
            ),
            () if own.gone => (
                "it is away, so it cannot pass anything on".to_owned(),
                format!("Start it; or, if it is lost or was drained already: {removal}"),
            ),
            () if !own.draining && !self.members.iter().any(is_heir) => (
                "no other materializer runs that is not draining".to_owned(),
                "Start another one first: dfsctl serve materializer --config FILE; or end another drain with --undo".to_owned(),
            ),
            () => return Ok(()),
        };
        Err(Refusal::new(Code::State, format!("cannot drain {name}"), why).advice(advice))
    }

    /// Returns the other process that answers at the address of a member that is gone. Its answers must not count for
    /// that member.
    pub fn successor(&self, member: &v1::Member) -> Option<&v1::Member> {
        let mut all = self.members.iter();
        all.find(|it| member.gone && !it.gone && it.address == member.address)
    }

    /// Returns whether a process is gone, and has neither a materializer nor a unit that counts. The removal of its last
    /// unit or its sequencer leaves such a row. Callers check the group of sequencers themselves.
    pub fn is_vacated(&self, member: &v1::Member) -> bool {
        let mut own = self.units.iter().filter(|it| it.node_id == member.node_id);
        member.gone && !member.is_materializer() && own.all(|it| it.state() == v1::UnitState::Dead)
    }

    /// Returns the processes that should run. A sequencer counts until its process is removed or replaced.
    pub fn expected(&self) -> impl Iterator<Item = &v1::Member> {
        self.members.iter().filter(move |it| {
            let sequences = it.runs(RoleName::Sequencer) && self.successor(it).is_none();
            !it.removed && (sequences || !self.is_vacated(it))
        })
    }

    /// Like `expected`, but without the stopped processes of removed sequencers. `group` has the addresses of the present
    /// ones. If one of these matches no member, nothing is left out.
    pub fn expected_with(&self, group: &[String]) -> Vec<&v1::Member> {
        let is_listed = |address: &String| self.members.iter().any(|it| it.address == *address);
        let is_known = !group.is_empty() && group.iter().all(is_listed);
        let has_left = |it: &v1::Member| self.is_vacated(it) && !group.contains(&it.address);
        Vec::from_iter(self.expected().filter(|it| !(is_known && has_left(it))))
    }
}

/// The role in the status of the sequencer that leads.
const LEADER: &str = "leader";

impl v1::SequencerStatusAnswer {
    /// Returns how many units a new stripe needs, which is as many as the newest one has.
    pub fn units_of_stripe(&self) -> Option<usize> {
        let newest = self.stripes.iter().max_by_key(|it| it.stripe)?;
        Some(newest.units.len())
    }

    pub fn is_of_leader(&self) -> bool {
        self.role == LEADER
    }
}

impl v1::GroupStatus {
    pub fn is_of_leader(&self) -> bool {
        self.role == LEADER
    }
}

impl v1::UnitRef {
    /// Returns whether the cluster may need data on this unit.
    pub fn may_hold_data(&self) -> bool {
        self.state() != v1::UnitState::Dead && !self.drained
    }

    /// Returns whether `other` is a unit of another process at the address of this one. If `other` is there and this
    /// one is away, its disk was exchanged. Units of one process share an address, and do not replace each other.
    pub fn has_address_taken_by(&self, other: &v1::UnitRef) -> bool {
        !self.address.is_empty() && other.address == self.address && other.node_id != self.node_id
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_removed_materializer_is_none() {
        let member = |roles: &[&str], removed| v1::Member {
            roles: roles.iter().map(|role| role.to_string()).collect(),
            removed,
            gone: true,
            ..v1::Member::default()
        };
        assert!(member(&["unit", "materializer"], false).is_materializer());
        assert!(!member(&["unit", "materializer"], true).is_materializer());
        assert!(!member(&["unit", "a newer role"], false).is_materializer());
        assert!(member(&["unit", "a newer role"], false).runs(RoleName::Unit));
    }

    #[test]
    fn a_halted_or_doubted_primary_is_not_sound() {
        let status = |role: ShardRole, halted: &str, doubt: &str| v1::MaterializerStatusAnswer {
            role: role.as_str().into(),
            halted: halted.into(),
            doubt: doubt.into(),
            ..v1::MaterializerStatusAnswer::default()
        };
        for role in ShardRole::ALL {
            let sound = status(role, "", "");
            assert_eq!(sound.shard_role(), Some(role));
            assert_eq!(sound.is_sound_primary(), role == ShardRole::Primary);
        }
        for unsound in [("no space", ""), ("", "it differs")] {
            let primary = status(ShardRole::Primary, unsound.0, unsound.1);
            assert!(primary.is_primary() && !primary.is_sound_primary());
        }
        assert_eq!(v1::MaterializerStatusAnswer::default().shard_role(), None);
    }

    #[test]
    fn names_are_read_as_they_are_written() {
        for role in RoleName::ALL {
            assert_eq!(role.as_str().parse(), Ok(role));
        }
        assert!("units".parse::<RoleName>().is_err());
    }

    #[test]
    fn a_vacated_or_replaced_process_is_not_expected() {
        let process = |node_id, role: &str, address: &str| v1::Member {
            node_id,
            roles: vec![role.into()],
            address: address.into(),
            gone: node_id < 4,
            ..v1::Member::default()
        };
        let all = v1::Members {
            members: vec![
                process(1, "unit", "a:1"),
                process(2, "sequencer", "b:1"),
                process(3, "sequencer", "c:1"),
                process(4, "sequencer", "c:1"),
            ],
            ..v1::Members::default()
        };
        assert_eq!(Vec::from_iter(all.expected().map(|it| it.node_id)), [2, 4]);
        for (group, expected) in [
            (&["b:1", "c:1"][..], &[2, 4][..]),
            (&["c:1"], &[4]),
            (&["b.example:1", "c:1"], &[2, 4]),
            (&[], &[2, 4]),
        ] {
            let found = all.expected_with(&Vec::from_iter(group.iter().map(|it| (*it).to_owned())));
            assert_eq!(Vec::from_iter(found.iter().map(|it| it.node_id)), expected);
        }
    }
}
