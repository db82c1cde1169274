//! The replica set of a shard: every registered materializer, up to the number in the setting `replicas` (FOLD-T0, T7).
use super::{ControlFacts, Duty};
use crate::state::{self, buckets, slices};
use crate::view::{Read, ViewError};
use dfs_wire::{CONTROL_SHARD, v1};

#[derive(Default)]
pub(crate) struct Replicas {
    is_changing: bool,
}

impl Replicas {
    /// Returns the next change of the replica set. There is only one change at a time.
    pub(crate) fn look(
        &mut self,
        facts: &ControlFacts<'_>,
        settings: &v1::Settings,
    ) -> Result<Option<Duty>, ViewError> {
        if self.is_changing {
            return Ok(None);
        }
        let set = ReplicaSet::read(facts.folded, settings, facts.members)?;
        let change = set.next_change(facts.node_id, facts.members);
        self.is_changing = change.is_some();
        Ok(change)
    }

    pub(crate) fn finished(&mut self) {
        self.is_changing = false;
    }
}

pub(crate) struct ReplicaSet {
    pub(crate) nodes: Vec<u64>,
    pub(crate) wanted: usize,
    /// FOLD-T7: a draining replica stays until there are so many others, and all of them can serve.
    pub(crate) heirs_min: usize,
}

impl ReplicaSet {
    pub(crate) fn read(
        read: &dyn Read,
        settings: &v1::Settings,
        members: &v1::Members,
    ) -> Result<ReplicaSet, ViewError> {
        let (nodes, wanted) = (
            state::replicas(read, CONTROL_SHARD)?,
            settings.replicas as usize,
        );
        let mut heirs_min = 1;
        // The maps are large, and the primary reads this in each turn.
        if nodes.iter().any(|node| members.is_draining(*node)) {
            let maps = [slices::map(read)?, buckets::map(read)?]
                .into_iter()
                .flatten();
            heirs_min = maps.fold(heirs_min, |most, map| most.max(map.copies_among(wanted)));
        }
        Ok(ReplicaSet {
            nodes,
            wanted,
            heirs_min,
        })
    }

    /// A materializer that has permanently left the cluster leaves the set. Then others join, or those above the setting
    /// leave, and then those that are draining. The primary itself stays until another replica has replaced it.
    pub(crate) fn next_change(&self, primary: u64, members: &v1::Members) -> Option<Duty> {
        if !self.nodes.contains(&primary) {
            return Some(Duty::AddReplica(primary)); // all others had left
        }
        let is = |node: u64, so: fn(&v1::Member) -> bool| members.get(node).is_some_and(so);
        let others = self.nodes.iter().copied().filter(|node| *node != primary);
        if let Some(node) = others.clone().find(|node| is(*node, |it| it.removed)) {
            return Some(Duty::RemoveReplica(node));
        }
        let staying = self
            .nodes
            .iter()
            .copied()
            .filter(|node| !members.is_draining(*node));
        let is_ready = |node: &u64| {
            is(*node, |it| {
                !it.gone && it.ready_for.contains(&CONTROL_SHARD)
            })
        };
        let count = staying.clone().count();
        if count > self.wanted {
            let surplus = staying.filter(|node| *node != primary);
            let least_useful = surplus.max_by_key(|node| {
                let (is_gone, is_full) = (is(*node, |it| it.gone), is(*node, |it| it.store_full));
                (is_gone, !is_ready(node), is_full, *node)
            });
            return least_useful.map(Duty::RemoveReplica);
        }
        let is_new =
            |it: &&v1::Member| !it.gone && it.may_be_replica() && !self.nodes.contains(&it.node_id);
        let spares = members.members.iter().filter(is_new);
        if count < self.wanted
            && let Some(new) = spares.min_by_key(|it| (!it.stepped_down.is_empty(), it.store_full))
        {
            return Some(Duty::AddReplica(new.node_id));
        }
        let are_ready = count >= self.heirs_min && staying.clone().all(|node| is_ready(&node));
        let draining = others.clone().find(|node| members.is_draining(*node));
        draining.filter(|_| are_ready).map(Duty::RemoveReplica)
    }
}
